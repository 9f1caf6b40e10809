"""Poll a Cluster: relist the kinds that may have changed, reuse the rest, and join them into a Snapshot.

A watch event only marks a kind for relisting. Machines are listed at every poll and all kinds every five minutes, so a
stalled watch only delays the reaction by minutes. The Machines can also reveal earlier that the cached MachineSets and
MachineDeployments are stale: a worker has left, or has an owner that the cache lacks.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from guards.core.model import ClusterFacts, Snapshot
from guards.core.permits import Gate
from guards.core.readings import CheckReading
from guards.core.rollout.rules.exemptions import with_exemptions
from guards.kube.access import CLUSTER, MACHINE, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK, MACHINE_SET, Kind
from guards.kube.capi import rows
from guards.kube.capi.assemble import MachineBuilder, ParsedObjects, assemble_snapshot
from guards.kube.capi.clusters import parse_cluster
from guards.kube.capi.control_plane_reader import (
    ControlPlaneReader,
    InfrastructureReader,
    MachineOrigins,
    read_machine_events,
    read_origins,
    why_conditions_may_be_stale,
)
from guards.kube.capi.control_planes import registry
from guards.kube.capi.health_checks import ParsedHealthCheck, parse_health_check
from guards.kube.capi.listings import ObjectCache
from guards.kube.capi.machines import ParsedMachine, parse_machine
from guards.kube.capi.provider import add_provider_limits
from guards.kube.errors import Forbidden, NotFound, NotServed, Unauthenticated
from guards.kube.permits import read_gate
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.kube.rate_limit import LIST_RATE, RateLimiter
from guards.parameters import SCOPES, Parameters, Scope
from guards.shared.check_specs import Check
from guards.shared.messages.cli_hints import CLUSTERS
from guards.shared.messages.remedies import inspection_remedy
from guards.shared.naming import CLUSTER_LABEL
from guards.shared.values import Ready

FULL_RELIST_INTERVAL = timedelta(minutes=5)
_ALWAYS_READ_KINDS = (CLUSTER, *(adapter.kind for adapter in registry.ADAPTERS), MACHINE)
"""The kinds that are read again at every poll, even without a watch event.

