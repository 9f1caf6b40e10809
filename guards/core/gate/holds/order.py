"""The holds that keep the order: unavailable machines first, then the control plane, then the workers.

Among workers that are replaced again, the pool in which a workload is broken goes first.

A `PermitRequest` asks whether one removal may get its permit now. A hold objects by yielding a finding.

A finding of the rule `order` means that something else must finish first. One of the rule `new-run` means that waiting
does not help, because the work belongs to another run.
"""

from collections.abc import Iterator

from guards.core.gate.conditions.data_safety import machines_with_data
from guards.core.gate.conditions.fault_order import broken_outdated_workers, fault_rank
from guards.core.gate.conditions.priority import precedes_control_plane, skips_the_queue
from guards.core.gate.conditions.successors import unfinished_control_plane_holds
from guards.core.gate.holds.request import PermitRequest
from guards.core.gate.machines.accounting import count_worst_case_down, is_gate_open
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import is_named_retry
from guards.core.gate.machines.roster import is_departing
from guards.core.model import Pool
from guards.core.poll import Poll, is_in_update, is_ready
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names, join_truncated
from guards.parameters import Scope
from guards.shared.messages.remedies import new_run_remedy
from guards.shared.runs import RunKind


def rollout_order_holds(request: PermitRequest) -> Iterator[Finding]:
    """Withhold the permit while an unavailable machine, the control plane or a broken successor has its turn."""
    yield from _unavailable_machine_goes_first(request)
    yield from _control_plane_goes_first(request)
    yield from _broken_successor_goes_first(request)


def _unavailable_machine_goes_first(request: PermitRequest) -> Iterator[Finding]:
    """Wait for a removal that was allowed earlier in this poll, if it or this one takes only unavailable machines."""
    removal = request.removal
    # A machine that is down may hold a copy that another one needs, so nothing with data goes at the same time.
    for _, earlier in request.allowed_removals_ahead:
        if not machines_with_data(earlier):
            continue
        if earlier.takes_only_unavailable:
            yield Finding("order", f"{earlier} is unavailable and goes first")
            return
        if removal.takes_only_unavailable:
            yield Finding("order", f"{earlier} goes first")
            return


def _control_plane_goes_first(request: PermitRequest) -> Iterator[Finding]:
    poll = request.poll
    pool = request.pool
    removal = request.removal

    if pool.scope is not Scope.WORKERS or skips_the_queue(poll, removal):
        return

    if precedes_control_plane(poll, pool, removal):
        # The control plane may be waiting for this worker. So the worker goes first, once that has settled.
        yield from unsettled_control_plane_holds(poll)
        return

    yield from control_plane_run_holds(poll)
    control_planes = poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE)
    if any(_has_work_left(poll, control_plane) for control_plane in control_planes):
        yield Finding("order", "the control plane goes first")
    yield from unsettled_control_plane_holds(poll)
    yield from unfinished_control_plane_holds(poll)


def _broken_successor_goes_first(request: PermitRequest) -> Iterator[Finding]:
    """Keep a healthy worker, whatever the budget, while a broken one can be replaced sooner in another pool."""
    poll = request.poll
    pool = request.pool
    removal = request.removal
    if pool.scope is not Scope.WORKERS or removal.takes_only_unavailable or is_named_retry(poll, pool, removal):
        return

    if poll.parameters.kind is RunKind.REPLACE:
        return  # this run replaces no other machine
    rank = fault_rank(poll, pool)
    for other in poll.snapshot.pools:
        if fault_rank(poll, other) < rank:
            names = join_machine_names(broken_outdated_workers(poll, other))
            text = f"{other} goes first, because a workload is broken on {names}"
            if other in poll.unnamed_pools:
                yield Finding("new-run", text, remedies=(new_run_remedy(commands.submit_wider(poll, other)),))
            else:
                yield Finding("order", text)


def _has_work_left(poll: Poll, pool: Pool) -> bool:
    return bool(predict_removals(poll, pool) or count_worst_case_down(poll, pool) or pool.pending_upgrade_message)


def unsettled_control_plane_holds(poll: Poll) -> Iterator[Finding]:
    """Yield why the control plane has not settled: a machine is missing, unhealthy, leaving or being updated."""
    for pool in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        machine_count = len(poll.snapshot.machines_in_pool(pool))
        if machine_count < pool.replicas:
            yield Finding("order", f"waiting for the control plane ({machine_count} of {pool.replicas} machines exist)")
        problems = [*pool.unknown_state_reasons, *pool.health_problems]
        if not pool.etcd_healthy:
            problems.append("etcd health is not reported")
        if problems:
            yield Finding("order", f"{pool} has not settled: {join_truncated(problems)}")

    # A control plane of an unsupported kind has no pool, but its Machines still show whether it has settled.
    machines = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    unsettled = [machine for machine in machines if is_departing(machine) or not is_ready(machine)]
    if unsettled:
        yield Finding("order", f"waiting for the control plane ({join_machine_names(unsettled)})")

    updating = [machine for machine in machines if is_in_update(machine, poll)]
    if updating:
        yield Finding("order", f"waiting for the in-place update of {join_machine_names(updating)}")


def control_plane_run_holds(poll: Poll) -> Iterator[Finding]:
    """Ask for another run if the control plane needs permits, and this run covers only the workers."""
    for pool in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        if poll.covers(pool):
            continue  # this run grants its permits
        if predict_removals(poll, pool) and not is_gate_open(poll.snapshot, pool):
            remedy = new_run_remedy(commands.submit_wider(poll, pool))
            yield Finding("new-run", f"{pool} must roll first", remedies=(remedy,))


def template_change_holds(request: PermitRequest) -> Iterator[Finding]:
    """Leave a worker pool to the next run if its template has changed during this one.

    The same commit may also change the control plane, which must go first. Argo CD may not have applied that change
    yet, because it can be in a later sync wave.
    """
    if has_new_template(request.poll, request.pool):
        hold = next(control_plane_run_holds(request.poll), None)
        remedies = hold.remedies if hold else (new_run_remedy(commands.submit_for_pool(request.poll, request.pool)),)
        yield Finding("new-run", "its template changed during this run", remedies=remedies)


def has_new_template(poll: Poll, pool: Pool) -> bool:
    """Return whether the worker pool got a new template during this run, and has outdated machines that are Ready."""
    pinned = poll.run_state.pinned_pools  # the pools as this run has recorded them, by UID
    if pool.scope is not Scope.WORKERS or not pinned:
        return False
    if poll.parameters.kind is RunKind.REPLACE:
        return False  # it is refused if the successor would get the new template
    if pool.is_topology_managed:
        return False  # Cluster API's topology controller changes the control plane first by itself
    if pool.uid in pinned and pinned[pool.uid].template_fingerprint == pool.template_fingerprint:
        return False
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    return any(machine.outdated_reasons and is_ready(machine) for machine in machines)
