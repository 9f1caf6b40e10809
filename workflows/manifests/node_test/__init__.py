"""The node test of `preconditions.nodeTest`, which `connect` deploys in a workload cluster.

`program` is what its pods run, and `objects` builds the DaemonSets and what they need. `guards.shared.node_test` has
the names and the log format, which a run relies on.
"""
