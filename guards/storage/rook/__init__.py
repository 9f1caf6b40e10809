"""Ceph under Rook."""
