"""What the simulated cluster consists of: the truth, free of API versions. `wire` turns it into API objects."""

import math
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum

from guards.core.evidence import NoAnswer
from guards.simulator.timing import Plan


@dataclass(slots=True, kw_only=True, eq=False)
class Record:
    """One API object. `version` is its resourceVersion, `spec_version` its metadata.generation."""

    kind: str
    name: str
    uid: str
    created: datetime
    labels: dict[str, str] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)
    owner: "Record | None" = None
    generation: int = 1
    observed: int = 1
    version: int = 0
    missing: frozenset[str] = frozenset()
    """What is not on the wire although it is true: see gaps."""
    deleted: datetime | None = None
    status: dict[str, object] = field(default_factory=dict)
    """What the object's controller wrote last, as plain facts (counters, texts)."""


@dataclass(frozen=True, slots=True)
class Template:
    """What a machine is stamped from; a difference means a roll."""

    version: str
    config: str
    """Workers: name of the TalosConfigTemplate. Control plane: revision of the inline Talos configuration."""
    infrastructure: str
    """Name of the infrastructure machine template."""
    extension: str = field(default="", repr=False)
    """A system extension in `imageFactory`, which v1alpha3 does not show."""


@dataclass(frozen=True, slots=True)
class Condition:
    status: str
    reason: str
    message: str
    since: datetime


@dataclass(slots=True, kw_only=True, eq=False)
class ClusterRecord(Record):
    control_plane: str
    paused: bool = False
    contact_lost_at: datetime | None = None
    """Last contact with the workload API; None while it answers."""
    probe: Condition
    """RemoteConnectionProbe."""
    control_plane_status: dict[str, int] = field(default_factory=dict)
    """The counters that the Cluster copies from its control plane."""


@dataclass(slots=True, kw_only=True, eq=False)
class Pool(Record):
    """A TalosControlPlane or a MachineDeployment."""

    replicas: int
    template: Template
    max_surge: int | str | None = 0
    max_unavailable: int | str | None = 1
    strategy: str = "RollingUpdate"
    drain_timeout: float = math.inf
    """Seconds; MachineDeployments only."""
    paused: bool = False
    """spec.paused; TalosControlPlanes have only the annotation."""
    deletion_order: str = ""
    """Random (the default), Oldest or Newest; MachineDeployments only."""
    min_ready: int = 0
    """minReadySeconds; MachineDeployments only."""
    in_place: bool = False
    """A runtime extension accepts every change but that of the infrastructure template."""
    failures: int = 0
    """Consecutive reconciles that admission rejected."""
    retry_at: float = -math.inf
    """The simulated second of the controller's next retry."""
    watched: object = None
    """What the controller watched at its last attempt. Any change ends the back-off."""

    @property
    def scope(self) -> str:
        return "control-plane" if self.kind == "TalosControlPlane" else "workers"


@dataclass(slots=True, kw_only=True, eq=False)
class SetRecord(Record):
    deployment: Pool
    template: Template
    replicas: int


NETWORK_NOT_READY = "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady"
"""What the kubelet of a Node says until its network is there."""


@dataclass(slots=True)
class Node:
    """The Kubernetes Node of a machine, as the workload cluster knows it. `off`: the hardware is dead or cut off."""

    name: str
    boot_id: str
    status: str = "False"
    message: str = NETWORK_NOT_READY
    off: bool = False
    removed: bool = False
    pressure: bool = False

    @property
    def serving(self) -> bool:
        return self.status == "True" and not self.off and not self.removed


class RebootFault(StrEnum):
    """What becomes of a request to reboot, other than a reboot."""

    IGNORED = "ignored"
    """OK, and nothing happens: the sequence lock is held."""
    REFUSED = "refused"
    LOST_BEFORE = "lost before"
    """No answer, and nothing happens."""
    LOST_AFTER = "lost after"
    """No answer, and it happens."""


@dataclass(slots=True)
class Apid:
    """What is odd about one machine's answers; the defaults are nothing."""

    silence: NoAnswer | None = None
    hostname: str = ""
    clock: timedelta = timedelta(0)
    """How far its clock is ahead of true time: what it tells of its boot moves with it."""
    stage: str = ""
    reboot: RebootFault | None = None
    leaderless: bool = False
    """Its etcd member knows of no leader."""
    etcd_errors: tuple[str, ...] = ()
    unlisted: str = ""
    """The Machine whose member is missing in its member list."""


@dataclass(slots=True, kw_only=True, eq=False)
class MachineRecord(Record):
    pool: Pool
    template: Template
    plan: Plan
    config: Record
    infrastructure: Record
    server: str = ""
    """Address of the pool's server that it holds; the next machine in it has the same."""
    address: str = ""
    """Address of the server that it holds or has held last."""
    hostname: str = ""
    """What it calls itself: name of its Node and of its etcd member. Its own name, where no server keeps another."""
    virtual: list[str] = field(default_factory=list)
    """Addresses of others that Cluster API lists for it too, before its own."""
    booted_at: datetime | None = None
    """The last start of its kernel; None until its Talos is installed and after it is shut down."""
    boots: int = 0
    """Reboots so far."""
    lag_until: float = -math.inf
    """Simulated second before which the Machine controller does not come to it."""
    away: bool = False
    """In the middle of a reboot."""
    etcd_stopped: bool = False
    delete_fails: bool = False
    """The control-plane provider's DELETE fails, after the etcd member has left."""
    apid: Apid = field(default_factory=Apid)
    bootstrap_ready: bool = False
    infrastructure_ready: bool = False
    infrastructure_fault: str = ""
    """Why its provider calls it not ready again; "" = it does not."""
    infrastructure_gone: bool = False
    node: Node | None = None
    node_seen: str = ""
    """status.nodeRef: what Cluster API knows of the Node."""
    booted: bool = False
    """Talos' boot sequence is over; on the control plane the etcd member has joined."""
    deleting: str = ""
    """Reason of the condition Deleting, once the Machine controller has noticed."""
    drain_started: datetime | None = None
    hooks_started: datetime | None = None
    updating: str = ""
    """Reason of the condition Updating while it is True."""
    update_fails: bool = False
    kubelet: str = ""
    """The version that still runs during an in-place update."""
    conditions: dict[str, Condition] = field(default_factory=dict)

    @property
    def serving(self) -> bool:
        """Really doing its work: its Node is Ready and nobody is taking it away."""
        return self.deleted is None and self.node is not None and self.node.serving

    @property
    def powered(self) -> bool:
        """Its Talos runs, whatever the Node does."""
        return self.booted_at is not None and not self.away and (self.node is None or not self.node.off)

    @property
    def up_to_date(self) -> bool:
        return self.template == self.pool.template

    def ready(self) -> bool:
        """What the API says, right or wrong."""
        condition = self.conditions.get("Ready")
        return condition is not None and condition.status == "True"

    def available(self) -> bool:
        """Whether the API reports it Ready for minReadySeconds."""
        return self.ready() and self.conditions["Available"].status == "True"
