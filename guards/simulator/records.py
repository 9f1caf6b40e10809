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
    owner: ObjectRecord | None = None
    generation: int = 1
    observed_generation: int = 1
    resource_version: int = 0
    omitted_status_parts: frozenset[str] = frozenset()  # left out of API responses, to simulate gaps
    deleted: datetime | None = None  # the deletionTimestamp
    status: dict[str, object] = field(default_factory=dict)  # as its controller last wrote it


@dataclass(frozen=True, slots=True)
class Template:
    """The spec from which a machine is created. Changing it starts a rollout."""

    version: str
    config: str  # the name of a worker's bootstrap template, or the revision of a control plane's inline configuration
    infrastructure: str  # the name of the infrastructure machine template
    extension: str = field(default="", repr=False)  # a Talos extension in `imageFactory`, which v1alpha3 omits


@dataclass(frozen=True, slots=True)
class Condition:
    status: str
    reason: str
    message: str
    last_transition_at: datetime


@dataclass(slots=True, kw_only=True, eq=False)
class ClusterRecord(ObjectRecord):
    control_plane: str  # its name
    control_plane_kind: str
    paused: bool = False
    contact_lost_at: datetime | None = None  # since when Cluster API cannot reach the workload cluster's API
    remote_connection_probe: Condition
    control_plane_status: dict[str, int] = field(default_factory=dict)  # counters, copied from the control plane


@dataclass(slots=True, kw_only=True, eq=False)
class PoolRecord(ObjectRecord):
    """A TalosControlPlane, a KubeadmControlPlane or a MachineDeployment."""

    replicas: int
    template: Template
    bootstrap_kind: str = "TalosConfig"  # or KubeadmConfig
    max_surge: int | str | None = 0
    max_unavailable: int | str | None = 1
    strategy: str = "RollingUpdate"
    drain_timeout: float = math.inf  # seconds; MachineDeployments only
    paused: bool = False  # spec.paused of a MachineDeployment; a control plane is paused only by annotation
    deletion_order: str = ""  # Random (the default), Oldest or Newest; MachineDeployments only
    min_ready: int = 0  # minReadySeconds; MachineDeployments only
    in_place: bool = False  # a runtime extension applies every change in place, except a new infrastructure template
    spec_changed_at: datetime | None = None  # by a commit

    # The state of the pool's controller
    finalizers: tuple[str, ...] = ()  # TalosControlPlanes only
    failed_reconcile_count: int = 0  # in a row, as when the admission policy rejects a write
    retry_at_second: float = -math.inf
    rate_limited_until_second: float = -math.inf  # KubeadmControlPlanes only
    watched_state: object = None
    """What the controller watches, as of its last reconcile. If that changes, it does not wait for its back-off."""
    conditions: dict[str, Condition] = field(default_factory=dict)  # by type; KubeadmControlPlanes only
    condition_generations: dict[str, int] = field(default_factory=dict)  # for which each condition was last written

    @property
    def scope(self) -> str:
        return "workers" if self.kind == "MachineDeployment" else "control-plane"


@dataclass(slots=True, kw_only=True, eq=False)
class MachineSetRecord(ObjectRecord):
    deployment: PoolRecord
    template: Template
    replicas: int


@dataclass(slots=True, kw_only=True, eq=False)
class HealthCheckRecord(ObjectRecord):
    """A MachineHealthCheck of workers."""

    selector: dict[str, str]  # labels
    unhealthy_seconds: float  # how long a Node may be not Ready
    startup_seconds: float  # how long a Machine may lack a Node; 0 for ever


_NETWORK_NOT_READY = "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady"
"""The kubelet's NotReady message until the Node's network is ready."""


@dataclass(slots=True)
class Node:
    """A machine's Node in the workload cluster."""

    name: str
    boot_id: str
    status: str = "False"  # of the Ready condition
    message: str = _NETWORK_NOT_READY
    is_offline: bool = False  # the hardware is dead or disconnected
    removed: bool = False  # the Node object has been deleted
    has_disk_pressure: bool = False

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
    hostname_override: str = ""
    clock_offset: timedelta = timedelta(0)  # from true time; it also shifts the reported boot time
    stage_override: str = ""  # such as `installing`
    reboot_fault: RebootFault | None = None
    reports_no_leader: bool = False  # its etcd member does
    etcd_errors: tuple[str, ...] = ()
    omitted_member_name: str = ""  # a Machine to leave out when this machine lists the etcd members


@dataclass(slots=True, kw_only=True, eq=False)
class MachineRecord(ObjectRecord):
    """A Machine, with both the true state of its host and what Cluster API has seen of it."""

    pool: PoolRecord
    template: Template
    plan: MachineTimings  # how long each step of its life cycle takes
    bootstrap_config: ObjectRecord
    infrastructure: ObjectRecord

    has_expiring_certificates: bool = False  # within a KubeadmControlPlane's `certificatesExpiryDays`

    # The host
    server_address: str = ""  # of the physical server that it occupies, which keeps the address for its next machine
    host: str = ""  # the host's UUID, in a simulation whose hosts outlive their machines
    address: str = ""  # of its current or most recent server
    hostname: str = ""  # of its Node and etcd member: the Machine's name, unless the server keeps an earlier one
    virtual_ips: list[str] = field(default_factory=list)
    """Virtual IPs that appear before the machine's own IP in status.addresses, but are answered by other machines."""
    booted_at: datetime | None = None  # the last kernel start; None before the installation and after shutdown
    reboot_count: int = 0
    status_stale_until_second: float = -math.inf  # until then, the Machine controller does not update it
    is_rebooting: bool = False
    etcd_stopped: bool = False
    etcd_leave_failures: int = 0  # so many of the provider's next attempts to remove its etcd member fail
    delete_fails: bool = False  # the control-plane provider removes its etcd member, but fails to delete it
    talos_api_faults: TalosApiFaults = field(default_factory=TalosApiFaults)

    # Provisioning
    bootstrap_ready: bool = False
    infrastructure_ready: bool = False
    infrastructure_error: str = ""  # the provider's message for infrastructure that is no longer ready
    infrastructure_gone: bool = False  # a deletion has removed the infrastructure and bootstrap objects
    node: Node | None = None
    node_seen: str = ""  # the name in status.nodeRef; empty until Cluster API has seen the Node
    node_seen_at: datetime | None = None
    has_finished_boot: bool = False  # Talos has finished its boot sequence, which includes joining etcd

    # Deletion and in-place updates
    deleting_reason: str = ""  # of the Deleting condition; empty until the Machine controller notices the deletion
    drain_started_at: datetime | None = None
    hook_wait_started_at: datetime | None = None  # when the deletion began to wait for pre-terminate hooks
    updating_reason: str = ""  # of the Updating condition; empty unless that is True
    update_fails: bool = False
    recheck_at_second: float = -math.inf  # when its MachineHealthCheck or a rejected remediation looks at it again
    old_kubelet_version: str = ""  # what the kubelet still runs during an in-place update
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
        return self.template == self.pool.template and not self.has_expiring_certificates

    def has_condition(self, condition_type: str, status: str = "True") -> bool:
        condition = self.conditions.get(condition_type)
        return condition is not None and condition.status == status

    def is_reported_ready(self) -> bool:
        """Return whether the API reports the Machine as Ready, which may differ from its true state."""
        return self.has_condition("Ready")

    def is_reported_available(self) -> bool:
        """Return whether the API reports the Machine as Ready for at least minReadySeconds."""
        return self.is_reported_ready() and self.conditions["Available"].status == "True"
