"""The I/O of the preconditions that need more than a poll. Each probe reads; none writes."""
