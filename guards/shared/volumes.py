"""The entries of `volumes` in `rollout.yaml`, and their encoding as a run parameter.

A replacement can destroy the volumes on a machine. For volumes that no `storage` entry protects, the user declares why
a rollout is safe: their data is stored outside the cluster, or may be lost, or a named health check covers it.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from functools import cache

from pydantic import TypeAdapter


class Data(StrEnum):
    """Why a run need not wait for the data of a volume."""

    EXTERNAL = "external"
    DISPOSABLE = "disposable"


@dataclass(frozen=True, slots=True)
class VolumeDeclaration:
    """What the user has stated about the volumes of a driver, of a StorageClass, or of both."""

    driver: str | None = None
    storage_class: str | None = None
    """The name of the StorageClass. None matches every class, and "" matches the volumes that have no class."""
    data: Data | None = None
    check: str | None = None
    """The name of the health check that covers these volumes."""


_DECLARATIONS = TypeAdapter(tuple[VolumeDeclaration, ...], config={"defer_build": True})


def encode_volumes(declarations: Iterable[VolumeDeclaration]) -> str:
    """Return the run parameter `volumes`."""
    entries = tuple(declarations)
    return _DECLARATIONS.dump_json(entries, exclude_none=True).decode() if entries else ""


@cache
def parse_volumes(text: str) -> tuple[VolumeDeclaration, ...]:
    """Parse the run parameter `volumes`. Raises ValueError."""
    return _DECLARATIONS.validate_json(text) if text else ()
