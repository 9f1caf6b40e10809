"""Machines that come or go because `replicas` has changed are counted apart from a rollout's."""

import pytest

from guards.core.model import Machine
from guards.core.rollout.rules.counts import budgets, other_budget
from guards.core.run_state import Milestone, Pin, Rank
from tests.core.builders import HEALTHY_WORKERS, NOON, WORKERS, deleting, pool, starting
from tests.records.builders import W_2, W_3, make_poll


@pytest.mark.parametrize(
    ("machines", "scaling", "uncreated"),
    [
        (HEALTHY_WORKERS, [], 2),
        ([*HEALTHY_WORKERS, starting("w-4")], ["w-4"], 1),
        ([deleting("w-1"), W_2, W_3, starting("w-4"), starting("w-5")], ["w-1", "w-4"], 1),
    ],
)
def test_scale_up_counts_new_and_uncreated_machines_as_scaling(
    machines: list[Machine], scaling: list[str], uncreated: int
) -> None:
    workers = pool(WORKERS, replicas=5)
    pin = Pin(workers.kind, workers.name, WORKERS, 1, 5, workers.strategy, idle=True, unfilled=2)
    milestones = {m.uid: Milestone(m.name, WORKERS, Rank.READY if m.node else Rank.CREATED, NOON) for m in machines}
    counts = budgets(
        make_poll(*machines, pools=(workers,), memory={"pinned": {workers.uid: pin}, "milestones": milestones})
    )[-1]
    assert ([each.name for each in counts.scaling], counts.uncreated) == (scaling, uncreated)


@pytest.mark.parametrize(
    ("machines", "deleted", "uncreated"),
    [([W_2], False, 0), (HEALTHY_WORKERS, True, 0), ([deleting("w-1"), W_2], True, 2)],
)
def test_vacant_replicas_of_deleting_pool_count_as_scaling(
    machines: list[Machine], deleted: bool, uncreated: int
) -> None:
    milestones = {m.uid: Milestone(m.name, WORKERS, Rank.READY, NOON) for m in machines}
    poll = make_poll(*machines, pools=(pool(WORKERS, deleting=deleted),), memory={"milestones": milestones})
    assert budgets(poll)[-1].uncreated == uncreated


def test_scope_outside_run_has_its_own_labelled_budget() -> None:
    counts = other_budget(make_poll(W_2, W_3, scope="control-plane"))
    assert counts is not None
    assert (counts.label, counts.missing) == ("workers", 1)
