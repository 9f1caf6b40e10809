"""CloudNativePG on node-local volumes (`kind: cloudnativepg`).

Start with `model`, whose types `objects` reads from the cluster. `copies` decides which Nodes are held, and `rules`
whether `steps` may destroy an instance whose disks were wiped.
"""
