"""Tests that an idle or paused pool does not end the supervision of the pool that is being rolled out."""

from dataclasses import replace

import pytest

from guards.core.lease_state import LastRun, LeaseState
from guards.core.model import Machine, Pool, Snapshot, Strategy
from guards.core.notifications.active_run import attention_messages
from guards.core.rollout.advance import build_poll
from guards.core.rollout.rules.last_run import check_last_run
from guards.core.run_state import RunState
from guards.core.verdict import Decision
from guards.exits import Exit
from tests.guards.core.rollout.test_preflight import ask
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
from tests.support.core.looks import last, rules
from tests.support.core.outages import Step

ROLLING = (deleting("w-1"), old("w-2"), old("w-3"))
SURGE = Strategy("RollingUpdate", 1, 0)
A, B, C, D = (machine(name) for name in "abcd")


def second_pool(replicas: int, **spec: object) -> Pool:
    return pool(WORKERS, name="burst", uid="uid-burst", replicas=replicas, **spec)


def make_poll(second: float, replicas: int, *machines: Machine, **spec: object) -> Snapshot:
    """Return a snapshot where one worker replacement uses up the budget, and `machines` form a second pool."""
    pools = (pool(CP), pool(WORKERS), second_pool(replicas, **spec))
    return snapshot(*ROLLING, *(replace(m, pool="burst") for m in machines), pools=pools, at=after(second))


def going(name: str) -> Machine:
    return deleting(name, outdated_reasons=())


SCALING = {
    "up": [(2, A, B), (4, A, B), (4, A, B, starting("c"), starting("d")), (4, A, B, C, starting("d"))],
    "up at the first poll": [(4, A, B, starting("c"), starting("d")), (4, A, B, C, D)],
    "from zero at the first poll": [(2,), (2, starting("a"), starting("b"))],
    "down": [(4, A, B, C, D), (1, A, going("b"), going("c"), going("d")), (1, A)],
    "down and up again": [(3, A, B, C), (1, A, going("b"), going("c")), (3, A, going("b"), going("c")),
                          (3, A, going("b"), starting("d"))],
    "up and down again": [(1, A), (4, A, starting("b"), starting("c"), starting("d")),
                          (2, A, starting("b"), starting("c"), starting("d")),
                          (2, A, starting("b"), going("c"), going("d"))],
}  # fmt: skip


@pytest.mark.parametrize("enforce", ["false", "true"])
@pytest.mark.parametrize("restarts", [False, True], ids=["one pod", "restarts"])
@pytest.mark.parametrize("case", SCALING)
@pytest.mark.thorough
def test_scaling_an_idle_pool_does_not_fail_the_run(case: str, restarts: bool, enforce: str) -> None:
    step = Step(parameters(enforce=enforce), WORKERS)
    for number, (replicas, *machines) in enumerate(SCALING[case]):
        seconds = [100 * number + each for each in (0, 20, 40)]
        step.see(*(make_poll(each, replicas, *machines, generation=number + 1, strategy=SURGE) for each in seconds))
        if restarts:
            step.restart(seconds[-1] + 10)
    assert set(step.exits) == {None}, step.verdicts


@pytest.mark.parametrize(
    ("machines", "rule"),
    [((A, down("b"), starting("c")), "G2"), ((A, starting("c"), starting("d")), "G2"), ((A,), "G5")],
    ids=["failed", "replaced", "gone"],
)
def test_machine_lost_in_a_pool_that_is_not_rolling_out_still_counts_against_the_budget(
    machines: tuple[Machine, ...], rule: str
) -> None:
    polls = [make_poll(0, 2, A, B), *(make_poll(second, 3, *machines, generation=2) for second in (10, 30, 50))]
    assert rules(last(polls, parameters(), WORKERS)) == {rule}


def test_new_not_ready_machine_counts_against_the_budget_once_the_pools_scale_up_is_complete() -> None:
    polls = [make_poll(0, 1, A), make_poll(10, 2, A, B, generation=2), make_poll(20, 2, A, starting("c"), generation=2)]
    assert rules(last(polls, parameters(), WORKERS)) == {"G2"}


def test_run_rereads_the_cluster_instead_of_failing_if_a_deletion_may_be_a_scale_down() -> None:
    verdict = last(
        [make_poll(0, 2, A, B), replace(make_poll(10, 2, A, going("b")), is_full_read=False)], parameters(), WORKERS
    )
    assert verdict.exit is None
    assert verdict.needs_relist is True


def test_deleting_an_idle_pool_does_not_fail_the_run() -> None:
    polls = [make_poll(0, 2, A, B), *(make_poll(second, 2, going("a"), deleting=True) for second in (10, 30, 50))]
    assert last([*polls, snapshot(*ROLLING, at=after(60))], parameters(), WORKERS).exit is None


@pytest.mark.parametrize("strategy", [SURGE, Strategy("OnDelete", None, None)], ids=["surge", "OnDelete"])
def test_only_pools_that_replace_machines_need_a_safe_rollout_strategy(strategy: Strategy) -> None:
    assert ask(make_poll(0, 2, A, B, strategy=strategy)).decision is Decision.ROLL
    assert ask(make_poll(0, 0, strategy=strategy, unfinished_reasons=("no MachineSet yet",))).decision is Decision.ROLL
    assert ask(snapshot(*ROLLING, pools=(pool(CP, strategy=strategy), pool(WORKERS)))).decision is Decision.ROLL


