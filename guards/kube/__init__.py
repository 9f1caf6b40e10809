"""Access to the management cluster: the API client, and parsers from API objects to the model in `guards.core`.

Start at `ports`, which `api/` implements. `capi/` reads a Cluster into a Snapshot, `argo/` reads a run's Workflow,
`lease/` has the lock and the stored state, and `permits` reads and writes the RolloutPermit. `gate_edits` builds
what a person or the backstop writes to it.

A new API request needs its kind in `access` and its rule in `rbac`; tests/workflows/manifests/test_rbac.py checks both.
`migrations/` converts stored data of earlier formats, and refuses that of newer ones.
"""
