"""`brake` and `release`: pause and resume Cluster API."""
