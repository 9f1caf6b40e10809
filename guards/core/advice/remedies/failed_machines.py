"""Find the failed machines that no ordinary run replaces, and the remedies that keep their data.

A rollout replaces only outdated machines. A failed machine therefore stays if it is up to date. It also stays if its
removal could cost etcd its quorum, or destroy the last copy of some data. An operator must then either fix the machine
or decide to wipe it.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from guards.core.advice.diagnoses.new_machines import is_starting
from guards.core.advice.remedies.preparations import count_surplus, last_worker_warning
from guards.core.advice.remedies.stopped_pools import stop_outlasts_commit
from guards.core.gate.machines.damage import recorded_last_copies
from guards.core.gate.machines.health import is_down, never_had_a_node
from guards.core.gate.machines.last_copies import down_machines_with_data, hosts_keep_disks
from guards.core.gate.machines.order import count_deleted_first, exclude_deleting, sibling_machines
from guards.core.gate.machines.removals import holds_no_data
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.machines.versions import revert_limit
from guards.core.gate.replacements.checks import checks_for_pools
from guards.core.gate.replacements.records import open_replacements
from guards.core.gate.replacements.rollout_machines import has_commit, spec_change_text
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names
from guards.parameters import Scope
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.remedies import Remedy, Risk, Start, Step, new_run_remedy
from guards.shared.runs import RunKind


@dataclass(frozen=True, slots=True)
class FailedMachine:
    """A machine that is down, that its pool needs, and that no ordinary run will replace."""

    pool: Pool
    machine: Machine


def find_failed_machines(poll: Poll, pool: Pool, *, is_outage: bool) -> Iterator[FailedMachine]:
    """Yield the pool's failed machines.

    `is_outage` means that the budget is exceeded, several machines with data are down, or a repair run is offered.
    """
    down = needed_down_machines(poll, pool)
    # If two control-plane machines are down, neither gets a permit, even if one of them is only under maintenance.
    held_by_quorum = pool.scope is Scope.CONTROL_PLANE and len(down) > 1
    for machine in down:
        if machine.maintenance_annotations:
            continue
        may_have_last_copy = _may_have_last_copy(poll, machine, is_outage=is_outage)
        if held_by_quorum or not machine.outdated_reasons or may_have_last_copy:
            yield FailedMachine(pool, machine)


def _may_have_last_copy(poll: Poll, machine: Machine, *, is_outage: bool) -> bool:
    """Return whether the machine may have data that no other has, because of an earlier outage or the current one."""
    if machine in recorded_last_copies(poll):
        return True
    return is_outage and not holds_no_data(poll, machine)


def needed_down_machines(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the pool's machines that are down, except those that are starting, leaving, or surplus without a Node."""
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    joined = [machine for machine in machines if not never_had_a_node(machine)]
    if len(joined) >= pool.replicas:  # the pool is complete without the machines that never had a Node
        machines = joined

    down = []
    for machine in machines:
        if not machine.is_leaving_etcd and is_down(machine, poll) and not is_starting(poll, machine):
            down.append(machine)
    return down


def data_keeping_remedies(poll: Poll, pool: Pool, machines: Sequence[Machine]) -> Iterator[Remedy]:
    """Yield the remedies that remove the cause for the pool's failed machines, such as adding a host.

    The remedies suggest a new run with the parameters of `poll`. The fixes that only need that run share one remedy.
    """
    run = commands.submit_for_pool(poll, pool, acknowledge=True)
    fixes = []
    # A machine that still waits for its bootstrap data would not be helped by another host.
    hostless = [each for each in machines if not (each.node_name or each.has_host or each.awaits_bootstrap_data)]
    if hostless:
        need = "waits for a host, so add one" if len(hostless) == 1 else "wait for hosts, so add them"
        fixes.append(f"{join_machine_names(hostless)} {need}")
    if any(not machine.outdated_reasons and _may_have_a_bad_spec(poll, pool, machine) for machine in machines):
        change = f"{spec_change_text(poll, pool)} without lowering its replicas{revert_limit(poll.snapshot)}"
        fix = f"if the spec is at fault, {change}"
        is_triggered = pool.scope is Scope.CONTROL_PLANE and poll.has_trigger and not stop_outlasts_commit(poll)
        if is_triggered and poll.parameters.kind is not RunKind.REPAIR:
            yield replace(new_run_remedy(None, Step(fix)), start=Start.AUTOMATIC)
        else:
            fixes.append(fix)
    if fixes:
        yield new_run_remedy(run, Step(", or ".join(fixes)))
    if hostless:
        yield from _scale_down_remedies(poll, pool, hostless[0], run)


