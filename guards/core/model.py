"""The snapshot model: immutable facts about one Cluster at one instant, independent of API versions and rules.

Start at `Snapshot`, near the end. It holds the other classes:

    Snapshot
      cluster: ClusterFacts      with a Topology, if the Cluster has a ClusterClass
      pools: Pool                each with a Strategy and, for a MachineDeployment, its MachineSets
      machines: Machine          each with a Teardown while it is deleting
      machine_health_checks: MachineHealthCheck

A reason or message is empty if its state does not apply, so a rule can both test it and quote it. `Ready` is the status
of any condition: TRUE, FALSE or UNKNOWN.

By default, an admission policy (the gate) rejects the removal of a machine until the run grants a permit for it.
In watch mode, there is no gate.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property
from itertools import groupby
from operator import attrgetter
from typing import Any, Self

from guards.core.drains import DrainReading
from guards.core.evidence import TalosAnswers
from guards.core.heartbeats import Heartbeats
from guards.core.outcomes import ProbeResults
from guards.core.permits import Gate
from guards.core.readings import CheckReading
from guards.core.workloads import WorkloadReadings
from guards.parameters import Parameters, Role, Scope
from guards.shared.check_specs import Check
from guards.shared.messages import cli_hints
from guards.shared.naming import HOLD_ANNOTATION, PAUSED_ANNOTATION, SKIP_REMEDIATION
from guards.shared.values import Boot, MachineDeletion, Ready, Reference

_NO_REFERENCE = Reference("", "", "")


@dataclass(frozen=True, slots=True)
class Teardown:
    """The stage of a Machine's deletion, and the objects that can hold it."""

    reason: str = ""  # of the Deleting condition, such as "DrainingNode"; empty until Cluster API has begun
    stage_since: datetime | None = None
    """The latest start of a stage that Cluster API has recorded. It records none for the infrastructure and after."""
    hook_annotations: tuple[str, ...] = ()  # those that hold the deletion at this stage
    bootstrap_ref: Reference = _NO_REFERENCE


@dataclass(frozen=True, slots=True, kw_only=True)
class MachineFacts:
    """The facts that can be read from a Machine object alone."""

    # identity and spec
    name: str
    uid: str
    resource_version: str
    created_at: datetime
    version: str = ""  # the Kubernetes version in the spec; empty if unset
    bootstrap_config_name: str = ""
    certificates_expire_at: datetime | None = None  # `status.certificatesExpiryDate`, of a kubeadm control plane

    # provisioning and the host
    awaits_bootstrap_data: bool = False  # the bootstrap provider has yet to generate the configuration
    infrastructure_ref: Reference = _NO_REFERENCE
    infrastructure_ready: bool
    provider_id: str = ""  # empty unless it consists only of object names, which are safe in a command
    has_host: bool = True  # it has a providerID, an address or provisioned infrastructure, so a Node may be running
    server_name: str = ""  # the Sidero Server in the providerID; empty for another provider
    addresses: tuple[str, ...] = ()  # IP addresses, internal ones first, as Cluster API lists them
    hostnames: tuple[str, ...] = ()  # the addresses of type Hostname

    # the Node
    node_name: str  # empty until a Node has registered
    talos_version: str = ""  # as the Node reports it, such as `v1.13.9`; empty without a Node, and for another OS
    waiting_for_node_message: str = ""  # from Cluster API; empty if there is no message or the Node exists
    node_ready_status: Ready = Ready.UNKNOWN  # the Node's own condition, without pressure and readiness gates
    node_ready_since: datetime | None = None
    is_kubelet_unresponsive: bool = False  # Node Ready is Unknown, or no Node, although the cluster is reachable
    was_node_never_ready: bool = False  # it has no Node, or one that has not been Ready since Cluster API found it

    # health and remediation
    not_ready_message: str = ""
    """Cluster API's message about why the Machine is not Ready yet.

    It comes from the first stage that is incomplete, in this order: bootstrap data, infrastructure, Ready.
    """
    unmet_condition_messages: tuple[str, ...]
    """A message for each condition in the run parameter `requiredConditions` that is not True on this Machine, such as
    "StorageSettled is False: …".
    """
    conditions_changed_at: datetime | None = None
    """The latest transition of the Paused condition or of a condition in `requiredConditions`."""
    has_failed_health_condition: bool = False
    """Whether NodeHealthy or HealthCheckSucceeded is False. A MachineSet deletes such a Machine before healthy ones."""
    remediation_requested_at: datetime | None = None  # when a MachineHealthCheck marked it; None unless it is marked
    is_remediation_due: bool = False  # it is marked, and its MachineSet has tried to delete it
    was_never_available: bool = False  # the Available condition has been False ever since Cluster API first set it
    remediation_blocked_reasons: tuple[str, ...] = ()
    """The reasons not to reboot or delete this Machine.

    Examples: an operator has annotated it to skip remediation, a MachineHealthCheck is already remediating it, or its
    Node is Ready.
    """
    skips_remediation: bool = False  # it has Cluster API's `skip-remediation` annotation, with any value

    # pauses
    paused: bool
    was_paused: bool = False
    """Whether the Machine or its Cluster is paused now or was paused earlier.

    If so, the Machine's conditions may have missed changes to its Node, because Cluster API does not update them during
    a pause.
    """
    has_paused_condition: bool = False  # after a pause, it stays True until Cluster API reconciles the Machine

    # in-place updates
    in_place_update_message: str  # the running update's status, in Cluster API's words if any; empty if none runs
    update_failed: bool = False  # the last attempt of the running update has failed
    update_changed_at: datetime | None = None  # when an update last started or ended; None if it never had one
    outdated_kubelet_version: str = ""  # what the Node reports after an update, if that is older than `version`

    # deletion
    has_delete_annotation: bool = False  # an operator has marked it to be deleted before all others of its pool
    skips_drain: bool = False  # it has the annotation that turns Cluster API's drain off, with any value
    is_leaving_etcd: bool = False
    """Whether the provider has begun to remove the Machine's etcd member.

    It then counts as unavailable, even if Ready.
    """
    deleting_since: datetime | None
    deletion_message: str
    """Cluster API's reason why the deletion has not finished ("DrainingNode: …").

    Empty if the Machine is not deleting.
    """
    teardown: Teardown | None = None  # None if the Machine is not deleting


