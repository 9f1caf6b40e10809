"""A case for the gate's admission policy: an installation, an object, a write, and the RolloutPermit's status.

The API server and the simulator both play these. The names are spelled out, so that a mistake in the product's
constants cannot cancel itself out.
"""

import json
from dataclasses import dataclass, field
from typing import Any

Object = dict[str, Any]

LEAVING = "controlplane.cluster.x-k8s.io/etcd-leaving"
UPDATING = "in-place-updates.internal.cluster.x-k8s.io/update-in-progress"
DESIRED = "machinedeployment.clusters.x-k8s.io/desired-replicas"
REVISION = "machinedeployment.clusters.x-k8s.io/revision"
ON_DELETE = "cluster.x-k8s.io/disable-machine-create"
THEN, LATER = "2026-01-01T00:00:00Z", "2999-01-01T00:00:00Z"
"""Times in the past and in the future, by the real clock and by the simulator's."""
COMMUNITY = "talos-community"


@dataclass(frozen=True)
class Installation:
    """The settings of cluster `a`, whose pools are `cp` and `workers`. Its neighbours are `b` and `watched`."""

    provider: str = "talos"
    exempt: str = ""
    """The name of the exempt pool."""
    holds: bool = False
    """Whether `protect: true` holds the scale-downs of every MachineDeployment but `cloud`."""
    has_permit: bool = True
    """Whether the RolloutPermit exists."""
    named: str | None = None
    """The provider that the config file names instead of the true one, or "" if it names none."""


@dataclass(frozen=True)
class Subject:
    """A Machine, or a MachineSet with 3 of 3 desired replicas. Its name stands for these properties."""

    kind: str
    name: str
    owner: tuple[str, str]
    cluster: str = "a"
    annotations: dict[str, str] = field(default_factory=dict)
    counts: dict[str, int] = field(default_factory=dict)
    """The counters in a MachineSet's status."""
    conditions: dict[str, str] = field(default_factory=dict)
    """The status of a Machine's conditions, which all last changed at `CHANGED`."""
    deleting: bool = False
    reasons: dict[str, str] = field(default_factory=dict)
    """The reasons of those conditions that need one."""
    has_node: bool = False

    @property
    def is_worker(self) -> bool:
        """Whether it is a Machine of the pool `workers`."""
        return self.owner[0] == "MachineSet"


BEFORE, CHANGED, AFTER = (f"2026-01-01T00:00:0{second}Z" for second in range(3))


def machine(name: str, owner: tuple[str, str] = ("TalosControlPlane", "cp"), **more: Any) -> Subject:
    return Subject("Machine", name, owner, **more)


def machine_set(name: str, owner: tuple[str, str] = ("MachineDeployment", "workers"), **more: Any) -> Subject:
    return Subject("MachineSet", name, owner, **more)


@dataclass(frozen=True)
class Patch:
    """A merge patch. Only the subclasses are writes that a simulated controller sends."""

    body: Object


class Start(Patch):
    """A control-plane provider's first write of a removal or of an in-place update."""


class Revise(Patch):
    """The MachineDeployment controller makes an old MachineSet the current one."""


class Scale(Patch):
    """The MachineDeployment controller writes a MachineSet's replicas, and the desired ones of its deployment."""

    def __init__(self, replicas: int, desired: int = 3) -> None:
        super().__init__(scale(replicas, {DESIRED: str(desired)}))


@dataclass(frozen=True)
class Create:
    """The controller of its owner creates the subject."""


@dataclass(frozen=True)
class Delete:
    by_provider: bool = True
    """Whether the controller of the Machine's owner sends it, and not a person."""
    account: str = ""
    """The ServiceAccount that sends it, as NAMESPACE:NAME, if not the usual one. $RUNS is the runs' namespace."""
    names_uid: bool = False
    """Whether the Machine's UID is a precondition, as with `submit --replace`."""


@dataclass(frozen=True)
class Status:
    """A run writes these fields of the RolloutPermit's status."""

    fields: Object


def annotate(key: str, value: str | None) -> Object:
    return {"metadata": {"annotations": {key: value}}}


def scale(replicas: int, annotations: Object | None = None) -> Object:
    return {"metadata": {"annotations": annotations or {}}, "spec": {"replicas": replicas}}


LEAVE, UPDATE = Start(annotate(LEAVING, "true")), Start(annotate(UPDATING, ""))
REVISE, TOUCH = Revise(annotate(REVISION, "3")), Patch(annotate("example.org/touched", "yes"))


def permit(kind: str, **values: object) -> Object:
    """Return a RolloutPermit status with one permit, in which $UID is a placeholder for the subject's UID."""
    one_write = {"generation": 1, "floor": 2} if kind == "MachineSet" else {}
    return {"permits": [{"kind": kind, "name": "a", "uid": "$UID", "grantedAt": THEN} | one_write | values]}


def override(target: str, **values: object) -> Object:
    return {"overrides": {target: {"by": "alice", "reason": "test"} | values}}


def with_uid(status: Object, uid: str) -> Object:
    return json.loads(json.dumps(status).replace("$UID", uid))


@dataclass(frozen=True)
class Case:
    subject: Subject
    write: Patch | Create | Delete | Status
    status: Object = field(default_factory=dict)
    on: Installation = field(default_factory=Installation)
    says: str = "held by capi-rollout"
    """A part of the message, if the write is rejected."""
    versions: tuple[str, ...] = ("v1beta1", "v1beta2")
    """The versions of Cluster API at which the write is sent to a real API server."""

    @property
    def is_simulated(self) -> bool:
        """The simulator has one cluster, and submits only its controllers' writes."""
        control_plane = "KubeadmControlPlane" if self.on.provider == "kubeadm" else "TalosControlPlane"
        owners = {"Machine": control_plane, "MachineSet": "MachineDeployment"}
        is_worker_delete = self.subject.is_worker and isinstance(self.write, Delete)
        exists = self.subject.cluster == "a" and (
            self.subject.owner[0] == owners[self.subject.kind] or is_worker_delete
        )
        is_sent = type(self.write) is not Patch and (not isinstance(self.write, Delete) or self.write == Delete())
        creates_machine = self.write == Create() and self.subject.kind == "Machine"
        return exists and is_sent and not creates_machine
