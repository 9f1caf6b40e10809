"""Machines that are added or removed because `replicas` changed are counted separately from those that a rollout
replaces.
"""

from dataclasses import replace

import pytest

from guards.core.model import Machine
from guards.core.observations import LifecycleStage, Milestone, PinnedPool
from guards.core.rollout.rules.counts import count_budgets, count_other_scope
from guards.shared.admission import ScaleDownGatedPools
from tests.support.core.builders import HEALTHY_WORKERS, NOON, WORKERS, deleting, pool, starting
from tests.support.gate.builders import W_2, W_3, ago, hostless, make_poll
from tests.support.gate.polls import with_gate


@pytest.mark.parametrize(
    ("machines", "scaling", "uncreated"),
    [
        (HEALTHY_WORKERS, [], 2),
        ([*HEALTHY_WORKERS, starting("w-4")], ["w-4"], 1),
        ([*HEALTHY_WORKERS, starting("w-4", ago(86_400))], ["w-4"], 1),
        ([deleting("w-1"), W_2, W_3, starting("w-4"), starting("w-5")], ["w-1", "w-4"], 1),
    ],
)
def test_machines_not_yet_created_during_a_scale_up_are_counted_as_scaling_and_not_as_rollout(
    machines: list[Machine], scaling: list[str], uncreated: int
) -> None:
    workers = pool(WORKERS, replicas=5)
    pin = PinnedPool(workers.kind, workers.name, WORKERS, 1, 5, workers.strategy, is_idle=True, unfilled_replicas=2)
    milestones = {
        m.uid: Milestone(m.name, WORKERS, LifecycleStage.READY if m.node_name else LifecycleStage.CREATED, NOON)
        for m in machines
    }
    counts = count_budgets(
        make_poll(*machines, pools=(workers,), run_state={"pinned_pools": {workers.uid: pin}, "milestones": milestones})
    )[-1]
    assert ([each.name for each in counts.scaling_machines], counts.uncreated_count) == (scaling, uncreated)


@pytest.mark.parametrize(
    ("machines", "deleted", "uncreated"),
    [([W_2], False, 0), (HEALTHY_WORKERS, True, 0), ([deleting("w-1"), W_2], True, 2)],
)
def test_missing_machines_of_a_pool_being_deleted_are_attributed_to_scaling_not_the_rollout(
    machines: list[Machine], deleted: bool, uncreated: int
) -> None:
    milestones = {m.uid: Milestone(m.name, WORKERS, LifecycleStage.READY, NOON) for m in machines}
    poll = make_poll(*machines, pools=(pool(WORKERS, deleting=deleted),), run_state={"milestones": milestones})
    assert count_budgets(poll)[-1].uncreated_count == uncreated


def test_successor_without_a_host_uses_the_budget_of_a_strictly_protected_pool_that_has_no_surplus() -> None:
    poll = make_poll(W_2, W_3, hostless("w-4"))
    poll = with_gate(poll, replace(poll.snapshot.gate, held_pools=ScaleDownGatedPools.parse("*")))
    assert count_budgets(poll)[-1].unexcused_missing_count == 1


def test_control_plane_run_counts_missing_workers_against_the_workers_budget() -> None:
    counts = count_other_scope(make_poll(W_2, W_3, scope="control-plane"))
    assert counts is not None
    assert (counts.label, counts.missing_count) == ("workers", 1)
