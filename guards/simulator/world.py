"""The running simulated cluster: its state, its controllers, and the controls that tests and scenarios use."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from guards.shared.naming import NUDGE_ANNOTATION
from guards.simulator import permits
from guards.simulator.admission import ETCD_HOOK, KUBEADM_HOOK
from guards.simulator.controllers import lifecycle, machine_status
from guards.simulator.controllers.community import reconcile_community
from guards.simulator.controllers.control_plane import (
    COMMUNITY_FINALIZER,
    SIDEROLABS_FINALIZER,
    add_pre_terminate_hooks,
)
from guards.simulator.controllers.deployments import create_machine_set, machine_sets_of, reconcile_deployment
from guards.simulator.controllers.health_checks import check_health
from guards.simulator.controllers.kubeadm import reconcile_kubeadm
from guards.simulator.controllers.siderolabs import reconcile_control_plane
from guards.simulator.controllers.siderolabs_0_6 import reconcile_siderolabs_0_6
from guards.simulator.engine import Action
from guards.simulator.records import ClusterRecord, Condition, MachineRecord, ObjectRecord, PoolRecord, Template
from guards.simulator.state import COMMUNITY, KUBEADM, SIDEROLABS, SIDEROLABS_0_6, ClusterState
from guards.simulator.timing import METAL, Timings

START_TIME = datetime(2026, 1, 5, tzinfo=UTC)
"""The simulation's start time. It is midnight, so the time of day in a timeline equals the elapsed time."""
_MIN_AGE_SECONDS = 86_400.0  # of the cluster, when the simulation starts
_RECONCILERS = {SIDEROLABS: reconcile_control_plane, COMMUNITY: reconcile_community, KUBEADM: reconcile_kubeadm}
_PRE_TERMINATE_HOOKS = {COMMUNITY: ETCD_HOOK, KUBEADM: KUBEADM_HOOK}
"""The pre-terminate hooks of the providers that delete a Machine before they remove its etcd member."""

INITIAL_TEMPLATE = Template(version="v1.35.0", config="1", infrastructure="metal-1")
_CREATION_INTERVAL_SECONDS = 600  # between two initial machines


