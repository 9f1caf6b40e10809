"""With one hold removed, the second check alone must keep a rollout safe from the fault that the hold prevents."""

from collections.abc import Callable
from contextlib import suppress

import pytest

from guards.runner import permit_writer
from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.rollouts.replicated.driver import simulate
from tests.rollouts.replicated.missing_holds import HOLDS, faults_of, invariants_named_by, is_livelocked, remove_hold
from tests.rollouts.replicated.scenario import draw
from tests.support.rollouts.harness import Cluster, Run


def remove_check(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(permit_writer, "find_permit_violations", lambda *_, **__: [])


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


@pytest.mark.thorough
@pytest.mark.parametrize("invariant", HOLDS)
def test_hold_withholds_the_unsafe_permit_before_the_second_check_sees_it(invariant) -> None:
    run, permitted = roll_out(invariant)
    assert len(permitted) == 1
    assert run.cluster.judge.violations == []
    assert "[invariant]" not in run.log


@pytest.mark.thorough
@pytest.mark.parametrize("invariant", HOLDS)
def test_second_check_withholds_the_unsafe_permit_and_fails_the_run_if_the_hold_is_missing(invariant, monkeypatch):
    remove_hold(monkeypatch, invariant)
    run, permitted = roll_out(invariant)
    assert run.exit == 1
    assert invariants_named_by(run.sentence) == {invariant}
    assert len(permitted) == 1
    assert run.cluster.judge.violations == []
    assert run.cluster.unrevoked == []


@pytest.mark.thorough
@pytest.mark.parametrize("invariant", HOLDS)
def test_unsafe_permit_is_written_if_both_the_hold_and_the_second_check_are_missing(invariant, monkeypatch) -> None:
    remove_hold(monkeypatch, invariant)
    remove_check(monkeypatch)
    _, permitted = roll_out(invariant)
    assert len(permitted) > 1


@pytest.mark.deep
@pytest.mark.parametrize("seed", range(40))
@pytest.mark.parametrize("invariant", HOLDS)
def test_second_check_keeps_a_random_world_safe_from_the_fault_of_a_missing_hold(invariant, seed, monkeypatch) -> None:
    remove_hold(monkeypatch, invariant)
    history = simulate(draw(seed)).history
    assert history.crash == "" or is_livelocked(history, invariant)
    assert faults_of(history, invariant) == []


@pytest.mark.deep
@pytest.mark.parametrize("invariant", HOLDS)
def test_those_random_worlds_show_the_fault_if_the_second_check_is_missing_too(invariant, monkeypatch) -> None:
    remove_hold(monkeypatch, invariant)
    remove_check(monkeypatch)
    assert any(faults_of(simulate(draw(seed)).history, invariant) for seed in range(40))
