"""Write the lines about machines, remaining work and deadlines for the "Details" section of `explain`."""

from collections.abc import Iterator
from datetime import datetime, timedelta

from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.rollout.decide import decide
from guards.core.rollout.rules.exemptions import describe_on_delete_pools
from guards.core.rollout.tracking.completion import outdated_machines_in
from guards.core.rollout.tracking.connectivity import WORKLOAD_OUTAGE_LIMIT
from guards.core.rollout.tracking.machine_descriptions import describe_machine_wait
from guards.core.rollout.tracking.stall import progress_and_timeout
from guards.core.wording import join_truncated
from guards.parameters import Scope
from guards.shared.text import split_clauses
from workflows.live.hosts import describe_machine_state
from workflows.live.replacements import describe_replacement, known_open_replacements
from workflows.live.screen import format_rough_duration
from workflows.live.situation import Situation
from workflows.live.status_builder import build_time_left
from workflows.status.rollout_state import machines_in_transition, unfinished_scopes

_MAX_MACHINE_GROUPS = 5
"""How many groups of machines with the same state are described. The other machines are only named."""
_MAX_CLAUSES_PER_GROUP = 5


def machine_lines(situation: Situation) -> Iterator[str]:
    """Yield the state of the machines in transition. Machines with the same message share their lines."""
    groups: dict[tuple[str, str], list[str]] = {}
    for machine in machines_in_transition(situation.poll):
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
    clauses = split_clauses(reason)[:_MAX_CLAUSES_PER_GROUP]
    first_clause = clauses[0] if clauses else ""
    verb = "is" if len(names) == 1 else "are"
    yield f"{join_truncated(names)} {verb} {state}: {first_clause}".removesuffix(": ")
    for clause in clauses[1:]:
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
    if situation.lease_holder and current_step in unfinished_scopes(poll):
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
    if poll.run_state.waiting_since or decide(poll, scope).exit is not None:
        return

    progress, limit = progress_and_timeout(poll, scope)
    fails_at = progress.at + limit
    if outage_since := poll.run_state.outage_since:
        fails_at = min(fails_at, outage_since + WORKLOAD_OUTAGE_LIMIT)
    yield f"The last progress was at {_format_server_time(progress.at, poll)} ({progress.description})"
    yield f"Without more progress, the run fails at {_format_server_time(fails_at, poll)}"


def _format_server_time(instant: datetime, poll: Poll) -> str:
    return f"{instant + poll.snapshot.server_clock_offset:%H:%M:%S} UTC"
