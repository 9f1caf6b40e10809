"""Advise `submit --replace` for a machine that no controller removes, and a manual delete only if that cannot work."""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate.conditions.dead_workers import needs_proof, unproven_copies
from guards.core.gate.conditions.means import note_named_machine
from guards.core.gate.conditions.named_machine import replace_refusals, replacements_in_the_way
from guards.core.gate.conditions.removal_checks import checks_replaced_by_proof, reasons_not_to_skip
from guards.core.gate.machines.etcd_evidence import runs_talos
from guards.core.gate.machines.named import named_pool
from guards.core.gate.replacements.checks import checks_for_pools, find_check_wait, is_failing_check
from guards.core.model import Machine
from guards.core.poll import Poll, is_available
from guards.core.wording import commands
from guards.core.wording.remedies.other_runs import simulate_next_run, stop_run_step, would_get_permit
from guards.parameters import Scope
from guards.shared.canary import pool_key
from guards.shared.check_specs import Check
from guards.shared.messages.remedies import Remedy, Risk, new_run_remedy
from guards.shared.runs import RunKind


def removal_remedies(poll: Poll, machine: Machine, by_hand: Remedy, *, active: bool) -> Iterator[Remedy]:
    """Yield the way to give up a machine, unless that is under way. `by_hand` deletes it without any protection.

    `active` means that a run is in progress, behind which another one would queue.
    """
    run_poll = find_replace_run(poll, machine)
    if run_poll is None:
        yield by_hand
        return

    is_vouched_for = bool(run_poll.parameters.repair_machines)
    own = poll.parameters
    is_under_way = active and own.replace_machine == machine.name and (own.repair_machines or not is_vouched_for)
    if not is_under_way:
        command = commands.submit_replacement(poll, machine.name, has_copy_elsewhere=is_vouched_for)
        text = f"if {machine.name} does not recover and its data exists elsewhere, replace it"
        first = [stop_run_step(poll)] if active else []
        yield new_run_remedy(command, *first, text=text, loss=Risk.DATA)
    if _must_ask_etcd(run_poll, machine) and by_hand.first:
        check, *later = by_hand.first
        yield replace(by_hand, first=(replace(check, text=f"only if --replace refuses, and {check.text}"), *later))


def find_replace_run(poll: Poll, machine: Machine) -> Poll | None:
    """Return the poll of a `--replace` run that would get its go-ahead, with `--machine` only if it needs that.

    A failing check holds the machine, unless that word lets it skip the check or pass another open replacement.
    The word also stands in for a proof of other copies that the `storage` entries are known to lack.
    """
    with_word = (machine.name,)
    word_poll = simulate_next_run(poll, RunKind.REPLACE, machine=machine.name, vouched_for=with_word)
    failing_checks = _failing_checks(poll, machine)
    is_held = any(any(reasons_not_to_skip(word_poll, check, machine)) for check in failing_checks)
    if is_held and not replacements_in_the_way(poll, machine):
        return None
    was_examined = machine.uid in poll.snapshot.probe_results.unproven_copies
    lacks_proof = was_examined and needs_proof(poll, machine) and unproven_copies(poll, machine)
    for vouched_for in (with_word,) if failing_checks or lacks_proof else ((), with_word):
        run_poll = simulate_next_run(poll, RunKind.REPLACE, machine=machine.name, vouched_for=vouched_for)
        run_poll = replace(run_poll, run_state=note_named_machine(run_poll))
        pool = named_pool(run_poll)
        ignored_rule = "quorum" if _must_ask_etcd(run_poll, machine) else ""
        is_possible = pool and would_get_permit(run_poll, pool, {machine.name}, ignored_rule=ignored_rule)
        if is_possible and not replace_refusals(run_poll):
            return run_poll
    return None


def _must_ask_etcd(run_poll: Poll, machine: Machine) -> bool:
    """Return whether the quorum depends only on the answers of Talos machines, for which no other run asks."""
    pool = named_pool(run_poll)
    if pool is None or pool.scope is not Scope.CONTROL_PLANE or not runs_talos(pool) or run_poll.snapshot.etcd_answers:
        return False
    peers = [peer for peer in run_poll.snapshot.machines_in_pool(pool) if peer.uid != machine.uid]
    return len(peers) >= pool.replicas - 1 and all(map(is_available, peers))


def _failing_checks(poll: Poll, machine: Machine) -> list[Check]:
    checks = checks_for_pools(poll, [pool_key(machine.scope, machine.pool)])
    replaced = checks_replaced_by_proof(poll, machine)
    waits = {check: find_check_wait(poll, check, after=None, occasion="") for check in checks if check not in replaced}
    return [check for check, wait in waits.items() if wait and is_failing_check(wait)]
