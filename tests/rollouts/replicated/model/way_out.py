"""Judge whether every hold has a way out, and the printed commands that the operator typed.

| Kind | Meaning |
|---|---|
| silent-deadlock | nothing is pending, and the run does not say so within two minutes |
| command-fails | a printed command fails, or its run is refused, in the state for which it was printed |
| command-does-more | it discards a hook or a soak, or removes a working machine, that its message does not name |
| manual-delete | a remedy deletes a Machine by hand, although `--replace` can take it |
| needless-override | the only way out was an override, or it was one for a machine that is not at fault |
"""

import re
from collections.abc import Iterator
from itertools import pairwise

from tests.rollouts.replicated.model.facts import Action, Finding, History, Interval, Machine, Run, State
from tests.rollouts.replicated.model.hooks import BEFORE
from tests.rollouts.replicated.model.replacements import Replacement

TWO_MINUTES = 120
HOOK_REPEATS = 2
REVOKED_PERMIT, AFTER_UPDATE = 40, 90
"""The documented seconds for which a revoked permit, and a machine after its in-place update, count as unavailable."""
RECOVERY = 300
"""The documented seconds for which a machine that may hold a last copy must be Ready again."""
SAYS_IT_IS_STUCK = re.compile(r"\[deadlock\]|the run keeps waiting, and grants no permit; next: ")
NAMES_A_WAY_OUT = re.compile(r"\[(cycle|manual-delete|delete-machine|scale-down)\]")


