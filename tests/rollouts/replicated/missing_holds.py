"""Remove the holds of one invariant, and find in a history the fault that they prevent."""

import re
from collections.abc import Iterator

import pytest

from guards.core.gate import holds
from guards.core.gate.holds.budget import availability_loss_holds, budget_holds, one_machine_per_pool_holds
from guards.core.gate.holds.order import rollout_order_holds, template_change_holds
from guards.core.gate.holds.quorum import quorum_holds
from guards.core.gate.holds.replacements import open_replacement_holds
from tests.rollouts.replicated.model import violations
from tests.rollouts.replicated.model.facts import Departure, Grant, History, State
from tests.rollouts.replicated.model.safety import revocation_cutoff
from tests.support.hooks.argo import ROUNDS_SPIN

HOLDS = {
    "quorum": {quorum_holds},
    "budget": {budget_holds, one_machine_per_pool_holds, availability_loss_holds},
    "order": {rollout_order_holds, template_change_holds},
    "replacement": {open_replacement_holds},
}


def remove_hold(monkeypatch: pytest.MonkeyPatch, invariant: str) -> None:
    def without(table: tuple) -> tuple:
        return tuple(hold for hold in table if hold not in HOLDS[invariant])

    monkeypatch.setattr(holds, "FIRST", without(holds.FIRST))
    monkeypatch.setattr(holds, "BY_LOSS", {loss: without(table) for loss, table in holds.BY_LOSS.items()})


def invariants_named_by(message: str) -> set[str]:
    return set(re.findall(rf"(?:\(|; )({'|'.join(HOLDS)}): ", message)) if "[invariant]" in message else set()


MODEL_KINDS = {"quorum": {"quorum-lost", "etcd-overlap"}, "replacement": {"overlap", "several-at-once"}}
"""The model's findings for an invariant. It has none for the budget or the order, so `_is_unsafe` derives those."""


def is_livelocked(history: History, invariant: str) -> bool:
    """Return whether the simulation has ended early, because two pools repeat their before hooks for ever.

    Only one round runs at a time. Without the replacement hold, the second pool asks for its hooks as soon as those of
    the first have succeeded, which ends the first one's round. So neither gets a permit.
    """
    return invariant == "replacement" and history.crash.startswith(repr(AssertionError(ROUNDS_SPIN)))


def faults_of(history: History, invariant: str) -> list[str]:
    """Describe each grant or permitted removal in which the invariant's fault has happened."""
    kinds = MODEL_KINDS.get(invariant, ())
    found = [f"{each.at:.0f} s: {each.kind}: {each.text}" for each in violations(history) if each.kind in kinds]
    for event, cutoff in _events(history):
        # A run cannot have reacted to a change after the cutoff, so the fault must show in every state since then.
        states = history.between(cutoff, event.at)
        if event.machines and all(_is_unsafe(invariant, history, event, state) for state in states):
            found.append(f"{event.at:.0f} s: {type(event).__name__} of {', '.join(event.machines)}")
    return found


def _events(history: History) -> Iterator[tuple[Grant | Departure, float]]:
    for grant in history.grants:
        yield grant, grant.cutoff
    for departure in history.departures:
        if departure.permit:
            yield departure, revocation_cutoff(history, departure.at)


def _is_unsafe(invariant: str, history: History, event: Grant | Departure, state: State) -> bool:
    # A run must reckon with its own permits, however recently they were used.
    since = (each for each in history.departures if each.permit and state.at <= each.at <= event.at)
    gone = {name for each in since for name in each.machines} - set(event.machines)

    def shortfall(pool: str, *going: str) -> int:
        staying = [each for each in state.members(pool) if each.available and each.name not in {*gone, *going}]
        return max(state.pools[pool].replicas - len(staying), 0)

    pool = state.pools[event.before.machines[event.machines[0]].pool]
    control_plane = next(each.name for each in state.pools.values() if each.control_plane)
    costs = shortfall(pool.name, *event.machines) > shortfall(pool.name)
    if invariant == "quorum":
        return pool.control_plane and shortfall(pool.name, *event.machines) > 1
    if invariant == "budget":
        shared = history.settings.shared_budget and not history.run_at(event.at).budget_per_scope
        peers = [each for each in state.pools.values() if shared or each.control_plane == pool.control_plane]
        missing = sum(shortfall(each.name, *event.machines) for each in peers if not each.exempt)
        return costs and missing > history.settings.budget
    if invariant == "order":
        is_retry = set(event.machines) <= set(history.run_at(event.at).named)
        outdated = any(each.outdated for each in state.members(control_plane)) and not is_retry
        return costs and not pool.control_plane and (outdated or shortfall(control_plane) > 0)
    return False
