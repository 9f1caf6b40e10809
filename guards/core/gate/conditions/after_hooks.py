"""Decide when the user's `afterMachine` hooks may start, and when they have finished.

They start once the old Machine is gone and the successor's Node is Ready. The soak time begins after they succeed.
Argo runs them in a round, the group of Workflow steps for one machine.
"""

from collections.abc import Iterator

from guards.core.gate.conditions.hooks import (
    configured_hooks,
    find_hook_run,
    find_hook_run_in_round,
    find_open_round,
    find_successor,
    has_succeeded_for,
    is_updated_since_hooks,
    pending_hook_waits,
)
from guards.core.gate.machines.retried import is_retried
from guards.core.gate.machines.roster import is_node_in_service
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.rounds import Round
from guards.core.verdict import Wait
from guards.shared.hooks import Phase
from guards.shared.stages import Stage


def after_hook_waits(poll: Poll, record: Replacement) -> Iterator[Wait]:
    """Yield a reason to wait until the `afterMachine` hooks of this machine replacement have succeeded."""
    if record.departures_awaiting_hooks:
        names = configured_hooks(poll, record.pool_key, Phase.AFTER_MACHINE)
        yield from pending_hook_waits({Phase.AFTER_MACHINE: names})


def are_after_hooks_due(poll: Poll, record: Replacement) -> bool:
    """Return whether a replacement's `afterMachine` hooks may start: the old Machine is gone, the new Node back.

    A retry defers them to the next successor.
    """
    if not record.departures_awaiting_hooks or record.gone_at is None or is_retried(poll, record):
        return False
    successor = find_successor(poll, record)
    if successor is None:
        return record.is_scale_down  # a scale-down has no new Node to wait for
    return is_node_in_service(successor, poll)


def has_finished_after_hooks(poll: Poll, record: Replacement, machine_name: str) -> bool:
    """Return whether the `afterMachine` hooks have succeeded for the machine's latest removal or update.

    Hooks that followed an in-place update were called with the machine as its own successor. If the machine is then
    updated again or removed, they must run again.
    """
    open_round = find_open_round(poll, machine_name)
    run = find_hook_run(poll, machine_name, Phase.AFTER_MACHINE)
    hook_names = configured_hooks(poll, record.pool_key, Phase.AFTER_MACHINE)
    if open_round is None or not has_succeeded_for(run, machine_name, hook_names):
        return False
    if is_updated_since_hooks(poll, open_round):
        return False

    followed_an_update = run.successor_name == machine_name
    if followed_an_update:
        return record.successor_name == machine_name  # otherwise it has been removed since
    return True


def needs_new_hook_round(poll: Poll, record: Replacement, open_round: Round) -> bool:
    """Return whether the machine needs a new round for its `afterMachine` hooks.

    A round calls these hooks only once. The call can be insufficient without having failed, for example if the machine
    has been updated in place again since then.
    """
    if open_round.stage.rank < Stage.FINISH.rank or not record.has_pending_hooks(open_round.machine_name):
        return False
    run = find_hook_run_in_round(poll, open_round.number, Phase.AFTER_MACHINE)
    if run is None:
        is_in_place = record.successor_name == open_round.machine_name
        return is_in_place and is_updated_since_hooks(poll, open_round)
    if run.failure_message:
        return False
    return not has_finished_after_hooks(poll, record, open_round.machine_name)
