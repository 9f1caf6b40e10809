"""Which removals wait for the heartbeats of which Nodes."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.checkpoint import extract_persisted_state, state_for_suspension
from guards.core.gate.conditions.heartbeats import (
    final_heartbeat_waits,
    heartbeat_waits,
    is_heartbeat_failure,
    record_connection,
)
from guards.core.gate.machines.removals import Loss
from guards.core.heartbeats import Heartbeats, LeaseRenewal, NodeLease
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.verdict import Wait
from guards.core.wording.commands import GET_CORE_CONTROLLER
from guards.shared.messages.remedies import Risk
from tests.support.core.builders import deleting, machine
from tests.support.gate.builders import W_2, W_3, WORKER_POOL, ago, failed, make_poll, ready, removal

W_1 = ready("w-1", 600)
RUN = {"workflow_namespace": "argo", "workflow_name": "run-1"}


def connected(*machines: Machine, stale: str = "", missing: str = "", awaited: str = "", **changes: object) -> Poll:
    """Return a poll at which every Node is fresh, except those of the named Machines."""
    poll = make_poll(*machines or (W_1, W_2, W_3), **RUN)
    beats = {
        m.node_name: LeaseRenewal(
            NodeLease(m.node_name, "", timedelta(seconds=40)),
            poll.now - timedelta(seconds=60 * (m.name in stale.split())),
            witnessed=m.name != awaited,
        )
        for m in poll.snapshot.machines
        if m.name != missing
    }
    found = replace(Heartbeats(poll.now, beats), **changes)
    return replace(poll, snapshot=replace(poll.snapshot, heartbeats=found))


def held(poll: Poll, *going: Machine, loss: Loss = Loss.HEALTHY) -> list[Wait]:
    return list(heartbeat_waits(poll, WORKER_POOL, removal(*going or (W_1,), loss=loss)))


@pytest.mark.parametrize("poll", [connected(), make_poll()])
def test_fresh_heartbeats_and_an_unconnected_cluster_hold_nothing(poll: Poll) -> None:
    assert (held(poll), final_heartbeat_waits(poll)) == ([], ())


@pytest.mark.parametrize(
    ("poll", "cause", "needs_a_person"),
    [
        (connected(stale="w-3"), "Node node-w-3 of Machine w-3 has stopped renewing its Lease", True),
        (connected(stale="cp-2", awaited="w-2"), "Node node-cp-2 of Machine cp-2 has stopped", True),
        (connected(missing="w-3"), "Node node-w-3 of Machine w-3 has no Lease", True),
        (connected(W_1, W_2, W_3, machine("w-4", orphan_reason="has no owner"), stale="w-4"), "node-w-4", True),
        (connected(error="401"), "the Node Leases cannot be read (401)", True),
        (connected(read_at=connected().now - timedelta(seconds=14)), "cannot be read (no current result)", True),
        (connected(awaited="w-3"), "waiting for a heartbeat", False),
        (connected(read_at=None), "waiting for a heartbeat", False),
    ],
)
def test_anything_but_a_fresh_heartbeat_withholds_permits_and_success(poll, cause, needs_a_person) -> None:
    (wait,) = held(poll)
    assert (wait,) == final_heartbeat_waits(poll)
    assert cause in wait.text
    assert is_heartbeat_failure(wait) == needs_a_person
    assert wait.is_failed_read == ("cannot be read" in cause)
    assert wait.urgent is False
    assert (" patch secret " in wait.finding.text_with_remedies) == needs_a_person


def test_a_silent_machine_may_go_alone_but_takes_no_other_with_it() -> None:
    poll = connected(stale="w-1")
    assert held(poll, W_1) == []
    assert held(poll, W_1, W_2, loss=Loss.SURPLUS)
    assert final_heartbeat_waits(poll)


@pytest.mark.parametrize(
    "other",
    [
        failed("w-3", 5),
        deleting("w-3", ready_status=W_3.ready_status),
        machine("w-3", is_leaving_etcd=True),
        machine("w-3", in_place_update_message="rebooting"),
        machine("w-3", update_changed_at=ago(10)),
        machine("w-3", node_name=""),
    ],
)
def test_a_machine_that_the_budget_counts_already_does_not_hold_twice(other: Machine) -> None:
    assert held(connected(W_1, W_2, other, stale="w-3")) == []


@pytest.mark.parametrize(
    ("going", "loss", "waits"),
    [
        (W_1, Loss.NOTHING, False),
        (failed("w-1", 900), Loss.BROKEN, True),
        (machine("w-1", node_name=""), Loss.DEGRADED, True),
        (W_1, Loss.DEGRADED, True),
        (W_1, Loss.SURPLUS, True),
        (failed("w-1", 5), Loss.HEALTHY, True),
    ],
)
@pytest.mark.parametrize("poll", [connected(stale="w-3"), connected(error="refused")])
def test_only_an_empty_machine_goes_without_heartbeats(poll: Poll, going: Machine, loss: Loss, waits: bool) -> None:
    assert bool(held(poll, going, loss=loss)) is waits


def test_a_run_remembers_the_connection_through_a_suspension_and_a_new_pod() -> None:
    poll = make_poll(**RUN)
    assert not record_connection(poll).nodes.was_cluster_connected
    run_state = extract_persisted_state(
        state_for_suspension(record_connection(connected()), Wait("soak", ""), poll.now)
    )
    poll = replace(poll, run_state=record_connection(replace(poll, run_state=run_state)))
    (wait,) = held(poll)
    assert is_heartbeat_failure(wait)
    assert "capi-rollout connect --cluster homelab" in wait.remedies[0].command
    assert "capi-rollout stop --cluster homelab" in wait.remedies[1].commands[0]


def test_the_cli_reports_the_closing_wait_that_the_run_has_stored() -> None:
    stored = Wait("heartbeat", "closing"), Wait("heartbeat", "next", delayed_machines_text="w-1"), Wait("soak", "")
    assert final_heartbeat_waits(make_poll(run_state={"is_read_only": True, "waits": stored})) == stored[:1]


def test_each_cause_has_a_notification_key_of_its_own() -> None:
    disconnected = make_poll(run_state={"was_cluster_connected": True}, **RUN)
    polls = disconnected, connected(error="401"), connected(stale="w-2"), connected(stale="w-3")
    keys = {wait.key for poll in polls for wait in held(poll)}
    assert len(keys) == len(polls)
    assert all(keys)


def test_rolling_on_without_the_connection_is_marked_as_a_loss_of_safeguards() -> None:
    (wait,) = held(make_poll(run_state={"was_cluster_connected": True}, **RUN))
    assert [each.loss for each in wait.remedies] == [Risk.NOTHING, Risk.SAFEGUARDS]


def test_unreadable_leases_can_be_fixed_by_connecting_again_or_ignored_at_a_risk_to_data() -> None:
    (wait,) = held(connected(error="401"))
    renew, ignore = wait.remedies
    assert "capi-rollout connect --cluster homelab" in renew.command
    assert " patch secret " in ignore.command
    assert (renew.loss, ignore.loss) == (Risk.NOTHING, Risk.DATA)


def test_a_silent_node_that_is_reported_ready_points_to_the_controller() -> None:
    (wait,) = held(connected(stale="w-3"))
    assert GET_CORE_CONTROLLER in [each.command for each in wait.remedies]
