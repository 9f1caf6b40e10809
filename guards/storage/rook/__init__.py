"""Ceph under Rook.

An *OSD* is the daemon that serves one disk. A Ceph *pool* is divided into *placement groups*, each of which has copies
on several OSDs. The *monitors* keep the map of the OSDs and need a majority, and the *manager* collects statistics. The
*toolbox* is Rook's pod for running `ceph`.
"""
