"""Advise `submit --replace` for one faulty machine, by simulating that run against the gate's own rules.

The command gets `--data-exists-elsewhere` only if the run would not take the machine without that *word*. Before it
come the steps that Cluster API needs, such as an annotation. If the machine's host may be lost, a second remedy scales
its pool down first. Only the first remedy has the run's command.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace

from guards.core.advice.remedies.other_runs import simulate_next_run, stop_run_step, would_get_permit
from guards.core.advice.remedies.preparations import (
    Preparation,
    conditional_run,
    count_surplus,
    last_worker_warning,
    machines_awaiting_host,
    may_shrink,
)
from guards.core.advice.remedies.stopped_pools import successor_note
from guards.core.gate.conditions.means import choose_means, note_named_machine
from guards.core.gate.conditions.named_machine import replace_refusals
from guards.core.gate.conditions.removal_checks import needs_word
from guards.core.gate.machines.accounting import scale_down_needs_permit
from guards.core.gate.machines.etcd_evidence import MIN_CONTROL_PLANE_REPLICAS, runs_talos
from guards.core.gate.machines.health import DOWN_AFTER
from guards.core.gate.machines.last_copies import down_machines_with_data
from guards.core.gate.machines.named import named_pool, uses_permit
from guards.core.gate.machines.removals import holds_no_data
from guards.core.gate.replacements.checks import checks_for_pools, failing_checks
from guards.core.gate.replacements.rollout_machines import is_from_this_rollout
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names
from guards.parameters import Scope
from guards.shared.canary import pool_key
from guards.shared.check_specs import Check
from guards.shared.messages.remedies import Remedy, Risk
from guards.shared.preconditions import PER_MACHINE_RULES
from guards.shared.runs import RunKind
from guards.shared.storage import Disks


def replace_remedies(poll: Poll, machine: Machine, cause: str = "", *, active: bool) -> list[Remedy]:
    """Return the ways to give up a machine that no run is taking already. Empty if none would work.

    `cause` completes "if ...", and defaults to "MACHINE does not recover". `active` means that a run is in progress,
    behind which another one would queue.
    """
    pool = poll.snapshot.pool_of(machine)
    if pool is None or machine.maintenance_annotations:
        return []
    cause = cause or f"{machine.name} does not recover"
    attempts = (_advise(poll, machine, each, cause, active=active) for each in _preparations(poll, pool, machine))
    remedy = next(filter(None, attempts), None)
    if remedy is None:
        return list(_remedies_for_refusals(poll, pool, machine))
    is_needless = _is_this_run(poll, remedy) and all(step.stops_the_run for step in remedy.first)
    return [*([] if is_needless else [remedy]), *_retirements(poll, pool, machine)]


def _is_this_run(poll: Poll, remedy: Remedy) -> bool:
    """Return whether the remedy asks for no more than the run that is at work, or that is failing."""
    run, own = remedy.run, poll.parameters
    if run is None or run.replaced_machine != own.replace_machine:
        return False
    return bool(own.repair_machines) or not run.data_exists_elsewhere


def _preparations(poll: Poll, pool: Pool, machine: Machine) -> Iterator[Preparation]:
    """Yield what may make the run possible, the preferred first."""
    plain, marked = Preparation(pool), Preparation(pool, marked=(machine,))
    # Without the annotation, an outdated worker may return with its old spec, which may be why it has failed.
    has_suspect_spec = is_from_this_rollout(poll, machine) or holds_no_data(poll, machine)
    means = choose_means(_simulate(poll, machine, has_word=True))
    yield from (marked, plain) if has_suspect_spec and means and means.old_set and means.to_mark else (plain, marked)

    surplus = count_surplus(poll, pool) if pool.scope is Scope.WORKERS else 0
    if surplus > 1:
        yield replace(marked, replica_delta=surplus - 1)
    if surplus > 0:
        yield from (replace(each, replica_delta=surplus) for each in (plain, marked))


def _retirements(poll: Poll, pool: Pool, machine: Machine) -> Iterator[Remedy]:
    """Yield the scale-down that takes this worker, if its host seems dead or another machine waits for one."""
    lost = [*machines_awaiting_host(poll, pool), *([machine] if machine.is_kubelet_unresponsive else [])]
    if lost and not holds_no_data(poll, machine) and may_shrink(poll, pool):
        preparation = Preparation(pool, marked=(machine,), replica_delta=-1)
        if remedy := _advise(poll, machine, preparation, f"the host of {lost[0].name} is lost", active=False):
            text = f"remove {machine.name} with the command that `explain` shows for it"
            yield Remedy(text, loss=remedy.loss, first=remedy.first)


def _advise(poll: Poll, machine: Machine, preparation: Preparation, cause: str, *, active: bool) -> Remedy | None:
    run_poll = find_replace_run(preparation.applied_to(poll), machine)
    means = choose_means(run_poll) if run_poll else None
    if run_poll is None or means is None:
        return None

    has_word = bool(run_poll.parameters.repair_machines)
    loss = assess_loss(poll, machine, has_word=has_word)
    if loss is Risk.DATA:
        cause += "," if " and " in cause else ""
        cause += f" and {'its data' if machine.name in cause else f'the data of {machine.name}'} exists elsewhere"
    warning = _scale_down_warning(poll, preparation, machine) if preparation.scales_down else ""
    steps = [*preparation.steps(poll, warning), *([stop_run_step(poll)] if active else [])]

    text = f"{'replace' if means.has_successor else 'remove'} {machine.name}"
    if means.has_successor and not means.old_set and machine.outdated_reasons:
        text += successor_note(poll, preparation.pool)
    run = commands.submit_replacement(poll, machine.name, has_copy_elsewhere=has_word)
    return conditional_run(cause, steps, text, run, Risk.DATA if warning else loss)


def _scale_down_warning(poll: Poll, preparation: Preparation, machine: Machine) -> str:
    also_down = [other for other in down_machines_with_data(poll) if other.uid != machine.uid]
    if also_down and not scale_down_needs_permit(poll.snapshot, preparation.pool):
        names = join_machine_names(also_down)
        return f", which may need no permit, and then only your checks protect a last copy on {names}"
    return last_worker_warning(poll, preparation.pool, machine)


def assess_loss(poll: Poll, machine: Machine, *, has_word: bool) -> Risk:
    """Return what the run can lose. Only a `storage` entry with wiped disks looks for other copies of the data."""
    if has_word:
        return Risk.DATA
    if holds_no_data(poll, machine) and machine.scope is Scope.WORKERS:
        return Risk.NOTHING
    return Risk.SAFEGUARDS if _storage_verifies_copies(poll) else Risk.DATA


def _storage_verifies_copies(poll: Poll) -> bool:
    is_waived = any(waiver.partition("/")[0] in PER_MACHINE_RULES for waiver in poll.parameters.waive)
    return {entry.disks for entry in poll.parameters.storage} == {Disks.WIPED} and not is_waived


def find_replace_run(poll: Poll, machine: Machine, suspected_checks: Collection[Check] = ()) -> Poll | None:
    """Return the poll of a `--replace` run that would take the machine, with the word only if it needs that.

    `suspected_checks` count as failing, although the poll may have no reading of them. For an unavailable machine, so
    does every check without a reading: only a run evaluates it, and refuses such a machine if it fails.
    """
    checks = checks_for_pools(poll, [pool_key(machine.scope, machine.pool)])
    if not is_available(machine):
        suspected_checks = [*suspected_checks, *(each for each in checks if each not in poll.snapshot.check_readings)]
    failing = {*failing_checks(poll, machine), *(check for check in checks if check in suspected_checks)}
    for has_word in (False, True):
        run_poll = _simulate(poll, machine, has_word=has_word)
        pool = named_pool(run_poll)
        if pool is None or replace_refusals(run_poll):
            continue
        if not has_word and not holds_no_data(run_poll, machine) and needs_word(run_poll, machine, failing):
            continue
        ignored_rule = "quorum" if _must_ask_etcd(run_poll, pool, machine) else ""
        if would_get_permit(run_poll, pool, {machine.name}, ignored_rule=ignored_rule):
            return run_poll
    return None


def _simulate(poll: Poll, machine: Machine, *, has_word: bool) -> Poll:
    vouched_for = (machine.name,) if has_word else ()
    if (gate := poll.snapshot.gate) and gate.permits:  # the present run revokes them when it ends
        poll = replace(poll, snapshot=replace(poll.snapshot, gate=replace(gate, permits=())))
    # The run waits for `repairAfter` by itself, if it must.
    run_poll = simulate_next_run(
        poll, RunKind.REPLACE, machine=machine.name, vouched_for=vouched_for, repair_after=DOWN_AFTER
    )
    return replace(run_poll, run_state=note_named_machine(run_poll))


def _must_ask_etcd(run_poll: Poll, pool: Pool, machine: Machine) -> bool:
    """Return whether the quorum depends only on the answers of Talos machines, for which no other run asks."""
    if pool.scope is not Scope.CONTROL_PLANE or not runs_talos(pool) or run_poll.snapshot.etcd_answers:
        return False
    if uses_permit(run_poll):
        return False  # the provider would not use that while it finds etcd unhealthy
    peers = [peer for peer in run_poll.snapshot.machines_in_pool(pool) if peer.uid != machine.uid]
    return len(peers) >= pool.replicas - 1 and all(map(is_available, peers))


def _remedies_for_refusals(poll: Poll, pool: Pool, machine: Machine) -> Iterator[Remedy]:
    """Yield how to lift what refuses the run, such as a pause."""
    is_irreplaceable = pool.scope is Scope.CONTROL_PLANE and pool.replicas < MIN_CONTROL_PLANE_REPLICAS
    if is_irreplaceable or count_surplus(poll, pool) > 0 or machine.name == poll.parameters.replace_machine:
        return
    for refusal in replace_refusals(_simulate(poll, machine, has_word=True)):
        for remedy in refusal.remedies:
            if remedy.loss is Risk.NOTHING and not remedy.run:
                yield replace(remedy, text=f"before a run can replace {machine.name}, {remedy.text}")
