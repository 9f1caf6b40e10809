"""The input of every rule: one poll's snapshot, the run state and the parameters, plus basic machine predicates.

Being available takes more than being Ready. For example, a Ready machine that is being deleted is not available.

There are two clocks. `Poll.now` is the pod's, whereas the timestamps of Kubernetes objects are compared with the API
server's, `Snapshot.server_time`. Use `timestamp_age` for those.
"""

from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import cached_property
from itertools import chain
from typing import Any

from guards.core.model import Machine, Memoizing, Pool, Snapshot
from guards.core.rotation import has_other_removals
from guards.core.run_state import RunState
from guards.parameters import SCOPES, AutomaticRuns, Parameters, Scope
from guards.shared.runs import RunKind
from guards.shared.values import Ready

_NO_TIME = timedelta(0)
UPDATE_SETTLE_TIME = timedelta(seconds=90)
"""How long to wait after an in-place update reports that it has ended.

The reboot that it causes may show only later.
"""
_KUBELET_VERSION_TIMEOUT = timedelta(days=1)
"""The longest wait for a machine's kubelet to report its new version after an in-place update.

During the wait, the machine counts as still updating. The wait is limited because a Talos patch can pin the kubelet to
an old version.
"""


@dataclass(frozen=True)  # no slots=True: it has cached properties
class Poll(Memoizing):
    """The input of a rule: the cluster snapshot, the run state and the run's parameters.

    A poll caches what the rules derive from these three, and never passes that on to another poll.
    """

    snapshot: Snapshot
    run_state: RunState  # already updated with this poll
    parameters: Parameters

    @property
    def now(self) -> datetime:
        """Return the time of this poll on the pod's monotonic clock."""
        return self.snapshot.taken_at

    @cached_property
    def run_started_at(self) -> datetime:
        """Return when the run started, on the API server's clock."""
        # A restored time has pydantic's time zone, and times in different zones are slow to compare.
        return self.run_state.started_at.astimezone(UTC) + self.snapshot.server_clock_offset

    @cached_property
    def scopes(self) -> tuple[Scope, ...]:
        """Return what this run rolls out, in order: the control plane, the workers, or both."""
        return tuple(scope for scope in SCOPES if self.parameters.covers(scope))

    def scopes_up_to(self, scope: Scope) -> tuple[Scope, ...]:
        """Return the parts of the cluster that this run rolls out, in order, up to and including `scope`.

        For a run of the whole cluster, `scopes_up_to(WORKERS)` is the control plane and then the workers. The control
        plane comes first, because MachineSets wait until it is stable.
        """
        return tuple(covered for covered in self.scopes if SCOPES.index(covered) <= SCOPES.index(scope))

    @property
    def scopes_with_pools(self) -> tuple[Scope, ...]:
        return tuple(scope for scope in self.scopes if self.snapshot.pools_in_scope(scope))

    @cached_property
    def pools(self) -> tuple[Pool, ...]:
        """Return the pools that this run covers: the control plane first, then the worker pools."""
        return tuple(pool for scope in self.scopes for pool in self.snapshot.pools_in_scope(scope) if self.covers(pool))

    def covers(self, pool: Pool) -> bool:
        """Return whether the pool is in this run's scope, named if the run names any, and not left to `submit`."""
        return pool.is_covered_by(self.parameters) and not self.leaves_to_a_person(pool)

    def leaves_to_a_person(self, pool: Pool) -> bool:
        """Return whether this is an automatic run, and the worker pool has a change that waits for `submit`."""
        if not (self.run_state.workflow.is_automatic and pool.scope is Scope.WORKERS and self.is_unrequested(pool)):
            return False
        machines = [machine for machine in self.snapshot.machines_in_pool(pool) if machine.deleting_since is None]
        is_changed = len(machines) > pool.replicas or any(machine.outdated_reasons for machine in machines)
        return (is_changed or bool(pool.pending_upgrade_message)) and not pool.is_exempt

    @cached_property
    def unnamed_pools(self) -> tuple[Pool, ...]:
        """Return the worker pools that this run leaves out, because it names other pools or leaves them to a person."""
        workers = self.snapshot.pools_in_scope(Scope.WORKERS)
        if self.parameters.pools:
            return tuple(pool for pool in workers if not self.covers(pool))
        return tuple(filter(self.leaves_to_a_person, workers)) if self.parameters.covers(Scope.WORKERS) else ()

    @cached_property
    def machines(self) -> tuple[Machine, ...]:
        """Return the machines that this run covers, including orphaned ones with the Cluster's labels."""
        machines = tuple(chain.from_iterable(map(self.snapshot.machines_in_scope, self.scopes)))
        left_out = {machine.uid for pool in self.unnamed_pools for machine in self.snapshot.machines_in_pool(pool)}
        return tuple(machine for machine in machines if machine.uid not in left_out) if left_out else machines

    @property
    def paused_objects(self) -> tuple[str, ...]:
        """Return all paused objects that affect this run, as `Kind name`."""
        cluster = self.snapshot.cluster
        paused = [f"Cluster {cluster.name}"] if cluster.paused else []
        for scope in self.scopes:
            paused += [name for pool in self.pools if pool.scope is scope for name in pool.paused_object_names]
            paused += [f"Machine {each.name}" for each in self.machines if each.paused and each.scope is scope]
        return tuple(paused)

    @property
    def has_trigger(self) -> bool:
        """Return whether a change of the control plane is known to get a run, from the Sensor or the backstop."""
        is_configured = self.parameters.automatic_runs not in (AutomaticRuns.UNKNOWN, AutomaticRuns.NONE)
        return is_configured and not self.snapshot.control_plane_kind_error

    @property
    def is_repairing(self) -> bool:
        """Return whether the run takes only machines that are down, and so tolerates others that were down already."""
        named = self.run_state.named_machine
        return self.parameters.kind is RunKind.REPAIR or (named is not None and named.was_down)

    def is_stopped(self, pool: Pool) -> bool:
        """Return whether an earlier stop keeps this run from rolling out the pool."""
        return self.run_state.workflow.binding_stop.holds(pool)

    def is_unrequested(self, pool: Pool) -> bool:
        """Return whether nobody has asked this run for the pool's change.

        A `--pool` run has left it, the trigger has no claim to it, or this run is only to rotate certificates.
        """
        workflow = self.run_state.workflow
        if pool.scope is Scope.CONTROL_PLANE:
            return workflow.is_rotation and has_other_removals(self.snapshot, pool)
        return workflow.leaves_workers or pool.name in workflow.left_pool_names

    @cached_property
    def pool_names_to_advise(self) -> tuple[str, ...]:
        """Return the `--pool` of the next ordinary run, which takes no left pool while another is unfinished."""
        left_names = self.run_state.workflow.unadvised_pool_names
        if self.parameters.pools or not left_names:
            return self.parameters.pools
        others = [pool for pool in self.pools if pool.scope is Scope.CONTROL_PLANE or pool.name not in left_names]
        return tuple(pool.selectors[0] for pool in others if not (pool.is_exempt or _is_finished(self.snapshot, pool)))

    def is_left_alone(self, pool: Pool) -> bool:
        """Return whether only a person's next run may roll out the pool."""
        return self.is_stopped(pool) or self.is_unrequested(pool)

    @cached_property
    def skipped_pools(self) -> tuple[Pool, ...]:
        """Return the worker pools that the run skips for now: paused, left alone, or with an unsupported strategy.

        If such a pool needs a rollout, it is skipped only while other pools can make progress. After that, it blocks
        the run. A pool that the run does not name is always skipped.
        """
        blocked_worker_pools = []
        other_pools = []
        for pool in self.pools:
            is_worker_pool = pool.scope is Scope.WORKERS
            is_blocked = (
                pool.is_paused or pool.unsupported_strategy_reason or (is_worker_pool and self.is_left_alone(pool))
            )
            if not is_blocked:
                other_pools.append(pool)
            elif is_worker_pool:
                blocked_worker_pools.append(pool)

        are_others_finished = all(_is_finished(self.snapshot, pool) for pool in other_pools)
        if are_others_finished and self.parameters.kind is not RunKind.REPLACE:
            blocked_worker_pools = [pool for pool in blocked_worker_pools if _is_finished(self.snapshot, pool)]
        return (*blocked_worker_pools, *self.unnamed_pools)

    @cached_property
    def blocking_pauses(self) -> tuple[str, ...]:
        """Return the paused objects that keep the run from continuing.

        A paused worker pool blocks the run only when it needs a rollout and no other pool can make progress.
        """
        skipped_objects: set[str] = set()
        for pool in self.skipped_pools:
            skipped_objects.update(pool.paused_object_names)
            skipped_objects.update(f"Machine {machine.name}" for machine in self.snapshot.machines_in_pool(pool))
        return tuple(reference for reference in self.paused_objects if reference not in skipped_objects)

    def progress_timeout(self, scope: Scope) -> timedelta:
        """Return how long the rollout of `scope` may go without progress."""
        if scope is Scope.CONTROL_PLANE:
            return self.parameters.control_plane_timeout
        return self.parameters.workers_timeout

    def with_run_state(self, **changes: Any) -> Poll:
        """Return a new poll, with some fields of the run state changed. The rules are evaluated again for it."""
        return Poll(self.snapshot, replace(self.run_state, **changes), self.parameters)


