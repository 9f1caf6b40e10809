"""An in-memory management cluster with worker pools, for testing the preconditions that contact other servers."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from guards.kube.access import BOOTSTRAP_GROUP, INFRA_GROUP, Kind
from guards.kube.ports import Object


@dataclass
class Stored:
    objects: list[Object]

    def served_version(self, kind: Kind) -> str:
        return kind.versions[0]

    def discovered(self, group: str, name: str) -> Kind:
        return Kind(name, group, f"{name.lower()}s", ("v1",))

    def list(self, kind: Kind, _namespace: str, _labels: str, read: Callable[[Object], Any]) -> Any:
        return [read(each) for each in self.objects if each["kind"] == kind.name]


def stored(kind: str, name: str, **fields: Any) -> Object:
    return {"kind": kind, "metadata": {"name": name}, **fields}


def workers(kind: str, machine: Object, talos: Object | None = None) -> list[Object]:
    """Return the MachineDeployment of `tests.support.core.builders.pool` with its templates."""
    spec: Object = {"infrastructureRef": {"apiGroup": INFRA_GROUP, "kind": kind, "name": "new"}}
    if talos is not None:
        spec["bootstrap"] = {"configRef": {"apiGroup": BOOTSTRAP_GROUP, "kind": "TalosConfigTemplate", "name": "new"}}
    head = {"name": "homelab-workers", "uid": "uid-workers", "generation": 1}
    return [
        {"kind": "MachineDeployment", "metadata": head, "spec": {"template": {"spec": spec}}},
        stored(kind, "new", spec={"template": {"spec": machine}}),
        stored("TalosConfigTemplate", "new", spec={"template": {"spec": talos}}),
    ]
