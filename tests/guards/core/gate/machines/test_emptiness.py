"""When its conditions prove that a worker has never served."""

from dataclasses import replace

import pytest

from guards.core.gate.machines.emptiness import empty_workers_for_repair, never_ready_workers
from guards.shared.values import Ready
from tests.support.core.builders import LONG_AGO, after
from tests.support.gate.polls import OBSERVED, cases, make_poll, record, with_gate, with_machine

UNBOOTED, CREATED = "old+unbooted old old", after(-700)


def test_only_a_repair_run_acts_on_the_evidence():
    ordinary, repairing = (make_poll(w=UNBOOTED, repair=each, **OBSERVED) for each in (False, True))
    assert never_ready_workers(ordinary) == {"w-1"}
    assert empty_workers_for_repair(ordinary) == set()
    assert empty_workers_for_repair(repairing) == {"w-1"}


def test_control_plane_machine_never_counts():
    assert never_ready_workers(make_poll(cp=UNBOOTED, **OBSERVED)) == set()


@pytest.mark.parametrize(
    "facts",
    [{"was_never_available": False}, {"was_node_never_ready": False}, {"paused": True}, {"was_paused": True}],
    ids=str,
)
def test_worker_may_have_served_if_its_conditions_leave_a_doubt(facts):
    assert never_ready_workers(with_machine(make_poll(w=UNBOOTED, **OBSERVED), "w-1", **facts)) == set()


CLUSTERS = {
    "connected when it was created": ({"remote_connection_since": CREATED}, {"w-1"}),
    "connected later": ({"remote_connection_since": after(-699)}, set()),
    "connected since an unknown time": ({}, set()),
    "disconnected": ({"remote_connection_status": Ready.FALSE, "remote_connection_since": LONG_AGO}, set()),
    "paused": ({"paused": True, "remote_connection_since": LONG_AGO}, set()),
}


@pytest.mark.parametrize(("cluster", "expected"), **cases(CLUSTERS))
def test_cluster_api_must_have_seen_the_node_all_along(cluster, expected):
    assert never_ready_workers(make_poll(w=UNBOOTED, cluster=cluster)) == expected


@pytest.mark.parametrize(
    ("elder", "expected"),
    **cases({
        "Ready 31 s earlier": ({"ready_since": after(-731)}, {"w-1"}),
        "Ready 30 s earlier": ({"ready_since": after(-730)}, set()),
        "not Ready": ({"ready_status": Ready.FALSE}, set()),
    }),
)  # fmt: skip
def test_a_machine_that_was_ready_before_must_rule_out_a_restore(elder, expected):
    poll = with_machine(make_poll(cp="new", w="old+unbooted", **OBSERVED), "cp-1", **elder)
    assert never_ready_workers(poll) == expected


@pytest.mark.parametrize(("was_ready", "expected"), [(True, set()), (False, {"w-1"})])
def test_successor_that_a_run_saw_ready_has_served(was_ready, expected):
    poll = make_poll(w=UNBOOTED, records=[record("w", "w-1", successor_was_ready=was_ready)], **OBSERVED)
    assert never_ready_workers(poll) == expected


@pytest.mark.parametrize(("entry", "expected"), [("w-2", {"w-1"}), ("w-1", set()), ("w-1@departing", set())])
def test_worker_in_deletion_has_served_if_it_is_on_the_roster(entry, expected):
    poll = make_poll(w="old+unbooted+deleting old old", **OBSERVED)
    gate = poll.snapshot.gate
    stored = replace(gate.records, roster_by_pool={"workers/w": frozenset({entry})})
    assert never_ready_workers(with_gate(poll, replace(gate, records=stored))) == expected


def test_worker_that_has_served_hides_none_that_has_not():
    assert never_ready_workers(make_poll(w="old old+unbooted old", **OBSERVED)) == {"w-2"}
