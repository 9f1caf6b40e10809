"""Read the recordings of real controllers into polls."""

import json
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Any

from guards.core.model import Snapshot
from guards.kube.capi import rows
from guards.kube.capi.assemble import ParsedObjects, assemble_snapshot
from guards.kube.capi.clusters import parse_cluster
from guards.kube.capi.machines import parse_machine

FOLDER = Path(__file__).parents[2] / "guards/kube/recorded"
RECORDINGS = {lab: json.loads((FOLDER / f"{lab}.json").read_text()) for lab in ("talos", "kubeadm")}
READERS: dict[str, Callable[[Any, str], Any]] = {
    "clusters": parse_cluster,
    "machinedeployments": rows.parse_deployment,
    "machinesets": rows.parse_machine_set,
    "machines": parse_machine,
}
DEVICES = "infrastructure.cluster.x-k8s.io/v1beta2/devmachines"
CONTROL_PLANES = "controlplane.cluster.x-k8s.io/v1alpha3/taloscontrolplanes"
CONFIGS = "bootstrap.cluster.x-k8s.io/v1alpha3/talosconfigs"


def seen(lab: str, moment: str, path: str) -> list[Any]:
    """Return the objects of one kind and API version as recorded from a test cluster at a named point in time."""
    recording = RECORDINGS[lab]
    return [recording["objects"][path][key] for key in recording["moments"][moment]["seen"].get(path, ())]


def read(lab: str, moment: str, plural: str, version: str) -> list[Any]:
    found = seen(lab, moment, f"cluster.x-k8s.io/{version}/{plural}")
    return [READERS[plural](item, version) for item in found]


def make_poll(lab: str, moment: str, version: str = "v1beta2") -> Snapshot:
    """Return the Snapshot that a poll would have produced at this recorded moment."""
    (cluster,) = read(lab, moment, "clusters", version)
    planes = [rows.parse_control_plane(item) for item in seen(lab, moment, CONTROL_PLANES)]
    found = ParsedObjects(
        cluster=cluster,
        control_plane=planes[0] if planes else None,
        deployments=tuple(read(lab, moment, "machinedeployments", version)),
        machine_sets=tuple(read(lab, moment, "machinesets", version)),
        machines=tuple(read(lab, moment, "machines", version)),
        talos_config_hashes=dict(rows.parse_talos_config(item, "v1alpha3") for item in seen(lab, moment, CONFIGS)),
        source_templates=dict(
            rows.parse_infrastructure_machine(item, "v1beta2") for item in seen(lab, moment, DEVICES)
        ),
    )
    return assemble_snapshot(found, taken_at(lab, moment))


def taken_at(lab: str, moment: str) -> datetime:
    return datetime.fromisoformat(RECORDINGS[lab]["moments"][moment]["at"])