class World(ClusterState):
    """A simulated Cluster with a control plane, MachineDeployments and no spare server.

    All machines start Ready and up to date. `ClusterState` provides the objects, the event queue (`engine`) and
    `touch`, which marks an object as changed. This class adds the controllers that act on them.
    """

    def __init__(  # noqa: PLR0913 - all by name, all with a default
        self,
        *,
        seed: int = 0,
        control_planes: int = 3,
        workers: Mapping[str, int] | None = None,
        timings: Timings = METAL,
        paces: Mapping[str, Timings] | None = None,
        version: str = INITIAL_TEMPLATE.version,
        worker_versions: Mapping[str, str] | None = None,
        cluster: str = "homelab",
        control_plane: str = "",
        namespace: str = "default",
        start: datetime = START_TIME,
        enforce: bool = False,
        provider: str = SIDEROLABS,
        provider_line: str = "",
    ) -> None:
        """Create a settled cluster.

        `workers` maps MachineDeployment names to replicas, and `paces` maps pool names to their own timings.
        `control_plane` names the control plane (default: the cluster's name plus `-cp`). `version` is the
        Kubernetes version of each pool that `worker_versions` omits. `enforce` installs the admission gate and the
        RolloutPermit. `provider` is talos, talos-community or kubeadm, and `provider_line` selects a later release of
        the first two.
        """
        super().__init__(seed, timings, paces or {}, namespace, start)
        if workers is None:
            workers = {f"{cluster}-workers": 3}

        # The cluster is created in the past, and the simulation then advances to second 0.
        creation_seconds = _CREATION_INTERVAL_SECONDS * (control_planes + sum(workers.values()))
        settled_seconds = _MIN_AGE_SECONDS / 2  # even in a large cluster, the newest machine is this old
        age_seconds = max(_MIN_AGE_SECONDS, creation_seconds + settled_seconds)
        self.engine.elapsed_seconds = -age_seconds

        self.event_callbacks: list[Action] = []
        """Run after every simulated event. Tests and `rehearse` use them to measure the cluster's true state."""
        self._triggers: list[tuple[Callable[[], bool], Action]] = []  # from `schedule_when`, not fired yet
        self.enforce = enforce
        self.provider = provider
        self.provider_line = provider_line

        self.cluster = _create_cluster(self, cluster, control_plane or f"{cluster}-cp")
        self._create_pools(control_planes, workers, version, worker_versions or {})
        self._start_provider()
        if enforce:
            permits.install_gate(self)

        self.advance(-self.engine.elapsed_seconds)
        self.changed.clear()  # creating the cluster does not count as a change

    def _create_pools(
        self, control_planes: int, workers: Mapping[str, int], version: str, worker_versions: Mapping[str, str]
    ) -> None:
        template = replace(INITIAL_TEMPLATE, version=version)
        kind = self.cluster.control_plane_kind
        self.control_plane = _create_pool(self, kind, self.cluster.control_plane, control_planes, template)
        _create_machines(self, self.control_plane, owner=self.control_plane)
        for name, replicas in workers.items():
            worker_template = replace(template, version=worker_versions.get(name, version), config=f"{name}-1")
            pool = _create_pool(self, "MachineDeployment", name, replicas, worker_template)
            _create_machines(self, pool, owner=create_machine_set(self, pool, replicas))

    def _start_provider(self) -> None:
        """Leave on the control plane what its provider would have written by now."""
        hook = _PRE_TERMINATE_HOOKS.get(self.provider)
        if hook:
            add_pre_terminate_hooks(self, self.machines(self.control_plane), hook)
        if self.provider != KUBEADM:
            finalizer = COMMUNITY_FINALIZER if self.provider == COMMUNITY else SIDEROLABS_FINALIZER
            self.control_plane.finalizers = (finalizer,)
        if self.provider == KUBEADM or self.provider_line == SIDEROLABS_0_6:
            # Write the conditions now. The queued reconciles are dated before the last machine was created.
            self.reconcile(self.control_plane)

    # Time and controllers

    def advance(self, seconds: float, should_wake: Callable[[], bool] = lambda: False) -> None:
        """Advance the simulation by `seconds`, or until shortly after `should_wake` returns true."""

        def after_event() -> bool:
            self._run_callbacks()
            return should_wake()

        self.engine.advance(seconds, after_event)

    def _run_callbacks(self) -> None:
        """Fire the triggers that are due, update etcd, and then let the callbacks observe the result."""
        due = [(condition, action) for condition, action in self._triggers if condition()]
        for condition, action in due:
            self._triggers.remove((condition, action))
            action()
        self.etcd.update_leader_and_quorum()
        for action in self.event_callbacks:
            action()

    def at(self, seconds: float, action: Action) -> None:
        """Schedule `action` for `seconds` after the simulation's start."""
        self.engine.after(seconds - self.engine.elapsed_seconds, action)

    def schedule_when(self, condition: Callable[[], bool], action: Action) -> None:
        """Run `action` once, as soon as `condition` is true."""
        self._triggers.append((condition, action))

    def power_on(self, machine: MachineRecord) -> None:
        lifecycle.power_on(self, machine)

    def reconcile(self, pool: PoolRecord) -> None:
        if pool.scope == "control-plane" and self.provider_line == SIDEROLABS_0_6:
            reconcile_siderolabs_0_6(self, pool)
        elif pool.scope == "control-plane":
            _RECONCILERS[self.provider](self, pool)
        else:
            check_health(self, pool)
            reconcile_deployment(self, pool)

    def refresh_all(self) -> None:
        """Recompute the status of every simulated Machine, and schedule a reconcile of every pool."""
        for machine in self.machines():
            machine_status.update_machine_status(self, machine)
        for pool in self.pools():
            self.schedule_reconcile(pool)

    # Controls for tests and scenarios

    def change_pool_spec(self, name: str, **spec: Any) -> None:
        """Change a pool's spec, as a commit would.

        Keys: version, config, infrastructure, replicas, max_surge, max_unavailable, strategy, paused, deletion_order,
        min_ready, extension.
        """
        pool = self.pool(name)
        template_changes = {}
        for key in ("version", "config", "infrastructure", "extension"):
            if key in spec:
                template_changes[key] = spec.pop(key)
        pool.template = replace(pool.template, **template_changes)
        for key, value in spec.items():
            setattr(pool, key, value)
        self.add_templates(pool)

        # Cluster API copies these two settings to the existing MachineSets.
        if "deletion_order" in spec or "min_ready" in spec:
            for machine_set in machine_sets_of(self, pool):
                self.touch(machine_set)

        pool.generation += 1
        pool.spec_changed_at = self.wall_clock()
        self.touch(pool)
        self.schedule_reconcile(pool)

        # The Machines' status follows once their controller has noticed the change.
        _, max_notice_seconds = self.timings.notice
        self.engine.after(max_notice_seconds, self.refresh_all)

    def trigger_reconcile(self, name: str) -> None:
        """Change an annotation on the pool, so that its controller reconciles without waiting for its back-off."""
        pool = self.pool(name)
        pool.annotations[NUDGE_ANNOTATION] = str(self.latest_resource_version)
        self.touch(pool)
        self.schedule_reconcile(pool)

    def plan(self, name: str, **durations: float) -> None:
        """Set the seconds that steps of an existing or future machine take, as in `plan("w-3", drain=300)`.

        A duration of NEVER makes the machine hang at that step.
        """
        machine = self.machine(name)
        if machine is None:
            timings = self.timings_by_machine.get(name) or self.default_machine_timings(name)
            self.timings_by_machine[name] = replace(timings, **durations)
        else:
            machine.plan = replace(machine.plan, **durations)
            self.timings_by_machine[name] = machine.plan

    # True state, regardless of what the API reports

    @property
    def etcd_quorum_lost(self) -> bool:
        """True if the simulated etcd has lost quorum at any time."""
        self.etcd.update_leader_and_quorum()
        return self.etcd.first_quorum_loss is not None

    def was_quorum_lost_by(self, *uids: str) -> bool:
        """Return whether etcd lost quorum because a client rebooted or deleted one of these Machines.

        Without `uids`, every Machine counts.
        """
        self.etcd.update_leader_and_quorum()
        return self.etcd.was_quorum_lost_by(uids)

    def count_down_replicas(self, scope: str) -> int:
        """Return how many replicas of the control plane or of the workers are down, whatever the API reports."""
        replicas = sum(pool.replicas for pool in self.pools() if pool.scope == scope)
        serving = sum(machine.is_serving for machine in self.machines() if machine.pool.scope == scope)
        return replicas - serving


