"""Only time in which Cluster API could have seen a failure counts towards the five minutes of a possible last copy."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.machines.last_copies import has_recovered, is_recovery_confirmed, remaining_recovery_time
from guards.shared.values import Ready
from tests.support.core.builders import after
from tests.support.gate.polls import cases, heartbeats, machine_of, make_poll, with_snapshot

LEFT = {
    "Ready for long": ({}, {}, 0),
    "Ready for 100 s": ({}, {"ready_since": after(-100)}, 200),
    "Cluster is paused": ({"paused": True}, {}, 300),
    "Machine is paused": ({}, {"paused": True}, 300),
    "resumed, but not reconciled": ({}, {"has_paused_condition": True}, 300),
    "resumed 100 s ago": ({}, {"conditions_changed_at": after(-100)}, 200),
    "unreachable": ({"remote_connection_status": Ready.FALSE, "remote_connection_since": after(-900)}, {}, 300),
    "reachable for 100 s": ({"remote_connection_since": after(-100)}, {}, 200),
    "Cluster API has no connection probe": ({"remote_connection_status": Ready.UNKNOWN}, {}, 0),
}


@pytest.mark.parametrize(("cluster", "machine", "seconds"), **cases(LEFT))
def test_time_that_is_left(cluster, machine, seconds):
    poll = make_poll(cluster=cluster, run_state={"started_at": after(-10)})
    assert remaining_recovery_time(poll, replace(machine_of(poll, "w-1"), **machine)) == timedelta(seconds=seconds)


@pytest.mark.parametrize(("created", "seconds"), [(-99, 0), (-100, 250)])
def test_machine_that_this_run_saw_created_needs_no_time(created, seconds):
    poll = make_poll(run_state={"started_at": after(-100)})
    machine = replace(machine_of(poll, "w-1"), created_at=after(created), ready_since=after(-50))
    assert remaining_recovery_time(poll, machine) == timedelta(seconds=seconds)


@pytest.mark.parametrize(("state", "expected"), [("new", True), ("just-ready", False), ("broken", False)])
def test_machine_has_recovered_once_it_has_been_available_for_that_time(state, expected):
    poll = make_poll(w=state)
    assert has_recovered(poll, machine_of(poll, "w-1")) is expected


FORGOTTEN = {
    "never connected": ("new", None, False, True),
    "never connected, and only just back": ("just-ready", None, False, False),
    "no longer connected": ("new", None, True, False),
    "fresh heartbeat": ("new", heartbeats("node-w-1"), True, True),
    "fresh heartbeat, and only just back": ("just-ready", heartbeats("node-w-1"), True, False),
    "no heartbeat": ("new", heartbeats("node-w-2"), True, False),
    "failed read": ("new", heartbeats("node-w-1", error="timeout"), True, False),
    "old read": ("new", heartbeats("node-w-1", read_at=after(-60)), True, False),
}


@pytest.mark.parametrize(("state", "beats", "connected", "expected"), **cases(FORGOTTEN))
def test_recovered_machine_is_forgotten_on_a_connected_cluster_only_with_a_heartbeat(state, beats, connected, expected):
    poll = with_snapshot(make_poll(w=state, run_state={"was_cluster_connected": connected}), heartbeats=beats)
    assert is_recovery_confirmed(poll, machine_of(poll, "w-1")) is expected
