"""Derive baseline manifests, and the edits of each, from a CRD schema. No I/O."""

from collections.abc import Iterator
from copy import deepcopy
from dataclasses import dataclass
from typing import Any

from ci.cluster.edits.values import DEFAULTS, Path, Schema, by_ending, empty, is_duration, scalars, smallest

BASELINES = ("bare", "sparse", "full")
"""The manifests from which machines are created, because a field can only be changed or removed if they have it.

`bare` is the lab's manifest, `sparse` adds one smallest item to each list, and `full` sets every field that it can.
"""
_NOT_IN_A_BASELINE = {
    *("contentFrom", "passwdFrom", "diskLayout", "external", "authProvider", "dataSecretName"),  # alternatives
    *("ignition", "init", "providerID", "paused", "after", "rolloutAfter", "before", "rolloutBefore", "selector"),
    *("docker", "readinessGates", "infrastructureRef", "infrastructureTemplate", "configRef"),
}
"""Fields that exclude another one, or with which the lab's machines would not start or not stay."""
_LIKE_THE_API_SERVER = ("controllerManager", "scheduler", "etcd")
"""The items of their lists have the types of the API server's, so their fields are edited there only."""
_NOT_EDITED = ("spec", "replicas")
"""Scaling creates and deletes machines, and replaces none."""


@dataclass(frozen=True)
class Edit:
    operation: str
    field: Path
    value: Any = None
    depth: int | None = None
    """How many elements of `field` lead to `value`. Fewer than all, if the field's parents are added with it."""

    @property
    def path(self) -> Path:
        return self.field[: self.depth]

    def applied(self, manifest: dict[str, Any]) -> dict[str, Any]:
        if not self.path:
            return manifest | self.value  # type: ignore[no-any-return]
        result = parent = deepcopy(manifest)
        for key in self.path[:-1]:
            parent = parent[key]  # type: ignore[index]
        if self.operation == "remove":
            del parent[self.path[-1]]  # type: ignore[arg-type]
        else:
            parent[self.path[-1]] = self.value  # type: ignore[index]
        return result


def baseline(name: str, schema: Schema, given: Any, path: Path = ("spec",)) -> Any:
    """Return the value `given` with the fields that the baseline adds. None if it has none here."""
    is_gated = path[-1] == "taints" and path[-2] != "nodeRegistration"  # needs MachineTaintPropagation
    if name == "bare" or is_gated or path[-1] in _NOT_IN_A_BASELINE:
        return given
    if fields := schema.get("properties"):
        found = {key: baseline(name, each, (given or {}).get(key), (*path, key)) for key, each in fields.items()}
        found = {key: value for key, value in found.items() if value is not None}
        required = {key: smallest(fields[key], (*path, key)) for key in schema.get("required", ())}
        return required | found if found else None
    if given is not None:
        return given
    if item := schema.get("items"):
        first, second = (smallest(item, (*path, 0), variant) for variant in (0, 1))
        if name == "sparse":
            return [first] if "properties" in item else None
        return [baseline(name, item, first, (*path, 0)), *([] if path[-1] == "configPatches" else [second])]
    return smallest(schema, path) if name == "full" else None


def edits(name: str, schema: Schema, spec: Any) -> Iterator[Edit]:
    """Yield the edits of a baseline's spec. Those that another baseline covers are left out."""
    for edit in _edits(schema, spec, ("spec",)):
        is_repeated = 0 in edit.field and any(each in edit.field for each in _LIKE_THE_API_SERVER)
        if edit.field != _NOT_EDITED and (name != "sparse" or 0 in edit.field) and not is_repeated:
            yield edit


def _edits(schema: Schema, present: Any, path: Path) -> Iterator[Edit]:
    for key, field in schema.get("properties", {}).items():
        if key in present:
            yield from _of_present(field, present[key], (*path, key))
            yield from _edits(field, present[key], (*path, key))
        else:
            for operation, inner, value in _of_absent(field, (*path, key)):
                yield Edit(operation, inner, value, len(path) + 1)
    if "items" in schema and present:
        yield from _of_present(schema["items"], present[0], (*path, 0))
        yield from _edits(schema["items"], present[0], (*path, 0))


def _of_present(schema: Schema, present: Any, path: Path) -> Iterator[Edit]:
    yield Edit("remove", path)
    values = list(_written_out(schema, path))
    if "items" in schema:
        values.append(("reorder", present[::-1]))
    elif "properties" not in schema:
        values += [("change", each) for each in scalars(schema, path) if each != present][
            : len(schema.get("enum", "1"))
        ]
    yield from (Edit(operation, path, value) for operation, value in values if value != present)


def _of_absent(schema: Schema, path: Path) -> Iterator[tuple[str, Path, Any]]:
    """Yield each operation on this field or one below it, with that field and the value to put at `path`."""
    yield from ((operation, path, value) for operation, value in _written_out(schema, path))
    if fields := schema.get("properties"):
        required = {key: smallest(fields[key], (*path, key)) for key in schema.get("required", ())}
        for key, field in fields.items():
            for operation, inner, value in _of_absent(field, (*path, key)):
                yield operation, inner, required | {key: value}
    elif "enum" in schema or schema.get("format") == "date-time":
        yield from (("set", path, value) for value in scalars(schema, path))
    else:
        yield "set", path, smallest(schema, path)


def _written_out(schema: Schema, path: Path) -> Iterator[tuple[str, Any]]:
    yield "empty", empty(schema)
    if is_duration(schema, path):
        yield from (("default", each) for each in ("0s", "90s"))
    if schema.get("default", empty(schema)) != empty(schema):
        yield "default", schema["default"]
    yield from (("default", each) for each in by_ending(DEFAULTS, path) or ())
