"""Judge when the hooks of each machine ran.

| Kind | Meaning |
|---|---|
| unprepared | a machine that has been Ready gets a permit before its `beforeMachine` hook has succeeded |
| stale-hook | it gets its permit after a hold of more than ten minutes since that hook |
| early-hook | `afterMachine` starts before the machine is gone, or before its in-place update has finished |
| exempt-hook | a hook runs for a machine of an exempt pool |
| skipped-hook | the rollout ends without `afterMachine` for a machine that left by permit |
"""

from collections.abc import Iterator

from tests.rollouts.replicated.model.facts import Finding, Grant, History

BEFORE, AFTER = "beforeMachine", "afterMachine"
LONGEST_HOLD = 600


def judge_hooks(history: History) -> Iterator[Finding]:
    if not history.settings.hooks:
        return
    exempt = {
        name for state in history.states for name, each in state.machines.items() if state.pools[each.pool].exempt
    }
    for call in history.hook_calls:
        if call.machine in exempt:
            yield Finding(call.started, "exempt-hook", f"{call.phase} runs for {call.machine}")
        elif call.too_early:
            yield Finding(call.started, "early-hook", f"{call.phase} runs for {call.machine}")
    for grant in history.grants:
        yield from _preparation(grant, history)
    if history.runs[-1].outcome in ("completed", "skipped") and history.states[-1].converged:
        yield from _skipped(history)


def _preparation(grant: Grant, history: History) -> Iterator[Finding]:
    settings = history.settings
    for name in grant.machines:
        if not grant.before.machines[name].was_ready:
            continue
        calls = (each for each in history.hook_calls if (each.phase, each.machine, each.ok) == (BEFORE, name, True))
        prepared = max((each.ended for each in calls if each.ended <= grant.at), default=None)
        if prepared is None:
            yield Finding(grant.at, "unprepared", f"grant for {name}", _unless_predictable(name, grant, history))
            continue
        usable = sum(max(min(each.end, grant.at) - max(each.start, prepared), 0) for each in history.pending)
        if grant.at - prepared - usable > LONGEST_HOLD + settings.stable_for + settings.poll_interval:
            yield Finding(grant.at, "stale-hook", f"grant for {name}, {grant.at - prepared:.0f}s after its hook")


def _unless_predictable(name: str, grant: Grant, history: History) -> str:
    recent = [each.machines[name] for each in history.between(grant.at - 10, grant.at) if name in each.machines]
    changed = len({(machine.first_in_line, machine.was_ready) for machine in recent}) > 1
    return "the deletion order had just changed" if changed else ""


def _skipped(history: History) -> Iterator[Finding]:
    for departure in history.departures:
        done = {
            each.machine for each in history.hook_calls if each.phase == AFTER and each.ok and each.ended > departure.at
        }
        done |= {machine for action in history.actions for machine in action.dropped_hooks}
        for name in departure.machines:
            if departure.permit and departure.before.machines[name].was_ready and name not in done:
                yield Finding(history.ended, "skipped-hook", f"{AFTER} never succeeded for {name}")
