"""Describe the state of a rollout for `explain`: in one sentence, and in the lines of "Details".

The sentence is the headline when nothing is wrong, such as "The rollout is in progress: lab-cp-2 is booting". A machine
is *in transition* if it is neither done nor merely outdated, for example while it boots or is being deleted.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta

from guards.core.gate.conditions.whole_cluster import needs_last_survey
from guards.core.gate.machines.outdated import outdated_machines_in
from guards.core.gate.plan import plan
from guards.core.gate.replacements.checks import is_routine_wait
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.rollout.decide import decide
from guards.core.rollout.rules.exemptions import describe_on_delete_pools
from guards.core.rollout.tracking.completion import describe_machine_wait, describe_unfinished
from guards.core.rollout.tracking.connectivity import WORKLOAD_OUTAGE_LIMIT
from guards.core.rollout.tracking.progress import progress_and_timeout
from guards.core.verdict import Finding, Wait
from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from guards.shared.messages.rules import look_up_rule
from guards.shared.messages.text import printable, split_clauses
from workflows.live.gate import exempt_deployment_names
from workflows.live.output.screen import format_rough_duration
from workflows.live.output.status_builder import build_time_left
from workflows.live.progress import STEADY_PHASES, Phase, machine_phase
from workflows.live.replacements import describe_machine_state, describe_replacement, known_open_replacements
from workflows.live.run import Run
from workflows.live.situation import Situation

_MAX_MUTEX_HOLDER_LENGTH = 320  # enough for a Workflow's namespace (63 characters) and name (253)
_MAX_MACHINE_GROUPS = 5  # of machines with the same state; the other machines are only named
_MAX_CLAUSES_PER_GROUP = 5


def describe_rollout(situation: Situation, notices: Sequence[Finding]) -> Finding:
    """Return what the rollout is doing while nothing needs an operator.

    The first of these that exists is described: a run that is not working yet or any more, a machine in transition,
    a wait, a controller's back-off, or other unfinished work.
    """
    if state := _why_not_supervising(situation.active_run):
        return Finding("", state)
    if busy_machines := machines_in_transition(situation.poll):
        featured = _pick_headline_machine(situation, busy_machines)
        lead = "No rollout is in progress, but" if _is_only_down(situation) else "The rollout is in progress:"
        return Finding("", f"{lead} {featured.name} is {describe_machine_state(situation, featured)}")
    if wait := next(current_waits(situation), None):
        if _reports_a_fault(wait):
            return wait.finding
        awaited = look_up_rule(wait.rule).waiting_for_phrase or "its preconditions"
        return Finding("", f"The rollout is waiting for {awaited}")
    if any(notice.rule == "back-off" for notice in notices):
        return Finding("", "The rollout is waiting for a controller to retry")
    return Finding("", _describe_quiet_state(situation))


def _reports_a_fault(wait: Wait) -> bool:
    """Return whether the wait is for workloads that do not work, or cannot be read."""
    return wait.rule in ("workload", "baseline") and not is_routine_wait(wait)


def _describe_quiet_state(situation: Situation) -> str:
    """Describe a cluster in which no machine is in transition, and nothing is awaited."""
    if situation.active_run and situation.active_run.named_machine:
        return f"The replacement of {situation.active_run.named_machine} is in progress"
    if _unfinished_scopes(situation.poll):
        if situation.active_run:
            return "The rollout is in progress"
        return "The rollout is unfinished, and no run is active"
    if known_open_replacements(situation) or needs_last_survey(situation.poll):
        return "No machine is outdated, but the rollout is not complete"
    if describe_on_delete_pools(situation.poll.snapshot):
        return "No run has anything to do: some machines must be deleted by hand"

    total = sum(pool.replicas for pool in situation.poll.pools)
    sentence = f"No rollout is in progress: all {total} machines are up to date and available"
    if exempt_deployment_names(situation.poll.parameters):
        sentence += ", not counting exempt pools"
    return sentence


def _is_only_down(situation: Situation) -> bool:
    """Return whether machines are not Ready although nothing is being replaced, or is to be."""
    if situation.active_run or known_open_replacements(situation):
        return False
    machines = situation.poll.machines
    return all(machine_phase(each) in (Phase.DONE, Phase.NOT_READY) and not each.outdated_reasons for each in machines)


def _pick_headline_machine(situation: Situation, machines: Sequence[Machine]) -> Machine:
    """Return the first machine of the scope that the run is working on, or else the first of all."""
    if situation.active_run:
        for machine in machines:
            if machine.scope == situation.lease_state.saved_by_step:
                return machine
    return machines[0]


def _why_not_supervising(run: Run | None) -> str:
    """Return why the active run is not working on the rollout, or "" if it is or there is none."""
    if run is None:
        return ""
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
    for pool_plan in plan(situation.poll_with_run_scope):
        yield from pool_plan.waits
    for wait in situation.poll.run_state.waiting.waits:
        if not wait.delayed_machines_text:  # such as the soak time after the last machine
            yield wait


def machines_in_transition(poll: Poll) -> list[Machine]:
    return [machine for machine in poll.machines if machine_phase(machine) not in STEADY_PHASES]


def _unfinished_scopes(poll: Poll) -> list[Scope]:
    return [scope for scope in poll.scopes_with_pools if describe_unfinished(poll.snapshot, (scope,))]


def machine_lines(situation: Situation, machines: Iterable[Machine]) -> Iterator[str]:
    """Yield the state of the machines. Those with the same message share their lines."""
    groups: dict[tuple[str, str], list[str]] = {}
    for machine in machines:
        state = describe_machine_state(situation, machine)
        reason = describe_machine_wait(machine)
        groups.setdefault((state, reason), []).append(machine.name)

    unlisted = []
    for position, ((state, reason), names) in enumerate(groups.items()):
        if position < _MAX_MACHINE_GROUPS:
            yield from _machine_group_lines(names, state, reason)
        else:
            unlisted += names
    if unlisted:
        yield f"also not available: {join_truncated(unlisted)}"


def _machine_group_lines(names: list[str], state: str, reason: str) -> Iterator[str]:
    """Yield a line with the machines, their state and the reason's first clause, then one per further clause."""
    first_clause, *later_clauses = split_clauses(reason)[:_MAX_CLAUSES_PER_GROUP] or [""]
    verb = "is" if len(names) == 1 else "are"
    yield f"{join_truncated(names)} {verb} {state}: {first_clause}".removesuffix(": ")
    for clause in later_clauses:
        yield f"{names[0]}: {clause}"


