"""Read the registry mirrors and the private registries from a Talos configuration.

Talos accepts both in two forms: under `machine.registries` in the main document, or as one document per registry.
"""

from collections.abc import Iterator
from typing import Any

from guards.core.preconditions.images import Mirror, MirrorEndpoint
from guards.judge.talos.merging import MAIN_DOCUMENT

Documents = dict[tuple[str, str], Any]
"""Talos config documents by (kind, name). Both are empty for the main machine config."""


def find_mirrors(documents: Documents) -> Iterator[tuple[str, Mirror]]:
    """Yield each registry's mirror from the main document, and then from the documents that replace that section."""
    in_main = get_nested(documents.get(MAIN_DOCUMENT), "machine", "registries", "mirrors") or {}
    for registry, mirror in in_main.items():
        if mirror:
            overrides_path = bool(mirror.get("overridePath"))
            urls = mirror.get("endpoints") or ()
            endpoints = tuple(MirrorEndpoint(url, overrides_path) for url in urls)
            yield registry, Mirror(endpoints, bool(mirror.get("skipFallback")))

    for (kind, registry), mirror in documents.items():
        if mirror and kind == "RegistryMirrorConfig":
            entries = mirror.get("endpoints") or ()  # here each endpoint has its own overridePath
            endpoints = tuple(MirrorEndpoint(entry["url"], bool(entry.get("overridePath"))) for entry in entries)
            yield registry, Mirror(endpoints, bool(mirror.get("skipFallback")))


def find_private_registries(documents: Documents) -> Iterator[str]:
    """Yield the registries for which the machine has credentials or TLS settings."""
    in_main = get_nested(documents.get(MAIN_DOCUMENT), "machine", "registries", "config") or {}
    for registry, settings in in_main.items():
        if settings:
            yield registry
    for (kind, registry), settings in documents.items():
        if settings and kind in ("RegistryAuthConfig", "RegistryTLSConfig"):
            yield registry


def get_nested(value: Any, *keys: str) -> Any:
    """Return the value under these keys of nested dictionaries, or None if one is missing."""
    for key in keys:
        if not value:
            return None
        value = value.get(key)
    return value