Watches select objects by the cluster-name label, so they may miss a Cluster or control plane that lacks it.
"""


@dataclass
class Observer:
    """Polls one Cluster's objects for one run and returns them as a Snapshot. Not thread-safe; raises KubeError."""

    cluster: ManagementCluster
    clock: Clock
    parameters: Parameters
    get_check_readings: Callable[[], Mapping[Check, CheckReading]] = dict  # the latest results of the user's checks
    shared_health_checks: dict[str, list[ParsedHealthCheck]] | None = field(default=None, kw_only=True)
    """A cache of MachineHealthChecks by namespace, for a caller that polls many Clusters once each.

    No label selects the MachineHealthChecks of one Cluster, so each Observer would otherwise list the same objects.
    """
    reads_configs: bool = field(default=True, kw_only=True)
    """If false, no TalosConfig is read, and the provider's conditions tell whether the control plane is outdated.

    Which of its machines are outdated is then an estimate, so a step that grants permits must read them.
    """
    rate_limiter: RateLimiter = field(init=False)
    """Limits the polls that watch events trigger. Its burst is refilled whenever a machine makes progress."""
    _fully_relisted_at: datetime | None = None
    _watched_kinds: frozenset[Kind] = frozenset()
    _disrupted_scopes: frozenset[Scope] = frozenset()
    """The parts of the cluster (control plane, workers) in which a machine has been seen deleting or not Ready.

    Their pools are read even if the run does not roll them out. For example, a workers-only run also reads the control
    plane once a control-plane machine is down.
    """
    _unreadable_pools_note: str = ""  # the API error that prevents reading the pools outside this run's scope
    _last_poll_failed: bool = False
    _cache: ObjectCache = field(init=False)
    _control_plane_reader: ControlPlaneReader = field(init=False)
    _worker_uids: set[str] = field(default_factory=set, init=False)  # at the last poll, without deleting ones
    _infrastructure_reader: InfrastructureReader = field(init=False)
    _machine_builder: MachineBuilder = field(default_factory=MachineBuilder, init=False)
    _gate: Gate | None = field(default=None, init=False)  # as last read; None in watch mode

    def __post_init__(self) -> None:
        self.rate_limiter = RateLimiter(*LIST_RATE, lambda: self.clock.now().timestamp())
        namespace = self.parameters.cluster_namespace
        self._cache = ObjectCache(self.cluster, namespace, self._label_selector, self.rate_limiter)
        self._control_plane_reader = ControlPlaneReader(self.cluster, self._cache)
        self._infrastructure_reader = InfrastructureReader(self._cache)

    def poll(self, changed: Iterable[Kind] = ()) -> Snapshot:
        """Return a current Snapshot of the Cluster. `changed` holds the kinds with watch events since the last poll."""
        now = self.clock.now()
        follows_failed_poll = self._last_poll_failed
        self._last_poll_failed = True  # reset below, unless a request raises

        self._invalidate_cache(changed, now)
        is_full_read = not self.polled_kinds  # nothing is left in the cache
        if is_full_read:
            self._control_plane_reader.forget_provider()

        # Read the gate first, so that the lists show the effect of every permit that it no longer contains.
        if self.parameters.enforce:
            namespace = self.parameters.cluster_namespace
            self._gate = read_gate(self.cluster, namespace, self.parameters.cluster_name, previous=self._gate)

        snapshot = assemble_snapshot(self._read_objects(), now, self.clock.server_ahead(), self._machine_builder)
        snapshot = add_provider_limits(snapshot, self.parameters)
        snapshot = with_exemptions(snapshot, self.parameters)
        if self._unreadable_pools_note:
            snapshot = replace(snapshot, notes=(*snapshot.notes, self._unreadable_pools_note))
        if follows_failed_poll:
            snapshot = replace(snapshot, follows_observation_gap=True)

        self._last_poll_failed = False
        return replace(
            snapshot,
            is_full_read=is_full_read,
            backup_restore_evidence=self.cluster.went_back(),
            gate=self._gate,
            check_readings=self.get_check_readings(),
        )

    @property
    def polled_kinds(self) -> frozenset[Kind]:
        """The kinds that the last poll read. Pass them to `poll` to force a fresh list of each one."""
        return self._cache.cached_kinds

    def _invalidate_cache(self, changed: Iterable[Kind], now: datetime) -> None:
        """Drop the kinds that this poll must read again: those that may have changed, and periodically all."""
        if self._fully_relisted_at is None or now - self._fully_relisted_at >= FULL_RELIST_INTERVAL:
            self._cache.invalidate(self.polled_kinds)
            self._infrastructure_reader.clear_forbidden_errors()
            self._fully_relisted_at = now
        self._cache.invalidate(changed)
        self._cache.invalidate(_ALWAYS_READ_KINDS)

    def _read_objects(self) -> ParsedObjects:
        """Read the Cluster API objects of the pools that this run rolls out: the control plane, the workers or both.

        Once a machine in any other pool is deleting or not Ready, read all pools. No other run can monitor that
        machine, because a cluster has only one active run at a time.
        """
        scopes = [scope for scope in SCOPES if self.parameters.reads(scope)]
        objects = self._read_scopes(scopes)
        if len(scopes) == len(SCOPES):
            return objects
        for machine in objects.machines:
            if _is_disrupted(machine):
                scope = Scope.CONTROL_PLANE if machine.is_control_plane else Scope.WORKERS
                self._disrupted_scopes |= {scope}

        if self._unreadable_pools_note or self._disrupted_scopes.issubset(scopes):
            return objects
        try:
            return self._read_scopes(SCOPES)
        except Unauthenticated:  # a subclass of Forbidden, but bad credentials must not be ignored
            raise
        except (Forbidden, NotServed) as error:
            self._unreadable_pools_note = f"the budget outside scope {self.parameters.scope} is not checked: {error}"
            return objects

    def _read_scopes(self, scopes: Collection[Scope]) -> ParsedObjects:
        """Read the Cluster, all its Machines and MachineHealthChecks, and the pools of the given scopes."""
        cluster_facts = self._cache.get_or_load(CLUSTER, self._get_cluster)
        control_plane_ref = cluster_facts.control_plane_ref if Scope.CONTROL_PLANE in scopes else None
        control_plane = self._control_plane_reader.read(control_plane_ref, self.parameters)
        machines = self._cache.list_all(MACHINE, self._parse_machine)
        members = [machine for machine in machines if machine.is_control_plane]
        if self._control_plane_reader.may_be_upgraded(control_plane, members):
            # The provider itself may have been upgraded, so detect it again.
            self._control_plane_reader.forget_provider()
            control_plane = self._control_plane_reader.read(control_plane_ref, self.parameters)
        self._control_plane_reader.remember_generation(control_plane)

        events = None
        origins = MachineOrigins()
        adapter = self._control_plane_reader.adapter
        if control_plane and adapter:
            events = read_machine_events(self.cluster, self.parameters.cluster_namespace, adapter, members)
            origins = read_origins(
                self._infrastructure_reader, adapter, control_plane, members, reads_configs=self.reads_configs
            )
            if origins.config_hashes is None and not origins.unknown_reasons:
                doubts = why_conditions_may_be_stale(self._cache, adapter, control_plane, cluster_facts.uid)
                origins = replace(origins, unknown_reasons=doubts)

        machine_sets: list[rows.ParsedPool] = []
        deployments: list[rows.ParsedPool] = []
        if Scope.WORKERS in scopes:
            machine_sets, deployments = self._read_worker_owners(machines)
        return ParsedObjects(
            cluster=cluster_facts,
            control_plane=control_plane,
            deployments=tuple(deployments),
            machine_sets=tuple(machine_sets),
            machines=tuple(machines),
            talos_config_hashes=origins.config_hashes,
            source_templates=origins.source_templates,
            unknown_template_reasons=origins.unknown_reasons,
            machine_events=events,
            health_checks=tuple(self._list_health_checks()),
        )

    def _read_worker_owners(self, machines: list[ParsedMachine]) -> tuple[list[rows.ParsedPool], list[rows.ParsedPool]]:
        """Return the MachineSets and MachineDeployments, from the cache unless `machines` show that it is stale."""
        worker_uids = {each.uid for each in machines if not each.is_control_plane and each.deleting_since is None}
        departed_uids = self._worker_uids - worker_uids
        if departed_uids:
            # A worker has left, so its MachineSet may have been scaled down before the watch could report that.
            self._cache.invalidate((MACHINE_SET, MACHINE_DEPLOYMENT))
        self._worker_uids = worker_uids

        set_uids = {owner.uid for owner in {row.owner for row in machines} if owner.kind == MACHINE_SET.name}
        sets = self._cache.list_including(MACHINE_SET, rows.parse_machine_set, _uid, set_uids)
        deployment_uids = {row.owner.uid for row in sets if row.owner.kind == MACHINE_DEPLOYMENT.name}
        deployments = self._cache.list_including(MACHINE_DEPLOYMENT, rows.parse_deployment, _uid, deployment_uids)
        return sets, deployments

    def _list_health_checks(self) -> list[ParsedHealthCheck]:
        namespace = self.parameters.cluster_namespace
        checks_by_namespace = {} if self.shared_health_checks is None else self.shared_health_checks
        if namespace not in checks_by_namespace:
            checks_by_namespace[namespace] = self._cache.list_all(MACHINE_HEALTH_CHECK, parse_health_check, labels="")
        return checks_by_namespace[namespace]

    def _get_cluster(self) -> ClusterFacts:
        try:
            return self._cache.fetch_one(CLUSTER, self.parameters.cluster_name, parse_cluster)
        except NotFound as error:
            remedy = inspection_remedy("list the Clusters", f"kubectl get {CLUSTERS} -A")
            raise NotFound(str(error)).advising(remedy) from error

    def _parse_machine(self, machine: Object, version: str) -> ParsedMachine:
        return parse_machine(machine, version, self.parameters.required_conditions)

    @property
    def _label_selector(self) -> str:
        return f"{CLUSTER_LABEL}={self.parameters.cluster_name}"

    def watch(self) -> None:
        """Watch the kinds that were read, so that the clock's `wait` returns early when one of them changes."""
        # Watches select by the cluster-name label, which these two kinds need not have.
        watchable = self.polled_kinds - {CLUSTER, MACHINE_HEALTH_CHECK}
        unwatched = watchable - self._watched_kinds
        if unwatched:
            self.cluster.watch(unwatched, self.parameters.cluster_namespace, self._label_selector)
            self._watched_kinds |= unwatched


def _is_disrupted(machine: ParsedMachine) -> bool:
    if machine.deleting_since is not None:
        return True
    health = machine.health or machine.legacy_health
    return health is None or health.ready_condition.status is not Ready.TRUE


def _uid(row: rows.ParsedPool) -> str:
    return row.uid
