"""Offline support for `scripts/test --kind`, without a registry or GitHub.

Images and release manifests are built from Debian packages and Go modules. engine.sh runs Docker.
"""
