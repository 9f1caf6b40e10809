"""Helpers that hide one piece of cluster data from a run: a field, condition, address, object or whole list."""

from collections.abc import Callable, Iterator
from copy import deepcopy
from dataclasses import dataclass
from typing import Any

from guards.kube.ports import Object
from guards.simulator import Simulation

Path = tuple[str | int, ...]
KINDS = ("Cluster", "Machine", "MachineDeployment", "MachineSet", "MetalMachine", "TalosConfig", "TalosControlPlane")
IDENTITY = ("apiVersion", "kind", "name", "uid", "resourceVersion")
"""The identifying fields, which the API server never omits and which are therefore never removed."""


def everything(item: Object) -> Object:
    """Return the object unchanged: the filter that hides nothing."""
    return item


@dataclass(frozen=True)
class Piece:
    """A piece of cluster data to hide from a run: a path in an API object, with conditions addressed by type.

    An empty `path` means the whole object, and an empty `name` all objects of the kind.
    """

    kind: str
    name: str = ""
    path: Path = ()

    def taken_from(self, simulation: Simulation, since: float) -> Callable[[Object], Object | None]:
        """Return an object filter that hides this piece from the simulated second `since` on."""

        def shown(item: Object) -> Object | None:
            mine = item["kind"] == self.kind and self.name in ("", item["metadata"]["name"])
            if not mine or simulation.engine.elapsed_seconds < since:
                return item
            return without(item, self.path) if self.path else None

        return shown


def pieces(simulation: Simulation) -> Iterator[Piece]:
    """Yield every piece of the simulated API objects that a test can hide, from whole lists down to single values."""
    for kind in KINDS:
        yield Piece(kind)
        for record in simulation.records_of_kind(kind):
            yield Piece(kind, record.name)
            item = simulation._render(record)
            for part in ("metadata", "spec", "status"):
                yield from (Piece(kind, record.name, (part, *path)) for path in paths(item.get(part, {})))


def paths(value: Any) -> Iterator[Path]:
    """Yield the path of everything inside a JSON value, except identifying fields."""
    for key, inner in entries(value):
        if key not in IDENTITY:
            yield (key,)
            yield from ((key, *path) for path in paths(inner))


def entries(value: Any) -> list[tuple[str | int, Any]]:
    if isinstance(value, dict):
        return list(value.items())
    if isinstance(value, list):
        return [(each.get("type", at) if isinstance(each, dict) else at, each) for at, each in enumerate(value)]
    return []


def without(item: Object, path: Path) -> Object:
    """Return a copy of the object without the part at `path`, unchanged if there is no such part."""
    found: Any = (item := deepcopy(item))
    for key in path[:-1]:
        found = dict(entries(found)).get(key)
    if isinstance(found, dict):
        found.pop(path[-1], None)
    elif isinstance(found, list):
        found[:] = [inner for key, inner in entries(found) if key != path[-1]]
    return item
