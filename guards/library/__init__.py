"""The public Python API of `guards` (docs/python.md). Nothing here prints, or writes to a cluster.

The guards are in `functions`, and their rules in `guards.core.rollout.moment`. A `cluster` reads one of the `sources`.
`checks` evaluates the health checks for which `wait_until_settled` waits.
"""
