"""Decide when a run with `--replace` ends without its machine, and word its first and last status messages.

It ends early if it must refuse the machine, is stopped, or has nobody to delete it. Otherwise it is done once that
machine's pool is complete again (`tracking.completion`) and the replacement has closed, whatever else is outdated.
"""

from dataclasses import replace

from guards.core.gate.conditions.named_machine import describe_successor, replace_refusals
from guards.core.gate.machines.accounting import usable_permits
from guards.core.gate.machines.named import has_unused_go_ahead, is_named_replacement, machine_to_delete, named_pool
from guards.core.gate.replacements.records import open_replacements
from guards.core.gate.replacements.running_hooks import has_running_hooks
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.undone import describe_unused_preparations
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.messages.remedies import new_run_remedy


def is_ending_unreplaced(poll: Poll) -> bool:
    """Return whether the run will end although the named machine is still there."""
    return _reason_to_end(poll) is not None


def unreplaced_finding(poll: Poll) -> Finding | None:
    """Return why the run ends without the named machine. None while a slow delete could still take it."""
    cause = _reason_to_end(poll)
    if cause is None or usable_permits(poll) or has_running_hooks(poll):
        return None
    return replace(cause, text="; ".join((cause.text, *describe_unused_preparations(poll.run_state.preparations))))


def _reason_to_end(poll: Poll) -> Finding | None:
    if refusals := replace_refusals(poll):
        return refusals[0]
    machine = machine_to_delete(poll)
    if machine is None:
        return None

    workflow = poll.run_state.workflow
    again = new_run_remedy(commands.submit(poll), text=f"replace {machine.name}, and keep that command running")
    if workflow.is_stopping:
        return Finding("stopped", f"the run was stopped, so {machine.name} stays", remedies=(again,))
    if has_unused_go_ahead(poll):
        return Finding("go-ahead", f"nobody has deleted {machine.name} in time, so it stays", remedies=(again,))
    if workflow.is_unattended:
        return Finding("go-ahead", f"no command waits to delete {machine.name}, so it stays", remedies=(again,))
    return None


def describe_replacement(poll: Poll) -> str:
    """Say what the run replaces, for its first status message and notification."""
    name = poll.parameters.replace_machine
    if successor := describe_successor(poll):
        return f"replaces only {name}; {successor}"
    return f"replaces only {name}, whose removal has begun"


def describe_replaced(poll: Poll, scope: Scope) -> str:
    """Return the status message of a step that has succeeded."""
    pool, name = named_pool(poll), poll.parameters.replace_machine
    if pool is None or pool.scope not in poll.scopes_up_to(scope):
        return f"{scope}: no machine was to be replaced"
    outdated_count = sum(bool(machine.outdated_reasons) for machine in poll.snapshot.machines)
    rest = f"; the rollout stays held for {outdated_count} outdated" if outdated_count else ""
    if _lacks_successor(poll, pool):
        return f"{pool.scope}: {name} has been deleted, and has no successor because {pool} was scaled down{rest}"
    is_open = any(is_named_replacement(poll, record) for record in open_replacements(poll))
    untested = "; its successor has not been tested, because another machine is down" if is_open else ""
    return f"{pool.scope}: {name} has been replaced{untested}{rest}"


def _lacks_successor(poll: Poll, pool: Pool) -> bool:
    """Return whether the run has seen the named machine, and its pool has had no new one since."""
    pin = poll.run_state.named_machine
    began_at = (poll.run_state.started_at + poll.snapshot.server_clock_offset).replace(microsecond=0)
    return bool(pin and pin.uid) and all(each.created_at < began_at for each in poll.snapshot.machines_in_pool(pool))
