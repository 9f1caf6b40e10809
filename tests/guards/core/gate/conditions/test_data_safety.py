"""What open replacements and health checks mean for the next removal (docs/design/decisions.md)."""

from dataclasses import replace
from typing import Any

import pytest

from guards.core.gate.conditions.data_safety import (
    earlier_hook_waits,
    find_blocking_replacements,
    machines_with_data,
    preparation_waits,
    soak_waits,
)
from guards.core.gate.conditions.priority import skips_the_queue
from guards.core.gate.conditions.removal_checks import health_check_waits
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas, count_stranded_replicas
from guards.core.gate.machines.removals import Loss
from guards.core.model import Machine
from guards.core.replacements import Departure, Replacement
from guards.core.rollout.tracking.pools import create_pinned_pool
from guards.core.verdict import Wait
from guards.shared.values import Ready
from tests.support.core.builders import NOON, after, deleting, machine, starting, with_state
from tests.support.gate.builders import (
    AHEAD,
    BEHIND,
    CEPH,
    CP_2,
    CP_3,
    CP_KEY,
    CP_POOL,
    FAILING,
    UPGRADING,
    W_2,
    W_3,
    WORKER_POOL,
    WORKERS_KEY,
    ago,
    check,
    failed,
    hostless,
    make_poll,
    opened,
    passing,
    permit,
    ready,
    removal,
    soaking,
    succeeded,
    vacant,
)
from tests.support.hooks.polls import BEFORE, hooks, in_round, ran

OVERRIDE = "capi-rollout gate open --cluster homelab --cluster-namespace default --machine {} --reason REASON"
SKIPPABLE = {
    "checks": {check(skip_for_repair=True): FAILING},
    "run_state": {"check_passing_periods": {"ceph": (ago(2000), ago(900))}},
}
OUTDATED = ("version",)


@pytest.mark.parametrize(
    ("going", "loss", "stored", "skips"),
    [
        (W_2, Loss.NOTHING, [vacant()], True),
        (W_2, Loss.BROKEN, [], True),
        (W_2, Loss.BROKEN, [vacant()], False),
        (CP_2, Loss.BROKEN, [vacant()], True),
        (W_2, Loss.DEGRADED, [], False),
    ],
)
def test_machine_that_is_broken_or_holds_no_data_may_be_removed_ahead_of_the_rollout_order(
    going: Machine, loss: Loss, stored: list[Replacement], skips: bool
) -> None:
    assert skips_the_queue(make_poll(W_2, W_3, records=stored), removal(going, loss=loss)) is skips


@pytest.mark.parametrize(
    ("guarded", "loss", "budget", "holds"),
    [
        (CP_KEY, Loss.HEALTHY, 1, True),
        (WORKERS_KEY, Loss.HEALTHY, 1, True),
        ("workers/other", Loss.HEALTHY, 1, False),
        ("", Loss.HEALTHY, 2, False),
        ("", Loss.NOTHING, 1, False),
        ("", Loss.BROKEN, 1, False),
    ],
)
def test_control_plane_with_a_soak_time_waits_for_an_unfinished_worker_replacement(
    guarded: str, loss: Loss, budget: int, holds: bool
) -> None:
    poll = make_poll(W_2, W_3, records=[vacant()], soak={guarded: "1m"}, max_concurrent_unavailable=budget)
    assert [each.name for each in find_blocking_replacements(poll, CP_POOL, removal(CP_2, loss=loss))] == [
        "w-0"
    ] * holds


def test_machines_with_a_node_or_a_host_may_hold_data() -> None:
    machines = [machine("w-1", has_host=False), starting("w-2")]
    assert machines_with_data(removal(*machines, hostless("w-3"))) == machines
    assert machines_with_data(removal(*machines, loss=Loss.NOTHING)) == []


@pytest.mark.parametrize(("going", "budget", "until"), [("w-2", 1, [after(500)]), ("w-1", 2, [])])
def test_soak_time_does_not_delay_the_next_removal_if_the_budget_allows_another_machine_to_be_down(
    going: str, budget: int, until: list[Any]
) -> None:
    poll = soaking(max_concurrent_unavailable=budget)
    assert [each.until for each in soak_waits(poll, WORKER_POOL, removal(ready(going, 100)))] == until


