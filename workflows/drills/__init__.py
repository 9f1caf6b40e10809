"""The `drill` command, which tries a cluster's checks and hooks in real pods without replacing a machine."""
