"""Adapters for the supported control-plane kinds, one per kind and API version. Start at `adapter`.

Adapters must not import guards.core, because the code that generates the manifests imports them.
"""