@pytest.mark.parametrize(("node", "until"), [(Ready.TRUE, [after(500)]), (Ready.FALSE, [])])
def test_soak_time_starts_when_the_node_became_ready_if_the_new_machine_itself_is_still_unavailable(
    node: Ready, until: list[Any]
) -> None:
    successor = failed("w-1", 100, node_ready_status=node)
    poll = make_poll(successor, W_2, W_3, records=[succeeded("w-0", "w-1")], soak={"": "10m"})
    assert [each.until for each in soak_waits(poll, WORKER_POOL, removal(successor, loss=Loss.DEGRADED))] == until


def test_reasons_to_wait_list_failing_checks_before_checks_that_passed_only_recently() -> None:
    poll = make_poll(checks={check("slow"): passing(10), CEPH: FAILING, check("fine"): passing(60)})
    first, second = health_check_waits(poll, WORKER_POOL, removal(W_2))
    assert first == Wait("check", "check ceph does not pass", "0", key="ceph MachineDeployment homelab-workers w-2")
    assert second.until == after(50)


@pytest.mark.parametrize(
    ("facts", "count"),
    [({}, 0), ({"records": [vacant("cp-1")]}, 1), ({"permits": [permit("cp-2")]}, 0)],
    ids=["no record", "departed", "unused permit"],
)
def test_control_plane_health_check_also_blocks_workers_during_a_control_plane_replacement(
    facts: dict[str, Any], count: int
) -> None:
    poll = make_poll(CP_2, CP_3, checks={check(pool=CP_KEY): FAILING}, **facts)
    assert len(list(health_check_waits(poll, WORKER_POOL, removal(W_2)))) == count


@pytest.mark.parametrize(
    ("machines", "stored", "left"),
    [
        ([W_2], [], None),
        ([deleting("w-0")], [vacant(removal_started_at=ago(10))], 50),
        ([W_2], [vacant(gone_at=ago(20))], 40),
        ([W_2], [succeeded("w-0", "w-2", available_at=ago(30))], 30),
        ([ready("w-1", 15)], [], 45),
        ([ready("cp-1", 15, created_at=ago(100))], [], 45),
        ([failed("w-1", 15, node_name=""), failed("cp-1", 15, node_name="")], [], None),
        ([machine("w-1", ready_since=None), machine("cp-1", ready_since=None)], [], None),
    ],
)
def test_stable_for_period_of_a_health_check_restarts_when_a_machine_is_removed_or_becomes_ready(
    machines: list[Machine], stored: list[Replacement], left: int | None
) -> None:
    poll = make_poll(*machines, records=stored, checks={CEPH: passing(900)})
    assert [each.until for each in health_check_waits(poll, CP_POOL, removal(CP_2))] == ([after(left)] if left else [])


@pytest.mark.parametrize(
    ("age", "run_age", "idle", "restarts"),
    [(100, 100, True, False), (100, 99, True, True), (100, 100, False, True), (9000, 9000, True, True)],
    ids=["scale-up", "older than the run", "successor", "established"],
)
def test_scale_up_of_another_pool_does_not_restart_the_period_that_a_health_check_must_pass_for(
    age: int, run_age: int, idle: bool, restarts: bool
) -> None:
    run_state = {
        "started_at": ago(run_age) - AHEAD,
        "pinned_pools": {WORKER_POOL.uid: replace(create_pinned_pool(WORKER_POOL), is_idle=idle)},
    }
    poll = make_poll(ready("w-1", 15, created_at=ago(age)), checks={CEPH: passing(900)}, run_state=run_state)
    assert any(health_check_waits(poll, CP_POOL, removal(CP_2))) is restarts


def test_failing_check_blocks_repair_of_a_broken_machine_and_the_alert_leads_to_replace() -> None:
    broken = failed("w-1", 900)
    poll = make_poll(broken, W_2, W_3, checks={CEPH: FAILING})
    (wait,) = health_check_waits(poll, WORKER_POOL, removal(broken, loss=Loss.BROKEN))
    assert wait.urgent is True
    assert wait.remedies[-1].command.endswith("--replace w-1 --data-exists-elsewhere")
    assert wait.reason == (
        "it is broken, but check ceph does not pass, and the check does not set skipForRepair; "
        "this run did not see the check passing at the time when w-1 failed"
    )