@dataclass(frozen=True, slots=True, kw_only=True)
class Machine(MachineFacts):
    """One Machine that carries this Cluster's name label.

    It adds facts derived from other objects, such as its pool, to the Machine's own facts.
    """

    scope: Role
    pool: str  # the control plane or MachineDeployment that its owner references lead to; empty if it is orphaned
    orphan_reason: str  # why it belongs to no pool, such as "has no owner" or "is owned by X"
    ready_status: Ready
    ready_reason: str
    ready_since: datetime | None
    is_status_stale: bool
    """Whether the Machine's Ready condition is out of date, so that its last known value may still be right.

    This happens in two cases. In the first, Ready is Unknown only because Cluster API cannot inspect the Node
    (ConnectionDown, InternalError, InspectionFailed). In the second, the Machine's status is older than its spec.
    """
    has_only_legacy_conditions: bool
    """Whether the Machine has a Node but only old-format conditions, so that its state is unknown.

    This happens until an upgraded Cluster API has reconciled the Machine.
    """
    is_connection_down: bool
    available_status: Ready  # the Available condition: Ready for `minReadySeconds`; UNKNOWN if it is missing
    outdated_reasons: tuple[str, ...]  # why its controller will replace it, such as "version v1.35.0, wanted v1.35.1"
    machine_set_uid: str = ""  # empty if no MachineSet owns it

    @property
    def maintenance_annotations(self) -> tuple[str, ...]:
        """The annotations with which an operator has asked to leave this machine alone."""
        annotations = []
        if self.skips_remediation:
            annotations.append(SKIP_REMEDIATION)
        if self.paused:
            annotations.append(PAUSED_ANNOTATION)
        return tuple(annotations)


@dataclass(frozen=True, slots=True)
class MachineSet:
    """A MachineSet of a MachineDeployment."""

    name: str
    uid: str
    generation: int
    replicas: int
    is_outdated: bool
    updates_in_place: bool = False  # it then scales down by moving its Machines to the up-to-date MachineSet
    ready_replicas: int | None = None  # `status.readyReplicas`
    outdated_template_values: tuple[str, ...] = ()
    """The values of its template that the MachineDeployment no longer has, such as "version v1.35.0". For messages."""


@dataclass(frozen=True, slots=True)
class MachineHealthCheck:
    """A MachineHealthCheck of this Cluster."""

    name: str
    startup_timeout: timedelta | None  # how long a Machine may lack a Node before it is remediated; None if for ever
    machine_names: tuple[str, ...]  # the Machines that it selects
    unhealthy_timeout: timedelta | None = None
    """How long a Machine may be not Ready (during a reboot, for example) before the MachineHealthCheck remediates it.

    None if the check never does.
    """


