"""What was seen: frozen facts about one Cluster at one instant, free of API versions and of judgement."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property
from itertools import groupby
from operator import attrgetter
from typing import Any, Self, TypeVar

from guards.check_specs import Check
from guards.core.outcomes import Probed
from guards.core.permits import Gate
from guards.core.readings import Reading
from guards.naming import HOLD_ANNOTATION
from guards.parameters import Role, Scope
from guards.values import Deletion
from guards.values import Ready as Ready
from guards.values import Reference as Reference

T = TypeVar("T")


@dataclass(frozen=True, slots=True, kw_only=True)
class MachineFacts:
    """What a Machine object says by itself."""

    name: str
    uid: str
    created_at: datetime
    deleting_since: datetime | None
    deletion: str
    """Why the deletion is not through yet, in Cluster API's words ("DrainingNode: …"); "" when not deleting."""
    node: str
    """Name of the Node, "" until one has registered."""
    infrastructure_ready: bool
    updating: str
    """The state of its in-place update, in Cluster API's words where there are any; empty if none is running."""
    unmet: tuple[str, ...]
    """Conditions that the run requires and that are not True ("StorageSettled is False: …")."""
    paused: bool
    resource_version: str
    addresses: tuple[str, ...] = ()
    """IP addresses, internal ones first, as Cluster API lists them."""
    hostnames: tuple[str, ...] = ()
    """Its addresses of type Hostname."""
    node_awaited: str = ""
    """Which Node Cluster API waits for, in its words; "" = it does not say, or there is one."""
    kubelet_silent: bool = False
    """The workload cluster hears nothing of it (Node Ready Unknown, or no Node), and not for want of sight."""
    remediation_blocked_by: tuple[str, ...] = ()
    """Why it must not be remediated from here: marks of people and of MachineHealthChecks."""
    version: str = ""
    """Its Kubernetes version as written; "" = none is."""
    goes_first: bool = False
    """A person has marked it to be deleted before all others of its pool."""
    leaving: bool = False
    """The provider has begun to remove its etcd member. It is unavailable from then on, even if it is Ready."""
    failing: bool = False
    """NodeHealthy or HealthCheckSucceeded is False, so its MachineSet deletes it before healthy machines."""
    update_failed: bool = False
    """The last attempt of its running in-place update has failed."""
    update_changed_at: datetime | None = None
    """When an in-place update of it last started or ended; None if it never had one."""
    old_kubelet: str = ""
    """After an in-place update: the version that its Node reports, if that is older than `version`."""
    awaits_bootstrap_data: bool = False
    """The bootstrap provider has not generated its configuration yet."""
    cause: str = ""
    """What Cluster API reports about the first of bootstrap data, infrastructure and Ready that is missing."""
    node_ready: Ready = Ready.UNKNOWN
    """The Node's own Ready condition, without pressure and readiness gates."""
    node_ready_since: datetime | None = None
    has_host: bool = True
    """It has a providerID, an address or provisioned infrastructure, so a Node may be running on it."""
    was_paused: bool = False
    """It or its Cluster is or has been paused, so its conditions may have missed a change."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Machine(MachineFacts):
    """One Machine that carries the Cluster's label, with what only the other objects can tell of it."""

    scope: Role
    pool: str
    """Name of the control plane or MachineDeployment at the end of the verified owner chain; "" = foreign."""
    foreign: str
    """Why no owner chain could be verified ("has no owner", "is owned by X"); "" when it could."""
    ready: Ready
    ready_reason: str
    ready_since: datetime | None
    stale: bool
    """Ready is only Unknown because Cluster API cannot see the Node (ConnectionDown, InternalError,
    InspectionFailed), or the object's status is older than its spec: the last known value may still hold."""
    unread: bool
    """It carries older conditions and a Node, and not those that are read here: an upgrade of Cluster API has not
    reached it yet, so nobody can tell how it is."""
    connection_down: bool
    available: Ready
    """Condition Available: Ready for minReadySeconds. UNKNOWN where it is missing."""
    outdated: tuple[str, ...]
    """Why its controller will replace it ("version v1.35.0, wanted v1.35.1"); empty = up to date."""
    machine_set: str = ""
    """UID of the MachineSet that owns it; empty if none does."""


