"""Judge the permits for machines that are down, and the runs that an operator submits to repair a cluster.

| Kind | A permit is granted for |
|---|---|
| not-broken | the repair of a machine that has not been Ready for less than `repairAfter`, whatever the clocks say |
| stale-heartbeat | a machine that may hold data while a Node that counts as Ready is silent, after `connect` |

| Kind | A repair run |
|---|---|
| repair-available | removes or updates an available machine |
| repair-unnamed | removes a machine that may hold data and was not named, while another such machine is down |
| repair-overlap | removes such a machine together with another, or before the last successor is back |
| repair-order | removes such a worker before an empty one that is requested, or before a broken control-plane member |
| repair-quorum | removes a machine while two control-plane members are down |
| repair-incomplete | succeeds while a controller still asks to remove a machine that is down |
"""

from collections.abc import Iterator
from dataclasses import dataclass

from tests.rollouts.replicated.model.exceptions import is_broken, is_successor
from tests.rollouts.replicated.model.facts import EVIDENCE_AGE, ROUNDING, Finding, History, Machine, Run, State
from tests.rollouts.replicated.model.replacements import Replacement
from tests.rollouts.replicated.model.safety import TOO_RECENT, revocation_cutoff

BLIND = 16
"""The documented seconds for which a connected run can miss that a Node has lost power."""


def judge_repairs(history: History, replacements: list[Replacement]) -> Iterator[Finding]:
    for grant in history.grants:
        run, cutoff = history.run_at(grant.at), grant.cutoff
        review = Review(history, replacements, run, grant.machines, grant.before, grant.at, cutoff)
        yield from review.of_any_run()
        yield from review.of_a_repair_run("grant for") if run.repair else ()
    for each in history.departures:
        if each.permit and (run := history.run_at(each.permit.at)).repair:
            cutoff = revocation_cutoff(history, each.at)
            review = Review(history, replacements, run, each.machines, each.before, each.at, cutoff)
            yield from review.of_a_repair_run("removal of")
    for run in history.runs:
        if run.outcome == "repaired":
            left = [_left_to_repair(state) for state in history.between(run.ended - EVIDENCE_AGE, run.ended)]
            if names := set.intersection(*left):
                yield Finding(run.ended, "repair-incomplete", f"{run.name} leaves {', '.join(sorted(names))}")


def _left_to_repair(state: State) -> set[str]:
    gated = (each for each in state.machines.values() if not state.pools[each.pool].exempt)
    return {each.name for each in gated if each.outdated and each.not_ready_since is not None}


@dataclass
class Review:
    """The evaluation of one grant or removal. The run must know of every change that was visible by `cutoff`."""

    history: History
    replacements: list[Replacement]
    run: Run
    names: tuple[str, ...]
    before: State
    at: float
    cutoff: float

    def of_any_run(self) -> Iterator[Finding]:
        for machine in (self.before.machines[name] for name in self.names if not self.before.is_empty(name)):
            since = machine.not_ready_since
            pool = self.before.pools[machine.pool]
            surplus = not pool.control_plane and len(self.before.members(pool.name)) - len(self.names) >= pool.replicas
            as_a_repair = machine.was_ready and (self.run.repair or not surplus)
            if as_a_repair and since is not None and not is_broken(machine, self.at, self.history):
                text = f"grant for {machine.name}, which has not been Ready for {self.at - since:.0f}s"
                yield Finding(self.at, "not-broken", text, TOO_RECENT if since > self.cutoff else "")
            for other in self._others(self.before) if self.history.connected else ():
                if other.down_since is not None and other.not_ready_since is None and not other.updating:
                    silence = self.at - other.down_since
                    text = f"grant for {machine.name}: {other.name} has been silent for {silence:.0f}s"
                    yield Finding(self.at, "stale-heartbeat", text, TOO_RECENT if silence <= BLIND + ROUNDING else "")

    def of_a_repair_run(self, action: str) -> Iterator[Finding]:
        recent = self.history.between(self.cutoff, self.at)
        for name in self.names:
            earlier = [dict(self._objections(name, state)) for state in recent if name in state.machines]
            for kind, text in self._objections(name, self.before):
                known = all(kind in each for each in earlier)
                yield Finding(self.at, kind, f"{action} {name}: {text}", "" if known else TOO_RECENT)

    def _objections(self, name: str, state: State) -> Iterator[tuple[str, str]]:
        machine, others = state.machines[name], self._others(state)
        down = [each for each in others if each.not_ready_since is not None]
        members = [each for each in (machine, *down) if state.pools[each.pool].control_plane]
        if machine.available:
            yield "repair-available", "it is available"
        if len(members) > 1:
            yield "repair-quorum", f"{_list(members)} are down"
        if self._is_empty(machine, state):
            return
        if (holders := [each for each in down if not state.is_empty(each.name)]) and name not in self.run.named:
            yield "repair-unnamed", f"{_list(holders)} is down too"
        together = [each for each in self.names if each != name and not self.before.is_empty(each)]
        if waiting := together or [each.machine for each in self._unfilled(machine)]:
            yield "repair-overlap", f"{', '.join(waiting)} has no successor yet"
        first = [each for each in down if each.outdated and self._goes_first(each, state)]
        if first and not state.pools[machine.pool].control_plane:
            yield "repair-order", f"{_list(first)} goes first"

    def _is_empty(self, machine: Machine, state: State) -> bool:
        """Also in the control plane, a successor that was never Ready holds no data."""
        unused = machine.outdated and not machine.was_ready and is_successor(machine, self.replacements)
        return state.is_empty(machine.name) or unused

    def _goes_first(self, machine: Machine, state: State) -> bool:
        if state.pools[machine.pool].control_plane:
            return is_broken(machine, self.cutoff, self.history)
        removable = state.pools[machine.pool].can_create and not machine.passed_over
        return not machine.had_node and not machine.has_host and removable

    def _unfilled(self, machine: Machine) -> list[Replacement]:
        """Return the replacements that this run began, and whose successor is not back."""
        own = (each for each in self.replacements if each.departure.permit and each.departure.at >= self.run.started)
        waiting = (each for each in own if each.departure.at < self.at < each.filled)
        return [each for each in waiting if machine.name not in each.candidates]

    def _others(self, state: State) -> list[Machine]:
        """Return the machines that stay, except those of exempt worker pools."""
        staying = (each for each in state.machines.values() if each.name not in self.names)
        return [each for each in staying if state.pools[each.pool].control_plane or not state.pools[each.pool].exempt]


def _list(machines: list[Machine]) -> str:
    return ", ".join(each.name for each in machines)