@dataclass(frozen=True, slots=True)
class Strategy:
    """A pool's rollout strategy as written in its spec. An absent field is None."""

    type: str
    max_surge: int | str | None
    max_unavailable: int | str | None


@dataclass(frozen=True, slots=True)
class Pool:
    """A control plane or a MachineDeployment."""

    kind: str
    name: str
    uid: str
    scope: Role
    generation: int
    replicas: int  # `spec.replicas`, or 1 if absent
    strategy: Strategy
    paused_object_names: tuple[str, ...]  # among the pool itself and its MachineSets, as `Kind name`
    deleting: bool
    unfinished_reasons: tuple[str, ...]
    """The reasons why the rollout is unfinished even if the Machines look done ("MachineSet x still has 1 replica")."""
    unknown_state_reasons: tuple[str, ...]
    """Why it is unknown whether the Machines are up to date, such as no permission to read MetalMachines."""
    min_ready_duration: timedelta  # `minReadySeconds`: how long a Machine must be Ready before it is Available
    has_readiness_requirements: bool
    """Whether the pool sets readiness gates or `minReadySeconds`.

    Its Machines then need more than a Ready Node to be Available.
    """
    health_problems: tuple[str, ...] = ()
    """The failing health conditions that must recover before the control-plane provider continues its rollout.

    Set only for a control plane.
    """
    version: str = ""  # the target Kubernetes version; empty if unset
    deletion_order: str = ""  # of a MachineDeployment: "Oldest" or "Newest"; empty or "Random" means by name
    skipped_preflight_checks: tuple[str, ...] = ()
    """MachineDeployment: the checks that Cluster API skips before creating a machine ("ControlPlaneIsStable")."""
    machine_sets: tuple[MachineSet, ...] = ()  # of a MachineDeployment, oldest first
    template_fingerprint: str = ""  # of a MachineDeployment's fields that trigger a rollout when they change
    etcd_healthy: bool = False  # as a control plane's provider reports it
    etcd_unhealthy_since: datetime | None = None  # on Talos, where a Machine stays Ready without its member
    blocked_reason: str = ""  # why the controller says it cannot create or remove the next Machine; for messages only
    provider: str = ""  # of a control plane, as in the `controlPlaneProvider` setting; empty for workers
    provider_doubt: str = ""  # why it is unclear which provider runs a control plane
    api_version: str = ""  # at which a control plane was read
    backs_off: bool = True  # its controller waits longer and longer between retries while the gate rejects its writes
    withdraws_removals: bool = False  # its provider takes `etcd-leaving` away again if the member has not left
    gates_remediation: bool = False  # a control plane whose provider needs a permit to serve a MachineHealthCheck
    removal_order: tuple[str, ...] = ()
    """For a control plane: its Machine names, in the order in which the provider removes them.

    If empty, Machines annotated for deletion go first, then outdated ones, then the oldest.
    """
    etcd_safe_to_remove_names: tuple[str, ...] | None = None
    """The control-plane Machines that etcd can spare: for each one, every etcd member except its own is healthy.

    None if the provider does not report the health of each member.
    """
    deletions: tuple[MachineDeletion, ...] = ()
    """For a control plane: how far each Machine's deletion has come, and whether deleting it is safe for etcd.

    Set only if the provider's adapter tracks the pre-terminate hook that removes the etcd member.
    """
    ungated_reason: str = ""
    """The reason why the installed admission policy does not cover this pool, and how to fix that.

    Only with the gate.
    """
    topology_name: str = ""  # of a MachineDeployment under a ClusterClass: its entry in the Cluster's topology
    is_topology_managed: bool = False  # the topology controller writes its spec, from the Cluster and its ClusterClass
    pending_upgrade_message: str = ""
    """A description of an upgrade that Cluster API's topology controller has not yet applied to this pool.

    While it is set, the pool does not count as finished, although it is not rolling out.
    """
    remediating_machine_names: tuple[str, ...] = ()
    """The Machines that the control-plane provider is replacing because they failed a MachineHealthCheck.

    Such a replacement needs no permit. Set only for a control plane.
    """
    joins_with_kubeadm: bool = False  # a MachineDeployment whose bootstrap template is a KubeadmConfigTemplate
    is_exempt: bool = False  # a control plane that the config file exempts from the gate
    unsupported_strategy_reason: str = ""
    """The reason why this MachineDeployment's rollout strategy is unsupported. Set only with the gate.

    A pool with such a reason gets no permits.
    """
    manual_delete_count: int = 0
    """The number of outdated machines that an operator must delete by hand, because the MachineDeployment's strategy is
    OnDelete.

    Set only with the gate. The run treats these machines as up to date.
    """
    cert_rotation_lead_time: timedelta = timedelta(0)
    """How long before its certificates expire the control-plane provider replaces a machine. Zero if it never does."""
    spec_changed_at: datetime | None = field(default=None, compare=False)
    """The latest time at which the spec may have changed. None if unknown."""
    rolling_out_since: datetime | None = field(default=None, compare=False)
    """Since when a control plane has reported outdated machines. Unlike `spec_changed_at`, no label moves it."""
    is_applied_by_argo_cd: bool = field(default=False, compare=False)  # only for a MachineDeployment; for advice
    pending_template_fingerprint: str = ""
    """What `template_fingerprint` becomes with the version of the pending upgrade. Empty if none is pending."""
    spec_parts: Mapping[str, str] = field(default_factory=dict, compare=False)
    """Fingerprints of what a new machine is made from. `rolloutAfter` is no part of that: it only says when."""
    rollout_after: datetime | None = field(default=None, compare=False)  # only for a control plane
    infrastructure_provider: tuple[str, str] = field(default=("", ""), compare=False)
    """The API group and the kind of the pool's infrastructure template."""

    @property
    def kubectl_resource(self) -> str:
        """The full name of the pool's kind, for kubectl."""
        return cli_hints.pool_resource_name(self.kind)

    @property
    def reference(self) -> str:
        """Return "KIND NAME", by which pauses and stored waits refer to this pool. The format is stored data."""
        return f"{self.kind} {self.name}"

    @property
    def selectors(self) -> tuple[str, ...]:
        """The names by which the parameter `pools` can select it. The first is the one that a person has chosen."""
        if self.scope is Scope.CONTROL_PLANE:
            return (Scope.CONTROL_PLANE.value,)
        return (self.topology_name, self.name) if self.topology_name else (self.name,)

    def is_covered_by(self, parameters: Parameters) -> bool:
        """Return whether a run with these parameters rolls the pool out."""
        is_named = any(name in parameters.pools for name in self.selectors)
        return parameters.covers(self.scope) and (is_named or not parameters.pools)

    @property
    def is_paused(self) -> bool:
        """Return whether the pool itself is paused, not only one of its MachineSets."""
        return self.reference in self.paused_object_names

    def __str__(self) -> str:
        return self.reference