def max_unavailable_in(poll: Poll, *scopes: Scope) -> int:
    """Return how many machines may be down at once in `scopes`: the control plane, the workers or both.

    This is the parameter `maxConcurrentUnavailable`. Values above 1 are meant for workers: if `scopes` is only the
    control plane, the result is capped at the number of members that etcd can lose.
    """
    limit = poll.parameters.max_concurrent_unavailable
    if scopes != (Scope.CONTROL_PLANE,):
        return limit
    members = sum(pool.replicas for pool in poll.snapshot.pools if pool.scope is Scope.CONTROL_PLANE)
    tolerated_failures = (members - 1) // 2
    # One or two members tolerate no failure, but a budget of zero would allow no replacement.
    etcd_limit = max(1, tolerated_failures)
    return min(limit, etcd_limit)


def timestamp_age(instant: datetime, poll: Poll) -> timedelta:
    """Return the age of a timestamp from the API server, capped at the time since the server's clock last jumped.

    A timestamp in the future has age zero. A controller may write one after the server's clock has jumped backwards.

    Without the cap, setting the clock forward by an hour would make a new machine look an hour old.
    """
    elapsed = poll.snapshot.server_time - instant
    if poll.run_state.clock.last_clock_jump_at is not None:
        elapsed = min(elapsed, poll.now - poll.run_state.clock.last_clock_jump_at)
    return elapsed if elapsed > _NO_TIME else _NO_TIME


