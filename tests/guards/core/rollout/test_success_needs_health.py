"""Tests that preflight ends a run successfully only if the cluster is within its unavailability budget, or is evidently
scaling.
"""

from dataclasses import replace

import pytest

from guards.core.lease_state import LeaseState
from guards.core.model import Machine, MachineSet, Pool, Snapshot
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.preflight import check_step_start, preflight
from guards.core.rollout.preflight_waits import wait_before_refusing
from guards.core.rollout.tracking.pools import create_pinned_pool
from guards.core.run_state import RunState
from guards.core.verdict import Decision
from guards.exits import Exit
from guards.shared.values import Ready
from tests.support.core.builders import (
    CLUSTER,
    CP,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    old,
    parameters,
    pool,
    snapshot,
    starting,
)

NO_RECORD = LeaseState()


def polled(seen: Snapshot, **asked: str) -> Poll:
    return build_poll(RunState(started_at=NOON), seen, parameters(**asked))


def outcome(seen: Snapshot, lease_state: LeaseState = NO_RECORD, newer: str | None = None, **asked: str) -> str:
    """Return preflight's decision for this snapshot, or "waits" if preflight would poll again before it fails."""
    poll = polled(seen, **asked)
    result = preflight(poll, lease_state, newer, None)
    assert (result.exit is Exit.REFUSED) is (result.decision in (Decision.UNHEALTHY, Decision.REFUSED))
    return "waits" if result.exit and wait_before_refusing(poll, lease_state) else str(result.decision)


def last_run_saw(*pools: Pool) -> LeaseState:
    return LeaseState(
        run_state=RunState(started_at=after(-3000), pinned_pools={each.uid: create_pinned_pool(each) for each in pools})
    )


def workers(available: int, new: int, name: str = "homelab-workers") -> list[Machine]:
    ready = [machine(f"{name}-{n}", pool=name) for n in range(available)]
    return [*ready, *(starting(f"{name}-new-{n}", after(-60), pool=name) for n in range(new))]


def sized(available: int, new: int, **spec: object) -> Snapshot:
    spec = {"replicas": available + new, "generation": 2} | spec
    return snapshot(*workers(available, new), pools=(pool(CP), pool(WORKERS, **spec)))


def joined(number: int) -> Machine:
    return down(f"cp-{number}", created_at=after(-600))


@pytest.mark.parametrize("enforce", ["false", "true"])
@pytest.mark.parametrize(("generation", "expected"), [(2, "unhealthy"), (1, "waits")], ids=["replaced", "new cluster"])
def test_control_plane_without_a_ready_machine_never_passes_preflight(
    generation: int, expected: str, enforce: str
) -> None:
    seen = snapshot(joined(4), joined(5), joined(6), pools=(pool(CP, generation=generation), pool(WORKERS)))
    assert outcome(seen, enforce=enforce) == expected


@pytest.mark.parametrize(
    ("seen", "before", "expected"),
    [
        (sized(3, 2), None, "scaling"),
        (sized(3, 2), (1, 3), "scaling"),
        (sized(0, 3), (1, 0), "scaling"),
        (sized(1, 4), (1, 1), "scaling"),
        (sized(0, 3), None, "waits"),
        (sized(2, 2), None, "waits"),
        (sized(1, 4), (1, 3), "waits"),
        (sized(3, 2), (1, 5), "waits"),
        (sized(0, 3, generation=9), (1, 0), "waits"),
        (sized(3, 2, machine_sets=(MachineSet("set", "uid-set", 1, 5, False),)), None, "waits"),
        (sized(3, 2), (2, 5), "unhealthy"),
        (sized(1, 0, replicas=4, machine_sets=(MachineSet("set", "uid-set", 1, 1, False),)), None, "scaling"),
        (sized(1, 0, replicas=4, machine_sets=(MachineSet("set", "uid-set", 2, 4, False),)), None, "waits"),
        (replace(sized(3, 2), cluster=replace(CLUSTER, remote_connection_status=Ready.FALSE)), None, "waits"),
    ],
    ids=[
        "most are available", "grown since the last run", "grown from zero", "grown fivefold", "none is available",
        "half are available", "fewer than before", "a commit without growth", "an old record", "never resized",
        "unchanged since the last run", "not acted on yet", "creation is blocked", "unreachable",
    ],
)  # fmt: skip
def test_starting_machines_count_as_a_scale_up_only_if_there_is_evidence_that_the_pool_grew(
    seen: Snapshot, before: tuple[int, int] | None, expected: str
) -> None:
    """`before` is the pool's generation and replicas in the previous run."""
    lease_state = last_run_saw(pool(WORKERS, generation=before[0], replicas=before[1])) if before else NO_RECORD
    assert outcome(seen, lease_state) == expected