def progress_lines(situation: Situation) -> Iterator[str]:
    """Yield the open replacements, the work that is left, and the active run's deadline."""
    poll = situation.poll
    if situation.active_run:
        for record in known_open_replacements(situation):
            if record.removal_started_at:
                yield f"{describe_replacement(record)} [replacement]"
    for pool in poll.pools:
        yield from _pool_lines(poll, pool)
    yield from describe_on_delete_pools(poll.snapshot)
    if not situation.active_run:
        return

    current_step = situation.lease_state.saved_by_step
    if situation.lease_holder and current_step in _unfinished_scopes(poll):
        yield from _deadline_lines(poll, Scope(current_step))

    if estimate := build_time_left(situation):
        duration = format_rough_duration(timedelta(seconds=estimate.seconds))
        yield f"About {duration} left, based on {estimate.source.label}"


def _pool_lines(poll: Poll, pool: Pool) -> Iterator[str]:
    if outdated_machines := outdated_machines_in(poll.snapshot, pool):
        names = join_truncated(machine.name for machine in outdated_machines)
        yield f"{pool}: {len(outdated_machines)} outdated ({names})"
    count = len(poll.snapshot.machines_in_pool(pool))
    if count != pool.replicas:
        yield f"{pool}: {count} of {pool.replicas} machines exist"
    for reason in pool.unknown_state_reasons:
        yield f"{pool}: {reason}"


def _deadline_lines(poll: Poll, scope: Scope) -> Iterator[str]:
    """Yield when the active run last saw progress and when it will time out, unless a wait stops that clock."""
    if poll.run_state.waiting.waiting_since or decide(poll, scope).exit is not None:
        return

    progress, limit = progress_and_timeout(poll, scope)
    fails_at = progress.at + limit
    if poll.run_state.connectivity.outage_since:
        fails_at = min(fails_at, poll.run_state.connectivity.outage_since + WORKLOAD_OUTAGE_LIMIT)
    yield f"The last progress was at {_format_server_time(progress.at, poll)} ({progress.description})"
    yield f"Without more progress, the run fails at {_format_server_time(fails_at, poll)}"


def _format_server_time(instant: datetime, poll: Poll) -> str:
    return f"{instant + poll.snapshot.server_clock_offset:%H:%M:%S} UTC"
