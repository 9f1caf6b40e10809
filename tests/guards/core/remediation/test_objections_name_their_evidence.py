"""Each reason for withholding remediation names the rule, the object and what was observed (`named-evidence`)."""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.checkpoint import with_values
from guards.core.evidence import FailedQuery, NoAnswerReason, TalosAnswer
from guards.core.lease_state import Action, ActionState, LeaseState, RemediationRecord
from guards.core.observations import PollStreak, WorkflowState
from guards.core.remediation.ladder import EscalationStep
from guards.core.request_record import Stop
from guards.shared.values import Ready
from tests.support.core.builders import CP, NOON, WORKERS, after, parameters
from tests.support.remediation.stuck_worlds import Stuck, answer, rung, stuck

SILENT = FailedQuery(NoAnswerReason.UNREACHABLE, "10.0.1.9: no route to host")


def worker(**changes: object) -> Stuck:
    """Return a scenario in which w-1 is stuck and may be rebooted."""
    return stuck(WORKERS, Action.REBOOT, **changes)


def told(facts: Stuck, number: int, **changes: object) -> Stuck:
    """Return a copy with changed fields in the Talos answer of machine `number`."""
    said = facts.answers.machines[facts.snapshot.machines_in_scope(facts.scope)[number].uid]
    return facts.with_answer(number, replace(said, **changes))  # type: ignore[type-var, arg-type]


def refused(minutes: float) -> Stuck:
    """Return a scenario in which Talos refused the target's reboot `minutes` ago."""
    facts = worker()
    target, at = facts.target, after(-60 * minutes)
    act = RemediationRecord(
        Action.REBOOT, target.name, target.uid, at, "run-1", "uid-workers", 1, ActionState.REFUSED, 1
    )
    return replace(facts, lease_state=LeaseState(remediations=(act,)))