@pytest.mark.parametrize("generation", [1, 2], ids=["rollout.after", "a commit"])
def test_run_checks_the_rollout_strategy_of_an_idle_pool_once_its_machines_become_outdated(generation: int) -> None:
    def verdict(budget: str, **spec: object) -> set[str]:
        polls = [
            make_poll(0, 2, A, B, strategy=SURGE),
            make_poll(10, 2, old("a"), old("b"), generation=generation, **spec),
        ]
        ended = last(polls, parameters(maxConcurrentUnavailable=budget), WORKERS)
        return rules(ended) if ended.exit else set()

    assert verdict("2", strategy=SURGE) == {"max-surge", "max-unavailable"}
    assert verdict("1") == {"parallel-deployments"}
    assert verdict("2") == set(), "the same commit corrected the strategy"


def test_run_fails_if_a_pools_replica_count_changes_during_its_rollout() -> None:
    polls = [make_poll(0, 2, A, B), make_poll(10, 2, old("a"), B, generation=2), make_poll(20, 3, B, C, generation=3)]
    assert rules(last(polls, parameters(maxConcurrentUnavailable="2"), WORKERS)) == {"replicas"}


@pytest.mark.parametrize(("machine_of_it", "refused"), [(A, True), (old("a"), False)], ids=["scaled", "new template"])
def test_failed_run_still_blocks_new_runs_after_scaling_but_not_after_a_template_change(
    machine_of_it: Machine, refused: bool
) -> None:
    failed = build_poll(RunState(started_at=NOON), make_poll(0, 2, A, B), parameters())
    ended = LastRun("earlier", "earlier", {each.uid: 1 for each in failed.pools}, int(Exit.TIMED_OUT), "stuck", NOON)
    poll = build_poll(RunState(started_at=NOON), make_poll(60, 1, machine_of_it, generation=2), parameters())
    assert any(check_last_run(poll, LeaseState(last_run=ended, run_state=failed.run_state))) is refused


# pauses

PAUSED = {"paused_object_names": ("MachineDeployment burst", "MachineSet burst-1")}


def test_paused_pool_does_not_count_as_a_parallel_rollout() -> None:
    parked = make_poll(0, 2, old("a", paused=True), old("b"), **PAUSED)
    assert ask(parked).decision is Decision.ROLL
    poll = build_poll(RunState(started_at=NOON), parked, parameters())
    assert not list(attention_messages(poll, last([parked], parameters(), WORKERS), WORKERS)), "nobody is paged"
    assert rules(last([parked, make_poll(10, 2, old("a"), old("b"))], parameters(), WORKERS)) == {
        "parallel-deployments"
    }


def test_a_paused_machine_set_does_not_pause_its_pool() -> None:
    sentence = ask(make_poll(0, 2, old("a"), old("b"), paused_object_names=("MachineSet burst-1",))).sentence
    assert "[parallel-deployments]" in sentence
    assert "[paused]" in sentence


def test_paused_worker_pool_does_not_count_against_the_cluster_wide_unavailability_budget() -> None:
    pools = (pool(CP), pool(WORKERS, paused_object_names=("MachineDeployment homelab-workers",)))
    seen = snapshot(*(old(f"{stem}-{n}") for stem in ("cp", "w") for n in (1, 2, 3)), pools=pools)
    assert ask(seen, budgetScope="cluster").decision is Decision.ROLL


def test_run_is_refused_if_its_only_outdated_pool_is_paused() -> None:
    pools = (pool(CP), pool(WORKERS), second_pool(1, **PAUSED))
    seen = snapshot(*(machine(f"w-{n}") for n in (1, 2, 3)), old("a", pool="burst"), pools=pools)
    assert "MachineDeployment burst is paused" in ask(seen).sentence
    assert ask(seen).exit is Exit.REFUSED


STALLED = snapshot(old("w-1"), old("w-2"), old("w-3"))
PAUSES = {
    "Cluster homelab": replace(STALLED, cluster=replace(CLUSTER, paused=True)),
    "Machine w-1": snapshot(old("w-1", paused=True), old("w-2"), old("w-3")),
    "Machine cp-1": snapshot(machine("cp-1", paused=True), *STALLED.machines[:3], machine("cp-2"), machine("cp-3")),
    "MachineSet set": replace(STALLED, pools=(pool(CP), pool(WORKERS, paused_object_names=("MachineSet set",)))),
    "MachineDeployment homelab-workers": replace(
        STALLED, pools=(pool(CP), pool(WORKERS, paused_object_names=("MachineDeployment homelab-workers",)))
    ),
}


@pytest.mark.parametrize("scope", ["all", "workers"])
@pytest.mark.parametrize("paused", PAUSES)
def test_timeout_message_names_the_paused_object(paused: str, scope: str) -> None:
    verdict = last([STALLED, replace(PAUSES[paused], taken_at=after(3600))], parameters(scope=scope), WORKERS)
    assert verdict.exit is Exit.TIMED_OUT
    assert "[paused]" in verdict.message
    assert paused in verdict.message.partition("[paused]")[0]
