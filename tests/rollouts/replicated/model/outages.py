"""Judge how a run reacts while machines are down.

| Kind | Meaning |
|---|---|
| slow-failure | an ordinary run keeps rolling out over budget, or a repair run after another machine has failed |
| silent-preflight | a preflight waits for two minutes, and names no machine that is down |
"""

from collections import Counter
from collections.abc import Callable, Iterator

from tests.rollouts.replicated.model.facts import Finding, History, Machine, Pod, Run, State
from tests.rollouts.replicated.model.progress import GRACE
from tests.rollouts.replicated.model.way_out import names

ROLLING = ("control-plane", "workers")


def judge_outages(history: History) -> Iterator[Finding]:
    for run in history.runs:
        for pod in run.pods:
            if pod.step == "preflight":
                yield from _silent_preflight(run, pod, history)
            elif pod.step in ROLLING and not run.replaces and (run.repair or run.scope == "all"):
                yield from _slow_failure(run, pod, history)


def _slow_failure(run: Run, pod: Pod, history: History) -> Iterator[Finding]:
    began = history.between(pod.start, pod.start)[-1]
    working = {name for name, machine in began.machines.items() if machine.available}

    def must_fail(state: State) -> bool:
        if run.repair:
            return any(machine.name in working for machine in _failed(state))
        shared = history.settings.shared_budget
        counts = Counter(shared or state.pools[machine.pool].control_plane for machine in _failed(state))
        return max(counts.values(), default=0) > history.settings.budget

    if (at := _lasts(must_fail, pod, history)) is not None:
        down = ", ".join(machine.name for machine in _failed(history.between(at, at)[-1]))
        yield Finding(at, "slow-failure", f"{run.name} continues although {down} failed")


def _failed(state: State) -> list[Machine]:
    """Return the gated machines whose Node has been Ready, and is no longer reported as Ready."""
    gated = (each for each in state.machines.values() if not state.pools[each.pool].exempt)
    return [each for each in gated if each.was_ready and each.not_ready_since is not None]


def _silent_preflight(run: Run, pod: Pod, history: History) -> Iterator[Finding]:
    def down(state: State) -> set[str]:
        return {name for name, each in state.machines.items() if not (each.available or state.pools[each.pool].exempt)}

    if (at := _lasts(down, pod, history)) is not None:
        machines = {name for state in history.between(pod.start, at) for name in down(state)}
        if not any(names(each.text, name) for each in history.log if pod.start <= each.at <= at for name in machines):
            yield Finding(at, "silent-preflight", f"{run.name} waits for {', '.join(sorted(machines))}")


def _lasts(holds: Callable[[State], object], pod: Pod, history: History) -> float | None:
    """Return when a condition has first held for `GRACE` seconds while the pod ran. None if it never did."""
    end, since = min(pod.end, history.ended), None
    states = history.between(pod.start, end)
    for state, until in zip(states, [*(each.at for each in states[1:]), end], strict=True):
        since = (max(state.at, pod.start) if since is None else since) if holds(state) else None
        if since is not None and until > since + GRACE:
            return since + GRACE
    return None
