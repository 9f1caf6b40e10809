"""Withhold a machine's permit until the user's `beforeRollout` and `beforeMachine` hooks have succeeded.

Argo runs the hooks in a round, the group of Workflow steps for one machine. A `beforeRollout` result counts for every
machine. A `beforeMachine` result counts only for its own machine, and only in that round.
"""

from collections.abc import Iterable, Iterator

from guards.core.gate import commands
from guards.core.gate.conditions.hooks import (
    configured_hooks,
    find_hook_run_in_round,
    find_open_round,
    has_succeeded_for,
    is_updated_since_hooks,
    pending_hook_waits,
)
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.rounds import HookRun
from guards.core.verdict import Wait
from guards.shared.hooks import Phase
from guards.shared.stages import Stage


def before_hook_waits(poll: Poll, pool_key: str, machine: Machine) -> Iterator[Wait]:
    """Yield a reason to wait until the machine's `beforeRollout` and `beforeMachine` hooks have succeeded.

    If a machine is held for long after its hooks, their effect may have worn off, so the run repeats them. Once the
    repeats are used up, the wait asks an operator to decide.
    """
    preparation = poll.run_state.preparations.get(machine.name)
    if preparation and preparation.needs_operator:
        text = f"if the hooks' work still stands, let {machine.name} go"
        override = commands.override_remedy(poll, machine, text)
        yield Wait("hook", preparation.exhausted_message, key=machine.name, remedies=(override,), urgent=True)
    else:
        yield from pending_hook_waits(find_missing_hooks(poll, pool_key, machine.name))


def find_missing_hooks(poll: Poll, pool_key: str, machine_name: str) -> dict[Phase, tuple[str, ...]]:
    """Return the names of the hooks that must still succeed before the machine gets a permit, by phase."""
    succeeded: set[str] = set()
    for run in poll.run_state.workflow.rounds_status.hook_runs:
        if run.phase is Phase.BEFORE_ROLLOUT and not run.failure_message:
            succeeded.update(run.hook_names)

    missing = {}
    rollout_hooks = configured_hooks(poll, pool_key, Phase.BEFORE_ROLLOUT)
    before_rollout = tuple(name for name in rollout_hooks if name not in succeeded)
    if before_rollout:
        missing[Phase.BEFORE_ROLLOUT] = before_rollout

    before_machine = configured_hooks(poll, pool_key, Phase.BEFORE_MACHINE)
    if before_machine and not _is_prepared(poll, machine_name, before_machine):
        missing[Phase.BEFORE_MACHINE] = before_machine
    return missing


def _is_prepared(poll: Poll, machine_name: str, hook_names: Iterable[str]) -> bool:
    """Return whether these `beforeMachine` hooks have succeeded for the machine, and need not be repeated."""
    preparation = poll.run_state.preparations.get(machine_name)
    if preparation and preparation.is_stale:
        return False
    return has_succeeded_for(find_before_machine_run(poll, machine_name), machine_name, hook_names)


def find_before_machine_run(poll: Poll, machine_name: str) -> HookRun | None:
    """Return the result of `beforeMachine` in the machine's unfinished round, unless an update has followed it."""
    open_round = find_open_round(poll, machine_name)
    if open_round is None:
        return None
    is_past_replacement = open_round.stage.rank > Stage.REPLACE.rank
    if is_past_replacement or is_updated_since_hooks(poll, open_round):
        return None
    return find_hook_run_in_round(poll, open_round.number, Phase.BEFORE_MACHINE)
