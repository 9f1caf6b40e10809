"""The public Python API of `guards` (docs/python.md). Nothing here prints, or writes to a cluster."""
