"""Ceph under Rook (`kind: rook`).

An *OSD* is the daemon that serves one disk. A Ceph *pool* is divided into *placement groups*, each of which has copies
on several OSDs. The *monitors* keep the map of the OSDs and need a majority, and the *manager* collects statistics. The
*toolbox* is Rook's pod for running `ceph`.

`copies` and `freed` decide from Rook's `objects` alone. Only `steps` asks Ceph itself, through `toolbox`. With wiped
disks, it needs `evidence` that the data survives, and then runs `purge`. With kept disks, it sets `noout`. `successor`
and `operator` deal with a new Node that lacks an OSD.
"""