def is_ready(machine: Machine) -> bool:
    """Return whether the machine's Ready condition is True and current."""
    return machine.ready_status is Ready.TRUE and not is_state_unknown(machine)


def is_state_unknown(machine: Machine) -> bool:
    """Return whether the machine's current state is unknown.

    This is the case if its Ready condition is out of date, or if it has only Cluster API's old-format conditions.
    """
    return machine.is_status_stale or machine.has_only_legacy_conditions


def is_available(machine: Machine) -> bool:
    """Return whether the machine is Ready, pool-owned, meets the required conditions and is not leaving or updating."""
    return is_ready(machine) and is_available_once_ready(machine)


def is_available_once_ready(machine: Machine) -> bool:
    """Return whether the machine would count as available if it were Ready.

    It must belong to a pool, meet the required conditions, and not be in the middle of a removal or an in-place update.
    """
    is_being_removed = machine.deleting_since is not None or machine.is_leaving_etcd
    if is_being_removed or machine.in_place_update_message or machine.orphan_reason:
        return False
    if is_state_unknown(machine):
        return True  # its conditions may be out of date, so unmet ones do not count
    return not machine.unmet_condition_messages


def is_past_min_ready(machine: Machine) -> bool:
    """Return whether a worker has been Ready for `minReadySeconds`. Always True for a control-plane machine."""
    return machine.scope is not Scope.WORKERS or machine.available_status is Ready.TRUE