@pytest.mark.parametrize(
    ("loss", "facts", "reasons"),
    [
        (Loss.BROKEN, {}, []),
        (Loss.BROKEN, {"permits": [permit("cp-1")], "records": [opened("cp-1")]}, []),
        (Loss.BROKEN, {"records": [succeeded("w-0", "w-1")]}, []),
        (
            Loss.BROKEN,
            {"records": [vacant()]},
            ["it is broken, but check ceph does not pass, and the removal of w-0 is open"],
        ),
        (Loss.BROKEN, {"checks": {CEPH: passing(10)}}, ["check ceph passes, and must do so for 1m"]),
        (Loss.DEGRADED, {}, ["check ceph does not pass"]),
    ],
)
def test_failing_check_blocks_replacing_a_broken_machine_while_another_machine_is_missing(
    loss: Loss, facts: dict[str, Any], reasons: list[str]
) -> None:
    broken = failed("w-1", 900)
    poll = make_poll(broken, W_2, W_3, **SKIPPABLE | facts)
    assert [each.reason for each in health_check_waits(poll, WORKER_POOL, removal(broken, loss=loss))] == reasons


def test_run_suggests_a_way_out_if_a_failing_check_and_a_missing_worker_deadlock_the_upgrade() -> None:
    poll = make_poll(*BEHIND, W_2, W_3, pools=UPGRADING, checks={CEPH: FAILING})
    cycle, failing = health_check_waits(poll, UPGRADING[0], removal(CP_2))
    assert cycle.rule == "cycle"
    assert cycle.key == "cp-2"
    assert cycle.remedies[-1].command == OVERRIDE.format("cp-2")
    assert cycle.urgent is True
    assert "while MachineDeployment homelab-workers lacks a machine" in cycle.reason
    assert "revert the control plane's version" in cycle.remedies[0].text
    assert failing.rule == "check"


@pytest.mark.parametrize(
    ("going", "workers", "reading"), [(W_2, [W_2], FAILING), (CP_2, [], FAILING), (CP_2, [W_2], None)]
)
def test_ordinary_failing_health_check_during_an_upgrade_is_not_reported_as_a_deadlock(
    going: Machine, workers: list[Machine], reading: Any
) -> None:
    poll = make_poll(*BEHIND, *workers, pools=UPGRADING, checks={CEPH: reading})
    (held,) = poll.snapshot.pools_in_scope(going.scope)
    assert [each.rule for each in health_check_waits(poll, held, removal(going))] == ["check"]


@pytest.mark.parametrize(
    ("workers", "blocked", "stranded"),
    [
        ([W_2, W_3], 1, 1),
        ([failed("w-1", 600, outdated_reasons=OUTDATED, node_ready_status=Ready.TRUE), W_2, W_3], 0, 1),
        ([failed("w-1", 599, outdated_reasons=OUTDATED, node_ready_status=Ready.TRUE), W_2, W_3], 0, 0),
        ([W_2, W_3, machine("w-4"), machine("w-5")], 0, 0),
        ([failed("w-1", 900, outdated_reasons=OUTDATED), hostless("w-2", outdated_reasons=OUTDATED)], 1, 3),
        (
            [
                failed("w-1", 900),
                failed("w-2", 60, outdated_reasons=OUTDATED),
                failed("w-3", 900, outdated_reasons=OUTDATED, deleting_since=NOON),
            ],
            0,
            0,
        ),
    ],
)
def test_missing_or_failed_workers_cannot_be_replaced_while_the_control_plane_is_upgrading(
    workers: list[Machine], blocked: int, stranded: int
) -> None:
    upgrading, settled = make_poll(*BEHIND, *workers, pools=UPGRADING), make_poll(*workers)
    assert (count_blocked_replicas(upgrading, WORKER_POOL), count_stranded_replicas(upgrading, WORKER_POOL)) == (
        blocked,
        stranded,
    )
    assert count_stranded_replicas(settled, WORKER_POOL) == 0


def test_pending_after_machine_hooks_block_the_next_removal_even_with_budget_left() -> None:
    poll = make_poll(
        records=[succeeded("w-0", "w-1", departures_awaiting_hooks=(Departure("w-0"),))],
        max_concurrent_unavailable=2,
        **hooks(),
    )
    found = earlier_hook_waits(poll, CP_POOL, removal(CP_2))
    assert [each.reason for each in found] == ["waiting for the hooks afterMachine (purge)"]