@dataclass(frozen=True, slots=True)
class MachineSet:
    """A MachineSet of a MachineDeployment."""

    name: str
    uid: str
    generation: int
    replicas: int
    outdated: bool
    moves: bool = False
    """It shrinks by moving Machines to the current set, which updates them in place."""
    ready: int | None = None
    """`status.readyReplicas`."""


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """A MachineHealthCheck of this Cluster."""

    name: str
    startup_timeout: timedelta | None
    """After so long without a node it remediates a Machine; None = never."""
    machines: tuple[str, ...]
    """Names of the Machines it selects."""
    unhealthy_timeout: timedelta | None = None
    """After so long it remediates a Machine that is not Ready, as during a reboot; None if it never does."""


@dataclass(frozen=True, slots=True)
class Strategy:
    """A pool's rollout strategy as written. None = the field is absent."""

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
    replicas: int
    """Slots: spec.replicas, 1 when absent."""
    strategy: Strategy
    paused: tuple[str, ...]
    """What of it is paused, as `kind/name` (the pool itself, its MachineSets)."""
    deleting: bool
    unfinished: tuple[str, ...]
    """Why the pool is not rolled although its Machines might look so ("MachineSet x still has 1 replica")."""
    unknown: tuple[str, ...]
    """Why it cannot be told whether its Machines are up to date ("MetalMachines of … are not granted")."""
    min_ready: timedelta
    """minReadySeconds: so long a Machine is Ready before it is Available."""
    gated: bool
    """Readiness gates or minReadySeconds make Ready or Available mean more than "the Node is up"."""
    held_up: tuple[str, ...] = ()
    """Control plane: what its provider wants to be well before it goes on, and is not."""
    version: str = ""
    """The Kubernetes version that its machines are to have; "" = none is written."""
    deletion_order: str = ""
    """MachineDeployment: which machine goes first, "Oldest" or "Newest"; "" and "Random" = by name."""
    skipped_checks: tuple[str, ...] = ()
    """MachineDeployment: what Cluster API does not check before it creates a machine ("ControlPlaneIsStable")."""
    sets: tuple[MachineSet, ...] = ()
    """MachineDeployment: its MachineSets, oldest first."""
    template: str = ""
    """MachineDeployment: a fingerprint of the fields whose change replaces its machines."""
    etcd_healthy: bool = False
    """Control plane: the provider reports etcd as healthy."""
    blocked: str = ""
    """Why its controller cannot create or remove the next Machine, as reported. For messages only."""
    provider: str = ""
    """Control plane: the `controlPlaneProvider` of the adapter that has read it."""
    removal_order: tuple[str, ...] = ()
    """Control plane: Machine names, the provider's next choice first. Empty: marked, then outdated, then oldest."""
    expendable: tuple[str, ...] | None = None
    """Control plane: Machines whose peers all have a healthy etcd member. None if the provider does not report that."""
    deletions: tuple[Deletion, ...] = ()
    """Control plane: one for each Machine, if the adapter follows the provider's pre-terminate hook."""
    ungated: str = ""
    """Enforce mode: why the exported policy does not hold this pool, with the fix."""
    from_topology: bool = False
    """The topology controller writes its spec, from the Cluster and its ClusterClass."""
    pending: str = ""
    """An upgrade that the topology controller has not written to it yet. It is unfinished, but not rolling."""
    remediating: tuple[str, ...] = ()
    """Control plane: Machines that its provider replaces for a MachineHealthCheck, which needs no permit."""
    joins_with_kubeadm: bool = False
    """MachineDeployment: its bootstrap template is a KubeadmConfigTemplate."""
    exempt: bool = False
    """Control plane: the config file exempts it from the gate."""
    wrong_strategy: str = ""
    """MachineDeployment in enforce mode: why its strategy gets no permit."""
    left_to_delete: int = 0
    """OnDelete MachineDeployment in enforce mode: its outdated machines, which the rules see as up to date."""

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


