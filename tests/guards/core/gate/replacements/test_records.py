"""Which replacements are open, what they wait for, and which removals they hold (docs/design/decisions.md)."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from guards.core.gate.machines.tracking import tracked_records
from guards.core.gate.replacements.records import (
    awaits_control_plane,
    completion_waits,
    current_records,
    has_data_safeguards,
    open_replacements,
    other_replacements,
    unproven_successors,
)
from guards.core.gate.replacements.soak import replacement_soak_waits
from guards.core.model import Machine
from guards.core.replacements import Cause, Departure, Replacement
from guards.core.rollout.tracking.attention import is_replacement_overdue
from guards.core.verdict import Wait
from guards.shared.values import Ready
from tests.support.core.builders import WORKERS, after, deleting, machine, pool, starting
from tests.support.gate import polls
from tests.support.gate.builders import (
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
    WORKERS_KEY,
    ago,
    check,
    failed,
    make_poll,
    opened,
    passing,
    permit,
    ready,
    soaking,
    succeeded,
    vacant,
)
from tests.support.hooks.polls import hooks

VERSION = "the control plane's new version, before which Cluster API creates no worker"
SOAK = "the soak time until 2026-01-01 12:08:20 UTC"


@pytest.mark.parametrize(
    ("machines", "stored", "facts", "waiting_for"),
    [
        ([], opened("cp-1"), {"permits": [permit("cp-1")]}, ["the controller to start removing cp-1"]),
        ([deleting("w-0"), W_2], vacant(), {}, ["the deletion of w-0"]),
        ([W_2], vacant(), {}, ["a new Machine"]),
        ([*BEHIND, W_2], vacant(), {"pools": UPGRADING}, [VERSION]),
        ([*BEHIND, starting("w-1")], succeeded("w-0", "w-1"), {"pools": UPGRADING}, ["w-1 to become available"]),
        (BEHIND, vacant(cause=Cause.UNPERMITTED), {"pools": UPGRADING, "soak": {"": "24h"}}, []),
        (BEHIND, vacant(), {"pools": UPGRADING, "soak": {"": "24h"}}, ["the soak time until 2026-01-02 10:03:20 UTC"]),
        (BEHIND, vacant(pool_key="workers/deleted"), {"pools": UPGRADING}, []),
        ([], vacant(), {"checks": {CEPH: FAILING}}, ["check ceph (failing)"]),
        ([], succeeded("w-0", "w-1"), {}, []),
    ],
)
def test_unfinished_replacement_reports_what_it_waits_for(
    machines: list[Machine], stored: Replacement, facts: dict[str, Any], waiting_for: list[str]
) -> None:
    assert [
        each.wait_message for each in open_replacements(make_poll(*machines, records=[stored], **facts))
    ] == waiting_for


@pytest.mark.parametrize(
    ("available", "facts", "waiting_for"),
    [
        (100, {}, [SOAK]),
        (600, {}, []),
        (100, {"soak": {"": "10m", WORKERS_KEY: "0s"}}, []),
        (100, {"soak": {WORKERS_KEY: "10m"}, "checks": {CEPH: FAILING}}, [f"{SOAK}, check ceph (failing)"]),
        (59, {"soak": {}, "checks": {CEPH: passing(900)}}, ["check ceph"]),
        (60, {"soak": {}, "checks": {CEPH: passing(900), check("etcd", pool=CP_KEY): FAILING}}, []),
    ],
)
def test_replacement_finishes_only_after_its_soak_time_and_health_checks(
    available: int, facts: dict[str, Any], waiting_for: list[str]
) -> None:
    assert [each.wait_message for each in open_replacements(soaking(available, **facts))] == waiting_for


def test_unfinished_machine_replacements_are_recorded_oldest_first() -> None:
    stored = [vacant("w-7"), vacant("w-8"), vacant("w-9", opened_at=ago(9999))]
    poll = make_poll(records=stored, checks={CEPH: FAILING})
    assert [each.name for each in current_records(poll).replacements] == ["w-9", "w-7", "w-8"]
    assert replace(current_records(poll), replacements=()) == replace(tracked_records(poll), replacements=())


def test_soak_time_and_health_checks_of_a_replacement_do_not_begin_until_the_new_machine_is_available() -> None:
    poll, record = soaking(checks={CEPH: FAILING}), succeeded("w-0", "w-1", available_at=ago(100))
    seen = "w-1 became available at 11:58:20 UTC"
    assert list(completion_waits(poll, record)) == [
        Wait("soak", "MachineDeployment homelab-workers soaks for 10m", seen, after(500)),
        Wait("check", "check ceph does not pass", "0", key="ceph w-0"),
    ]
    assert [each.reason for each in replacement_soak_waits(poll, replace(record, pool_key="workers/x"))] == [
        "workers/x soaks for 10m"
    ]
    unavailable = replace(record, available_at=None)
    assert [*completion_waits(poll, unavailable), *replacement_soak_waits(poll, unavailable)] == []


@pytest.mark.parametrize(
    ("facts", "limit"),
    [
        ({}, 3600),
        ({"soak": {WORKERS_KEY: "10m"}, "checks": {CEPH: None}}, 4200),
        ({"soak": {WORKERS_KEY: "10s"}, "checks": {CEPH: None}}, 3660),
        ({"pools": (CP_POOL, pool(WORKERS, min_ready_duration=timedelta(seconds=30)))}, 3630),
    ],
)
def test_replacement_is_overdue_after_the_progress_timeout_plus_configured_delays_such_as_soak_time(
    facts: dict[str, Any], limit: int
) -> None:
    polls = (make_poll(W_2, machine("w-1", created_at=ago(age)), **facts) for age in (limit, limit + 1))
    assert [is_replacement_overdue(poll, succeeded("w-0", "w-1")) for poll in polls] == [False, True]


@pytest.mark.parametrize(
    "changes", [{"successor_name": ""}, {"successor_was_ready": False}, {"pool_key": "workers/deleted"}]
)
def test_replacement_is_not_overdue_if_its_new_machine_was_never_ready_or_its_pool_is_gone(
    changes: dict[str, Any],
) -> None:
    assert not is_replacement_overdue(make_poll(), replace(succeeded("w-0", "w-1"), **changes))


@pytest.mark.parametrize("facts", [{"soak": {CP_KEY: "1s"}}, {"checks": {check(pool=CP_KEY): None}}])
def test_soak_time_or_health_check_configured_for_one_pool_applies_only_to_that_pool(facts: dict[str, Any]) -> None:
    assert [has_data_safeguards(make_poll(**facts), key) for key in (CP_KEY, WORKERS_KEY)] == [True, False]


@pytest.mark.parametrize(
    ("machines", "stored", "facts", "going", "holds", "holds_broken"),
    [
        ([W_2], vacant(), {}, "w-2", True, True),
        ([W_2], vacant(), {}, "cp-2", True, False),
        ([CP_2, CP_3], vacant("cp-1"), {}, "cp-2", True, True),
        ([*BEHIND, W_2], vacant(), {"pools": UPGRADING}, "cp-2", False, False),
        ([*BEHIND, W_2], vacant(), {"pools": UPGRADING}, "w-2", True, True),
        ([*BEHIND, deleting("w-0"), W_2], vacant(), {"pools": UPGRADING}, "cp-2", True, False),
        ([], opened("cp-1"), {"permits": [permit("cp-1")]}, "cp-1", False, False),
        ([], opened("cp-1"), {"permits": [permit("cp-1")]}, "cp-2", True, True),
        ([failed("w-1", 60), W_2, W_3], succeeded("w-0", "w-1"), {}, "w-1", False, False),
        ([ready("w-1", 60), W_2, W_3], succeeded("w-0", "w-1"), {"soak": {"": "10m"}}, "w-1", True, True),
    ],
)
def test_unfinished_replacement_of_one_machine_blocks_the_removal_of_other_machines(
    machines: list[Machine], stored: Replacement, facts: dict[str, Any], going: str, holds: bool, holds_broken: bool
) -> None:
    poll = make_poll(*machines, records=[stored], **facts)
    assert len(open_replacements(poll)) == 1
    assert bool(other_replacements(poll, [machine(going)])) is holds
    assert bool(other_replacements(poll, [machine(going)], broken=True)) is holds_broken


@pytest.mark.parametrize(
    ("outdated", "was_ready", "awaits"), [("w-1", False, True), ("w-1", True, False), ("w-2", False, False)]
)
def test_outdated_new_worker_that_was_never_ready_must_wait_for_the_control_plane_upgrade(
    outdated: str, was_ready: bool, awaits: bool
) -> None:
    workers = [failed(name, 50, outdated_reasons=("version",) if name == outdated else ()) for name in ("w-1", "w-2")]
    record = succeeded("w-0", "w-1", successor_was_ready=was_ready)
    assert awaits_control_plane(make_poll(*BEHIND, *workers, pools=UPGRADING), record) is awaits


@pytest.mark.parametrize(
    ("successor", "waiting_for"),
    [
        (machine("w-1"), "the hooks afterMachine (purge)"),
        (failed("w-1", 10, node_ready_status=Ready.TRUE), "the hooks afterMachine (purge)"),
        (failed("w-1", 10), "w-1 to become available"),
    ],
    ids=["available", "only its Node is Ready", "not Ready"],
)
def test_replacement_stays_unfinished_while_its_after_machine_hooks_are_pending(
    successor: Machine, waiting_for: str
) -> None:
    stored = [succeeded("w-0", "w-1", departures_awaiting_hooks=(Departure("w-0"),))]
    poll = make_poll(successor, W_2, W_3, records=stored, soak={"": "10h"}, **hooks())
    (record,) = open_replacements(poll)
    assert record.wait_message == waiting_for
    assert [each.rule for each in completion_waits(poll, record)] == ["hook"] * ("hooks" in waiting_for)


def test_replacement_keeps_waiting_for_its_hooks_even_if_its_new_machine_has_disappeared() -> None:
    record = succeeded("w-0", "w-9", departures_awaiting_hooks=(Departure("w-0"),), available_at=ago(10))
    assert [each.rule for each in completion_waits(make_poll(**hooks()), record)] == ["hook"]


def test_machine_hooks_configured_for_one_pool_apply_only_to_that_pool() -> None:
    assert [has_data_safeguards(make_poll(**hooks()), key) for key in (WORKERS_KEY, CP_KEY)] == [True, False]


@pytest.mark.parametrize(("departed", "named"), [("w-9", "w-9"), ("", "w-0")])
def test_soak_time_of_a_scale_down_names_the_machine_that_left(departed: str, named: str) -> None:
    record = vacant(removed_machine_name=departed, is_scale_down=True, available_at=ago(100))
    assert [each.detail for each in replacement_soak_waits(soaking(), record)] == [f"{named} left at 11:58:20 UTC"]


@pytest.mark.parametrize(("going", "unproven"), [(["w-2"], ["w-1"]), (["w-1", "w-2"], ["w-1"]), (["w-1"], [])])
def test_soaking_successor_counts_as_unproven_unless_it_goes_alone(going: list[str], unproven: list[str]) -> None:
    assert unproven_successors(soaking(), [machine(name) for name in going]) == unproven


def test_permit_for_the_successor_of_a_complete_replacement_opens_the_next_one_with_its_hook_inputs() -> None:
    poll = make_poll(records=[succeeded("cp-0", "cp-1")], permits=[permit("cp-1")], **hooks(pool=CP_KEY))
    (record,) = open_replacements(poll)
    assert (record.name, record.cause, record.permitted_departure) == (
        "cp-1",
        Cause.PERMIT,
        Departure("cp-1", "node-cp-1"),
    )


@pytest.mark.parametrize(("held_pools", "soaks"), [({"w"}, True), (set(), False)])
def test_scale_down_without_a_permit_soaks_only_in_a_strictly_held_pool(held_pools, soaks):
    poll = polls.make_poll(canary=polls.SOAK)
    poll = polls.with_gate(poll, replace(poll.snapshot.gate, held_pools=held_pools))
    removed = replace(polls.record("w", is_scale_down=True, available_at=poll.now), cause=Cause.UNPERMITTED)
    assert any(replacement_soak_waits(poll, removed)) is soaks


def test_repair_run_guards_every_pool():
    assert has_data_safeguards(polls.make_poll(repair=True), "workers/w")


def test_record_with_a_successor_does_not_drop_an_older_one():
    vacant = replace(
        polls.record("w", removed_machine_name="w-8", removal_started_at=ago(5000), available_at=ago(9)), name="w-8"
    )
    poll = polls.make_poll(w="old rebooting", records=[polls.record("w", "w-2"), vacant])
    assert {record.name: record.available_at for record in open_replacements(poll)} == {"w-0": None, "w-8": None}


@pytest.mark.parametrize(
    "ignored",
    [succeeded("cp-9", "cp-3", has_passed_checks=True, available_at=ago(100)), vacant("w-0")],
    ids=["awaits-only-workloads", "worker"],
)
def test_replacement_that_delays_no_repair_does_not_hide_a_later_one(
    ignored: Replacement, monkeypatch: pytest.MonkeyPatch
) -> None:
    later = vacant("cp-0")
    monkeypatch.setattr("guards.core.gate.replacements.records.open_replacements", lambda _: (ignored, later))
    assert other_replacements(make_poll(), [CP_2], broken=True) == [later]
