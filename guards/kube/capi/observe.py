"""Poll a Cluster: relist the kinds that may have changed, reuse the rest, and join them into a Snapshot.

A watch event only marks a kind for relisting. Machines are listed at every poll and all kinds every five minutes, so a
stalled watch only delays the reaction by minutes.

`Observer.poll` works in this order:

1. `_invalidate_cache` drops the kinds that must be listed again.
2. In enforce mode, `read_gate` reads the RolloutPermit.
3. `_read_scopes` reads the Cluster, its control plane, the Machines, the worker pools and the MachineHealthChecks. Each
   pool or Machine is parsed into a *row*, which holds the fields of that one object.
4. `assemble_snapshot` joins the rows into pools with their machines.

A control-plane machine's *origins* are the infrastructure template and the bootstrap config that it was made from. They
are read only if the adapter needs them to tell whether the machine is outdated.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from guards.core.model import ClusterFacts, Ready, Reference, Snapshot
from guards.core.readings import CheckReading
from guards.core.rollout.rules.exemptions import with_exemptions
from guards.kube.access import (
    CLUSTER,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_HEALTH_CHECK,
    MACHINE_SET,
    Kind,
)
from guards.kube.capi import rows
from guards.kube.capi.assemble import ParsedObjects, assemble_snapshot
from guards.kube.capi.clusters import parse_cluster
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, DeleteGate
from guards.kube.capi.control_planes.served import request_first_served
from guards.kube.capi.health_checks import ParsedHealthCheck, parse_health_check
from guards.kube.capi.infrastructure import InfrastructureReader
from guards.kube.capi.listings import ObjectCache, read_api_version
from guards.kube.capi.machine_events import read_machine_events
from guards.kube.capi.machines import ParsedMachine, parse_machine
from guards.kube.capi.provider import add_provider_limits, is_configured_kind
from guards.kube.errors import Forbidden, NotFound, NotServed, Unauthenticated
from guards.kube.permits import read_gate
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.kube.rate_limit import LIST_RATE, RateLimiter
from guards.parameters import SCOPES, Parameters, Scope
from guards.shared.check_specs import Check
from guards.shared.naming import CLUSTER_LABEL
from guards.shared.remedies import inspection_remedy
from guards.shared.resources import CLUSTERS

FULL_RELIST_INTERVAL = timedelta(minutes=5)

ALWAYS_READ_KINDS = (CLUSTER, *(adapter.kind for adapter in registry.ADAPTERS), MACHINE)
"""The kinds that are read again at every poll, even without a watch event.

Watches select objects by the cluster-name label, so they may miss a Cluster or control plane that lacks it.
"""


@dataclass
class _ControlPlaneReader:
    """Reads the control plane, and remembers which provider serves it."""

    cluster: ManagementCluster
    cache: ObjectCache
    adapter: Adapter | None = None
    """The adapter for the control-plane provider that was last detected. The next poll tries it first.

    It is reset whenever a poll lists all objects again.
    """
    last_generation: int | None = None
    """The control plane's generation at the last poll."""

    def read(self, reference: Reference, parameters: Parameters) -> rows.ParsedPool | None:
        """Read the control plane at the first API version that is served, and remember that version's adapter."""

        def read_with(adapter: Adapter) -> rows.ParsedPool | None:
            return self.cache.get_or_load(
                adapter.kind, lambda: self._get_control_plane(adapter, reference.name, parameters)
            )

        adapters = registry.adapters_for_kind(reference.kind)
        last_used_first = sorted(adapters, key=lambda adapter: adapter is not self.adapter)
        row = request_first_served(last_used_first, read_with)
        self.adapter = registry.adapter_for_version(row.kind, row.api_version) if row else None
        return row

    def may_be_upgraded(self, control_plane: rows.ParsedPool, machines: list[ParsedMachine]) -> bool:
        """Return whether the control-plane provider may have been upgraded to one that serves a newer API version.

        Reads at the old API version do not show the new fields, so two indirect signs are used: the control plane's
        generation has changed, or a Machine has the newer provider's pre-terminate hook.
        """
        preferred = registry.adapters_for_kind(control_plane.kind)[0]
        if self.adapter is None or self.adapter.provider == preferred.provider:
            return False

        hook = preferred.gate.hook if isinstance(preferred.gate, DeleteGate) else None
        has_newer_hook = any(
            row.control_plane_machine and hook in row.control_plane_machine.annotation_keys for row in machines
        )
        has_spec_changed = self.last_generation not in (None, control_plane.generation)
        return has_newer_hook or has_spec_changed

    def _get_control_plane(self, adapter: Adapter, name: str, parameters: Parameters) -> rows.ParsedPool | None:
        try:
            control_plane = self.cluster.get(adapter.kind, parameters.cluster_namespace, name)
        except NotFound:
            return None  # the rules report the missing control plane
        except Forbidden as error:
            if isinstance(error, Unauthenticated):
                raise
            if is_configured_kind(adapter.kind.name, parameters):
                raise
            return None  # the Role was exported for another provider, which the snapshot reports
        version = read_api_version(control_plane, registry.KINDS[adapter.kind.name])
        return rows.parse_control_plane(control_plane, version)


