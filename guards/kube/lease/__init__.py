"""The Lease that locks a Cluster for one run and persists the run's state.

Start at `lock`. `annotations` has the stored state, and `requests` the part of it that is written without the lock.
`mark` tells a lost Lease from one that has never existed.
"""
