"""Judge the runs of `submit --replace`.

| Kind | Meaning |
|---|---|
| replace-other | the run grants a permit for a machine that the operator has not named |
| stale-consent | the machine goes, although another has failed or left since the question, or its pool has a new spec |
| own-fault | the run leaves the machine in place, although nothing else is wrong and its data is vouched for |
"""

from collections.abc import Iterator

from tests.rollouts.replicated.model.facts import Departure, Finding, History, Run, State
from tests.rollouts.replicated.model.replacements import Replacement
from tests.rollouts.replicated.model.safety import TOO_RECENT, revocation_cutoff


def judge_named(history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    for grant in history.grants:
        run = history.run_at(grant.at)
        if run.replaces and (others := sorted(set(grant.machines) - {run.replaces})):
            yield Finding(grant.at, "replace-other", f"{run.name} is for {run.replaces}, not for {', '.join(others)}")
    for departure in history.departures:
        if (departure.permit or departure.go_ahead) and (run := history.run_at(departure.at)).replaces:
            yield from _stale_consent(departure, run, history)
    for run in history.runs:
        if run.replaces and run.outcome in ("failed", "refused") and _only_its_own_fault(run, history, replacements):
            yield Finding(run.ended, "own-fault", f"{run.name} leaves {run.replaces}: {run.message}")


def _stale_consent(departure: Departure, run: Run, history: History) -> Iterator[Finding]:
    if run.action is None or run.replaces not in run.action.before.machines:
        return
    shown, cutoff = run.action.before, max(revocation_cutoff(history, departure.at), run.action.at)
    if changes := _changes(shown, departure.before, run.replaces):
        known = changes.intersection(*(_changes(shown, s, run.replaces) for s in history.between(cutoff, departure.at)))
        text = f"{run.replaces} goes although {', '.join(sorted(changes))} since the question"
        yield Finding(departure.at, "stale-consent", text, "" if known else TOO_RECENT)


def _changes(shown: State, state: State, name: str) -> set[str]:
    others = [each for each in shown.machines.values() if each.name != name and each.available]
    changes = {f"{each.name} has left" for each in others if each.name not in state.machines}
    staying = (state.machines[each.name] for each in others if each.name in state.machines)
    changes |= {f"{each.name} has failed" for each in staying if each.not_ready_since is not None}
    machine = shown.machines[name]
    # A go-ahead returns an outdated worker with its old spec, whatever is committed meanwhile.
    follows_the_pool = shown.pools[machine.pool].control_plane or not machine.outdated
    if follows_the_pool and state.pools[machine.pool].spec != shown.pools[machine.pool].spec:
        changes.add(f"{machine.pool} has got a new spec")
    return changes


def _only_its_own_fault(run: Run, history: History, replacements: list[Replacement]) -> bool:
    name, asked = run.replaces, run.asked
    states = history.between(asked, run.ended)
    if name not in run.named or not all(name in each.machines and each.machines[name].faulted for each in states):
        return False
    is_disturbed = any(each.start <= run.ended and asked < each.end for each in (*history.halts, *history.delays))
    hook_failed = any(not call.ok for call in history.hook_calls)
    is_open = any(each.is_open(asked) and name not in each.candidates for each in replacements)
    is_steady = all(each.pools == states[0].pools and _is_whole_without(name, each) for each in states)
    return is_steady and not (is_disturbed or hook_failed or is_open)


def _is_whole_without(name: str, state: State) -> bool:
    others = (each for each in state.machines.values() if each.name != name)
    pools = state.pools.values()
    is_settled = all(len(state.members(p.name)) == p.replicas and p.can_create and not p.deleting for p in pools)
    return is_settled and all(each.available and not (each.faulted or each.bad_spec) for each in others)