@dataclass(frozen=True, slots=True)
class Topology:
    """`spec.topology` of a Cluster under a ClusterClass."""

    version: str
    step: str
    """The control plane's current target in a chained upgrade; empty if there is none."""
    following: frozenset[str]
    """Its MachineDeployment entries whose upgrade is not deferred."""
    unapplied: str
    """Why the pools may not reflect it yet, whatever their versions."""


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """The Cluster object itself."""

    name: str
    namespace: str
    uid: str
    paused: bool
    deleting: bool
    marks: Mapping[str, str]
    """Its annotations that begin with `capi-rollout/`: what a person has to say to a run."""
    control_plane_ref: Reference | None
    """spec.controlPlaneRef, if there is one."""
    control_plane_initialized: bool
    remote_connection: Ready
    """Condition RemoteConnectionProbe: whether Cluster API reaches the workload cluster's API."""
    remote_connection_message: str
    failure_domains: tuple[str, ...] = ()
    """Those for control-plane machines, in the order of the status."""
    topology: Topology | None = None
    remote_connection_since: datetime | None = None
    control_plane_replicas: int | None = None
    """The desired and the up-to-date replicas of the control plane, if the Cluster reports them."""
    control_plane_up_to_date: int | None = None

    @property
    def hold(self) -> str | None:
        """Why a person holds it back, which may be ""; None = nobody does."""
        return self.marks.get(HOLD_ANNOTATION)


class Facts:
    """Frozen facts, and what was worked out of them: with thousands of machines that takes its time."""

    def once(self, conclusion: Callable[[Self], T]) -> T:
        """What `conclusion` says of these facts, worked out only once."""
        if conclusion not in self.worked_out:
            self.worked_out[conclusion] = conclusion(self)
        found: T = self.worked_out[conclusion]
        return found

    @cached_property
    def worked_out(self) -> dict[Any, Any]:
        return {}


@dataclass(frozen=True)  # without slots: cached properties
class Snapshot(Facts):
    """Everything one look saw."""

    taken_at: datetime
    """By our steady clock: durations between looks are true, whatever anybody sets a clock to."""
    cluster: ClusterFacts
    pools: tuple[Pool, ...]
    machines: tuple[Machine, ...]
    notes: tuple[str, ...] = ()
    """What the look wants said that is not a fact about a machine ("read at v1beta1: …")."""
    health_checks: tuple[HealthCheck, ...] = ()
    server_ahead: timedelta = timedelta(0)
    """How far the API server's clock is ahead of `taken_at`: its timestamps are compared with both together."""
    whole: bool = False
    """Every kind was listed for this look."""
    after_failure: bool = False
    """The poll before this one failed."""
    restored: str = ""
    """What has gone back in time since the run began, if anything has: the management cluster was restored."""
    gate: Gate | None = None
    """The RolloutPermit, read before everything else; None in watch mode."""
    unsupported_control_plane: str = ""
    """The message for a control-plane kind without an adapter."""
    wrong_provider: str = ""
    """How the live control plane differs from the run's `controlPlaneProvider`, with the fix."""
    no_remediation: str = ""
    """Why this kind of cluster is never remediated."""
    readings: Mapping[Check, Reading] = field(default_factory=dict)
    """The latest result of each health check that has been evaluated."""
    probed: Probed = field(default_factory=Probed)

    def pools_of(self, scope: Scope) -> tuple[Pool, ...]:
        return tuple(pool for pool in self.pools if pool.scope is scope)

    def machines_of(self, scope: Scope) -> tuple[Machine, ...]:
        return self._by_scope.get(scope, ())

    def machines_in(self, pool: Pool) -> tuple[Machine, ...]:
        return self._by_pool.get((pool.scope, pool.name), ())

    @property
    def server_time(self) -> datetime:
        """The instant of this look by the clock that the timestamps of its objects are written with."""
        return self.taken_at + self.server_ahead

    @cached_property
    def _by_scope(self) -> dict[Scope, tuple[Machine, ...]]:
        return _grouped(self.machines, attrgetter("scope"))

    @cached_property
    def _by_pool(self) -> dict[tuple[Scope, str], tuple[Machine, ...]]:
        return {
            (scope, pool): machines
            for scope, of_scope in self._by_scope.items()
            for pool, machines in _grouped(of_scope, attrgetter("pool")).items()
        }


Key = TypeVar("Key")


def _grouped(machines: Iterable[Machine], key: Callable[[Machine], Key]) -> dict[Key, tuple[Machine, ...]]:
    groups: dict[Key, list[Machine]] = {}
    for each, in_a_row in groupby(machines, key):  # they come by name: mostly a pool at once
        groups.setdefault(each, []).extend(in_a_row)
    return {each: tuple(found) for each, found in groups.items()}
