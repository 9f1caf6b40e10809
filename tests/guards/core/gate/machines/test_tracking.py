"""How a poll opens records and follows each one to its successor (docs/design/decisions.md)."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from guards.core.gate.machines.tracking import never_ready_successors, tracked_records, watch_successors
from guards.core.model import Machine, MachineSet
from guards.core.permits import MACHINE_SET, Permit
from guards.core.poll import Poll
from guards.core.replacements import Cause, Replacement, ReplacementRecords
from guards.shared.values import Ready
from tests.support.core.builders import LONG_AGO, NOON, WORKERS, deleting, machine, old, pool, stale, starting
from tests.support.gate.builders import (
    AHEAD,
    CP_2,
    CP_3,
    CP_KEY,
    CP_POOL,
    W_2,
    W_3,
    WORKER_POOL,
    WORKERS_KEY,
    ago,
    failed,
    hostless,
    make_poll,
    opened,
    permit,
    ready,
    succeeded,
    vacant,
)

BEFORE = {CP_KEY: "cp-1 cp-2 cp-3", WORKERS_KEY: "w-1 w-2 w-3"}
TWO_LEFT = {WORKERS_KEY: "w-2 w-3"}
DRAINING = vacant(gone_at=None)
NEW = vacant(successor_name="w-1")


def only(poll: Poll) -> Replacement:
    (record,) = tracked_records(poll).replacements
    return record


def unpermitted(name: str, **changes: Any) -> Replacement:
    return opened(name, **{"cause": Cause.UNPERMITTED, "opened_at": NOON, "removal_started_at": NOON, **changes})


def test_watch_mode_keeps_no_replacement_records() -> None:
    assert tracked_records(make_poll(W_2, W_3, records=[vacant()], enforce=False)) == ReplacementRecords()


def test_poll_stores_the_machine_names_of_existing_pools_only() -> None:
    poll = make_poll(pools=(WORKER_POOL, pool(WORKERS, name="idle", replicas=0)), roster={"workers/deleted": ""})
    roster = {key: frozenset(text.split()) for key, text in {**BEFORE, "workers/idle": ""}.items()}
    assert tracked_records(poll) == ReplacementRecords((), roster, "uid-homelab")


@pytest.mark.parametrize(
    ("machines", "stored", "expected"),
    [
        (
            [deleting("w-1", ago(20)), W_2, W_3],
            {},
            unpermitted("w-1", removed_machine_name="w-1", removal_started_at=ago(20)),
        ),
        ([W_2, W_3], {}, unpermitted("w-1", cause=Cause.INFERRED, removed_machine_name="w-1", gone_at=NOON)),
        (
            [old("cp-1", is_leaving_etcd=True), CP_2, CP_3],
            {"permits": [permit("cp-1")]},
            unpermitted("cp-1", cause=Cause.PERMIT, removed_machine_name="cp-1"),
        ),
        ([W_2, W_3], {"records": [opened("w-1")]}, vacant("w-1", removal_started_at=NOON, gone_at=NOON)),
        (
            [old("cp-1", is_leaving_etcd=True), CP_2, CP_3],
            {"records": [vacant("cp-1", gone_at=None)]},
            unpermitted("cp-1", removed_machine_name="cp-1"),
        ),
        (
            [machine("w-1", in_place_update_message="running"), W_2, W_3],
            {},
            unpermitted("w-1", successor_name="w-1", is_in_place=True, successor_was_ready=True, gone_at=NOON),
        ),
        (
            [failed("w-1", 5, in_place_update_message="running", created_at=ago(10)), W_2, W_3],
            {"records": [opened("w-1")]},
            succeeded("w-1", "w-1", removed_machine_name="", removal_started_at=NOON, gone_at=NOON, is_in_place=True),
        ),
        (
            [deleting("w-1", ago(20)), W_2, W_3],
            {"records": [succeeded("w-0", "w-1", available_at=ago(50))]},
            opened("w-0", removed_machine_name="w-1", removal_started_at=ago(20)),
        ),
    ],
    ids=["deleted", "gone", "permitted", "stored permit", "again", "in place", "in place and down", "successor"],
)
def test_removing_or_updating_a_machine_creates_a_replacement_record_or_updates_the_existing_one(
    machines: list[Machine], stored: dict[str, Any], expected: Replacement
) -> None:
    assert only(make_poll(*machines, roster=BEFORE, **stored)) == expected


def test_machine_that_no_longer_shows_its_in_place_update_is_tracked_as_an_ordinary_replacement() -> None:
    record = only(make_poll(roster={WORKERS_KEY: "w-1@updating w-2 w-3"}))
    assert record.successor_name == "w-1"
    assert record.is_in_place is False
    assert record.successor_was_ready is True


@pytest.mark.parametrize(
    ("stored", "expected"),
    [
        ({"permits": [permit("cp-1")]}, [opened("cp-1", opened_at=NOON)]),
        ({"permits": [permit("cp-1")], "records": [opened("cp-1")]}, [opened("cp-1")]),
        ({"records": [opened("cp-1")]}, []),
        (
            {"permits": [permit("cp-1")], "records": [succeeded("cp-0", "cp-1")]},
            [succeeded("cp-0", "cp-1", available_at=LONG_AGO)],
        ),
    ],
    ids=["granted", "stored", "ended unused", "for a successor"],
)
def test_replacement_record_of_an_unused_permit_exists_only_as_long_as_the_permit(
    stored: dict[str, Any], expected: list[Replacement]
) -> None:
    assert list(tracked_records(make_poll(**stored)).replacements) == expected


@pytest.mark.parametrize(("has_host", "names"), [(True, ["w-1"]), (False, [])])
def test_removing_a_worker_that_has_no_bare_metal_host_is_not_tracked_as_a_replacement(
    has_host: bool, names: list[str]
) -> None:
    workers = pool(WORKERS, machine_sets=(MachineSet("old", "old", 1, 1, is_outdated=True),))
    first = starting("w-1", machine_set_uid="old", has_host=has_host)
    poll = make_poll(first, W_2, W_3, pools=(CP_POOL, workers), permits=[Permit(MACHINE_SET, "old", "old", 1, 0)])
    assert [each.name for each in tracked_records(poll).replacements] == names


def test_scale_up_creates_no_replacement_record() -> None:
    assert tracked_records(make_poll(roster=TWO_LEFT)).replacements == ()


@pytest.mark.parametrize(("stored", "name"), [([], "homelab-workers-replica-1"), ([vacant()], "w-0")])
def test_missing_machine_is_tracked_by_exactly_one_replacement_record(stored: list[Replacement], name: str) -> None:
    record = only(make_poll(old("w-2"), old("w-3"), roster={WORKERS_KEY: None}, records=stored))
    assert (record.name, record.successor_name) == (name, "")


@pytest.mark.parametrize(("uid", "was_ready"), [("uid-homelab", False), ("", False), ("before-the-restore", True)])
def test_after_a_restore_from_backup_even_a_starting_machine_is_assumed_to_hold_data(uid: str, was_ready: bool) -> None:
    poll = make_poll(starting("w-1"), W_2, W_3, records=[NEW], stored_uid=uid)
    assert only(poll) == replace(NEW, successor_was_ready=was_ready)


@pytest.mark.parametrize(
    ("uid", "entry", "names"),
    [("uid-homelab", "w-9", ["w-9"]), ("other", "w-9", []), ("other", "w-1@updating", ["w-1"])],
    ids=["same Cluster", "recreated", "restored"],
)
def test_recreated_cluster_starts_without_replacement_records(uid: str, entry: str, names: list[str]) -> None:
    poll = make_poll(roster={CP_KEY: "", WORKERS_KEY: entry}, stored_uid=uid)
    assert [each.name for each in tracked_records(poll).replacements] == names


@pytest.mark.parametrize(
    ("stored", "new", "successor"),
    [
        (vacant(), [starting("w-4", LONG_AGO)], "w-4"),
        (vacant(is_scale_down=True), [starting("w-4")], "w-4"),
        (vacant(), [starting("w-4", ago(10)), starting("w-5", ago(20))], "w-4"),
        (vacant(), [starting("w-4"), starting("w-5")], "w-5"),
        (vacant(successor_name="w-4"), [hostless("w-4", 8000), hostless("w-5", 10)], "w-4"),
        (vacant(successor_name="w-4"), [hostless("w-4", 8001), hostless("w-5", 10)], "w-5"),
        (
            vacant(successor_name="w-4", removal_started_at=ago(99.5)),
            [hostless("w-4", 100), hostless("w-5", 10)],
            "w-4",
        ),
        (vacant(successor_name="w-5"), [starting("w-4", ago(8002)), hostless("w-5", 8001)], "w-4"),
        (vacant(), [starting("w-4", ago(8002)), hostless("w-5", 10)], "w-5"),
        (vacant(successor_name="w-4"), [], ""),
        (DRAINING, [deleting("w-0"), starting("w-4", ago(10))], "w-4"),
        (DRAINING, [deleting("w-0"), starting("w-4", ago(8001))], ""),
        (DRAINING, [deleting("w-0"), hostless("w-4", 8001)], "w-4"),
    ],
)
def test_creation_time_and_host_assignment_decide_which_new_machine_replaces_a_removed_one(
    stored: Replacement, new: list[Machine], successor: str
) -> None:
    record = only(make_poll(*new, W_2, W_3, records=[stored], roster={WORKERS_KEY: "w-0@departing w-2 w-3"}))
    assert record.successor_name == successor
    assert (record.is_scale_down and bool(successor)) is False


@pytest.mark.parametrize(("leaving", "successor"), [([deleting("w-0")], ""), ([], "w-4")])
def test_new_machine_is_not_recorded_as_the_replacement_of_a_machine_that_is_still_being_deleted(
    leaving: list[Machine], successor: str
) -> None:
    poll = make_poll(*leaving, starting("w-4"), W_2, records=[DRAINING], roster={WORKERS_KEY: "w-0@departing w-2"})
    assert only(poll).successor_name == successor


@pytest.mark.parametrize(
    ("replicas", "scale_downs"), [(5, []), (4, ["w-9"]), (3, ["w-6", "w-9"]), (2, ["w-6", "w-7", "w-9"])]
)
def test_scale_down_during_a_rollout_cancels_the_oldest_replacements_that_have_no_new_machine_yet(
    replicas: int, scale_downs: list[str]
) -> None:
    stored = [
        vacant(name, removal_started_at=ago(at)) for name, at in {"w-6": 30, "w-7": 30, "w-8": 20, "w-9": 40}.items()
    ]
    pools = (CP_POOL, pool(WORKERS, replicas=replicas))
    found = tracked_records(
        make_poll(starting("w-4"), W_2, pools=pools, records=stored, roster={WORKERS_KEY: "w-2"})
    ).replacements
    assert {each.name: each.successor_name for each in found if each.successor_name} == {"w-8": "w-4"}
    assert sorted(each.name for each in found if each.is_scale_down) == scale_downs


@pytest.mark.parametrize(
    ("stored", "leaving", "since"),
    [(DRAINING, [deleting("w-0")], None), (DRAINING, [], NOON), (vacant(), [], ago(7000))],
)
def test_after_a_scale_down_the_soak_time_starts_only_when_the_removed_machine_is_gone(
    stored: Replacement, leaving: list[Machine], since: Any
) -> None:
    poll = make_poll(*leaving, W_2, W_3, pools=(CP_POOL, pool(WORKERS, replicas=2)), records=[stored])
    assert only(poll) == replace(stored, is_scale_down=True, gone_at=since, available_at=since)


@pytest.mark.parametrize(
    ("successor", "stored", "facts", "since"),
    [
        (ready("w-1", 100), {}, {}, ago(100)),
        (ready("w-1", 100), {"available_at": ago(500)}, {}, ago(100)),
        (ready("w-1", 100), {}, {"pools": (CP_POOL, pool(WORKERS, min_ready_duration=timedelta(seconds=30)))}, ago(70)),
        (ready("w-1", 100), {}, {"required_conditions": "workers:Settled"}, NOON),
        (ready("w-1", 100), {}, {"required_conditions": "control-plane:Settled"}, ago(100)),
        (ready("w-1", 100), {"available_at": ago(40)}, {"required_conditions": "Settled"}, ago(40)),
        (failed("w-1", 1), {"available_at": ago(40)}, {}, None),
        (ready("w-1", 100), {"gone_at": None}, {}, NOON),
        (ready("w-1", 100), {"gone_at": None, "removed_machine_name": ""}, {}, ago(100)),
        (ready("w-1", 100), {"gone_at": None, "removed_machine_name": "w-2"}, {}, None),
    ],
)
def test_soak_time_starts_once_the_new_machine_is_available_and_the_old_one_is_gone(
    successor: Machine, stored: dict[str, Any], facts: dict[str, Any], since: Any
) -> None:
    poll = make_poll(successor, W_2, W_3, records=[succeeded("w-0", "w-1", **stored)], **facts)
    assert only(poll).available_at == since


def watched(seconds: float, name: str = "w-1") -> dict[str, Any]:
    return {"run_state": {"never_ready_confirmed_at": {name: ago(seconds) - AHEAD}}}


JOINED = failed("w-1", 50, created_at=ago(200))


@pytest.mark.parametrize(
    ("successor", "changed_at", "facts", "is_new"),
    [
        (starting("w-1", node_ready_since=ago(50)), None, {}, True),
        (machine("w-1"), None, watched(1), False),
        (replace(JOINED, node_ready_status=Ready.TRUE), ago(50), {}, False),
        (JOINED, None, {}, False),
        (JOINED, ago(50), {}, True),
        (JOINED, ago(60), {}, False),
        (replace(JOINED, node_ready_since=None), None, {}, False),
        (replace(JOINED, created_at=ago(85)), None, {}, True),
        (replace(JOINED, created_at=ago(86)), None, {}, False),
        (JOINED, ago(60), watched(35), True),
        (JOINED, ago(60), watched(36), False),
        (JOINED, ago(60), watched(1, "w-2"), False),
        (replace(JOINED, paused=True), ago(50), {}, False),
        (replace(JOINED, was_paused=True), ago(50), {}, False),
        (JOINED, ago(50), {"cluster": {"paused": True}}, False),
        (JOINED, ago(50), {"cluster": {"remote_connection_since": ago(200)}}, True),
        (JOINED, ago(50), {"cluster": {"remote_connection_since": ago(199)}}, False),
    ],
)
def test_new_machine_counts_as_never_ready_only_if_its_status_proves_that(
    successor: Machine, changed_at: Any, facts: dict[str, Any], is_new: bool
) -> None:
    poll = make_poll(successor, W_2, W_3, records=[replace(NEW, node_ready_transition_at=changed_at)], **facts)
    assert never_ready_successors(poll) == ({"w-1"} if is_new else set())
    assert only(poll).successor_was_ready is not is_new
    assert only(poll).node_ready_transition_at == (
        successor.node_ready_since if is_new and successor.node_name else None
    )


def test_run_assumes_that_a_new_machine_may_have_been_ready_during_a_failed_poll() -> None:
    poll = make_poll(JOINED, W_2, W_3, records=[NEW], **watched(5))
    assert never_ready_successors(replace(poll, snapshot=replace(poll.snapshot, follows_observation_gap=True))) == set()


@pytest.mark.parametrize("stored", [vacant(), succeeded("w-0", "w-1")], ids=["no successor", "has been Ready"])
def test_list_of_never_ready_replacement_machines_omits_other_starting_machines(
    stored: Replacement,
) -> None:
    assert never_ready_successors(make_poll(starting("w-1"), W_2, records=[stored])) == set()


def test_tracked_state_of_a_replacement_does_not_change_while_the_new_node_is_unreachable() -> None:
    stored = replace(NEW, node_ready_transition_at=ago(60))
    assert only(make_poll(stale("w-1", node_ready_since=ago(5)), W_2, W_3, records=[stored])) == stored


@pytest.mark.parametrize(
    ("successor", "before", "seconds"),
    [(JOINED, "w-1", 0), (stale("w-1", node_name=""), "w-2", 0), (stale("w-1"), "w-2", None), (stale("w-1"), "w-1", 5)],
)
def test_poll_with_an_unknown_node_status_is_no_proof_that_a_new_machine_was_never_ready(
    successor: Machine, before: str, seconds: int | None
) -> None:
    poll = make_poll(successor, W_2, W_3, records=[NEW], **watched(5, before))
    assert watch_successors(poll).never_ready_confirmed_at == ({} if seconds is None else {"w-1": ago(seconds) - AHEAD})


def test_deleting_machine_that_has_lost_its_owner_is_not_recorded_as_gone_while_it_still_exists() -> None:
    orphan = replace(deleting("w-0", ago(8000)), pool="", orphan_reason="has no owner")
    assert only(make_poll(orphan, W_2, W_3, records=[DRAINING])).gone_at is None


def test_machine_without_a_host_is_no_successor_in_a_pool_that_is_complete_without_it() -> None:
    record = only(make_poll(hostless("w-1"), W_2, W_3, pools=(CP_POOL, pool(WORKERS, replicas=2)), records=[vacant()]))
    assert record.successor_name == ""
    assert record.is_scale_down is True


def test_with_after_machine_hooks_a_successor_is_available_only_from_the_poll_that_sees_it() -> None:
    hooks = '{"": {"afterMachine": ["purge"]}}'
    poll = make_poll(ready("w-1", 100), W_2, W_3, records=[succeeded("w-0", "w-1")], hooks=hooks)
    assert only(poll).available_at == NOON