def _scale_down_remedies(poll: Poll, pool: Pool, hostless: Machine, run: AdvisedRun) -> Iterator[Remedy]:
    """Yield the remedy that does without the worker's host."""
    # The scale-down would take a machine that may have a last copy, which a repair run refuses.
    needs_word = recorded_last_copies(poll) or len(down_machines_with_data(poll)) > 1
    is_refused = run.kind is RunKind.REPAIR and needs_word
    if hostless.scope is Scope.WORKERS and count_surplus(poll, pool) <= 0 and not is_refused:
        warning = _wipe_warning(poll, pool, hostless)
        risk = Risk.DATA if warning or hosts_keep_disks(poll) else Risk.NOTHING
        yield new_run_remedy(run, *_scale_down_steps(poll, pool, hostless, warning), loss=risk)


def _may_have_a_bad_spec(poll: Poll, pool: Pool, machine: Machine) -> bool:
    """Return whether the pool's current spec could be why the machine is down.

    The spec is suspected if the machine never came into service, if the replacement that created it is incomplete, or
    if no machine with that spec is available after a commit to any pool. A pool that a commit adds shows no change.
    """
    if holds_no_data(poll, machine) or not machine.node_name:
        return True
    if any(replacement.successor_name == machine.name for replacement in open_replacements(poll)):
        return True
    peers = poll.snapshot.machines_in_pool(pool)
    is_proven = any(is_available(peer) and not peer.outdated_reasons for peer in peers)
    return not is_proven and any(has_commit(poll, each) for each in poll.snapshot.pools)


def _wipe_warning(poll: Poll, pool: Pool, hostless: Machine) -> str:
    """Return what follows "set replicas" if the run would then wipe a worker that may have a last copy. Else "".

    Cluster API takes the outdated workers first. Nothing has rebuilt the copies of the lost host on a successor, so
    only a check can show that others have them.
    """
    if warning := last_worker_warning(poll, pool, hostless):
        return warning
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    outdated = [machine for machine in machines if machine.outdated_reasons and not holds_no_data(poll, machine)]
    if not outdated or checks_for_pools(poll, [pool_key_of(pool)]):
        return ""
    return f", after which the rollout wipes {join_machine_names(outdated)} with no check for other copies"


def _scale_down_steps(poll: Poll, pool: Pool, hostless: Machine, warning: str) -> list[Step]:
    """Return the steps that scale the pool down by one without taking a worker with data."""
    condition = f"if the host of {hostless.name} is lost"
    scaling_text = f"set replicas of {pool} to {max(0, pool.replicas - 1)} in git{warning}"
    at_risk = _workers_at_risk(poll, pool, hostless)
    if not at_risk:
        return [Step(f"{condition}, {scaling_text}")]

    marking_text = f"{condition}, mark it, or a scale-down may take a worker with data ({join_machine_names(at_risk)})"
    # The steps share their text, because they are one instruction with several commands.
    marking_steps = [Step(marking_text, commands.mark_for_deletion(poll, hostless.name))]
    for worker in at_risk:
        if worker.has_delete_annotation:
            marking_steps.append(Step(marking_text, commands.unmark_for_deletion(poll, worker.name)))
    return [*marking_steps, Step(scaling_text)]


def _workers_at_risk(poll: Poll, pool: Pool, hostless: Machine) -> list[Machine]:
    """Return the workers with data that a scale-down by one may take without a permit."""
    peers = sibling_machines(poll, pool, hostless)
    if len(peers) + 1 < pool.replicas:
        return []  # only a MachineSet that has all the pool's replicas scales down without a permit

    at_risk = []
    for peer in peers:
        if never_had_a_node(peer):
            continue
        hostless_goes_first = count_deleted_first(poll.snapshot, pool, [hostless, peer], {hostless.uid}) > 0
        if not hostless_goes_first:
            at_risk.append(peer)
    return at_risk