def test_before_machine_hooks_of_one_machine_do_not_count_for_another() -> None:
    poll = make_poll(run_state=in_round("w-2", ran(BEFORE, prepare="")), **hooks(**{BEFORE: ["prepare"]}))
    assert [len(list(preparation_waits(poll, WORKER_POOL, removal(each)))) for each in (W_2, W_3)] == [0, 1]


@pytest.mark.parametrize(("node", "count"), [(Ready.TRUE, 1), (Ready.FALSE, 0)])
def test_new_machine_whose_node_is_not_ready_may_be_removed_before_its_after_machine_hooks_have_run(
    node: Ready, count: int
) -> None:
    successor, stored = (
        failed("w-1", 10, node_ready_status=node),
        [succeeded("w-0", "w-1", departures_awaiting_hooks=(Departure("w-0"),))],
    )
    poll = make_poll(successor, W_2, W_3, records=stored, **hooks())
    assert [len(list(earlier_hook_waits(poll, WORKER_POOL, removal(each)))) for each in (successor, W_2)] == [count, 1]


def test_three_members_are_replaced_one_at_a_time_even_with_a_larger_budget() -> None:
    poll = make_poll(CP_2, CP_3, records=[vacant("cp-1")], soak={"": "1m"}, max_concurrent_unavailable=2)
    assert [each.name for each in find_blocking_replacements(poll, CP_POOL, removal(CP_2))] == ["cp-1"]
    assert find_blocking_replacements(poll, WORKER_POOL, removal(W_2)) == []


@pytest.mark.parametrize(("successor", "command"), [("w-1", "explain"), ("w-2", "submit")])
def test_broken_machine_is_left_to_explain_if_it_is_a_successor(successor: str, command: str) -> None:
    broken = failed("w-1", 900)
    poll = make_poll(broken, W_2, W_3, records=[succeeded("w-0", successor)], checks={CEPH: FAILING})
    (wait,) = health_check_waits(poll, WORKER_POOL, removal(broken, loss=Loss.BROKEN))
    assert f"capi-rollout {command}" in wait.remedies[-1].command


@pytest.mark.parametrize(("named", "awaited"), [("w-1", ["check slow"]), ("", ["check ceph", "check slow"])])
def test_retry_defers_only_the_checks_that_fail(named: str, awaited: list[str]) -> None:
    successor, checks = ready("w-1", 900, outdated_reasons=OUTDATED), {CEPH: FAILING, check("slow"): passing(10)}
    poll = make_poll(successor, W_2, W_3, records=[succeeded("w-0", "w-1")], checks=checks, repairMachines=named)
    assert [each.awaited_description for each in health_check_waits(poll, WORKER_POOL, removal(successor))] == awaited


def test_postponed_check_does_not_hide_another_failing_check() -> None:
    successor, checks = ready("w-1", 900, outdated_reasons=OUTDATED), {CEPH: FAILING, check("database"): FAILING}
    poll = make_poll(successor, W_2, W_3, checks=checks, replaceMachine="w-1", repairMachines="w-1")
    poll = with_state(poll, check_passing_periods={check("database").key: (poll.now, poll.now)})
    (wait,) = health_check_waits(poll, WORKER_POOL, removal(successor))
    assert "database" in wait.reason


def test_scale_up_restarts_no_check_period_while_another_worker_pool_rolls() -> None:
    rolling = replace(create_pinned_pool(WORKER_POOL), name="other-workers", is_idle=False)
    run_state = {"started_at": ago(900) - AHEAD, "pinned_pools": {"uid-other-workers": rolling}}
    poll = make_poll(ready("w-1", 15, created_at=ago(60)), checks={CEPH: passing(900)}, run_state=run_state)
    assert list(health_check_waits(poll, CP_POOL, removal(CP_2))) == []


def test_passing_check_does_not_hide_a_failing_one() -> None:
    poll = make_poll(checks={CEPH: passing(900), check("database"): FAILING})
    (wait,) = health_check_waits(poll, WORKER_POOL, removal(W_2))
    assert "database" in wait.reason
