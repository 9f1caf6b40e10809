"""Tests of how the gate grants permits for in-place updates. The expectations follow Cluster API's order of writes."""

from dataclasses import replace
from datetime import timedelta
from unittest.mock import Mock

import pytest

from guards.core.gate.machines.accounting import outstanding_permits
from guards.core.gate.plan import permits_to_grant
from guards.core.gate.transitions import grant_permits, time_until_next_deadline
from guards.core.lease_state import LeaseState
from guards.core.model import Machine, MachineSet
from guards.core.permits import Gate, Override, Permit
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.messages.remarks import collect_info_findings
from guards.core.run_state import RunState
from guards.core.verdict import Verdict
from guards.runner import attention, gate_updater, gatekeeper, own_workflow, permit_writer
from guards.shared.values import Ready
from tests.support.core.builders import CP, NOON, WORKERS, after, down, machine, old, parameters, pool, snapshot
from tests.support.core.updates import updated, updating

OUTDATED = {"outdated_reasons": ("a second commit",)}
SPENT = Permit("Machine", "cp-1", "uid-cp-1", granted_at=after(-600))


def make_poll(*machines: Machine, gate: Gate | None = None, moves: bool = True, new_set: bool = True) -> Poll:
    """Return a poll in enforce mode, with outdated workers in MachineSet `old` and the others in `new`."""
    machines = (
        machines if any(m.scope is WORKERS for m in machines) else (*machines, *map(machine, ("w-1", "w-2", "w-3")))
    )
    placed = [
        replace(m, machine_set_uid="old" if m.outdated_reasons else "new") if m.scope is WORKERS else m
        for m in machines
    ]
    left = sum(m.machine_set_uid == "old" for m in placed)
    sets = (MachineSet("old", "old", 1, left, True, moves), MachineSet("new", "new", 1, 3 - left, False))
    pools = (pool(CP, etcd_healthy=True), pool(WORKERS, machine_sets=sets if new_set else sets[:1]))
    seen = replace(snapshot(*placed, pools=pools), gate=gate or Gate())
    return build_poll(RunState(started_at=NOON), seen, parameters(enforce=True))


def permitted(poll: Poll) -> list[str]:
    return [permit.name for permit in permits_to_grant(poll, WORKERS)]


def reported(poll: Poll) -> set[str]:
    return {finding.rule for finding in collect_info_findings(poll)}


STAGES = {
    "annotated, still Ready": ({"in_place_update_message": "annotation"}, False),
    "running": ({"in_place_update_message": "rebooting", "update_changed_at": after(-600)}, False),
    "failed": ({"in_place_update_message": "failed", "update_failed": True, "update_changed_at": after(-600)}, False),
    "settling": ({"update_changed_at": after(-89), "ready_since": after(-89)}, False),
    "back from a late reboot": ({"update_changed_at": after(-600), "ready_since": after(-89)}, False),
    "old kubelet": ({"update_changed_at": after(-600), "outdated_kubelet_version": "v1.35.0"}, False),
    "settled": ({"update_changed_at": after(-90), "ready_since": after(-90)}, True),
}


@pytest.mark.parametrize("stage", STAGES)
@pytest.mark.parametrize("again", [{}, OUTDATED], ids=["up to date", "outdated again"])
@pytest.mark.parametrize("prefix", ["cp", "w"])
def test_next_machine_gets_no_permit_until_90_seconds_after_the_previous_in_place_update(
    prefix: str, again: dict[str, object], stage: str
) -> None:
    facts, settled = STAGES[stage]
    poll = make_poll(machine(f"{prefix}-1", **facts | again), old(f"{prefix}-2"), old(f"{prefix}-3"))
    assert len(permitted(poll)) == settled


@pytest.mark.parametrize("stage", STAGES)
def test_workers_get_no_permit_until_the_last_in_place_control_plane_update_has_finished(stage: str) -> None:
    facts, settled = STAGES[stage]
    poll = make_poll(machine("cp-1", **facts), machine("cp-2"), machine("cp-3"), old("w-1"), old("w-2"), old("w-3"))
    assert len(permitted(poll)) == settled
    unread = replace(poll.snapshot, pools=poll.snapshot.pools_in_scope(WORKERS))
    assert len(permitted(Poll(unread, poll.run_state, poll.parameters))) == settled


def test_scale_down_gets_no_permit_while_a_machine_of_the_pool_is_being_updated_in_place() -> None:
    poll = make_poll(updating("w-1"), old("w-2"), old("w-3"))
    control_plane, workers = poll.snapshot.pools
    smaller = replace(poll.snapshot, pools=(control_plane, replace(workers, replicas=2)))
    assert permitted(Poll(smaller, poll.run_state, poll.parameters)) == []


