"""When a health check passes (docs/checks.md), and when a repair may skip one (docs/design/decisions.md)."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from guards.core import readings
from guards.core.checkpoint import with_values
from guards.core.gate.conditions.removal_checks import reasons_not_to_skip, record_check_passes
from guards.core.gate.replacements.checks import (
    ROUTINE_WAIT_KEY,
    checks_for_pools,
    find_check_wait,
    is_failing_check,
    longest_stable_for,
)
from guards.core.model import Machine
from guards.core.readings import CheckReading
from guards.core.verdict import Wait
from guards.shared.values import Ready
from tests.support.core.builders import after
from tests.support.gate.builders import (
    AHEAD,
    CEPH,
    CP_KEY,
    CP_POOL,
    FAILING,
    W_2,
    W_3,
    WORKER_POOL,
    WORKERS_KEY,
    ago,
    check,
    failed,
    hostless,
    make_poll,
    passing,
    ready,
    succeeded,
)

SKIPPABLE = check(skip_for_repair=True)
NOT_SEEN = "this run did not see the check passing at the time when w-1 failed"


@pytest.mark.parametrize(
    ("pools", "names"),
    [([CP_KEY], "all etcd typo"), ([WORKERS_KEY], "all disks typo"), ([CP_KEY, WORKERS_KEY], "all etcd disks typo")],
)
def test_health_check_applies_to_all_pools_unless_it_names_an_existing_pool(pools: list[str], names: str) -> None:
    keys = {"all": "", "etcd": CP_KEY, "disks": WORKERS_KEY, "typo": "workers/misspelled"}
    poll = make_poll(checks={check(name, pool=key): None for name, key in keys.items()})
    assert [each.name for each in checks_for_pools(poll, pools)] == names.split()


def test_pool_uses_the_longest_stable_for_period_among_its_own_health_checks() -> None:
    poll = make_poll(checks={check("a", 30, pool=CP_KEY): None, check("b", 90, pool=CP_KEY): None})
    assert longest_stable_for(poll, CP_POOL) == timedelta(seconds=90)
    assert longest_stable_for(poll, WORKER_POOL) == timedelta(0)


def stabilizing(left: float) -> Wait:
    return Wait("check", "check ceph passes, and must do so for 1m", "1", after(left), key=ROUTINE_WAIT_KEY)


@pytest.mark.parametrize(
    ("reading", "disturbed", "wait", "fails"),
    [
        (None, None, Wait("check", "check ceph has not been evaluated yet", key=ROUTINE_WAIT_KEY), False),
        (FAILING, None, Wait("check", "check ceph does not pass", "0", key="ceph w-1"), True),
        (passing(900, started=31), None, Wait("check", "check ceph has no current result", key="ceph w-1"), True),
        (passing(900, started=30), None, None, False),
        (passing(60), None, None, False),
        (passing(59), None, stabilizing(1), False),
        (passing(60, started=1), None, stabilizing(0), False),
        (passing(900), ago(60), None, False),
        (passing(900), ago(59), stabilizing(1), False),
        (passing(20), ago(900), stabilizing(40), False),
    ],
)
def test_health_check_delays_the_rollout_until_it_has_passed_continuously_for_the_required_time(
    reading: CheckReading | None, disturbed: datetime | None, wait: Wait | None, fails: bool
) -> None:
    found = find_check_wait(make_poll(checks={CEPH: reading}), CEPH, disturbed, "w-1")
    assert found == wait
    assert bool(found and is_failing_check(found)) == fails


def test_waiting_for_a_soak_is_never_treated_as_a_failing_health_check() -> None:
    assert not is_failing_check(Wait("soak", "", key="w-1"))


@pytest.mark.parametrize(
    ("passed", "node", "reasons"),
    [
        ((2000, 915), {}, []),
        ((2000, 916), {}, [NOT_SEEN]),
        ((2000, 990), {"node_ready_status": Ready.UNKNOWN}, []),
        ((2000, 991), {"node_ready_status": Ready.UNKNOWN}, [NOT_SEEN]),
        ((900, 800), {}, []),
        ((899, 800), {}, [NOT_SEEN]),
        ((2000, 800), {"node_ready_since": None}, [NOT_SEEN]),
        ((), {}, [NOT_SEEN]),
    ],
)
def test_broken_machine_may_skip_a_failing_health_check_only_if_the_check_passed_before_it_broke(
    passed: tuple[int, ...], node: dict[str, Any], reasons: list[str]
) -> None:
    broken = failed("w-1", 900, **node)
    poll = make_poll(
        broken, W_2, W_3, run_state={"check_passing_periods": {"ceph": tuple(map(ago, passed))} if passed else {}}
    )
    assert list(reasons_not_to_skip(poll, SKIPPABLE, broken)) == reasons


@pytest.mark.parametrize(
    ("skips", "others", "reasons"),
    [
        (False, [W_2, W_3], ["the check does not set skipForRepair"]),
        (True, [W_2, ready("w-3", 4)], ["w-3 is not available"]),
        (True, [W_2, hostless("w-3")], ["MachineDeployment homelab-workers lacks a machine"]),
        (True, [W_2, W_3, hostless("w-4")], []),
    ],
)
def test_repair_of_a_broken_machine_may_skip_a_health_check_only_if_all_other_machines_are_available(
    skips: bool, others: list[Machine], reasons: list[str]
) -> None:
    broken = failed("w-1", 900)
    poll = make_poll(broken, *others, run_state={"check_passing_periods": {"ceph": (ago(2000), ago(900))}})
    assert list(reasons_not_to_skip(poll, check(skip_for_repair=skips), broken)) == reasons


@pytest.mark.parametrize(
    ("gone", "reasons"),
    [(960, []), (959, ["the check did not pass for stableFor after the wipe or update that led to w-1"])],
)
def test_broken_successor_may_skip_a_check_only_if_it_still_passed_stable_for_after_the_wipe(gone, reasons) -> None:
    broken, record = failed("w-1", 900), succeeded("w-0", "w-1", gone_at=ago(gone))
    poll = make_poll(
        broken, W_2, W_3, records=[record], run_state={"check_passing_periods": {"ceph": (ago(2000), ago(900))}}
    )
    assert list(reasons_not_to_skip(poll, SKIPPABLE, broken)) == reasons


def test_slow_evaluation_that_began_before_stable_for_had_ended_does_not_let_a_broken_successor_skip() -> None:
    due = ago(960) + timedelta(seconds=SKIPPABLE.stable_seconds) - AHEAD
    slow = CheckReading(due - timedelta(seconds=9), "1")
    earlier = replace(passing(2000), started_at=slow.started_at - readings.CHECK_INTERVAL)
    reading = readings.merge_check_reading(earlier, slow, True, due, AHEAD)
    broken, record = failed("w-1", 900), succeeded("w-0", "w-1", gone_at=ago(960))
    poll = make_poll(
        broken,
        W_2,
        W_3,
        records=[record],
        checks={SKIPPABLE: replace(FAILING, last_passing_period=reading.last_passing_period)},
    )
    reasons = reasons_not_to_skip(replace(poll, run_state=record_check_passes(poll)), SKIPPABLE, broken)
    assert list(reasons) == ["the check did not pass for stableFor after the wipe or update that led to w-1"]


def test_run_records_when_a_health_check_last_passed_only_if_the_check_has_skip_for_repair() -> None:
    passed = replace(FAILING, last_passing_period=readings.PassingPeriod(ago(50) - AHEAD, ago(20) - AHEAD))
    earlier = (ago(900), ago(800))
    checks = {SKIPPABLE: passed, check("strict"): passed, check("restarted", skip_for_repair=True): FAILING}
    poll = make_poll(checks=checks, run_state={"check_passing_periods": {"ceph": earlier, "restarted": earlier}})
    assert record_check_passes(poll) == with_values(
        poll.run_state, check_passing_periods={"ceph": (ago(50), ago(20)), "restarted": earlier}
    )


@pytest.mark.parametrize("reading", [None, FAILING, passing(900, started=31), passing(59)])
def test_every_wait_for_a_health_check_says_which_check_is_awaited(reading: CheckReading | None) -> None:
    wait = find_check_wait(make_poll(checks={CEPH: reading}), CEPH, None, "w-1")
    assert wait is not None
    assert wait.awaited_description == "check ceph"


@pytest.mark.parametrize("is_failed_read", [True, False])
def test_wait_says_whether_the_check_failed_or_could_not_be_read(is_failed_read: bool) -> None:
    reading = replace(FAILING, is_failed_read=is_failed_read)
    assert find_check_wait(make_poll(checks={CEPH: reading}), CEPH, None, "w-1").is_failed_read is is_failed_read
