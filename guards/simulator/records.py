"""The simulated cluster's objects, independent of API version. They are rendered as API objects on request."""

import math
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum

from guards.core.evidence import NoAnswerReason
from guards.simulator.timing import MachineTimings


@dataclass(slots=True, kw_only=True, eq=False)
class ObjectRecord:
    """One simulated API object."""

    kind: str
    name: str
    uid: str
    created_at: datetime
    labels: dict[str, str] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)
    owner: "ObjectRecord | None" = None
    generation: int = 1
    observed_generation: int = 1
    resource_version: int = 0
    """The object's resourceVersion."""
    omitted_status_parts: frozenset[str] = frozenset()
    """Parts of the status that API responses omit, to simulate incomplete objects."""
    deleted: datetime | None = None
    """The object's deletionTimestamp."""
    status: dict[str, object] = field(default_factory=dict)
    """The status that the object's controller last wrote, as plain counters and strings."""


@dataclass(frozen=True, slots=True)
class Template:
    """The spec from which a machine is created. Changing it starts a rollout."""

    version: str
    config: str
    """The identifier of the machine's bootstrap configuration.

    For a worker, it is the name of the bootstrap template. For a control-plane machine, it is the revision of the
    inline configuration.
    """
    infrastructure: str
    """Name of the infrastructure machine template."""
    extension: str = field(default="", repr=False)
    """A Talos system extension listed in the spec's `imageFactory` field. The v1alpha3 API omits that field."""


@dataclass(frozen=True, slots=True)
class Condition:
    """A status condition."""

    status: str
    reason: str
    message: str
    last_transition_at: datetime


@dataclass(slots=True, kw_only=True, eq=False)
class ClusterRecord(ObjectRecord):
    """A Cluster, with the name and kind of its control plane."""

    control_plane: str
    control_plane_kind: str
    paused: bool = False
    contact_lost_at: datetime | None = None
    """Time at which Cluster API lost contact with the workload cluster's API server. None while it is reachable."""
    remote_connection_probe: Condition
    """The Cluster's RemoteConnectionProbe condition."""
    control_plane_status: dict[str, int] = field(default_factory=dict)
    """The counters that the Cluster copies from its control plane."""


@dataclass(slots=True, kw_only=True, eq=False)
class PoolRecord(ObjectRecord):
    """A TalosControlPlane, a KubeadmControlPlane or a MachineDeployment."""

    replicas: int
    template: Template
    bootstrap_kind: str = "TalosConfig"
    """The kind of its machines' bootstrap configuration: TalosConfig or KubeadmConfig."""
    max_surge: int | str | None = 0
    max_unavailable: int | str | None = 1
    strategy: str = "RollingUpdate"
    drain_timeout: float = math.inf
    """The node drain timeout in seconds. MachineDeployments only."""
    paused: bool = False
    """The MachineDeployment's spec.paused. A control plane is paused only by annotation."""
    deletion_order: str = ""
    """Random (the default), Oldest or Newest; MachineDeployments only."""
    min_ready: int = 0
    """minReadySeconds; MachineDeployments only."""
    in_place: bool = False
    """True if a runtime extension applies every change in place, except a new infrastructure template."""
    spec_changed_at: datetime | None = None
    """When a commit last changed the spec."""

    # The state of the pool's controller
    failed_reconcile_count: int = 0
    """Number of consecutive reconciles of this pool that have failed, as when the admission policy rejects a write."""
    retry_at_second: float = -math.inf
    """The simulated second of the controller's next retry."""
    rate_limited_until_second: float = -math.inf
    """The simulated second until which the controller's rate limit defers a reconcile. KubeadmControlPlanes only."""
    watched_state: object = None
    """A snapshot of the objects that the pool's controller watches, taken at its last reconcile.

    If they change, the controller reconciles without waiting for its back-off.
    """
    conditions: dict[str, Condition] = field(default_factory=dict)
    """The pool's own conditions by type. KubeadmControlPlanes only."""
    condition_generations: dict[str, int] = field(default_factory=dict)
    """The generation for which each of the `conditions` was last written."""

    @property
    def scope(self) -> str:
        return "workers" if self.kind == "MachineDeployment" else "control-plane"


@dataclass(slots=True, kw_only=True, eq=False)
class MachineSetRecord(ObjectRecord):
    """A MachineSet."""

    deployment: PoolRecord
    template: Template
    replicas: int


NETWORK_NOT_READY = "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady"
"""The kubelet's NotReady message until the Node's network is ready."""


@dataclass(slots=True)
class Node:
    """A machine's Node in the workload cluster. `is_offline` means that the hardware is dead or disconnected."""

    name: str
    boot_id: str
    status: str = "False"
    """The status of the Node's Ready condition."""
    message: str = NETWORK_NOT_READY
    is_offline: bool = False
    removed: bool = False
    """True once the Node object has been deleted."""
    has_disk_pressure: bool = False
    """True if the kubelet reports disk pressure."""

    @property
    def is_serving(self) -> bool:
        return self.status == "True" and not self.is_offline and not self.removed


