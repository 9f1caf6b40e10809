"""With one hold removed, the second check alone must keep a rollout safe from the fault that the hold prevents."""

import re
from collections.abc import Callable, Iterator
from contextlib import suppress

import pytest

from guards.core.gate import holds
from guards.core.gate.holds.budget import budget, no_longer_free, one_machine_per_pool
from guards.core.gate.holds.order import out_of_turn, template_changed
from guards.core.gate.holds.quorum import quorum
from guards.core.gate.holds.replacements import open_replacement
from guards.runner import permit_writer
from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.rollouts.replicated.driver import simulate
from tests.rollouts.replicated.model import violations
from tests.rollouts.replicated.model.facts import EVIDENCE_AGE, Departure, Grant, History, State
from tests.rollouts.replicated.model.safety import revocation_cutoff
from tests.rollouts.replicated.scenario import draw
from tests.support.rollouts.harness import Cluster, Run

HOLDS = {
    "quorum": {quorum},
    "budget": {budget, one_machine_per_pool, no_longer_free},
    "order": {out_of_turn, template_changed},
    "replacement": {open_replacement},
}


def remove_hold(monkeypatch: pytest.MonkeyPatch, invariant: str) -> None:
    def without(table: tuple) -> tuple:
        return tuple(hold for hold in table if hold not in HOLDS[invariant])

    monkeypatch.setattr(holds, "FIRST", without(holds.FIRST))
    monkeypatch.setattr(holds, "BY_LOSS", {loss: without(table) for loss, table in holds.BY_LOSS.items()})


def remove_check(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(permit_writer, "violations", lambda *_: [])


def invariants_named_by(message: str) -> set[str]:
    return set(re.findall(rf"(?:\(|; )({'|'.join(HOLDS)}): ", message)) if "[invariant]" in message else set()


# In each of these rollouts, a successor never becomes Ready, so that any second removal is unsafe.


def second_control_plane_machine() -> tuple[Cluster, dict[str, str]]:
    cluster = Cluster("cp", control_planes=5)
    cluster.plan("cp-6", ready=NEVER)
    return cluster, {"maxConcurrentUnavailable": "2"}


def second_worker() -> tuple[Cluster, dict[str, str]]:
    cluster = Cluster("w")
    cluster.plan("w-4", ready=NEVER)
    return cluster, {}


def worker_beside_the_control_plane() -> tuple[Cluster, dict[str, str]]:
    cluster = Cluster("w")
    cluster.plan("cp-4", ready=NEVER)
    cluster.on_removal("w-1", faults.delete, cluster, "cp-1")
    return cluster, {}


def control_plane_beside_a_guarded_worker() -> tuple[Cluster, dict[str, str]]:
    cluster = Cluster("cp")
    cluster.plan("w-4", ready=NEVER)
    cluster.on_removal("cp-1", faults.delete, cluster, "w-1")
    return cluster, {"canary": '{"workers/w": {"soak": "10m"}}'}


ROLLOUTS: dict[str, Callable[[], tuple[Cluster, dict[str, str]]]] = {
    "quorum": second_control_plane_machine,
    "budget": second_worker,
    "order": worker_beside_the_control_plane,
    "replacement": control_plane_beside_a_guarded_worker,
}


def roll_out(invariant: str) -> tuple[Run, list[str]]:
    """Return the run, and the machines for which it has written a permit."""
    cluster, parameters = ROLLOUTS[invariant]()
    run = Run(cluster, **parameters)
    with suppress(AssertionError):  # the harness ends a run once its own judge has found an unsafe permit
        run.execute(1500)
    return run, list(dict.fromkeys(name for grant in cluster.grants for name in grant.machines))


@pytest.mark.parametrize("invariant", HOLDS)
def test_hold_withholds_the_unsafe_permit_before_the_second_check_sees_it(invariant) -> None:
    run, permitted = roll_out(invariant)
    assert len(permitted) == 1
    assert run.cluster.judge.violations == []
    assert "[invariant]" not in run.log


@pytest.mark.parametrize("invariant", HOLDS)
def test_second_check_withholds_the_unsafe_permit_and_fails_the_run_if_the_hold_is_missing(invariant, monkeypatch):
    remove_hold(monkeypatch, invariant)
    run, permitted = roll_out(invariant)
    assert run.exit == 1
    assert invariants_named_by(run.sentence) == {invariant}
    assert len(permitted) == 1
    assert run.cluster.judge.violations == []
    assert run.cluster.unrevoked == []


@pytest.mark.parametrize("invariant", HOLDS)
def test_unsafe_permit_is_written_if_both_the_hold_and_the_second_check_are_missing(invariant, monkeypatch) -> None:
    remove_hold(monkeypatch, invariant)
    remove_check(monkeypatch)
    _, permitted = roll_out(invariant)
    assert len(permitted) > 1


# The random worlds. Their model has no finding for the budget or the order, so those are derived from its history.

MODEL_KINDS = {"quorum": {"quorum-lost", "etcd-overlap"}, "replacement": {"overlap", "several-at-once"}}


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
        yield grant, grant.at - EVIDENCE_AGE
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
        shared = history.settings.shared_budget
        peers = [each for each in state.pools.values() if shared or each.control_plane == pool.control_plane]
        missing = sum(shortfall(each.name, *event.machines) for each in peers if not each.exempt)
        return costs and missing > history.settings.budget
    if invariant == "order":
        is_retry = set(event.machines) <= set(history.run_at(event.at).named)
        outdated = any(each.outdated for each in state.members(control_plane)) and not is_retry
        return costs and not pool.control_plane and (outdated or shortfall(control_plane) > 0)
    return False


@pytest.mark.deep
@pytest.mark.parametrize("seed", range(40))
@pytest.mark.parametrize("invariant", HOLDS)
def test_second_check_keeps_a_random_world_safe_from_the_fault_of_a_missing_hold(invariant, seed, monkeypatch) -> None:
    remove_hold(monkeypatch, invariant)
    history = simulate(draw(seed)).history
    assert history.crash == ""
    assert faults_of(history, invariant) == []


@pytest.mark.deep
@pytest.mark.parametrize("invariant", HOLDS)
def test_those_random_worlds_show_the_fault_if_the_second_check_is_missing_too(invariant, monkeypatch) -> None:
    remove_hold(monkeypatch, invariant)
    remove_check(monkeypatch)
    assert any(faults_of(simulate(draw(seed)).history, invariant) for seed in range(40))
