"""Decide when a run with `--replace` is finished, and when it ends without its machine.

Such a run is done once the named machine's pool is complete again and the replacement has closed, whatever else is
outdated. It ends early if it must refuse the machine, or if nobody is there to delete it.
"""

from collections.abc import Iterable
from dataclasses import replace

from guards.core.gate import commands
from guards.core.gate.conditions.named_machine import describe_successor, replace_refusals
from guards.core.gate.machines.accounting import usable_permits
from guards.core.gate.machines.damage import damaged_uids
from guards.core.gate.machines.named import has_unused_go_ahead, machine_to_delete, named_machine, named_pool
from guards.core.gate.replacements.running_hooks import has_running_hooks
from guards.core.poll import Poll, is_available, is_past_min_ready
from guards.core.undone import describe_unused_preparations
from guards.core.verdict import Finding
from guards.core.wording import join_machine_names
from guards.parameters import Scope
from guards.shared.messages.remedies import new_run_remedy


def replacement_work_left(poll: Poll, scopes: Iterable[Scope]) -> list[str]:
    """Return what the named machine's pool still lacks, if it is in `scopes`."""
    pool = named_pool(poll)
    if pool is None or pool.scope not in scopes:
        return []
    if machine := named_machine(poll):
        return [f"{pool}: {machine.name} is {'being deleted' if machine.deleting_since else 'to be replaced'}"]

    machines = poll.snapshot.machines_in_pool(pool)
    if len(machines) < pool.replicas:
        return [f"{pool}: {len(machines)} machines of {pool.replicas}"]
    staying_down = damaged_uids(poll) if poll.is_repairing else frozenset()
    unsettled = [each for each in machines if not (is_available(each) and is_past_min_ready(each))]
    if awaited := [each for each in unsettled if each.uid not in staying_down]:
        return [f"{pool}: {join_machine_names(awaited)} not available"]
    return [f"{pool}: {problem}" for problem in pool.health_problems]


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
    return f"only finishes the replacement of {name}"


def describe_replaced(poll: Poll, scope: Scope) -> str:
    """Return the status message of a step that has succeeded."""
    pool, name = named_pool(poll), poll.parameters.replace_machine
    if pool is None or pool.scope is not scope:
        return f"{scope}: no machine was to be replaced"
    outdated_count = sum(bool(machine.outdated_reasons) for machine in poll.snapshot.machines)
    rest = f"; the rollout stays held for {outdated_count} outdated" if outdated_count else ""
    return f"{scope}: {name} has been replaced{rest}"
