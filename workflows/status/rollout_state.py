"""Describe a rollout in one sentence, such as "The rollout is in progress: lab-cp-2 is booting".

This is the headline of `explain` when nothing is wrong. A machine is *in transition* if it is neither done nor merely
outdated, for example while it boots or is being deleted.
"""

from collections.abc import Iterator, Sequence

from guards.core.gate.plan import plan
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.rollout.rules.exemptions import describe_on_delete_pools
from guards.core.rollout.tracking.completion import describe_unfinished
from guards.core.verdict import Wait
from guards.parameters import Scope
from guards.shared.rules import look_up_rule
from guards.shared.text import printable
from workflows.live.gate import exempt_deployment_names
from workflows.live.hosts import describe_machine_state
from workflows.live.insight import Insight
from workflows.live.progress import STEADY_PHASES, machine_phase
from workflows.live.replacements import known_open_replacements
from workflows.live.run import Run
from workflows.live.situation import Situation

_MAX_MUTEX_HOLDER_LENGTH = 320
"""Enough for a Workflow's namespace (63 characters) and name (253)."""


def describe_rollout(situation: Situation, notices: Sequence[Insight]) -> str:
    """Return one sentence on what the rollout is doing while nothing is wrong.

    The first of these that exists is described: a run that is not working yet or any more, a machine in transition,
    a wait, a controller's back-off, or other unfinished work.
    """
    run = situation.active_run
    if run and (state := _why_not_supervising(run)):
        return state
    if busy_machines := machines_in_transition(situation.poll):
        featured = _pick_headline_machine(situation, busy_machines)
        return f"The rollout is in progress: {featured.name} is {describe_machine_state(situation, featured)}"
    if wait := next(current_waits(situation), None):
        awaited = look_up_rule(wait.rule).waiting_for_phrase or "its preconditions"
        return f"The rollout is waiting for {awaited}"
    if any(notice.rule == "back-off" for notice in notices):
        return "The rollout is waiting for a controller to retry"

    if unfinished_scopes(situation.poll):
        return "The rollout is in progress" if run else "The rollout is unfinished, and no run is active"
    if known_open_replacements(situation):
        return "No machine is outdated, but the rollout is not complete"
    if describe_on_delete_pools(situation.poll.snapshot):
        return "No run has anything to do: some machines must be deleted by hand"

    total = sum(pool.replicas for pool in situation.poll.pools)
    exempt = ", not counting exempt pools" if exempt_deployment_names(situation.poll.parameters) else ""
    return f"No rollout is in progress: all {total} machines are up to date and available{exempt}"


def _pick_headline_machine(situation: Situation, machines: Sequence[Machine]) -> Machine:
    """Return the first machine of the scope that the run is working on, or else the first of all."""
    if situation.active_run:
        for machine in machines:
            if machine.scope == situation.lease_state.saved_by_step:
                return machine
    return machines[0]


def _why_not_supervising(run: Run) -> str:
    """Return why an active run is not working on the rollout, or "" if it is."""
    if run.shutdown_strategy:
        return f"Run {run.name} was stopped, and is ending"
    if run.queued_since:
        return f"Run {run.name} is queued: maxConcurrentClusters other clusters are rolling out"
    if run.phase == "Pending" and run.mutex_holder:
        holder = printable(run.mutex_holder, _MAX_MUTEX_HOLDER_LENGTH)
        return f"Run {run.name} waits for Workflow {holder}, which holds the cluster's mutex"
    if run.phase == "Pending":
        return f"Run {run.name} has not started yet"
    return ""


def current_waits(situation: Situation) -> Iterator[Wait]:
    """Yield the waits of the next removals, and then those that precede no removal."""
    for turn in plan(situation.poll_with_run_scope):
        yield from turn.waits
    for wait in situation.poll.run_state.waits:
        if not wait.delayed_machines_text:  # such as the soak time after the last machine
            yield wait


def machines_in_transition(poll: Poll) -> list[Machine]:
    return [machine for machine in poll.machines if machine_phase(machine) not in STEADY_PHASES]


def unfinished_scopes(poll: Poll) -> list[Scope]:
    return [scope for scope in poll.scopes_with_pools if describe_unfinished(poll.snapshot, (scope,))]
