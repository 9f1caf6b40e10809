"""Tests of the pure functions that choose whether to reboot or delete a stuck machine next."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from guards.core.checkpoint import with_values
from guards.core.evidence import EtcdMemberInfo, EtcdView, FailedQuery, NoAnswerReason, TalosAnswer, TalosAnswers
from guards.core.lease_state import Action, ActionState, LeaseState, RemediationRecord
from guards.core.model import Machine
from guards.core.observations import LifecycleStage, Milestone, Progress
from guards.core.poll import Poll
from guards.core.remediation.decide import decide_remediation, stuck_since
from guards.core.remediation.ladder import EscalationStep, choose_escalation_step, is_answer_from
from guards.core.run_state import RunState
from guards.core.verdict import Finding
from guards.parameters import Parameters
from guards.shared.messages.remedies import Risk
from tests.support.core.builders import LONG_AGO, NOON, down, machine, make_run_state, old, parameters, snapshot

HOUR = timedelta(hours=1)
NO_ACTS = LeaseState()
OTHERS = tuple(machine(f"cp-{number}", addresses=(f"10.0.0.{number}",)) for number in (2, 3))
SILENT = FailedQuery(NoAnswerReason.UNREACHABLE, "10.0.0.1: no answer")


def done(target: Machine, state: ActionState = ActionState.PROVEN, action: Action = Action.REBOOT) -> LeaseState:
    act = RemediationRecord(action, target.name, target.uid, NOON - HOUR, "run-1", "uid-pool", 1, state, 5, "")
    return LeaseState(remediations=(act,))


def next_for(
    target: Machine,
    lease_state: LeaseState,
    etcd: dict[str, EtcdView | FailedQuery] | None = None,
    silent: timedelta = HOUR,
    **told: str,
) -> EscalationStep | Finding:
    poll = snapshot(target, *(m for m in OTHERS if target.name.startswith("cp-")))
    run_state = make_run_state(started_at=NOON - HOUR, talos_unreachable_since={target.uid: NOON - silent})
    return choose_escalation_step(
        target,
        Poll(poll, run_state, parameters(**told)),
        lease_state,
        TalosAnswers(NOON, {target.uid: SILENT}, etcd or {}),
    )


def down_for_hours(target: Machine) -> RunState:
    milestone = Milestone(target.name, target.scope, LifecycleStage.HAS_A_NODE, NOON - 3 * HOUR)
    return make_run_state(
        started_at=LONG_AGO, milestones={target.uid: milestone}, down_since={target.uid: milestone.reached_at}
    )


def test_unsuccessful_reboot_escalates_to_delete() -> None:
    found = next_for(down("w-1"), done(down("w-1")))
    assert isinstance(found, EscalationStep)
    assert found.action is Action.DELETE


@pytest.mark.parametrize("lease_state", [LeaseState(), done(down("w-1"))], ids=["unreachable", "rebooted"])
def test_remediation_never_deletes_an_outdated_worker(lease_state: LeaseState) -> None:
    found = next_for(old("w-1"), lease_state)
    assert isinstance(found, Finding)
    assert "it is outdated (version v1.35.0, wanted v1.35.1)" in found.text


def test_machine_that_has_been_unreachable_for_30_minutes_is_deleted_instead_of_rebooted() -> None:
    half_an_hour = timedelta(minutes=30)
    assert next_for(down("w-1"), LeaseState(), silent=half_an_hour - timedelta(seconds=1)) == EscalationStep(
        Action.REBOOT, ""
    )
    found = next_for(down("w-1"), LeaseState(), silent=half_an_hour)
    assert found == EscalationStep(Action.DELETE, "cannot be rebooted: unreachable for 30m")


def test_a_machine_of_an_unknown_pool_is_never_deleted() -> None:
    """Check that remediation never deletes a machine whose pool is unknown, because nothing shows what would replace
    it.
    """
    found = next_for(down("w-1", pool="gone"), done(down("w-1")))
    assert isinstance(found, Finding)
    assert "its pool is not known" in found.text


REFUSED = LeaseState(
    remediations=tuple(
        RemediationRecord(
            Action.REBOOT, "w-1", "uid-w-1", NOON - timedelta(minutes=ago), "run-1", "uid-pool", 1, ActionState.REFUSED
        )
        for ago in (50, 40, 20)
    )
)


@pytest.mark.parametrize(
    ("lease_state", "remediate", "why"),
    [
        (done(down("w-1"), action=Action.DELETE), "reboot-delete", "delete of w-1 at 2026-01-01 11:00:00 UTC (proven)"),
        (done(down("w-1"), ActionState.SENT), "reboot-delete", "reboot of w-1 at 2026-01-01 11:00:00 UTC (sent)"),
        (done(down("w-1")), "reboot", "remediate is reboot"),
        (done(old("w-1")), "reboot-delete", "it is outdated"),
        (REFUSED, "reboot-delete", "has refused 3 reboots (the last at 11:40:00 UTC)"),
    ],
    ids=["deleted", "open", "reboot-only", "outdated", "refused"],
)
def test_message_gives_reason_and_describe_command_when_no_remediation_action_is_left(
    lease_state: LeaseState, remediate: str, why: str
) -> None:
    found = next_for(old("w-1") if why == "it is outdated" else down("w-1"), lease_state, remediate=remediate)
    assert isinstance(found, Finding)
    assert found.rule == "R-ladder"
    assert why in found.text
    assert found.remedies[0].command == "kubectl -n default describe machines.cluster.x-k8s.io w-1"
    assert len(found.remedies) == (2 if remediate == "reboot" else 1)


def test_by_default_a_machine_is_not_deleted_and_the_remedy_says_how_to_allow_that() -> None:
    default = Parameters(cluster_name="homelab").remediate
    found = next_for(down("w-1"), done(down("w-1")), remediate=default)
    assert isinstance(found, Finding)
    assert found.rule == "R-ladder"
    assert [each.loss for each in found.remedies if "remediate: reboot-delete" in each.text] == [Risk.DATA]


def test_deletion_is_not_suggested_for_a_machine_that_no_run_would_delete() -> None:
    found = next_for(old("w-1"), done(old("w-1")), remediate="reboot")
    assert isinstance(found, Finding)
    assert [each.loss for each in found.remedies] == [Risk.NOTHING]


def test_outdated_control_plane_machine_that_left_etcd_may_be_deleted() -> None:
    members = (
        EtcdMemberInfo(2, "node-cp-2", False, ("https://10.0.0.2:2380",)),
        EtcdMemberInfo(3, "node-cp-3", False, ("https://10.0.0.3:2380",)),
    )
    etcd: dict[str, EtcdView | FailedQuery] = {
        f"uid-cp-{number}": EtcdView(number, 2, is_learner=False, errors=(), alarms=(), members=members)
        for number in (2, 3)
    }
    found = next_for(old("cp-1"), done(old("cp-1")), etcd)
    assert isinstance(found, EscalationStep)
    assert found.action is Action.DELETE
    assert isinstance(next_for(old("cp-1"), done(old("cp-1")), {**etcd, "uid-cp-3": SILENT}), Finding)


def test_etcd_member_is_matched_by_its_talos_host_name_if_the_node_name_differs() -> None:
    """Check that a peer whose Node name matches no etcd member is matched by the host name that Talos reports."""
    others = (replace(OTHERS[0], node_name="ip-10-0-0-2"), OTHERS[1])
    members = tuple(EtcdMemberInfo(n, f"node-cp-{n}", False, (f"https://10.0.0.{n}:2380",)) for n in (2, 3))
    views = {f"uid-cp-{n}": EtcdView(n, 2, False, (), (), members) for n in (2, 3)}
    said = TalosAnswer("10.0.0.2", "node-cp-2", "v1.12.4", 42, timedelta(days=1), "running")
    gone = old("cp-1")
    for answers, expected in (({"uid-cp-2": said}, EscalationStep), ({}, Finding)):
        answered = TalosAnswers(NOON, answers, views)
        found = choose_escalation_step(
            gone, Poll(snapshot(gone, *others), RunState(started_at=NOON), parameters()), done(gone), answered
        )
        assert isinstance(found, expected)


def test_machine_without_a_node_may_report_any_hostname_except_that_of_another_machine() -> None:
    new, others = machine("w-1", node_name=""), (machine("w-2"), machine("w-3"))
    for hostname, itself in (("talos-abc", True), ("node-w-2", False), ("node-w-3.lan", False)):
        said = TalosAnswer("10.0.0.1", hostname, "v1.12.4", 42, timedelta(days=1), "running")
        assert is_answer_from(new, said, others) is itself


@pytest.mark.parametrize("action", Action)
def test_reboot_or_delete_that_had_no_visible_effect_is_not_repeated(action: Action) -> None:
    found = next_for(down("w-1"), done(down("w-1"), ActionState.UNPROVEN, action))
    assert isinstance(found, Finding)
    assert "it is not repeated" in found.text


def test_reboot_is_chosen_for_a_stuck_machine_that_answers_over_the_talos_api() -> None:
    target = down("w-1")
    answers = TalosAnswers(
        NOON, {target.uid: TalosAnswer("10.0.0.7", "node-w-1", "v1.12.4", 42, timedelta(days=1), "running")}, {}
    )
    run_state = RunState(started_at=NOON - HOUR)
    found = choose_escalation_step(target, Poll(snapshot(target), run_state, parameters()), LeaseState(), answers)
    assert found == EscalationStep(Action.REBOOT, "", 42)


def test_time_that_a_machine_has_been_stuck_is_counted_from_its_latest_state_change_or_remediation() -> None:
    target = down("w-1")
    run_state = with_values(down_for_hours(target), down_since={target.uid: NOON - 4 * HOUR})

    def since(lease_state: LeaseState = NO_ACTS, seen: Machine = target, **changes: Mapping[str, datetime]) -> datetime:
        found = Poll(snapshot(seen), with_values(run_state, **changes), parameters())  # type: ignore[arg-type]
        return stuck_since(seen, found, lease_state)

    assert since() == NOON - 3 * HOUR
    assert since(down_since={target.uid: NOON - 2 * HOUR}) == NOON - 2 * HOUR
    assert since(done(target)) == NOON - HOUR
    assert since(seen=replace(target, ready_since=NOON - HOUR)) == NOON - HOUR, "it was Ready while nobody looked"
    assert since(seen=replace(target, ready_since=None)) == NOON, "nobody knows since when"


def test_reboot_or_delete_with_unconfirmed_result_blocks_further_remediation() -> None:
    """Check that an unconfirmed reboot or delete, even of another machine, blocks further remediation, because its
    result determines what is safe.
    """
    target = down("w-1")
    run_state = down_for_hours(target)
    told = parameters(maxRemediations="9")
    none = TalosAnswers(NOON, {}, {})
    free = decide_remediation(Poll(snapshot(target), run_state, told), LeaseState(), target.scope, none)
    assert free.findings
    assert all(finding.rule.startswith("R-") for finding in free.findings)
    pending = decide_remediation(
        Poll(snapshot(target), run_state, told), done(down("w-9"), ActionState.SENT), target.scope, none
    )
    assert [finding.rule for finding in pending.findings] == ["act"]
    assert pending.order is None


@pytest.mark.parametrize(("budget", "rule"), [("9", "R-ladder"), ("1", "R-budget")])
def test_unrepairable_machine_that_was_down_before_the_run_fails_it_only_if_the_rollout_stalls(
    budget: str, rule: str
) -> None:
    target = down("w-1")
    since = NOON - 3 * HOUR
    stuck = with_values(down_for_hours(target), talos_unreachable_since={target.uid: since})
    lease_state = done(down("w-9") if rule == "R-budget" else target, ActionState.UNPROVEN)
    told = parameters(maxRemediations=budget)
    for before, last, ends in ((False, 1, True), (True, 1, False), (True, 30, True)):
        moved = {target.scope: Progress(NOON - timedelta(minutes=last), "w-2 Ready")}
        run_state = with_values(
            stuck, initially_down_uids=frozenset({target.uid} if before else ()), last_progress_by_scope=moved
        )
        silent = TalosAnswers(NOON, {target.uid: SILENT}, {})
        found = decide_remediation(Poll(snapshot(target), run_state, told), lease_state, target.scope, silent)
        assert ([finding.rule for finding in found.findings], found.is_exhausted) == ([rule], ends)


@pytest.mark.parametrize(
    ("stage", "up_for", "ends"), [("running", 5, True), ("installing", 5, False), ("booting", 0.1, False)]
)
def test_run_keeps_waiting_for_a_slowly_booting_machine_although_max_remediations_is_used_up(
    stage: str, up_for: float, ends: bool
) -> None:
    """Check that the run keeps waiting for a slowly booting machine after the only allowed reboot was spent on another
    machine.
    """
    target = down("w-1")
    run_state = down_for_hours(target)
    own = TalosAnswer("10.0.0.1", "node-w-1", "v1.12.4", 0, up_for * HOUR, stage)
    poll = Poll(snapshot(target), run_state, parameters(maxRemediations="1"))
    found = decide_remediation(poll, done(down("w-9")), target.scope, TalosAnswers(NOON, {target.uid: own}, {}))
    assert found.is_exhausted is ends
    assert found.order is None


def test_wait_for_a_booting_machine_reports_its_objections_instead_of_the_used_up_budget() -> None:
    target = down("w-1")
    own = TalosAnswer("10.0.0.1", "node-w-1", "v1.12.4", 0, 5 * HOUR, "installing")
    poll = Poll(snapshot(target), down_for_hours(target), parameters(maxRemediations="1"))
    found = decide_remediation(poll, done(down("w-9")), target.scope, TalosAnswers(NOON, {target.uid: own}, {}))
    assert any("installing" in finding.text for finding in found.findings)
    assert "R-budget" not in {finding.rule for finding in found.findings}