@dataclass
class Observer:
    """Polls one Cluster's objects for one run and returns them as a Snapshot.

    Not thread-safe. API failures raise the exceptions defined in guards.kube.errors.
    """

    cluster: ManagementCluster
    clock: Clock
    parameters: Parameters
    get_check_readings: Callable[[], Mapping[Check, CheckReading]] = dict
    """A function that returns the latest result of each of the user's checks."""
    shared_health_checks: dict[str, list[ParsedHealthCheck]] | None = field(default=None, kw_only=True)
    """A cache of MachineHealthChecks by namespace, for a caller that polls many Clusters once each.

    No label selects the MachineHealthChecks of one Cluster, so each Observer would otherwise list the same objects.
    """
    rate_limiter: RateLimiter = field(init=False)
    """The rate limiter for polls that are triggered by watch events.

    Its burst allowance is refilled whenever a machine makes progress.
    """
    _relisted_at: datetime | None = None
    _watched_kinds: frozenset[Kind] = frozenset()
    _disrupted_scopes: frozenset[Scope] = frozenset()
    """The parts of the cluster (control plane, workers) in which a machine has been seen deleting or not Ready.

    Their pools are read even if the run does not roll them out. For example, a workers-only run also reads the control
    plane once a control-plane machine is down.
    """
    _worker_uids: frozenset[str] = frozenset()
    """The UIDs of the worker Machines at the last poll, except those being deleted.

    When one of them starts deleting or disappears, the MachineSets and MachineDeployments are listed again.
    """
    _access_error: str = ""
    """The API error that prevents reading the pools outside this run's scope, as a note. Empty if there is none."""
    _last_poll_failed: bool = False
    _cache: ObjectCache = field(init=False)
    _control_plane_reader: _ControlPlaneReader = field(init=False)
    _infrastructure_reader: InfrastructureReader = field(init=False)

    def __post_init__(self) -> None:
        self.rate_limiter = RateLimiter(*LIST_RATE, lambda: self.clock.now().timestamp())
        namespace = self.parameters.cluster_namespace
        self._cache = ObjectCache(self.cluster, namespace, self._label_selector, self.rate_limiter)
        self._control_plane_reader = _ControlPlaneReader(self.cluster, self._cache)
        self._infrastructure_reader = InfrastructureReader(self._cache)

    def poll(self, changed: Iterable[Kind] = ()) -> Snapshot:
        """Return a current Snapshot of the Cluster. `changed` holds the kinds with watch events since the last poll."""
        now = self.clock.now()
        after_failure = self._last_poll_failed
        self._last_poll_failed = True  # reset below, unless a request raises

        self._invalidate_cache(changed, now)
        is_full_relist = not self.polled_kinds  # nothing is left in the cache
        if is_full_relist:
            self._control_plane_reader.adapter = None

        # Read the gate first, so that the lists show the effect of every permit that it no longer contains.
        gate = None
        if self.parameters.enforce:
            gate = read_gate(self.cluster, self.parameters.cluster_namespace, self.parameters.cluster_name)

        snapshot = assemble_snapshot(self._read_objects(), now, self.clock.server_ahead())
        snapshot = add_provider_limits(snapshot, self.parameters)
        snapshot = with_exemptions(snapshot, self.parameters)
        if self._access_error:
            snapshot = replace(snapshot, notes=(*snapshot.notes, self._access_error))
        if after_failure:
            snapshot = replace(snapshot, follows_observation_gap=True)

        self._last_poll_failed = False
        return replace(
            snapshot,
            is_full_read=is_full_relist,
            backup_restore_evidence=self.cluster.went_back(),  # a resourceVersion went backwards, as after a restore from a backup
            gate=gate,
            check_readings=self.get_check_readings(),
        )

    @property
    def polled_kinds(self) -> frozenset[Kind]:
        """Return the Kubernetes kinds that the last poll read.

        Pass them to `poll` to force a fresh list of each one.
        """
        return self._cache.cached_kinds

    def _invalidate_cache(self, changed: Iterable[Kind], now: datetime) -> None:
        """Drop the kinds that this poll must read again: those that may have changed, and periodically all."""
        if self._relisted_at is None or now - self._relisted_at >= FULL_RELIST_INTERVAL:
            self._cache.invalidate(self.polled_kinds)
            self._infrastructure_reader.clear_forbidden_errors()
            self._relisted_at = now
        self._cache.invalidate(changed)
        self._cache.invalidate(ALWAYS_READ_KINDS)

    def _read_objects(self) -> ParsedObjects:
        """Read the Cluster API objects of the pools that this run rolls out: the control plane, the workers or both.

        Once a machine in any other pool is deleting or not Ready, read all pools. No other run can monitor that
        machine, because a cluster has only one active run at a time.
        """
        scopes = [scope for scope in SCOPES if self.parameters.reads(scope)]
        objects = self._read_scopes(scopes)
        for machine in objects.machines:
            if _is_disrupted(machine):
                scope = Scope.CONTROL_PLANE if machine.is_control_plane else Scope.WORKERS
                self._disrupted_scopes |= {scope}

        if self._access_error or self._disrupted_scopes.issubset(scopes):
            return objects
        try:
            return self._read_scopes(SCOPES)
        except Unauthenticated:  # a subclass of Forbidden, but bad credentials must not be ignored
            raise
        except (Forbidden, NotServed) as error:
            self._access_error = f"the budget outside scope {self.parameters.scope} is not checked: {error}"
            return objects

    def _read_scopes(self, scopes: Collection[Scope]) -> ParsedObjects:
        """Read the Cluster, all its Machines and MachineHealthChecks, and the pools of the given scopes."""
        facts = self._cache.get_or_load(CLUSTER, self._get_cluster)
        control_plane, machines = self._read_control_plane_and_machines(facts.control_plane_ref, scopes)
        objects = ParsedObjects(
            cluster=facts,
            control_plane=control_plane,
            deployments=(),
            machine_sets=(),
            machines=tuple(machines),
            talos_config_hashes={},
            source_templates={},
        )
        if control_plane and self._control_plane_reader.adapter:
            events = read_machine_events(
                self.cluster, self.parameters.cluster_namespace, self._control_plane_reader.adapter, machines
            )
            objects = replace(objects, machine_events=events)
            objects = self._with_origins(objects, control_plane, self._control_plane_reader.adapter)
        if Scope.WORKERS in scopes:
            objects = self._with_deployments(objects)
        return replace(objects, health_checks=tuple(self._list_health_checks()))

    def _read_control_plane_and_machines(
        self, reference: Reference | None, scopes: Collection[Scope]
    ) -> tuple[rows.ParsedPool | None, list[ParsedMachine]]:
        """Read both, and the control plane again if they suggest that its provider has been upgraded."""
        control_plane = None
        if Scope.CONTROL_PLANE in scopes and reference and registry.adapters_for_kind(reference.kind):
            control_plane = self._control_plane_reader.read(reference, self.parameters)

        machines = self._cache.list_all(MACHINE, self._parse_machine)
        if reference and control_plane and self._control_plane_reader.may_be_upgraded(control_plane, machines):
            self._control_plane_reader.adapter = None  # try the newest API version first again
            control_plane = self._control_plane_reader.read(reference, self.parameters)
        self._control_plane_reader.last_generation = control_plane.generation if control_plane else None
        return control_plane, machines

    def _list_health_checks(self) -> list[ParsedHealthCheck]:
        namespace = self.parameters.cluster_namespace
        cache = {} if self.shared_health_checks is None else self.shared_health_checks
        if namespace not in cache:
            cache[namespace] = self._cache.list_all(MACHINE_HEALTH_CHECK, parse_health_check, labels="")
        return cache[namespace]

    def _get_cluster(self) -> ClusterFacts:
        try:
            return self._cache.fetch_one(CLUSTER, self.parameters.cluster_name, parse_cluster)
        except NotFound as error:
            remedy = inspection_remedy("list the Clusters", f"kubectl get {CLUSTERS} -A")
            raise NotFound(str(error)).advising(remedy) from error

    def _parse_machine(self, machine: Object, version: str) -> ParsedMachine:
        return parse_machine(machine, version, self.parameters.required_conditions)

    def _with_origins(self, objects: ParsedObjects, control_plane: rows.ParsedPool, adapter: Adapter) -> ParsedObjects:
        """Add each control-plane machine's infrastructure template and bootstrap config to the polled objects.

        Machines that are being deleted are skipped.
        """
        if not adapter.compares_origins:
            return objects

        members = [row for row in objects.machines if row.is_control_plane and row.deleting_since is None]

        # The reference without a name checks that the kind of future machines can be read too.
        template = control_plane.control_plane_state.infrastructure
        future_machine = replace(template, kind=template.kind.removesuffix("Template"), name="")
        references = [member.infrastructure_ref for member in members]
        origins, unknown_reasons = self._infrastructure_reader.find_source_templates([future_machine, *references])

        objects = replace(objects, source_templates=origins, unknown_template_reasons=unknown_reasons)
        return self._with_bootstrap_configs(objects, members, adapter)

    def _with_bootstrap_configs(
        self, objects: ParsedObjects, members: list[ParsedMachine], adapter: Adapter
    ) -> ParsedObjects:
        # The cache asks for each object's name and its key in the result. A config's key is its name.
        config_keys = {
            member.bootstrap_config_name: member.bootstrap_config_name
            for member in members
            if member.bootstrap_config_name
        }
        try:
            configs = self._cache.list_or_fetch(adapter.bootstrap, rows.parse_talos_config, config_keys)
        except NotServed as error:
            oldest_adapter = registry.adapters_for_kind(adapter.kind.name)[-1]
            if adapter is oldest_adapter:
                raise
            # Do not fall back to the older API version: it lacks fields, so the configs could not be compared.
            reason = f"the bootstrap provider is older than the control-plane provider; upgrade it too ({error})"
            return replace(
                objects, unknown_template_reasons=(*objects.unknown_template_reasons, reason), talos_config_hashes={}
            )
        return replace(objects, talos_config_hashes=configs)

    def _with_deployments(self, objects: ParsedObjects) -> ParsedObjects:
        """Add the MachineSets and MachineDeployments. List them again if the Machines show that the cache is stale."""
        workers = [machine for machine in objects.machines if not machine.is_control_plane]
        worker_uids = frozenset(worker.uid for worker in workers if worker.deleting_since is None)
        departed_uids = self._worker_uids - worker_uids
        if departed_uids:
            # A worker has left, so its MachineSet may have been scaled down before the watch could report that.
            self._cache.invalidate((MACHINE_SET, MACHINE_DEPLOYMENT))
        self._worker_uids = worker_uids

        set_uids = {row.owner.uid for row in objects.machines if row.owner.kind == MACHINE_SET.name}
        sets = self._cache.list_including(MACHINE_SET, rows.parse_machine_set, _uid, set_uids)
        deployment_uids = {row.owner.uid for row in sets if row.owner.kind == MACHINE_DEPLOYMENT.name}
        deployments = self._cache.list_including(MACHINE_DEPLOYMENT, rows.parse_deployment, _uid, deployment_uids)
        return replace(objects, machine_sets=tuple(sets), deployments=tuple(deployments))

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
