"""The roster of each pool, and the records that are inferred without one (docs/design/decisions.md)."""

from dataclasses import replace
from typing import Any

import pytest

from guards.core.gate.machines.inference import infer_replacements
from guards.core.gate.machines.roster import (
    PoolMachines,
    find_departed_names,
    group_machines_by_pool,
    is_in_service,
    parse_entry_name,
    roster_entry,
)
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.replacements import Cause, Replacement
from tests.support.core.builders import (
    HEALTHY_CP,
    HEALTHY_WORKERS,
    LONG_AGO,
    NOON,
    WORKERS,
    deleting,
    machine,
    old,
    pool,
)
from tests.support.gate.builders import (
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
    vacant,
)

OLD_2, OLD_3 = old("w-2", created_at=ago(1000)), old("w-3", created_at=ago(500))
UNCONFIRMED = {"run_state": {"unconfirmed_pool_uids": frozenset({WORKER_POOL.uid})}}


@pytest.mark.parametrize(
    ("one", "entry"),
    [
        (machine("w-1"), "w-1"),
        (deleting("w-1", in_place_update_message="running"), "w-1@departing"),
        (machine("cp-1", is_leaving_etcd=True), "cp-1@departing"),
        (machine("w-1", in_place_update_message="running", update_changed_at=NOON), "w-1@updating"),
        (machine("w-1", update_changed_at=NOON), "w-1@20260101T120000"),
    ],
)
def test_stored_list_of_a_pools_machines_marks_those_that_are_deleting_or_updating(one: Machine, entry: str) -> None:
    assert (roster_entry(one), parse_entry_name(entry)) == (entry, one.name)


@pytest.mark.parametrize(
    ("before", "now", "names"),
    [
        ("a b", "a b c", []),
        ("a b c", "b", ["a", "c"]),
        ("a", "a@departing", ["a"]),
        ("", "a@departing", ["a"]),
        ("a@departing b@departing", "a@departing", []),
        ("a@updating", "a@20260101T120000", ["a"]),
    ],
)
def test_comparing_the_machine_lists_of_two_polls_finds_only_newly_removed_or_updated_machines(
    before: str, now: str, names: list[str]
) -> None:
    assert find_departed_names(frozenset(before.split()), frozenset(now.split())) == names


def test_stored_list_of_a_pools_machines_omits_a_machine_that_has_no_host() -> None:
    group = PoolMachines(WORKERS_KEY, machines=(hostless("w-0"), deleting("w-1"), W_2))
    assert (group.roster_entries, group.staying_machines) == ({"w-1@departing", "w-2"}, [hostless("w-0"), W_2])


def test_deleted_pool_is_still_tracked_while_the_rollout_permit_has_records_of_its_machines() -> None:
    workers = replace(WORKER_POOL, deleting=True)
    stored = {"roster": {"workers/b": "x", "workers/exempt": "y"}, "records": [vacant(pool_key="workers/a")]}
    assert list(group_machines_by_pool(make_poll(pools=(CP_POOL, workers), exempt="workers/exempt", **stored))) == [
        PoolMachines(CP_KEY, CP_POOL, HEALTHY_CP, 3),
        PoolMachines(WORKERS_KEY, workers, HEALTHY_WORKERS, 0),
        PoolMachines("workers/a"),
        PoolMachines("workers/b"),
    ]


@pytest.mark.parametrize(("reported", "replicas"), [(5, 5), (None, 4)])
def test_size_of_an_unsupported_control_plane_is_taken_from_the_cluster_status_if_it_is_reported(
    reported: int | None, replicas: int
) -> None:
    poll = make_poll(pools=(), cluster={"control_plane_replicas": reported}, run_state={"control_plane_size": 4})
    assert list(group_machines_by_pool(poll)) == [PoolMachines(CP_KEY, None, HEALTHY_CP, replicas)]


@pytest.mark.parametrize(
    ("successor", "expected"),
    [
        (ready("w-1", 5), True),
        (ready("w-1", 4), False),
        (ready("cp-1", 0, orphan_reason="unsupported"), True),
        (failed("cp-1", 60, orphan_reason="unsupported"), False),
        (ready("cp-1", 60, orphan_reason="unsupported", in_place_update_message="running"), False),
    ],
)
def test_new_machine_counts_as_available_once_it_has_been_ready_for_five_seconds(
    successor: Machine, expected: bool
) -> None:
    assert is_in_service(successor, make_poll()) is expected


def inferred_in(poll: Poll, key: str = WORKERS_KEY) -> list[Replacement]:
    return list(
        infer_replacements(poll, next(group for group in group_machines_by_pool(poll) if group.pool_key == key))
    )


def record(name: str, **changes: Any) -> Replacement:
    return opened(name, cause=Cause.INFERRED, opened_at=NOON, removal_started_at=NOON, **changes)


def successor(name: str = "w-1", **changes: Any) -> Replacement:
    return record(name, **{"successor_name": name, "successor_was_ready": True, **changes})


def vacancies(count: int) -> list[Replacement]:
    return [record(f"homelab-workers-replica-{number}") for number in (1, 2)[:count]]


def created(name: str, seconds: float) -> Machine:
    return machine(name, created_at=ago(seconds))