CASES: dict[str, tuple[Callable[[], Stuck], str, tuple[str, ...]]] = {
    "a person's mark": (
        lambda: worker().with_machine(0, remediation_blocked_reasons=("skip it, says Ann",)),
        "R-hands-off",
        ("Ann",),
    ),
    "paused": (lambda: worker().with_machine(1, paused=True), "R-paused", ("Machine w-2",)),
    "held": (
        lambda: worker().with_cluster(rollout_annotations={"capi-rollout/hold": "the disks sync"}),
        "R-hold",
        ("Cluster homelab", "the disks sync"),
    ),
    "on its own node": (lambda: worker(nodeName="node-w-1"), "R-own-node", ("node-w-1",)),
    "on an unknown node": (lambda: worker(nodeName=""), "R-own-node", ("node (unknown)",)),
    "one deletes": (
        lambda: worker().with_machine(1, deleting_since=NOON, deletion_message="DrainingNode: pdb"),
        "R-deleting",
        ("w-2: DrainingNode: pdb",),
    ),
    "one begins to delete": (lambda: worker().with_machine(2, deleting_since=NOON), "R-deleting", ("w-3: just begun",)),
    "a peer settles after an update": (
        lambda: worker().with_machine(1, update_changed_at=after(-30)),
        "R-updating",
        ("w-2",),
    ),
    "it has not come back from an update": (
        lambda: worker().with_machine(0, update_changed_at=after(-86_400), ready_since=after(-86_350)),
        "R-updating",
        ("w-1",),
    ),
    "one updates": (
        lambda: worker().with_machine(1, in_place_update_message="kubelet"),
        "R-updating",
        ("w-2: kubelet",),
    ),
    "one is down": (lambda: worker().with_machine(1, ready_status=Ready.FALSE), "R-others", ("w-2",)),
    "two are down": (
        lambda: worker().with_machine(1, ready_status=Ready.FALSE).with_machine(2, is_status_stale=True),
        "R-others",
        ("w-2, w-3 are not",),
    ),
    "out of sight": (
        lambda: worker().with_cluster(
            remote_connection_status=Ready.FALSE, remote_connection_message="dial tcp: timeout"
        ),
        "R-sight",
        ("RemoteConnectionProbe is False", "dial tcp: timeout"),
    ),
    "no word of sight": (
        lambda: worker().with_cluster(remote_connection_status=Ready.UNKNOWN),
        "R-sight",
        ("RemoteConnectionProbe is Unknown", "no such condition"),
    ),
    "one is silent": (lambda: worker().with_answer(1, SILENT), "R-silence", ("w-2", "no route to host")),
    "one was not asked": (lambda: worker().with_answer(1, None), "R-silence", ("w-2", "not queried")),
    "one is another": (lambda: told(worker(), 1, hostname="x"), "R-identity", ("10.0.1.2", "x", "node-w-2 of w-2")),
    "no address": (lambda: worker().with_machine(0, addresses=()), "R-silence", ("no IP address",)),
    "it was not queried": (lambda: worker().with_answer(0, None), "R-silence", ("it was not queried",)),
    "it refuses to talk": (
        lambda: worker().with_answer(0, FailedQuery(NoAnswerReason.DENIED, "10.0.1.1: permission denied")),
        "R-silence",
        ("10.0.1.1: permission denied",),
    ),
    "it is silent since noon": (
        lambda: worker().with_machine(0, is_kubelet_unresponsive=True).with_answer(0, SILENT),
        "R-silence",
        ("no route", "at 12:30:00 UTC"),
    ),
    "only we do not reach it": (
        lambda: worker().with_answer(0, SILENT),
        "R-silence",
        ("no route", "kubelet still reports"),
    ),
    "all are silent": (
        lambda: (
            worker()
            .with_machine(0, is_kubelet_unresponsive=True)
            .with_answer(0, SILENT)
            .with_answer(1, SILENT)
            .with_answer(2, SILENT)
        ),
        "R-silence",
        ("10.0.1.9: no route to host; inconclusive",),
    ),
    "it is another": (lambda: told(worker(), 0, hostname="x"), "R-identity", ("10.0.1.1", "x", "expected node-w-1")),
    "it is a neighbour": (lambda: told(worker(), 0, hostname="node-w-3"), "R-identity", ("the node of w-3",)),
    "it is being installed": (lambda: told(worker(), 0, stage="installing"), "R-stage", ("installing", "running")),
    "refused a moment ago": (lambda: refused(3), "R-refused", ("reboot of w-1 at 2026-01-01 11:57:00", "12:07:00")),
}


@pytest.mark.parametrize(("facts", "rule", "words"), CASES.values(), ids=CASES)
def test_message_that_forbids_remediation_names_the_rule_the_object_and_what_was_observed(
    facts: Callable[[], Stuck], rule: str, words: tuple[str, ...]
) -> None:
    found = [each.text for each in facts().objections(rung(Action.REBOOT)) if each.rule == rule]
    assert all(any(word in text for text in found) for word in words), found


@pytest.mark.parametrize("count", [2, 4])
def test_message_for_blocked_remediation_gives_the_actual_and_desired_number_of_machines(count: int) -> None:
    """Check that the reason for withholding remediation gives the machine count when there is one machine too few or
    too many.
    """
    facts = worker()
    pools = tuple(replace(pool, replicas=count) for pool in facts.snapshot.pools)
    found = replace(facts, snapshot=replace(facts.snapshot, pools=pools)).objections(rung(Action.REBOOT))
    assert [(each.rule, each.text) for each in found] == [("R-others", f"there are 3 machines for {count} replicas")]