class RebootFault(StrEnum):
    """The ways in which a Talos reboot request can fail."""

    IGNORED = "ignored"
    """The request succeeds, but no reboot happens because the Talos sequence lock is held."""
    REFUSED = "refused"
    LOST_BEFORE = "lost before"
    """The request is lost: no response and no reboot."""
    LOST_AFTER = "lost after"
    """The response is lost, but the machine reboots."""


@dataclass(slots=True)
class TalosApiFaults:
    """Faults injected into one machine's Talos API responses. The defaults mean no fault."""

    no_answer_reason: NoAnswerReason | None = None
    """Why the API does not answer, or None if it does."""
    hostname_override: str = ""
    """A wrong hostname to report. Empty to report the true one."""
    clock_offset: timedelta = timedelta(0)
    """The machine's clock offset from true time, which also shifts its reported boot time."""
    stage_override: str = ""
    """A Talos stage to report, such as `installing`. Empty to report the true one."""
    reboot_fault: RebootFault | None = None
    reports_no_leader: bool = False
    """True if the machine's etcd member reports no leader."""
    etcd_errors: tuple[str, ...] = ()
    omitted_member_name: str = ""
    """The name of a Machine to leave out when this machine lists the etcd members. Empty to list them all."""


@dataclass(slots=True, kw_only=True, eq=False)
class MachineRecord(ObjectRecord):
    """A Machine, with both the true state of its host and what Cluster API has seen of it."""

    pool: PoolRecord
    template: Template
    plan: MachineTimings
    """How long each step of this machine's lifecycle takes."""
    bootstrap_config: ObjectRecord
    """The Machine's bootstrap configuration object."""
    infrastructure: ObjectRecord

    # The host
    server_address: str = ""
    """The address of the physical server that the machine occupies.

    The server keeps this address for its next machine.
    """
    host: str = ""
    """The UUID of the machine's host, in a simulation whose hosts outlive their machines."""
    address: str = ""
    """Address of the machine's current or most recent server."""
    hostname: str = ""
    """Name of the machine's Node and etcd member. It is the Machine's name, unless the server keeps an earlier one."""
    virtual_ips: list[str] = field(default_factory=list)
    """Virtual IPs that appear before the machine's own IP in status.addresses, but are answered by other machines."""
    booted_at: datetime | None = None
    """Time of the last kernel start. None before Talos is installed and after shutdown."""
    reboot_count: int = 0
    """Number of times that this machine has rebooted."""
    status_stale_until_second: float = -math.inf
    """The simulated second until which the Machine controller does not update this machine."""
    is_rebooting: bool = False
    """True while the machine is offline for a reboot."""
    etcd_stopped: bool = False
    delete_fails: bool = False
    """True if the control-plane provider fails to delete this Machine after removing its etcd member."""
    talos_api_faults: TalosApiFaults = field(default_factory=TalosApiFaults)
    """The faults of the machine's Talos API, which the service apid provides."""

    # Provisioning
    bootstrap_ready: bool = False
    infrastructure_ready: bool = False
    infrastructure_error: str = ""
    """The provider's message for infrastructure that is no longer ready. Empty if there is no fault."""
    infrastructure_gone: bool = False
    """True once a deletion has removed the infrastructure and bootstrap objects."""
    node: Node | None = None
    node_seen: str = ""
    """The Node name in status.nodeRef. Empty until Cluster API has seen the Node."""
    node_seen_at: datetime | None = None
    has_finished_boot: bool = False
    """True once the Talos boot sequence has finished and, on the control plane, the etcd member has joined."""

    # Deletion and in-place updates
    deleting_reason: str = ""
    """Reason of the Machine's Deleting condition. Empty until the Machine controller notices the deletion."""
    drain_started_at: datetime | None = None
    hook_wait_started_at: datetime | None = None
    """When the deletion began to wait for pre-terminate hooks."""
    updating_reason: str = ""
    """The reason of the Machine's Updating condition. Empty unless that condition is True."""
    update_fails: bool = False
    old_kubelet_version: str = ""
    """The old Kubernetes version that the kubelet still runs during an in-place update."""
    conditions: dict[str, Condition] = field(default_factory=dict)

    @property
    def has_node_ref(self) -> bool:
        """Whether Cluster API has seen the Node, and has set status.nodeRef."""
        return bool(self.node_seen)

    @property
    def is_serving(self) -> bool:
        """True if the machine's Node is actually Ready and the Machine is not being deleted."""
        return self.deleted is None and self.node is not None and self.node.is_serving

    @property
    def is_talos_running(self) -> bool:
        """True if Talos is running on the machine, whether or not its Node is Ready."""
        if self.booted_at is None or self.is_rebooting:
            return False
        return self.node is None or not self.node.is_offline

    @property
    def up_to_date(self) -> bool:
        return self.template == self.pool.template

    def has_condition(self, condition_type: str, status: str = "True") -> bool:
        """Return whether the Machine has this condition, with this status."""
        condition = self.conditions.get(condition_type)
        return condition is not None and condition.status == status

    def is_reported_ready(self) -> bool:
        """Return whether the API reports the Machine as Ready, which may differ from its true state."""
        return self.has_condition("Ready")

    def is_reported_available(self) -> bool:
        """Return whether the API reports the Machine as Ready for at least minReadySeconds."""
        return self.is_reported_ready() and self.conditions["Available"].status == "True"
