"""Find what the control-plane or workers step still waits for after its last machine has been replaced.

A replacement stays open after the new machine is Ready, until its hooks, soak time and health checks are over.
"""

from guards.core.gate.conditions.heartbeats import final_heartbeat_waits
from guards.core.gate.replacements.hooks import are_after_hooks_due
from guards.core.gate.replacements.records import open_replacements
from guards.core.gate.waits import waits_to_close
from guards.core.poll import Poll, find_unavailable_machines
from guards.core.replacements import Replacement
from guards.core.rollout.rules.pool_activity import uids_down_before_repair
from guards.core.rollout.rules.stopping import replacements_to_finish
from guards.core.rollout.tracking.work_left import describe_work_left
from guards.core.verdict import Wait
from guards.parameters import SCOPES, Scope


def end_of_step_waits(poll: Poll, step: Scope) -> tuple[Wait, ...]:
    """Return the hooks, soak times, health checks and heartbeats that a step waits for after its last machine."""
    if describe_work_left(poll, poll.scopes_up_to(step)) and not poll.run_state.workflow.is_stopping:
        return ()
    waits = []
    for record in replacements_to_await(poll, step):
        waits += waits_to_close(poll, record)
    unique_waits = tuple(dict.fromkeys(waits))
    return (*unique_waits, *final_heartbeat_waits(poll))


def replacements_to_await(poll: Poll, step: Scope) -> list[Replacement]:
    """Return the unfinished machine replacements that the control-plane or workers step must wait for before it ends.

    The last step of a run waits for the replacements in all pools.
    """
    if poll.run_state.workflow.is_stopping:
        return [record for record in replacements_to_finish(poll) if record.removal_started_at]

    is_last_step = poll.scopes_with_pools[-1:] == (step,)
    scopes = SCOPES if is_last_step else poll.scopes_up_to(step)
    started = [record for record in open_replacements(poll) if record.removal_started_at and record.scope in scopes]
    if poll.parameters.repair:
        # The workloads may need a machine that is still down, so only an ordinary run waits for them.
        started = [record for record in started if not record.awaits_only_workloads]

    # A repair run does not wait for a successor that was already down, unless that replacement's hooks are due.
    unavailable = find_unavailable_machines(poll.snapshot)
    left_down = {machine.name for machine in unavailable if machine.uid in uids_down_before_repair(poll)}
    return [record for record in started if record.successor_name not in left_down or are_after_hooks_due(poll, record)]