def test_run_polls_again_exactly_90_seconds_after_an_in_place_update() -> None:
    assert time_until_next_deadline(make_poll(updated("w-1", -80), old("w-2"), old("w-3"))).total_seconds() == 10


@pytest.mark.parametrize(("ended", "free"), [(-60, False), (-90, True)])
@pytest.mark.usefixtures("watched_failures")
def test_machine_rebooting_after_an_in_place_update_counts_as_broken_only_after_ninety_seconds(
    ended: int, free: bool
) -> None:
    rebooting = down(
        "w-1", update_changed_at=after(ended), ready_since=after(-45), has_failed_health_condition=True, **OUTDATED
    )
    rebooting = replace(rebooting, node_ready_status=Ready.FALSE, node_ready_since=after(-900))
    assert len(permitted(make_poll(rebooting, old("w-2"), old("w-3")))) == free


@pytest.mark.parametrize(
    "first", [machine("cp-1", in_place_update_message="annotation"), updating("cp-1"), updated("cp-1", -600)]
)
def test_in_place_update_uses_up_its_permit_and_is_not_reported_as_unpermitted(first: Machine) -> None:
    poll = make_poll(first, old("cp-2"), old("cp-3"), gate=Gate((SPENT,)))
    assert outstanding_permits(poll.snapshot) == ()
    assert "unpermitted" not in reported(poll)


def test_run_reports_a_machine_that_is_updated_in_place_or_deleted_without_a_valid_permit() -> None:
    assert "unpermitted" in reported(make_poll(updating("cp-1"), old("cp-2"), old("cp-3")))
    deleted = updated("cp-1", -300, deleting_since=NOON)
    assert "unpermitted" in reported(make_poll(deleted, old("cp-2"), old("cp-3"), gate=Gate((SPENT,))))


@pytest.mark.parametrize(
    "gate", [Gate((SPENT,)), Gate(overrides=(Override("Machine", "cp-1", "alice", "test", after(-600)),))]
)
def test_machine_updated_in_place_gets_a_new_permit_when_a_later_commit_makes_it_outdated_again(gate: Gate) -> None:
    poll = make_poll(updated("cp-1", -300, **OUTDATED), old("cp-2"), old("cp-3"), gate=gate)
    assert [(each.name, each.granted_at) for each in grant_permits(poll, permits_to_grant(poll, CP))] == [
        ("cp-1", NOON)
    ]


@pytest.mark.parametrize(
    ("moves", "new_set", "free"), [(False, True, True), (True, True, False), (False, False, False)]
)
@pytest.mark.usefixtures("watched_failures")
def test_worker_without_a_node_gets_no_permit_if_its_pool_is_updated_in_place(
    moves: bool, new_set: bool, free: bool
) -> None:
    """A MachineSet that moves machines for an in-place update would skip it and update a healthy worker instead."""
    poll = make_poll(down("w-1", node_name="", **OUTDATED), old("w-2"), old("w-3"), moves=moves, new_set=new_set)
    assert len(permitted(poll)) == free
    assert ("in-place" in reported(poll)) is moves
    assert not moves or "delete-machine" not in reported(poll)


@pytest.mark.parametrize("alone", [True, False])
def test_second_in_place_update_of_a_machine_gets_no_permit_if_the_run_has_lost_its_lease(
    monkeypatch: pytest.MonkeyPatch, alone: bool
) -> None:
    poll = make_poll(updated("cp-1", -300, **OUTDATED), old("cp-2"), old("cp-3"), gate=Gate((SPENT,)))
    write, journal, session = Mock(), Mock(), Mock(scope=CP, not_held_reason="")
    session.lock = Mock(lost_reason="", confirm_unchanged=lambda: alone, lease_state=LeaseState())
    monkeypatch.setattr(permit_writer, "write_gate", write)
    monkeypatch.setattr(gate_updater, "matches_stored_status", Mock(return_value=False))
    monkeypatch.setattr(attention, "try_publish_attention", Mock())
    monkeypatch.setattr(
        gatekeeper, "probe_enforcement", Mock(return_value=Mock(inactive_reason=None, no_expiry_reason="no clock"))
    )
    monkeypatch.setattr(own_workflow, "not_rolling_reason", Mock(return_value=None))
    monkeypatch.setattr(own_workflow, "takes_no_machine", Mock(return_value=False))
    gatekeeper.Gatekeeper(Mock(), Mock(now=lambda: NOON, server_ahead=timedelta), journal, session).write_permits(
        poll, Verdict(None, "")
    )
    assert (write.call_count, journal.log_line.call_count) == (alone, alone)
