"""The `brake` and `release` commands, which pause and resume Cluster API's reconciliation."""
