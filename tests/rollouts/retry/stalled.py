"""Clusters whose rollout has stopped at a successor that is Ready, but has no storage."""

import pytest

from tests.rollouts.repair.outage import Outage
from tests.rollouts.replicated.advice import commands_in
from tests.rollouts.replicated.cluster import Workflow
from tests.rollouts.replicated.model.facts import Offered
from tests.rollouts.replicated.scenario import NO_STORAGE

ONLY_A_HOOK = {"hooks": True, "unchecked": True, "rebuild": 5}
"""Copies are rebuilt before the `afterMachine` hook ends, as if it waited for them."""
GUARDS = pytest.mark.parametrize("guard", [ONLY_A_HOOK, {}], ids=["hook", "check"])
GUARDED_SUCCESSORS = pytest.mark.parametrize(
    ("pool", "successor", "guard"),
    [
        pytest.param("a", "a-3", ONLY_A_HOOK, id="a-a-3-hook"),
        pytest.param("cp", "cp-4", {}, id="cp-cp-4-check"),
        pytest.param("a", "a-3", {}, id="a-a-3-check", marks=pytest.mark.deep),
        pytest.param("cp", "cp-4", ONLY_A_HOOK, id="cp-cp-4-hook", marks=pytest.mark.deep),
    ],
)


def stalled(pool: str = "a", workers: dict[str, int] | None = None, **options) -> Outage:
    """Replace the pool's first machine from a bad commit. A check fails on its successor, and so does any hook."""
    workers = workers or {"a": 2}
    copies = 3 if pool == "cp" else workers[pool]
    world = Outage(workers, **{"copies": copies, "storage_pools": (pool,), "deletion_order": "Oldest"} | options)
    world.git.commit(pool, bad=(pool, NO_STORAGE))
    world.run(seconds=300)
    assert world.removed == [f"{pool}-1"]
    return world


def reverted(pool: str = "a", workers: dict[str, int] | None = None, **options) -> Outage:
    world = stalled(pool, workers, **options)
    world.git.revert(pool)
    world.cluster.advance(30)
    return world


def correct(world: Outage, *pools: str) -> None:
    world.git.commit(*pools)
    world.cluster.advance(30)


def retries(world: Outage) -> list[Offered]:
    """Return the remedies of `explain` that name a machine for a run."""
    return [each for each in world.remedies() if " submit " in each.text and "--replace " in each.text]


def continue_after_the_stop(world: Outage, retry: Workflow) -> Workflow:
    """Type the command that a retry prints at its end, because it ends no stop."""
    retry.refused("stopped")
    (printed,) = commands_in(retry.sentence)
    return world.type(printed.command)


def everything_printed(world: Outage, run: Workflow) -> str:
    """Return the run's message, all notifications and the remedies of `explain`."""
    return "\n".join([run.sentence, *(each.text for each in (*world.history.notices, *world.remedies()))])
