"""Decide whether a stuck machine may be rebooted or deleted.

The package holds the general rules (IDs `R-...`), the etcd quorum rules (IDs `Q-...`), and the safety invariants that
are checked just before the action.
"""
