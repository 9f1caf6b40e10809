"""Tests of how enforce mode treats a surplus worker, a pool with a nonzero maxSurge and an unsupported control plane,
so that none blocks more than necessary.
"""

from dataclasses import replace
from typing import Any

import pytest

from guards.core.model import Machine
from guards.core.observations import LifecycleStage, Milestone
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.rules.counts import count_budgets
from tests.support.core.builders import NOON, WORKERS, deleting, machine, make_run_state, old, pool, starting
from tests.support.gate.builders import (
    CP_2,
    CP_3,
    CP_POOL,
    W_2,
    W_3,
    WORKERS_KEY,
    ago,
    failed,
    hostless,
    make_poll,
    vacant,
)

ROLLING = (old("w-1"), W_2, W_3)
JOINING = failed("w-4", 10, created_at=ago(100))


def reached(rank: LifecycleStage) -> dict[str, Any]:
    return {"run_state": {"milestones": {"uid-w-4": Milestone("w-4", WORKERS, rank, NOON)}}}


def advanced(poll: Poll) -> Poll:
    return build_poll(poll.run_state, poll.snapshot, poll.parameters)


@pytest.mark.parametrize(
    ("machines", "facts", "counted"),
    [
        ([*ROLLING, hostless("w-4", 9000)], {}, []),
        ([*ROLLING, starting("w-4")], {}, []),
        ([*ROLLING, JOINING], reached(LifecycleStage.HAS_A_NODE), []),
        ([*ROLLING, JOINING], reached(LifecycleStage.READY), ["w-4"]),
        ([*ROLLING, JOINING], {}, ["w-4"]),
        ([*ROLLING, starting("w-4", ago(9000))], {}, ["w-4"]),
        ([*ROLLING, starting("w-4", outdated_reasons=("version",))], {}, ["w-4"]),
        ([*ROLLING, starting("w-4", deleting_since=NOON)], {}, ["w-4"]),
        ([*ROLLING, hostless("w-4")], {"enforce": False}, ["w-4"]),
        ([old("w-1"), W_2, hostless("w-4")], {}, ["w-4"]),
        ([old("w-1"), hostless("w-4"), hostless("w-5")], {"pools": (pool(WORKERS, replicas=4),)}, ["w-4", "w-5"]),
        ([machine("w-1"), W_2, W_3, hostless("w-4")], {}, ["w-4"]),
        ([old("w-1"), W_2, starting("w-4"), hostless("w-5")], {}, ["w-4"]),
        ([*ROLLING, starting("w-4"), hostless("w-5")], {}, []),
        (
            [*ROLLING, hostless("w-4"), old("x-1", pool="other"), hostless("x-2", pool="other")],
            {"pools": (pool(WORKERS), pool(WORKERS, name="other", uid="other", replicas=1))},
            [],
        ),
    ],
)
def test_extra_worker_that_is_still_starting_does_not_count_against_the_unavailability_budget(
    machines: list[Machine], facts: dict[str, Any], counted: list[str]
) -> None:
    assert [each.name for each in count_budgets(make_poll(*machines, **facts))[-1].not_ready_machines] == counted


@pytest.mark.parametrize(
    ("machines", "parked"),
    [([*ROLLING, old("cp-1")], True), ([], True), (ROLLING, False), ([failed("w-1", 60), W_2, W_3], False)],
    ids=["later", "idle", "next", "unavailable"],
)
def test_run_postpones_a_pool_with_nonzero_max_surge_while_other_pools_can_roll_out(
    machines: list[Machine], parked: bool
) -> None:
    surging = pool(WORKERS, unsupported_strategy_reason="maxSurge is 1")
    assert make_poll(*machines, pools=(CP_POOL, surging)).skipped_pools == (surging,) * parked


@pytest.mark.parametrize(("unsupported", "before", "size"), [("", 0, 0), ("no adapter", 0, 2), ("no adapter", 3, 3)])
def test_run_remembers_the_peak_machine_count_of_a_control_plane_of_an_unsupported_kind(
    unsupported: str, before: int, size: int
) -> None:
    poll = make_poll(deleting("cp-1"), CP_2, CP_3)
    seen = replace(poll.snapshot, control_plane_kind_error=unsupported)
    run_state = make_run_state(started_at=poll.now, control_plane_size=before)
    assert build_poll(run_state, seen, poll.parameters).run_state.cluster.control_plane_size == size


def test_poll_leaves_out_a_worker_pool_that_is_exempt_from_the_gate() -> None:
    assert advanced(make_poll(exempt=WORKERS_KEY)).snapshot.pools == (CP_POOL,)


def test_run_state_records_replacement_machines_that_have_never_been_ready() -> None:
    poll = make_poll(starting("w-1"), W_2, W_3, records=[vacant(successor_name="w-1")])
    assert advanced(poll).run_state.nodes.never_ready_confirmed_at == {"w-1": poll.now}