def judge_way_out(history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    for run in history.runs:
        yield from _silent_deadlock(run, history)
        if run.action and run.outcome == "refused" and _had_to_be_accepted(run, history):
            yield Finding(run.ended, "command-fails", f"`{run.action.command}`: {run.message}")
    for action in history.actions:
        if action.error and action.is_due:
            yield Finding(action.at, "command-fails", f"`{action.command}`: {action.error}")
        elif not action.error:
            yield from _discards(action, history, replacements)
            yield from _overrides(action, history, replacements)
    yield from _manual_deletes(history)
    for departure in history.departures:
        for name in departure.machines if departure.action else ():
            if departure.before.machines[name].available and not names(departure.action.message, name):
                yield Finding(departure.at, "command-does-more", f"`{departure.action.command}` removes {name}")


def _manual_deletes(history: History) -> Iterator[Finding]:
    for offer in history.offers:
        for remedy in (each for each in offer.remedies if " delete machine" in each.text):
            if any(_is_replaceable(offer.before.machines[name], offer.before) for name in remedy.removes):
                yield Finding(offer.at, "manual-delete", f"`{remedy.text}`")


def _is_replaceable(machine: Machine, state: State) -> bool:
    """No run takes a machine of an exempt pool, or of a control plane that has more machines than replicas."""
    pool = state.pools[machine.pool]
    return not (pool.exempt or (pool.control_plane and len(state.members(pool.name)) + pool.deleting > pool.replicas))


def _had_to_be_accepted(run: Run, history: History) -> bool:
    if "[last-run]" in run.message:
        return not _was_queued(run, history)
    shown, states = run.action.before, history.between(run.action.at, run.ended)
    return run.action.is_due and all((each.machines, each.pools) == (shown.machines, shown.pools) for each in states)


def _was_queued(run: Run, history: History) -> bool:
    """Return whether the run was submitted before an earlier one failed, so that nobody could acknowledge that."""
    return any(each.outcome == "failed" and run.action.at < each.ended <= run.started for each in history.runs)


def names(text: str, machine: str) -> bool:
    return re.search(rf"(?<![\w-]){re.escape(machine)}(?![\w-])", text) is not None


def _silent_deadlock(run: Run, history: History) -> Iterator[Finding]:
    for state, idle in _idle_times(run, history):
        due = history.later(idle.start, _timers(state, history) + TWO_MINUTES)
        since = max([run.started, *(each.at for each in history.departures if each.at <= idle.start)])
        paged = (each for each in history.notices if each.urgent and SAYS_IT_IS_STUCK.search(each.text))
        logged = (each for each in history.log if NAMES_A_WAY_OUT.search(each.text))
        if due < idle.end and not any(since <= each.at <= due for each in (*paged, *logged)):
            yield Finding(due, "silent-deadlock", f"{run.name} has had nothing to wait for since {idle.start:.0f}s")
            return


def _idle_times(run: Run, history: History) -> Iterator[tuple[State, Interval]]:
    """Yield the times of a run in which the cluster does not change, and only a timer can be pending."""
    end = history.ended if run.ended is None else run.ended
    busy = [*history.pending, *history.halts, *history.pod_gaps, *history.muted, history.clock_behind]
    busy += [Interval(call.started, call.ended) for call in history.hook_calls]
    for closed in history.closed_times(end):  # a run waits earlier if the rest of the window is too short
        announced = (each.at for each in history.log if "[window]" in each.text)
        busy.append(Interval(min([closed.start, *announced]), closed.end))
    edges = {state.at for state in history.states} | {at for each in busy for at in (each.start, each.end)}
    for start, stop in pairwise(sorted({run.started, end} | {at for at in edges if run.started < at < end})):
        if stop - start > TWO_MINUTES and not any(each.start <= start < each.end for each in busy):
            state = history.between(start, start)[-1]
            starting = any(not each.was_ready or each.updating for each in state.machines.values())
            if state.check_passes and not starting and not any(pool.deleting for pool in state.pools.values()):
                yield state, Interval(start, stop)


def _timers(state: State, history: History) -> float:
    """Return the longest time for which the documented timers can run after a change, and until the next poll."""
    settings = history.settings
    not_ready = any(machine.not_ready_since is not None for machine in state.machines.values())
    settling = AFTER_UPDATE if any(each.in_place for each in history.departures) else REVOKED_PERMIT
    waits = settling + settings.soak + settings.source_lag + settings.stable_for
    recovery = RECOVERY if _has_just_come_back(state, history) else 0
    return max(waits, recovery, settings.repair_after if not_ready else 0) + settings.poll_interval


def _has_just_come_back(state: State, history: History) -> bool:
    earlier = (machine for each in history.between(state.at - RECOVERY, state.at) for machine in each.machines.values())
    down = {each.name for each in earlier if each.was_ready and not each.available}
    return any(each.available and each.name in down for each in state.machines.values())


def _discards(action: Action, history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    prose = action.message.replace(action.command, "")
    for machine in action.dropped_hooks:
        if not names(prose, machine):
            yield Finding(action.at, "command-does-more", f"`{action.command}` discards the hook of {machine}")
    for record in action.closed if history.settings.soak else ():
        soaking = any(each.closed == action.at and each.machine in record for each in replacements)
        if soaking and not any(names(prose, machine) for machine in record if machine):
            yield Finding(action.at, "command-does-more", f"`{action.command}` discards the soak of {record[1]}")


def _overrides(action: Action, history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    state = action.before
    for name in action.overrides:
        excuse = _reason_to_ask(state.machines[name], state)
        prepared = [each for each in history.hook_calls if (each.phase, each.machine) == (BEFORE, name) and each.ok]
        if not excuse and "[hook]" in action.message and len(prepared) > HOOK_REPEATS:
            excuse = "beforeMachine was repeated twice"
        yield Finding(action.at, "needless-override", f"`{action.command}`", excuse)
    if action.closed or action.dropped_hooks:
        last = {call.machine: call.ok for call in history.hook_calls if call.ended <= action.at}
        # A hook that has not run for this machine yet is the same one that has failed for another.
        failed = any(last.get(machine, all(last.values())) is False for machine in action.dropped_hooks)
        unchecked = "" if state.check_passes or action.dropped_hooks else "a failing check keeps a replacement open"
        excuse = "a hook cannot succeed" if failed else unchecked
        closed = {name for record in action.closed for name in record}
        successors = closed.union(*(each.candidates for each in replacements if each.machine in closed))
        if any(not each.stores for each in state.machines.values()):
            excuse = ""  # that machine can be replaced, and nobody can do a hook's work for it
        if any(_is_passed_over(name, state) for name in successors):
            excuse = excuse or "a failed successor must go first, but Cluster API asks for an older machine"
        yield Finding(action.at, "needless-override", f"`{action.command}`", excuse)


def _is_passed_over(name: str, state: State) -> bool:
    """Return whether this worker is down, and so is one of another MachineSet, which may go only after it."""
    if (successor := state.machines.get(name)) is None or not successor.passed_over:
        return False
    return any(not each.available and each.owner != successor.owner for each in state.members(successor.pool))


def _reason_to_ask(machine: Machine, state: State) -> str:
    """Return the rule that leaves the removal of this machine to a person. Empty if there is none.

    A fault of the machine is none, because `--replace` takes a faulty machine.
    """
    pool = state.pools[machine.pool]
    if not pool.control_plane:
        return ""
    if not (machine.available or _is_replaceable(machine, state)):
        return "no run takes a broken member of a control plane that has too many"
    waits_for_a_worker = any(not each.can_create and state.shortfall(each.name) for each in state.pools.values())
    if waits_for_a_worker and not state.check_passes:
        return "the check needs a worker that is created only after the control plane's upgrade"
    return ""
