"""Decide whether the gate can hold a pool. Every command that reports this uses gaps.py, which does no I/O.

policy.py and deployments.py read the evidence from Kubernetes objects, which may come from a cluster or from git.
"""