@dataclass(frozen=True, slots=True)
class Topology:
    """`spec.topology` of a Cluster under a ClusterClass."""

    version: str
    next_version: str
    """The Kubernetes version that the control plane is moving to next, when Cluster API upgrades through several minor
    versions in turn. Otherwise empty.
    """
    undeferred_pool_names: frozenset[str]  # the MachineDeployments in `spec.topology` whose upgrade is not deferred
    unapplied_reason: str
    """The reason why Cluster API may not have applied the Cluster's current `spec.topology` to the pools yet.

    Empty if it has been applied. The pools' Kubernetes versions are not considered.
    """


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """The facts read from the Cluster object."""

    name: str
    namespace: str
    uid: str
    paused: bool
    deleting: bool
    rollout_annotations: Mapping[str, str]  # those with the prefix `capi-rollout/`, by which operators control a run
    control_plane_ref: Reference | None  # `spec.controlPlaneRef`
    control_plane_initialized: bool
    remote_connection_status: Ready  # RemoteConnectionProbe: whether Cluster API can reach the workload cluster's API
    remote_connection_message: str
    failure_domains: tuple[str, ...] = ()  # for control-plane machines, in the order of the Cluster's status
    all_failure_domains: tuple[str, ...] = ()
    topology: Topology | None = None
    remote_connection_since: datetime | None = None
    control_plane_replicas: int | None = None  # the desired count in the Cluster's status; None if not reported
    control_plane_updated_count: int | None = None  # its up-to-date machines; None if not reported

    @property
    def hold_annotation(self) -> str | None:
        """Return the value, possibly empty, of the Cluster annotation that stops the rollout. None if it is not set."""
        return self.rollout_annotations.get(HOLD_ANNOTATION)


class Memoizing:
    """A base class for immutable data that caches derived results, which are slow for thousands of machines."""

    def memoize[T](self, compute: Callable[[Self], T]) -> T:
        """Return `compute(self)`, calling it only the first time."""
        if compute not in self.memoized_results:
            self.memoized_results[compute] = compute(self)
        result: T = self.memoized_results[compute]
        return result

    def memoize_for[T](self, pool: Pool, compute: Callable[[Self, Pool], T]) -> T:
        """Return `compute(self, pool)`, calling it only the first time for this very Pool object."""
        key = (compute, id(pool))
        if key not in self.memoized_results:
            self.memoized_results[key] = (compute(self, pool), pool)  # no other object can get the ID of a kept one
        result: T = self.memoized_results[key][0]
        return result

    @cached_property
    def memoized_results(self) -> dict[Any, Any]:
        """The cached results, keyed by the function that computed them."""
        return {}


