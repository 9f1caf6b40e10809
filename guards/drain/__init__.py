"""The requests of the run's own drain, for a Node that Cluster API would delete without one. See docs/providers.md.

`pods` decides which pods move, and reads them with the read-only account. `cordons` marks and unmarks Nodes with the
drain's account. `guards.runner.drainer` calls both, as `guards.core.rollout.draining` decides.
"""
