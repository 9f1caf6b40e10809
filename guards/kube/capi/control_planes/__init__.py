"""Adapters for the supported control-plane kinds, one per kind and API version.

The manifest generator imports them, so none may import guards.core.
"""
