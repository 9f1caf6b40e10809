"""A real Ceph cluster for the tests, without Rook."""