@pytest.mark.parametrize(
    ("machines", "facts", "expected"),
    [
        pytest.param([created("w-1", 10), W_2], {}, [], id="scale-up"),
        pytest.param([OLD_2, OLD_3, old("w-1")], {}, [], id="not started"),
        pytest.param(
            [deleting("w-1"), OLD_2], {}, [record("w-1", removed_machine_name="w-1"), *vacancies(1)], id="departing"
        ),
        pytest.param([hostless("w-1", deleting_since=NOON), OLD_2], {}, vacancies(2), id="departing without a host"),
        pytest.param([hostless("w-1"), OLD_2, OLD_3], {}, vacancies(1), id="successor without a host"),
        pytest.param([created("w-1", 969), OLD_2, OLD_3], {}, [successor()], id="successor"),
        pytest.param([created("w-1", 970), OLD_2, OLD_3], {}, [successor()], id="same age after a move"),
        pytest.param([created("w-1", 10), created("w-3", 20), OLD_2], {}, [successor()], id="only the newest"),
        pytest.param(
            [created("w-1", 10), failed("w-3", 5, created_at=ago(20)), OLD_2],
            {},
            [successor("w-3"), successor()],
            id="and unavailable ones",
        ),
        pytest.param(
            [machine("w-1", in_place_update_message="running"), W_2, W_3],
            {},
            [successor(is_in_place=True)],
            id="in place",
        ),
        pytest.param(
            [machine("w-1", update_changed_at=ago(30)), W_2, W_3],
            {"permits": [permit("w-1")]},
            [successor(is_in_place=True)],
            id="in place after a permit",
        ),
        pytest.param(
            [machine("w-1", update_changed_at=ago(30)), W_2, W_3], {}, [successor(is_in_place=True)], id="settling"
        ),
        pytest.param([created("w-1", 10), W_2], UNCONFIRMED, [successor(), *vacancies(1)], id="left by an old release"),
        pytest.param(
            [created("w-1", 60), W_2, W_3],
            {"permits": [permit("w-0")]},
            [successor(successor_was_ready=False)],
            id="after a permit",
        ),
        pytest.param(
            [created("w-1", 61), W_2], {"permits": [permit("w-0"), permit("w-9", 90)]}, [], id="before a permit"
        ),
        pytest.param([created("w-1", 10), created("cp-1", 60)], {"permits": [permit("w-0")]}, [], id="restored"),
    ],
)
def test_unfinished_replacements_are_inferred_from_the_live_machines_if_no_run_stored_any_records(
    machines: list[Machine], facts: dict[str, Any], expected: list[Replacement]
) -> None:
    assert inferred_in(make_poll(*machines, **facts)) == expected


@pytest.mark.parametrize("pools", [(CP_POOL, WORKER_POOL), (WORKER_POOL,)], ids=["supported", "unsupported"])
def test_new_control_plane_machine_gets_a_replacement_record_while_workers_still_need_upgrading(
    pools: Any,
) -> None:
    poll = make_poll(created("cp-1", 10), CP_2, CP_3, OLD_2, pools=pools)
    assert inferred_in(poll, CP_KEY) == [successor("cp-1")]


@pytest.mark.parametrize(("order", "expected"), [("other", []), ("homelab-workers", [successor()])])
def test_recently_created_worker_is_taken_as_a_replacement_if_a_later_pool_is_still_outdated(
    order: str, expected: list[Replacement]
) -> None:
    pools = (CP_POOL, WORKER_POOL, pool(WORKERS, name="other", uid="other"))
    poll = make_poll(created("w-1", 10), old("x-1", pool="other", created_at=LONG_AGO), pools=pools, worker_order=order)
    assert inferred_in(poll) == expected


def test_missing_control_plane_machine_gets_a_replacement_record_with_a_placeholder_name() -> None:
    assert [each.name for each in inferred_in(make_poll(old("cp-2"), old("cp-3")), CP_KEY)] == [
        "control-plane-replica-1"
    ]


@pytest.mark.parametrize(("age", "expected"), [(969, [successor("cp-1")]), (970, [])])
def test_machine_created_over_30_s_after_another_pools_outdated_machine_counts_as_a_replacement(
    age: int, expected: list[Replacement]
) -> None:
    assert inferred_in(make_poll(created("cp-1", age), CP_2, CP_3, OLD_2), CP_KEY) == expected


@pytest.mark.parametrize(("repair", "names"), [(False, {"w-1", "w-2", "w-3"}), (True, {"w-2", "w-3"})])
def test_only_a_repair_run_leaves_a_worker_that_never_booted_off_the_roster(repair: bool, names: set[str]) -> None:
    unbooted = failed("w-1", 660, was_never_available=True, was_node_never_ready=True, created_at=ago(700))
    poll = make_poll(unbooted, W_2, W_3, cluster={"remote_connection_since": LONG_AGO}, repair=repair)
    assert {group.pool_key: group.roster_entries for group in group_machines_by_pool(poll)}[WORKERS_KEY] == names


def test_last_pool_that_is_up_to_date_hides_no_outdated_one_before_it() -> None:
    pools = (CP_POOL, WORKER_POOL, pool(WORKERS, name="other", uid="other"))
    poll = make_poll(created("cp-1", 10), CP_2, CP_3, old("w-2"), pools=pools)
    assert [record.successor_name for record in inferred_in(poll, CP_KEY)] == ["cp-1"]
