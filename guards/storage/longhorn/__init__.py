"""Longhorn, which replicates each volume across the disks of several Nodes (`kind: longhorn`).

Start with `state`, which says when a replica counts as a copy, and which `reading` fills from the cluster. `copies`
decides which Nodes are held. After a machine, `steps` compares the state with the `record` of its disks: `wiped` and
`kept` decide, without I/O, and `changes` has the patches.
"""
