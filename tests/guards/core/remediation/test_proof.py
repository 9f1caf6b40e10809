"""Tests of the pure rules that forbid remediation, using one stuck worker and changing one fact per test."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from guards.core.evidence import FailedQuery, NoAnswerReason, TalosAnswer, TalosAnswers
from guards.core.lease_state import Action, LeaseState
from guards.core.model import Machine, Snapshot
from guards.core.observations import PollStreak
from guards.core.poll import Poll
from guards.core.remediation.ladder import EscalationStep
from guards.core.remediation.objections import RemediationCase, find_action_objections
from guards.shared.values import MachineDeletion, Ready
from tests.support.core.builders import (
    CLUSTER,
    CP,
    HEALTHY_CP,
    NOON,
    WORKERS,
    deleting,
    down,
    machine,
    make_run_state,
    parameters,
    pool,
    snapshot,
)

STUCK = down("w-1", addresses=("10.0.0.1",))
OTHERS = (machine("w-2"), machine("w-3"))
LONG_BOOTED = int((NOON - timedelta(hours=2)).timestamp())
STEADY = make_run_state(
    started_at=NOON - timedelta(hours=1), steady_poll_streak=PollStreak(NOON - timedelta(minutes=5), 10)
)


def answer(one: Machine, boot_time: int = LONG_BOOTED) -> TalosAnswer:
    up_for = NOON - datetime.fromtimestamp(boot_time, UTC)
    return TalosAnswer("10.0.0.9", one.node_name, "v1.12.4", boot_time, up_for, "running")


def rules(
    poll: Snapshot | None = None, action: Action = Action.REBOOT, boot_time: int = LONG_BOOTED, **changes: object
) -> set[str]:
    poll = poll or snapshot(STUCK, *OTHERS, pools=(pool(CP), pool(WORKERS)))
    stuck = next(m for m in poll.machines if m.name == "w-1")
    answers = TalosAnswers(NOON, {m.uid: answer(m, boot_time) for m in poll.machines}, {})
    told = parameters(maxRemediations="1", nodeName="management-1", **changes)
    rung = EscalationStep(action, "", boot_time)
    found = find_action_objections(RemediationCase(stuck, rung, Poll(poll, STEADY, told), LeaseState(), answers))
    return {finding.rule for finding in found}


def test_no_rule_forbids_remediating_a_stuck_worker_in_an_otherwise_healthy_cluster() -> None:
    assert rules() == set()
    assert rules(action=Action.DELETE) == set()


@pytest.mark.parametrize(
    ("machines", "rule"),
    [
        ((STUCK, down("w-2"), machine("w-3")), "R-others"),
        ((STUCK, deleting("w-2"), machine("w-3")), "R-deleting"),
        ((STUCK, machine("w-2")), "R-others"),
        ((STUCK, machine("w-2"), machine("w-3"), machine("w-4")), "R-others"),
    ],
    ids=["another-down", "another-deleting", "one-missing", "one-too-many"],
)
def test_remediation_is_blocked_unless_the_rest_of_the_pool_is_healthy_and_of_the_desired_size(
    machines: tuple[Machine, ...], rule: str
) -> None:
    assert rules(snapshot(*machines)) == {rule}


def test_recently_booted_machine_is_not_remediated() -> None:
    assert rules(boot_time=int((NOON - timedelta(minutes=29)).timestamp())) == {"R-stage"}
    assert rules(boot_time=int((NOON + timedelta(minutes=1)).timestamp())) == {"R-stage"}, "a clock that is ahead"


def test_orphaned_machine_is_never_remediated() -> None:
    assert "R-foreign" in rules(snapshot(replace(STUCK, orphan_reason="has no owner"), *OTHERS))


def test_orphaned_control_plane_machine_blocks_worker_remediation() -> None:
    stranger = machine("cp-9", pool="", orphan_reason="has no owner")
    assert rules(snapshot(STUCK, *OTHERS, *HEALTHY_CP, stranger)) == {"R-foreign", "R-others"}


@pytest.mark.parametrize("seen", [Ready.FALSE, Ready.UNKNOWN])
def test_unreachable_workload_api_blocks_remediation(seen: Ready) -> None:
    poll = snapshot(STUCK, *OTHERS, cluster=replace(CLUSTER, remote_connection_status=seen))
    assert rules(poll) == {"R-sight"}


def test_stuck_machine_may_not_be_deleted_while_its_infrastructure_is_not_ready() -> None:
    poll = snapshot(replace(STUCK, infrastructure_ready=False), *OTHERS)
    assert rules(poll, Action.DELETE) == {"R-infrastructure"}
    assert rules(poll) == set()


@pytest.mark.parametrize("why", sorted(set(NoAnswerReason) - {NoAnswerReason.UNREACHABLE}))
@pytest.mark.parametrize("action", Action)
def test_machine_is_not_remediated_if_its_talos_query_fails_for_a_reason_other_than_being_unreachable(
    why: NoAnswerReason, action: Action
) -> None:
    """Check that a Talos error response blocks remediation, because only a machine that gives no response at all counts
    as unreachable.
    """
    poll = snapshot(STUCK, *OTHERS)
    answers = TalosAnswers(NOON, {m.uid: answer(m) for m in OTHERS} | {STUCK.uid: FailedQuery(why, "no")}, {})
    told = parameters(maxRemediations="1", nodeName="management-1", scope="workers")
    found = {
        f.rule
        for f in find_action_objections(
            RemediationCase(STUCK, EscalationStep(action, ""), Poll(poll, STEADY, told), LeaseState(), answers)
        )
    }
    assert found == {"R-maintenance" if why is NoAnswerReason.UNKNOWN_AUTHORITY else "R-silence"}


def test_deleting_cluster_blocks_remediation() -> None:
    assert rules(snapshot(STUCK, *OTHERS, cluster=replace(CLUSTER, deleting=True))) == {"R-deleting"}


@pytest.mark.parametrize(
    ("action", "name", "forbidden"),
    [(Action.DELETE, "w-1", True), (Action.DELETE, "w-2", False), (Action.REBOOT, "w-1", False)],
)
def test_unsafe_deletion_forbids_only_the_delete_of_its_own_machine(action: Action, name: str, forbidden: bool) -> None:
    pools = (
        pool(CP),
        pool(WORKERS, deletions=(MachineDeletion(name, None, "", "no hook", drain_can_block_forever=False),)),
    )
    assert ("R-hook" in rules(snapshot(STUCK, *OTHERS, pools=pools), action)) is forbidden


def test_machine_that_talos_reports_as_healthy_points_to_the_controllers() -> None:
    answers = TalosAnswers(NOON, {STUCK.uid: replace(answer(STUCK), ready=True)}, {})
    poll = Poll(snapshot(STUCK, *OTHERS), STEADY, parameters())
    findings = find_action_objections(
        RemediationCase(STUCK, EscalationStep(Action.REBOOT, ""), poll, LeaseState(), answers)
    )
    assert any(finding.rule == "R-sight" and "controllers" in str(finding.remedies) for finding in findings)
