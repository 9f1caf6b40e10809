"""Keep a `Preparation` for each machine, from the call of its `beforeMachine` hooks until it leaves.

The hooks' effect can wear off, as an alert silence does. If the machine is held for too long after them, its
preparation becomes stale, and the gate requires the hooks again. Each call belongs to a numbered round.
"""

from collections.abc import Iterator

from guards.core.gate.machines.tracking import tracked_records
from guards.core.gate.replacements.baselines import find_baseline
from guards.core.poll import Poll
from guards.core.rollout.tracking.hold_time import (
    update_hold,
)
from guards.core.rollout.tracking.suspected_hooks import find_suspected_hooks
from guards.core.rounds import Preparation, Round
from guards.shared.hooks import hook_names_in_call
from guards.shared.stages import Stage


def with_preparations(poll: Poll) -> Poll:
    """Return the poll with the preparations and the suspected hooks updated. Update the rounds first."""
    latest = dict(poll.run_state.preparations)
    latest.update(_new_preparations(poll))
    preparations = {}
    for machine_name, preparation in latest.items():
        if not _has_departed(poll, machine_name, preparation):
            preparations[machine_name] = update_hold(poll, machine_name, preparation)

    suspected_hooks = find_suspected_hooks(poll, preparations)
    return poll.with_run_state(preparations=preparations, suspected_hooks_by_wait=suspected_hooks)


def _new_preparations(poll: Poll) -> Iterator[tuple[str, Preparation]]:
    """Yield the machine's name and a new preparation for each round that has just called its before hooks."""
    now = poll.snapshot.server_time
    for round_ in poll.run_state.rounds:
        if round_.stage is not Stage.PREPARE or round_.is_finished:
            continue
        previous = poll.run_state.preparations.get(round_.machine_name)
        if previous and previous.round_number == round_.number:
            continue

        # Count how often the hooks had to run again because their effect had worn off.
        repeat_count = previous.repeat_count if previous else 0
        if previous and previous.is_stale:
            repeat_count += 1

        preparation = Preparation(
            round_number=round_.number,
            hooks_description=_describe_hooks(round_),
            started_at=now,
            hold_measured_since=now,
            repeat_count=repeat_count,
            workload_baseline=find_baseline(poll, round_.machine_name),
        )
        yield round_.machine_name, preparation


def _describe_hooks(round_: Round) -> str:
    """Return a text such as `beforeMachine (silence, backup)`."""
    descriptions = []
    for phase, call in round_.hook_calls.items():
        hook_names = ", ".join(hook_names_in_call(call))
        descriptions.append(f"{phase} ({hook_names})")
    return " and ".join(descriptions)


def _has_departed(poll: Poll, machine_name: str, preparation: Preparation) -> bool:
    """Return whether the machine is gone, or its removal or update has begun since these hooks were called."""
    began_at = preparation.started_at.replace(microsecond=0)  # Kubernetes stores whole seconds
    for record in tracked_records(poll).replacements:
        is_its_update = record.is_in_place and record.successor_name == machine_name
        if record.removed_machine_name != machine_name and not is_its_update:
            continue
        if record.removal_started_at and record.removal_started_at >= began_at:
            return True
    return all(machine.name != machine_name for machine in poll.snapshot.machines)
