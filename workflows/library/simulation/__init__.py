"""`simulate` and `evaluate_check`: test a config without a cluster (docs/testing.md)."""
