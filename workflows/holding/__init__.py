"""Whether the gate can hold a pool. Every command that says so asks `gaps.gap_of`, which does no I/O.

`policy` and `deployments` read its evidence from objects, which may come from a cluster or from git.
"""
