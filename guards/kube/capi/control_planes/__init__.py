"""Adapters for the supported control-plane kinds, one per provider and API version. Start at `adapter`.

`identity` tells apart the providers that share a kind.

Adapters must not import guards.core, because the code that generates the manifests imports them.
"""