@pytest.mark.parametrize("available", [0, 2])
def test_preflight_does_not_assume_a_scale_up_if_three_pools_each_have_one_machine_starting(available: int) -> None:
    pools = [pool(WORKERS, name=name, uid=name, replicas=available + 1, generation=2) for name in "abc"]
    seen = snapshot(*(m for name in "abc" for m in workers(available, 1, name)), pools=(pool(CP), *pools))
    assert outcome(seen) == "waits"
    assert outcome(seen, last_run_saw(*pools)) == "unhealthy"


def test_preflight_reports_an_unhealthy_pool_even_if_another_pool_is_scaling() -> None:
    pools = (pool(CP, generation=2), pool(WORKERS, replicas=5, generation=2))
    assert outcome(snapshot(joined(4), joined(5), joined(6), *workers(3, 2), pools=pools)) == "unhealthy"


def test_preflight_detects_a_control_plane_rollout_even_while_the_workers_are_scaling_down() -> None:
    assert outcome(snapshot(joined(4), machine("cp-2"), machine("cp-3"), *workers(4, 0))) == "roll"


@pytest.mark.parametrize(("second", "expected"), [(3599, "waits"), (3600, "unhealthy")])
def test_preflight_reports_the_cluster_as_unhealthy_if_machines_are_still_missing_at_its_timeout(
    second: int, expected: str
) -> None:
    assert outcome(replace(sized(1, 0, replicas=3), taken_at=after(second))) == expected


@pytest.mark.parametrize(
    ("machines", "expected"),
    [
        ((deleting("cp-1"), old("cp-2"), old("cp-3")), "superseded"),
        ((deleting("cp-1"), deleting("cp-2"), old("cp-3")), "refused"),
        ((joined(4), joined(5), joined(6)), "unhealthy"),
        ((down("cp-1"), machine("cp-2"), machine("cp-3")), "unhealthy"),
        ((old("cp-3"),), "roll"),
    ],
)
def test_preflight_ends_as_superseded_by_a_newer_run_only_if_the_cluster_is_within_its_budget(
    machines: tuple[Machine, ...], expected: str
) -> None:
    assert outcome(snapshot(*machines, pools=(pool(CP, generation=3), pool(WORKERS))), newer="g3") == expected


@pytest.mark.parametrize(("age", "expected"), [(2699, "bootstrapping"), (2700, "unhealthy")])
def test_cluster_still_bootstrapping_after_the_timeout_is_unhealthy(age: int, expected: str) -> None:
    seen = snapshot(starting("cp-1", after(-age)), cluster=replace(CLUSTER, control_plane_initialized=False))
    assert outcome(seen) == expected
    result = check_step_start(polled(seen), NO_RECORD)
    assert result is not None
    assert result.decision == expected


def test_preflight_refuses_a_workers_only_run_while_the_control_plane_is_broken() -> None:
    assert outcome(snapshot(joined(4), joined(5), joined(6)), scope="workers") == "refused"
    assert outcome(snapshot(joined(4), machine("cp-2"), machine("cp-3")), scope="workers") == "converged"
