"""Decide whether the gate can hold a pool, without I/O.

Start with `gaps`, which every command that reports this uses. `policy` and `deployments` read its `evidence` from
Kubernetes objects, which may come from a cluster or from git.
"""
