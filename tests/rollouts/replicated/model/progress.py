"""Judge how the runs and the rollout end.

| Kind | Meaning |
|---|---|
| early-success | a run reports a completed rollout while a replacement is open |
| needless-failure | a run fails without a stop, a retry, a commit, an exceeded budget, a failed hook or an obstacle |
| unfinished | the cluster does not end up working, although the operator did all that the output said |
| silent | something needs a person, and nobody is told within an hour |
| no-reminder | a run that keeps waiting for a person sends nothing for a day |
| crash | a step, a command or the simulation raises an exception |
"""

from collections.abc import Iterator
from itertools import pairwise, takewhile

from tests.rollouts.replicated.model.facts import EVIDENCE_AGE, Finding, History, Run, State
from tests.rollouts.replicated.model.replacements import UNSEEN_STEP, Replacement
from tests.rollouts.replicated.model.safety import TOO_RECENT

HOUR, DAY = 3600, 86_400
GRACE = 120
"""The tolerance in seconds for a late notification, and for the delay between a cause and the run's failure."""


def judge_progress(history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    for run in history.runs:
        if run.outcome == "completed":
            yield from _success(run, history, replacements)
        elif run.outcome in ("failed", "refused"):
            yield Finding(
                run.ended,
                "needless-failure",
                f"{run.name}: {run.message}",
                _cause_of_failure(run, history, replacements),
            )
    if history.crash:
        yield Finding(history.ended, "crash", history.crash)
    elif history.states[-1].quorum:
        yield from _ending(history, replacements)


def _success(run: Run, history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    for replacement in replacements:
        if replacement.is_open(run.ended) and (history.settings.guarded or replacement.departure.permit):
            departure = replacement.departure
            excuse = TOO_RECENT if not departure.permit and departure.at > run.ended - EVIDENCE_AGE else ""
            excuse = UNSEEN_STEP if replacement.seems_closed(run.ended, history) else excuse
            text = f"{run.name} succeeds while {replacement.describe(run.ended)}"
            yield Finding(run.ended, "early-success", text, excuse)


def _cause_of_failure(run: Run, history: History, replacements: list[Replacement]) -> str:
    last = history.between(max(run.started, run.ended - GRACE), run.ended)
    specs = {tuple(pool.spec for pool in state.pools.values()) for state in history.between(run.started, run.ended)}
    if run.repair or run.replaces:
        working = {
            name for name, machine in history.between(run.started, run.ended)[0].machines.items() if machine.available
        }
        if any(name not in state.machines or not state.machines[name].available for state in last for name in working):
            return "another machine became unavailable during a repair run"
    elif any(_over_budget(state, history) for state in last):
        return "an ordinary run must fail over budget"
    elif run.outcome == "refused" and any(_most_unavailable(state, history) for state in last):
        return "a machine was unavailable at the first preflight"
    if len(specs) > 1:
        return "a commit arrived during the run"
    if any(not call.ok and run.started <= call.ended <= run.ended for call in history.hook_calls):
        return "a hook failed"
    if "[repair]" in run.message and _was_down_with_another(last[-1], history, replacements, run):
        return "a machine that was down together with another goes only by name"
    typed = [each.command for each in history.actions if run.started < each.at <= run.ended and not each.error]
    if "makes way" in run.message and any(" --replace " in each for each in typed):
        return "the operator has queued a replacement"
    is_machine_finished = not any(each.is_open(run.ended) for each in replacements)
    if run.named and "[stopped]" in run.message and _follows_a_stop(run, history) and is_machine_finished:
        return "a retry finishes its machine, and ends no stop"
    return next(filter(None, (obstacle(state, history, replacements) for state in last)), "")


def _follows_a_stop(run: Run, history: History) -> bool:
    """Return whether a run was stopped before this one, and only repairs, retries and refused runs came between."""
    for earlier in reversed([each for each in history.runs if each.started < run.started]):
        if earlier.outcome == "stopped":
            return True
        if not (earlier.repair or earlier.replaces or earlier.named or earlier.outcome == "refused"):
            return False
    return False


def _was_down_with_another(now: State, history: History, replacements: list[Replacement], run: Run) -> bool:
    """Return whether an unnamed machine that may hold data is still down since another one was down or replaced."""
    for state in history.between(0, now.at):
        down = set()
        for name, each in state.machines.items():
            may_hold_data = not state.is_empty(name) or (each.had_node and not each.watched)
            if may_hold_data and not each.available:
                down.add(name)
        since = [each for each in history.states if state.at <= each.at <= now.at]
        for name in down.difference(run.named):
            # A scale-down may soak too.
            soaking = (each for each in replacements if 0 <= state.at - each.filled < history.settings.soak + GRACE)
            unconfirmed = [*soaking, *(each for each in replacements if each.is_open(state.at))]
            wiped = any(name != each.successor for each in unconfirmed)
            still = all(name in each.machines and not each.machines[name].available for each in since)
            if still and (len(down) > 1 or wiped):
                return True
    return False


def _over_budget(state: State, history: History) -> bool:
    """Return whether more machines are unavailable than the budget allows, or than etcd tolerates."""
    members = next(pool for pool in state.pools.values() if pool.control_plane)
    beyond_etcd = _unavailable(state, members.name) > max((members.replicas - 1) // 2, 1)
    return beyond_etcd or _most_unavailable(state, history) > history.settings.budget


def _unavailable(state: State, pool: str) -> int:
    down = state.pools[pool].deleting + sum(not machine.available for machine in state.members(pool))
    return max(down, state.shortfall(pool))


def _most_unavailable(state: State, history: History) -> int:
    """Return the highest number of unavailable machines that counts against any one budget."""
    counts = {True: 0, False: 0}
    for name, pool in state.pools.items():
        if pool.control_plane or not pool.exempt:
            counts[pool.control_plane or history.settings.shared_budget] += _unavailable(state, name)
    return max(counts.values())


def obstacle(state: State, history: History, replacements: list[Replacement]) -> str:
    """Return why a run may fail and ask for a person. Empty if it must finish by itself.

    No obstacle excuses a rollout that stays unfinished after that person has done what the output says.
    """
    machines, pools = state.machines.values(), state.pools.values()
    down = [machine for machine in machines if not machine.available]
    successors = {name for each in replacements for name in each.candidates}
    slot_waits = any(not pool.can_create and state.shortfall(pool.name) for pool in pools)
    reasons = {
        "the committed spec is bad": any(pool.bad_spec for pool in pools),
        "a successor has no working storage": any(not machine.stores for machine in machines),
        "a host is lost": any(pool.lacks_host for pool in pools),
        "a deletion does not end": any(pool.stuck for pool in pools),
        "a machine has failed": any(each.defect or (each.faulted and not each.available) for each in machines),
        "the source of the check is broken": state.source_broken,
        "a volume is lost": any(not any(copy.complete for copy in volume) for volume in state.volumes),
        "a worker's slot and the control plane wait for each other": (
            slot_waits and (history.settings.shared_budget or not state.storage_healthy)
        ),
        "a failing check may guard the last copy": not state.storage_healthy
        and any(each.had_node and (each.was_ready or not each.watched or each.name not in successors) for each in down),
        "the provider cannot remove the bad control-plane machine": any(
            state.pools[machine.pool].control_plane and machine.bad_spec for machine in down
        ),
        "the controller would remove a healthy machine first": any(
            machine.outdated and not machine.first_in_line for machine in down
        ),
        "a held scale-down would remove several workers in one write": any(
            len(members := state.members(pool.name)) > pool.replicas and any(each.outdated for each in members)
            for pool in pools
            if not pool.control_plane
        ),
    }
    return next((reason for reason, holds in reasons.items() if holds), "")


def _etcd_needs_a_leaving_member(state: State) -> bool:
    """No provider can finish that deletion. It takes a host that is lost just before another machine's permit."""
    pool = next(pool for pool in state.pools.values() if pool.control_plane)
    staying = sum(machine.available for machine in state.members(pool.name))
    return pool.deleting > 0 and staying <= (state.voters - 1) // 2


def _ending(history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    """Yield findings for an unfinished rollout and, if nobody attends to it, for missing notifications.

    An unattended history ends with the rollout, or more than an hour after its last change.
    """
    run, final, end, notices = history.runs[-1], history.states[-1], history.ended, history.notices
    if run.outcome in ("completed", "skipped") and final.works:
        return
    if run.outcome == "approval" and not history.attended:
        if not any(notice.asks_approval and notice.at >= run.started for notice in notices):
            yield Finding(end, "silent", f"{run.name} waits for an approval that it has not asked for")
        return
    reason = "" if history.attended else obstacle(final, history, replacements)
    if history.attended and _etcd_needs_a_leaving_member(final):
        reason = "etcd keeps its quorum only through a member that is being deleted"
    yield Finding(end, "unfinished", f"the last outcome is {run.outcome}, in {run.name}: {run.message}", reason)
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