def _create_cluster(world: ClusterState, name: str, control_plane: str) -> ClusterRecord:
    """Add a Cluster whose workload API is reachable. `control_plane` is the name of its control plane."""
    kind = "KubeadmControlPlane" if world.provider == KUBEADM else "TalosControlPlane"
    cluster = ClusterRecord(
        kind="Cluster",
        name=name,
        uid=world.make_uid("Cluster", name),
        created_at=world.wall_clock(),
        control_plane=control_plane,
        control_plane_kind=kind,
        remote_connection_probe=Condition("True", "ProbeSucceeded", "", world.wall_clock()),
    )
    cluster.labels["cluster.x-k8s.io/cluster-name"] = name
    world.add(cluster)
    return cluster


def _create_pool(world: ClusterState, kind: str, name: str, replicas: int, template: Template) -> PoolRecord:
    """Add a pool and its templates, without any machines."""
    labels = {"cluster.x-k8s.io/cluster-name": world.cluster.name}
    pool = PoolRecord(
        kind=kind,
        name=name,
        uid=world.make_uid(kind, name),
        created_at=world.wall_clock(),
        labels=labels,
        owner=world.cluster,
        replicas=replicas,
        template=template,
        bootstrap_kind="KubeadmConfig" if world.provider == KUBEADM else "TalosConfig",
    )
    world.add(pool)
    world.add_templates(pool)
    return pool


def _create_machines(world: ClusterState, pool: PoolRecord, owner: ObjectRecord) -> None:
    """Fill the pool with Ready machines. Their ages differ, because controllers replace the oldest first."""
    for _ in range(pool.replicas):
        world.engine.elapsed_seconds += _CREATION_INTERVAL_SECONDS
        machine = lifecycle.create_machine(world, pool, pool.template, owner)
        lifecycle.put_into_service(world, machine)
