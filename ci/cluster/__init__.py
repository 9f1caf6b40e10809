"""The test cluster: a real management cluster that runs as local processes, without Docker.

`scripts/cluster` runs it (`python -m ci.cluster`). See README.md in this folder.
"""
