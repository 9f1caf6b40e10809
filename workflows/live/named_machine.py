"""What the CLI knows about a run with `--replace`, so that it never advises a whole rollout in that run's place."""

from dataclasses import replace

from guards.core.gate.conditions.means import note_named_machine
from guards.exits import Exit
from guards.shared.runs import RunKind
from workflows.live.replacements import known_open_replacements
from workflows.live.situation import Situation


def last_named_machine(situation: Situation) -> str:
    """Return the machine that the latest run was to replace, unless that is done. Empty after any other run."""
    name = _name_in_last_run(situation)
    is_there = any(machine.name == name for machine in situation.poll.snapshot.machines)
    return name if is_there or _is_replacement_open(situation, name) else ""


def with_unfinished_replacement(situation: Situation) -> Situation:
    """Return the situation as the run sees it that finishes an interrupted `--replace`, if its machine has left."""
    name = "" if situation.active_run else _name_in_last_run(situation)
    if not _is_replacement_open(situation, name):
        return situation
    poll = replace(situation.poll, parameters=situation.poll.parameters.for_run(RunKind.REPLACE, machine=name))
    return replace(situation, poll=replace(poll, run_state=note_named_machine(poll)))


def _is_replacement_open(situation: Situation, name: str) -> bool:
    records = known_open_replacements(situation) if name else []
    return any(record.has_begun_to_remove(name) for record in records)


def _name_in_last_run(situation: Situation) -> str:
    run = situation.run
    if run and not run.is_no_op:
        return "" if run.result and run.result.exit is Exit.DONE else run.named_machine

    # The Workflow is gone, and the Lease has only the Machine's UID and pool.
    stored, outcome = situation.lease_state.run_state, situation.lease_state.last_run
    pin = stored.named_machine if stored else None
    if pin is None or (outcome and outcome.exit == Exit.DONE):
        return ""
    names = [machine.name for machine in situation.poll.snapshot.machines if machine.uid == pin.uid]
    names += [each.removed_machine_name for each in known_open_replacements(situation) if each.pool_key == pin.pool_key]
    return next(iter(names), "")