def may_be_starting(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is meant to stay, and so new that it may still be booting."""
    is_to_stay = not machine.outdated_reasons or poll.parameters.kind is RunKind.REPLACE
    return is_to_stay and is_recently_created(machine, poll)


def is_recently_created(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is younger than the progress timeout, not counting its wait for a host.

    False at any age if its Node has been deleted or its kubelet has stopped reporting, since that is no slow start.
    """
    if machine.node_name and machine.is_kubelet_unresponsive:
        return False

    began_at = machine.created_at
    if machine.was_node_never_ready and poll.run_state.hosts.host_awaited_at:  # it could not start before it had a host
        began_at = max(began_at, poll.run_state.hosts.host_awaited_at)
    return timestamp_age(began_at, poll) < poll.progress_timeout(machine.scope)


def find_available_uids(snapshot: Snapshot) -> frozenset[str]:
    """Return the UIDs of the available machines.

    Usually that is nearly all of them, so callers save time by checking only the others for problems.
    """
    return snapshot.memoize(_compute_available_uids)


def _compute_available_uids(snapshot: Snapshot) -> frozenset[str]:
    return frozenset(machine.uid for machine in snapshot.machines if is_available(machine))


def find_unavailable_machines(snapshot: Snapshot) -> tuple[Machine, ...]:
    return snapshot.memoize(_compute_unavailable_machines)


def _compute_unavailable_machines(snapshot: Snapshot) -> tuple[Machine, ...]:
    available = find_available_uids(snapshot)
    return tuple(machine for machine in snapshot.machines if machine.uid not in available)


def _is_finished(snapshot: Snapshot, pool: Pool) -> bool:
    """Return whether the pool has the desired number of machines, all up to date and available."""
    machines = snapshot.machines_in_pool(pool)
    if len(machines) != pool.replicas:
        return False
    if any(machine.outdated_reasons for machine in machines):
        return False
    return all(is_available(machine) and is_past_min_ready(machine) for machine in machines)


def is_in_update(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is being updated in place, or has not yet recovered from such an update.

    It has recovered once it runs its new version and has been Ready for `UPDATE_SETTLE_TIME`.

    Cluster API can report that an update has ended before the machine reboots, so the time just after it counts too.
    """
    return bool(machine.in_place_update_message) or is_settling_after_update(machine, poll)


def is_settling_after_update(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine has finished an in-place update but is not yet stable.

    It is stable once it runs its new version and has been Ready for `UPDATE_SETTLE_TIME`. Each change of its Ready
    condition restarts that time. Changes later than one progress timeout after the update are ignored.
    """
    update_ended_at = update_end_time(machine)
    if update_ended_at is None:
        return False
    if machine.outdated_kubelet_version and timestamp_age(update_ended_at, poll) < _KUBELET_VERSION_TIMEOUT:
        return True

    last_change_at = update_ended_at
    if machine.ready_since:
        last_change_at = max(last_change_at, machine.ready_since)
    is_caused_by_update = last_change_at - update_ended_at < poll.progress_timeout(machine.scope)
    if not is_caused_by_update:
        return False
    return machine.ready_status is not Ready.TRUE or timestamp_age(last_change_at, poll) < UPDATE_SETTLE_TIME


def update_end_time(machine: Machine) -> datetime | None:
    """Return when the machine's last in-place update ended; None if one is running or it never had one."""
    return None if machine.in_place_update_message else machine.update_changed_at