@dataclass(frozen=True)  # no slots=True: it has cached properties
class Snapshot(Memoizing):
    """The state of a Cluster and its pools and machines, as read at one poll."""

    taken_at: datetime  # on the pod's monotonic clock, so clock changes do not affect durations between polls
    cluster: ClusterFacts
    pools: tuple[Pool, ...]
    machines: tuple[Machine, ...]
    notes: tuple[str, ...] = ()  # information that does not concern a single machine, such as "read at v1beta1: …"
    exempt_node_names: tuple[str, ...] = ()  # of the exempt workers, which `machines` omits
    machine_health_checks: tuple[MachineHealthCheck, ...] = ()
    server_clock_offset: timedelta = timedelta(0)
    """How far the API server's clock is ahead of `taken_at`. Add it to `taken_at` to compare with server timestamps."""
    host_boot: Boot | None = None  # of the host on which the step runs; None if unknown, in watch mode, and in the CLI
    is_full_read: bool = False  # every resource kind was fetched from the API server, and no cached object was used
    follows_observation_gap: bool = False
    """Whether the previous poll failed, or a Node's readiness changed while the preconditions were evaluated."""
    backup_restore_evidence: str = ""  # that the management cluster was restored from a backup during the run
    gate: Gate | None = None
    """The Cluster's RolloutPermit, or None in watch mode.

    It is read before the other objects. If a permit has been used and is no longer listed, the Machines read afterwards
    already show that removal.
    """
    control_plane_kind_error: str = ""  # set if the Cluster's control-plane kind is unsupported
    provider_mismatch_error: str = ""  # with the fix, if the control plane does not match `controlPlaneProvider`
    no_remediation_reason: str = ""  # why remediation is unsupported for this kind of cluster
    check_readings: Mapping[Check, CheckReading] = field(default_factory=dict)
    """The latest result of each health check that has been evaluated."""
    probe_results: ProbeResults = field(default_factory=ProbeResults)
    heartbeats: Heartbeats | None = None  # the Node Leases; None unless the cluster is connected
    workload_readings: WorkloadReadings = field(default_factory=WorkloadReadings)
    drain_readings: Mapping[str, DrainReading] | None = None
    """The Nodes whose drain is due, by name. None unless the step grants permits and drains."""
    etcd_answers: TalosAnswers | None = None  # None unless the step asks them before a Talos member goes
    talos_access_problem: str = ""  # why such a step cannot ask the machines

    def pools_in_scope(self, scope: Scope) -> tuple[Pool, ...]:
        return tuple(pool for pool in self.pools if pool.scope is scope)

    def machines_in_scope(self, scope: Scope) -> tuple[Machine, ...]:
        return self._by_scope.get(scope, ())

    def pool_of(self, machine: Machine) -> Pool | None:
        return next((pool for pool in self.pools if machine in self.machines_in_pool(pool)), None)

    def machines_in_pool(self, pool: Pool) -> tuple[Machine, ...]:
        return self._by_pool.get((pool.scope, pool.name), ())

    def find_machine(self, name: str) -> Machine | None:
        return self._by_name.get(name)

    @cached_property
    def server_time(self) -> datetime:
        """Return the time of this poll on the API server's clock, which the objects' timestamps use."""
        return self.taken_at + self.server_clock_offset

    @cached_property
    def _by_name(self) -> dict[str, Machine]:
        return {machine.name: machine for machine in self.machines}

    @cached_property
    def _by_scope(self) -> dict[Scope, tuple[Machine, ...]]:
        return group_machines(self.machines, attrgetter("scope"))

    @cached_property
    def _by_pool(self) -> dict[tuple[Scope, str], tuple[Machine, ...]]:
        return group_machines(self.machines, attrgetter("scope", "pool"))


def group_machines[Key](machines: Iterable[Machine], key: Callable[[Machine], Key]) -> dict[Key, tuple[Machine, ...]]:
    groups: dict[Key, list[Machine]] = {}
    for value, adjacent in groupby(machines, key):  # sorted by name, so a pool's machines are mostly adjacent
        groups.setdefault(value, []).extend(adjacent)
    return {value: tuple(members) for value, members in groups.items()}
