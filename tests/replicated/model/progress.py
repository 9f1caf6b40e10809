"""Judge how the runs and the rollout end.

| Kind | Meaning |
|---|---|
| early-success | a run reports a completed rollout while a replacement is open (rule 2) |
| needless-failure | a run fails without a stop, a commit, an exceeded budget or an obstacle (rule 8) |
| unfinished | the rollout does not finish although nothing needs a person |
| silent | something needs a person, and nobody is told within an hour (rule 9) |
| no-reminder | a run that keeps waiting for a person sends nothing for a day (rule 9) |
"""

from collections.abc import Iterator
from itertools import pairwise, takewhile

from tests.replicated.model.exceptions import is_successor
from tests.replicated.model.facts import EVIDENCE_AGE, Finding, History, Run, State
from tests.replicated.model.replacements import Replacement
from tests.replicated.model.safety import TOO_RECENT

HOUR, DAY = 3600, 86_400
GRACE = 120
"""The tolerance in seconds for a late notification, and for the delay between a cause and the run's failure."""


def judge_progress(history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    for run in history.runs:
        if run.outcome == "completed":
            yield from _success(run, replacements)
        elif run.outcome in ("failed", "refused"):
            cause = _cause_of_failure(run, history, replacements)
            yield Finding(run.ended, "needless-failure", f"{run.name}: {run.message}", cause)
    yield from _ending(history, replacements)


def _success(run: Run, replacements: list[Replacement]) -> Iterator[Finding]:
    for replacement in replacements:
        if replacement.is_open(run.ended):
            departure = replacement.departure
            excuse = TOO_RECENT if not departure.permit and departure.at > run.ended - EVIDENCE_AGE else ""
            text = f"{run.name} succeeds while {replacement.describe(run.ended)}"
            yield Finding(run.ended, "early-success", text, excuse)


def _cause_of_failure(run: Run, history: History, replacements: list[Replacement]) -> str:
    last = history.between(max(run.started, run.ended - GRACE), run.ended)
    specs = {tuple(pool.spec for pool in state.pools.values()) for state in history.between(run.started, run.ended)}
    if any(_most_unavailable(state, history) > 1 for state in last):
        return "the budget was exceeded"
    if run.outcome == "refused" and any(_most_unavailable(state, history) for state in last):
        return "a machine was unavailable at the first preflight"
    if len(specs) > 1:
        return "a commit arrived during the run"
    return next(filter(None, (obstacle(state, history, replacements) for state in last)), "")


def _most_unavailable(state: State, history: History) -> int:
    """Return the highest number of unavailable machines that counts against any one budget."""
    counts = {True: 0, False: 0}
    for name, pool in state.pools.items():
        down = pool.deleting + sum(not machine.available for machine in state.members(name))
        counts[pool.control_plane or history.settings.shared_budget] += max(down, state.shortfall(name))
    return max(counts.values())


def obstacle(state: State, history: History, replacements: list[Replacement]) -> str:
    """Return why the rollout may need an operator. Empty if it must finish by itself."""
    machines, pools = state.machines.values(), state.pools.values()
    bad = [machine for machine in machines if machine.bad_spec]
    slot_waits = any(not pool.can_create and state.shortfall(pool.name) for pool in pools)
    reasons = {
        "the committed spec is bad": any(pool.bad_spec for pool in pools),
        "a machine is permanently down": any(machine.dead for machine in machines),
        "the source of the check is broken": state.source_broken,
        "a volume is lost": any(not any(copy.complete for copy in volume) for volume in state.volumes),
        "a worker's slot and the control plane wait for each other": (
            slot_waits and (history.settings.shared_budget or not state.storage_healthy)
        ),
        "a bad worker cannot be replaced before the control-plane upgrade": any(
            not state.pools[machine.pool].can_create for machine in bad
        ),
        "several machines have a bad spec": len(bad) > 1,
        "the provider cannot remove the bad control-plane machine": any(
            state.pools[machine.pool].control_plane and not (machine.had_node and machine.first_in_line)
            for machine in bad
        ),
        "the run cannot know that the bad machine is a successor that was never Ready": any(
            machine.had_node and not (machine.watched and is_successor(machine, replacements))
            for machine in bad
            if not state.storage_healthy
        ),
        "a held scale-down would remove several workers in one write": any(
            len(members := state.members(pool.name)) > pool.replicas and any(each.outdated for each in members)
            for pool in pools
            if not pool.control_plane
        ),
    }
    return next((reason for reason, holds in reasons.items() if holds), "")


def _ending(history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    """Yield findings for an unfinished rollout and for missing notifications about it.

    The history ends with the rollout, or more than an hour after its last change.
    """
    run, final, end = history.runs[-1], history.states[-1], history.ended
    if run.outcome in ("completed", "skipped") and final.converged:
        return
    notices = [notice for notice in history.notices if notice.at >= run.started]
    if run.outcome == "approval":
        told = any(notice.asks_approval for notice in notices)
        yield Finding(end, "silent", f"{run.name} waits for approval", "it asked for approval" if told else "")
        return
    reason = obstacle(final, history, replacements)
    yield Finding(end, "unfinished", f"the last outcome is {run.outcome}, in {run.name}", reason)
    if not reason or run.outcome in ("failed", "refused"):
        return
    *_, onset = takewhile(lambda state: obstacle(state, history, replacements), reversed(history.states))
    due = max(final.at, run.started, *(gap.end for gap in history.pod_gaps)) + HOUR + GRACE
    urgent = [notice.at for notice in notices if notice.urgent and onset.at <= notice.at <= due]
    if not urgent:
        yield Finding(end, "silent", f"{run.name} sends nothing urgent although {reason}")
    elif run.outcome == "running":
        times = [notice.at for notice in notices if notice.at >= urgent[0]]
        if any(later - earlier > DAY + GRACE for earlier, later in pairwise([*times, end])):
            yield Finding(end, "no-reminder", f"{run.name} sends nothing for a day although {reason}")