def test_message_names_the_rule_when_remediation_is_refused_because_of_unreliable_data() -> None:
    facts = worker()
    run_state, first = facts.run_state, rung(Action.REBOOT)
    assert facts.against(first, with_values(run_state, backup_restore_evidence="resourceVersion went back")) == {
        "R-restored"
    }
    assert facts.against(first, replace(run_state, has_lost_state=True)) == {"R-memory"}
    assert facts.against(first, with_values(run_state, initially_down_uids=frozenset({facts.target.uid}))) == {
        "R-before"
    }
    stopped = WorkflowState(binding_stop=Stop(scopes=(facts.target.scope,)))
    assert facts.against(first, replace(run_state, workflow=stopped)) == {"R-hold"}
    assert facts.against(first, with_values(run_state, steady_poll_streak=None)) == {"R-sight"}
    assert facts.against(first, with_values(run_state, steady_poll_streak=PollStreak(after(-59), 9))) == {"R-sight"}
    assert facts.against(first, with_values(run_state, steady_poll_streak=PollStreak(after(-600), 2))) == {"R-sight"}


def test_reboot_is_forbidden_if_the_machine_recently_booted_or_recently_refused_a_reboot() -> None:
    """Check that a reboot is allowed exactly half an hour after a boot (`stuckAfter`), and ten minutes after Talos
    refused one.
    """
    half_an_hour = timedelta(minutes=30)
    assert worker().with_answer(0, answer(worker().target, NOON - half_an_hour)).against(rung(Action.REBOOT)) == set()
    early = answer(worker().target, NOON - half_an_hour + timedelta(seconds=1))
    assert worker().with_answer(0, early).against(rung(Action.REBOOT)) == {"R-stage"}
    assert refused(10).against(rung(Action.REBOOT)) == set()
    assert refused(9.99).against(rung(Action.REBOOT)) == {"R-refused"}


def test_machine_unreachable_for_the_whole_stuck_after_period_may_be_deleted() -> None:
    facts = worker().with_answer(0, SILENT)
    run_state = with_values(facts.run_state, talos_unreachable_since={facts.target.uid: after(-1800)})
    assert facts.against(EscalationStep(Action.DELETE, "unreachable for 30m"), run_state) == set()


def test_etcd_member_is_matched_by_talos_host_name() -> None:
    """A control-plane machine without a Node is identified by the host name that Talos reports."""
    facts = stuck(CP, Action.REBOOT).with_machine(0, node_name="")
    assert isinstance(facts.answers.machines[facts.target.uid], TalosAnswer)
    assert facts.against(rung(Action.REBOOT)) == set()
    assert facts.with_answer(0, SILENT).against(rung(Action.REBOOT)) == {"R-silence", "Q-unmatched"}


def test_ready_peer_in_talos_booting_stage_does_not_block_remediation() -> None:
    facts = told(worker(), 1, stage="booting")
    assert (facts.against(rung(Action.REBOOT)), facts.violated(rung(Action.REBOOT))) == (set(), "")


def test_another_machine_with_available_false_blocks_rebooting_a_worker_but_not_a_control_plane_machine() -> None:
    assert "available-peers " in worker().with_machine(1, available_status=Ready.FALSE).violated(rung(Action.REBOOT))
    assert stuck(CP, Action.REBOOT).with_machine(1, available_status=Ready.FALSE).violated(rung(Action.REBOOT)) == ""


@pytest.mark.parametrize("budget", ["scope", "cluster"])
def test_unavailable_workers_forbid_a_control_plane_reboot_only_under_a_cluster_wide_budget(
    budget: str,
) -> None:
    asked = parameters(maxRemediations="3", nodeName="management-1", budgetScope=budget)
    facts = replace(stuck(CP, Action.REBOOT), parameters=asked)
    assert ("available-peers " in facts.violated(rung(Action.REBOOT))) is (budget == "cluster")


def test_final_safety_check_forbids_rebooting_a_machine_that_talos_reports_as_ready() -> None:
    assert "confirmed-down" in told(worker(), 0, ready=True).violated(rung(Action.REBOOT))


def test_previously_unreachable_machine_is_not_deleted_if_talos_now_answers_permission_denied() -> None:
    facts = worker().with_answer(0, FailedQuery(NoAnswerReason.DENIED, "10.0.1.1: denied"))
    run_state = with_values(facts.run_state, talos_unreachable_since={facts.target.uid: after(-1800)})
    assert facts.against(rung(Action.DELETE), run_state) == {"R-silence"}
