"""Tests of the pure functions behind a remediation decision: which machine is stuck, since when,
and what is reported.
"""

import time
from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.checkpoint import with_values
from guards.core.evidence import EtcdView, FailedQuery, NoAnswerReason, TalosAnswer, TalosAnswers
from guards.core.lease_state import Action, ActionState, LeaseState, RemediationRecord
from guards.core.model import Snapshot
from guards.core.observations import LifecycleStage, Milestone
from guards.core.poll import Poll
from guards.core.remediation.decide import (
    decide_remediation,
    describe_evidence,
    find_down_machines,
    find_stuck_machine,
    list_talos_targets,
)
from guards.core.remediation.ladder import EscalationStep
from guards.core.remediation.objections import RemediationCase
from guards.core.remediation.proof import determine_action_state
from guards.core.remediation.silence import record_unreachable_machines
from guards.core.run_state import RunState
from tests.support.core.builders import (
    CP,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    make_run_state,
    parameters,
    snapshot,
    stale,
)
from tests.support.messages import says
from tests.support.remediation.stuck_worlds import stuck

HOUR = timedelta(hours=1)
STUCK = down("w-1", addresses=("10.0.0.1",), resource_version="77", is_kubelet_unresponsive=True)
BOOTED = int((NOON - HOUR).timestamp())
SILENT = FailedQuery(NoAnswerReason.UNREACHABLE, "10.0.0.1: no answer")


def run_state(minutes: float = 60, **changes: object) -> RunState:
    """Return a RunState in which w-1 got its Node and went down `minutes` ago."""
    since = after(-60 * minutes)
    base = make_run_state(started_at=NOON - 2 * HOUR, down_since={STUCK.uid: since})
    way = {STUCK.uid: Milestone("w-1", WORKERS, LifecycleStage.HAS_A_NODE, since)}
    return with_values(base, milestones=way, **changes)  # type: ignore[arg-type]


def make_poll(seen: Snapshot, knowing: RunState | None = None, **told: object) -> Poll:
    return Poll(seen, knowing or run_state(), parameters(**told))


def act(
    action: Action = Action.REBOOT, state: ActionState = ActionState.SENT, minutes: float = 0, uid: str = STUCK.uid
) -> RemediationRecord:
    return RemediationRecord(action, "w-1", uid, after(-60 * minutes), "run", "uid-workers", 1, state, BOOTED)


def answer(hostname: str) -> TalosAnswer:
    return TalosAnswer("10.0.0.9", hostname, "v1.12.4", BOOTED, HOUR, "running")


def test_remediation_candidates_are_down_machines_that_are_not_deleting_updating_or_stale() -> None:
    busy = (
        deleting("w-2"),
        down("w-3", in_place_update_message="pending hook"),
        stale("w-4"),
        down("w-5", has_only_legacy_conditions=True),
    )
    seen = snapshot(STUCK, *busy, machine("w-6"), down("cp-1"))
    assert find_down_machines(seen, WORKERS) == (STUCK,)
    assert [one.name for one in find_down_machines(seen, CP)] == ["cp-1"]


@pytest.mark.parametrize(
    ("minutes", "lease_state", "found"),
    [
        (30, LeaseState(), True),
        (29.9, LeaseState(), False),
        (60, LeaseState(remediations=(act(minutes=29),)), False),
        (60, LeaseState(remediations=(act(minutes=30),)), True),
        (60, LeaseState(remediations=(act(minutes=5, uid="uid-w-2"),)), True),
        (60, LeaseState(remediations=(act(minutes=5, state=ActionState.REFUSED),)), True),
    ],
    ids=["half an hour", "a little less", "act since", "act long ago", "act on another one", "refused act"],
)
def test_machine_counts_as_stuck_after_30_minutes_without_progress_or_a_remediation_action(
    minutes: float, lease_state: LeaseState, found: bool
) -> None:
    one = find_stuck_machine(make_poll(snapshot(STUCK), run_state(minutes)), lease_state, WORKERS)
    assert one == (STUCK if found else None)


def test_remediation_queries_talos_on_every_machine_whose_health_it_depends_on() -> None:
    """Check that the Talos queries cover every machine that must be healthy.

    For a stuck worker that includes the control plane, which is needed to replace it.
    """
    everybody = snapshot(STUCK, machine("w-2"))
    assert {one.name for one in list_talos_targets(make_poll(everybody, scope="workers"), WORKERS)} == {"w-1", "w-2"}
    assert {one.name for one in list_talos_targets(make_poll(everybody), CP)} == {"cp-1", "cp-2", "cp-3"}
    assert len(list_talos_targets(make_poll(everybody, budgetScope="cluster"), CP)) == 5
    asked = list_talos_targets(make_poll(everybody), WORKERS)
    assert [(one.name, one.is_control_plane) for one in asked] == [
        *((f"cp-{n}", True) for n in (1, 2, 3)),
        ("w-1", False),
        ("w-2", False),
    ]
    assert (asked[3].uid, asked[3].node_name, asked[3].addresses) == (STUCK.uid, STUCK.node_name, STUCK.addresses)


HEARD = {STUCK.uid: SILENT, "uid-w-2": answer("node-w-2")}


@pytest.mark.parametrize(("minutes", "since"), [(5, -600), (5.1, 0)])
def test_time_that_a_machine_has_been_unreachable_is_reset_if_it_was_not_queried_for_over_five_minutes(
    minutes: float, since: float
) -> None:
    before = run_state(talos_unreachable_since={STUCK.uid: after(-600)}, talos_queried_at=after(-60 * minutes))
    found = record_unreachable_machines(before, TalosAnswers(NOON, HEARD, {}), (STUCK,), NOON)
    assert (found.failures.talos_unreachable_since, found.failures.talos_queried_at) == (
        {STUCK.uid: after(since)},
        NOON,
    )


def test_time_since_which_a_machine_has_been_unreachable_is_kept_across_a_pod_restart() -> None:
    """Check that a restarted pod, which has not queried the machine yet, continues the unreachable timer stored in the
    Lease.
    """
    before = run_state(talos_unreachable_since={STUCK.uid: after(-600)})
    assert record_unreachable_machines(
        before, TalosAnswers(NOON, HEARD, {}), (STUCK,), NOON
    ).failures.talos_unreachable_since == {STUCK.uid: after(-600)}


DELETE = Action.DELETE
PROOFS = {
    "delete, gone": (act(DELETE), (), {}, ActionState.PROVEN),
    "delete, on its way": (act(DELETE), (replace(STUCK, deleting_since=NOON),), {}, ActionState.PROVEN),
    "delete, there": (act(DELETE, minutes=4.9), (STUCK,), {}, ActionState.SENT),
    "delete, there for long": (act(DELETE, minutes=5), (STUCK,), {}, ActionState.UNPROVEN),
    "reboot, gone": (act(), (), {}, ActionState.UNPROVEN),
    "reboot, silent for less": (act(minutes=40), (STUCK,), {STUCK.uid: after(-1799)}, ActionState.SENT),
    "reboot, silent for long": (act(minutes=40), (STUCK,), {STUCK.uid: after(-1800)}, ActionState.NOT_BACK),
    "reboot, another one silent": (act(minutes=40), (STUCK,), {"uid-w-2": after(-1800)}, ActionState.SENT),
}


@pytest.mark.parametrize("case", PROOFS)
def test_requested_reboot_or_delete_is_marked_confirmed_pending_or_failed_by_the_machines_state(
    case: str,
) -> None:
    done, machines, silent, state = PROOFS[case]
    seen = make_poll(snapshot(*machines, machine("w-2")), run_state(talos_unreachable_since=silent))
    assert determine_action_state(done, seen, TalosAnswers(NOON, {}, {})) is state


@pytest.mark.parametrize(("minutes", "state"), [(4.9, ActionState.SENT), (5, ActionState.UNPROVEN)])
def test_reboot_request_is_marked_unconfirmed_if_the_machine_has_not_rebooted_after_five_minutes(
    minutes: float, state: ActionState
) -> None:
    answers = TalosAnswers(NOON, {STUCK.uid: answer(STUCK.node_name)}, {})
    assert determine_action_state(act(minutes=minutes), make_poll(snapshot(STUCK)), answers) is state


def test_justification_of_a_reboot_or_delete_includes_how_long_the_machine_was_stuck_and_other_evidence() -> None:
    seen = make_poll(snapshot(STUCK, machine("w-2"), machine("w-3")))
    told = {
        STUCK.uid: answer("node-w-1"),
        "uid-w-2": answer("node-w-2"),
        "uid-w-3": answer("node-w-3"),
        "uid-w-4": SILENT,
    }
    found = describe_evidence(
        RemediationCase(STUCK, EscalationStep(Action.REBOOT, ""), seen, LeaseState(), TalosAnswers(NOON, told, {}))
    )
    assert says(found, "for 1h", "has a node", "stage running", "11:00:00 UTC", "2 others")
    assert says(found, "UID uid-w-1", "resourceVersion 77", "12:00:00 UTC")
    view = EtcdView(1, 1, is_learner=False, errors=(), alarms=(), members=())
    etcd = {"uid-cp-1": view, "uid-cp-2": view, "uid-cp-3": SILENT, STUCK.uid: view}
    found = describe_evidence(
        RemediationCase(
            STUCK, EscalationStep(DELETE, "in vain"), seen, LeaseState(), TalosAnswers(NOON, {STUCK.uid: SILENT}, etcd)
        )
    )
    assert says(found, "in vain; ", "no answer", "0 others", "by 2 members")


def test_evidence_times_are_utc_in_any_local_time_zone(monkeypatch: pytest.MonkeyPatch) -> None:
    """Check that the times in a remediation message are in UTC, because `plan` may run on a laptop in another time
    zone.
    """
    monkeypatch.setenv("TZ", "XXX-9")
    time.tzset()
    try:
        told = TalosAnswers(NOON, {STUCK.uid: answer("node-w-1")}, {})
        found = describe_evidence(
            RemediationCase(STUCK, EscalationStep(Action.REBOOT, ""), make_poll(snapshot(STUCK)), LeaseState(), told)
        )
    finally:
        monkeypatch.undo()
        time.tzset()
    assert "booted at 2026-01-01 11:00:00 UTC" in found


def advised(*acts: RemediationRecord, **told: object) -> tuple[str, bool]:
    """Return the findings about w-1, and whether the run has to end."""
    answers = TalosAnswers(NOON, {STUCK.uid: answer("node-w-1")}, {})
    found = decide_remediation(make_poll(snapshot(STUCK), **told), LeaseState(remediations=acts), WORKERS, answers)
    assert found.order is None
    return "; ".join(map(str, found.findings)), found.is_exhausted


def test_run_waits_for_confirmation_that_a_remediation_action_took_effect() -> None:
    assert advised(act()) == (f"{act()}: waiting for confirmation [act]", False)


def test_exhausted_remediation_budget_ends_run_and_lists_last_three_actions() -> None:
    acts = [act(state=ActionState.PROVEN, minutes=100 - n, uid=f"uid-{n}") for n in range(4)]
    said, exhausted = advised(*acts, maxRemediations="4")
    assert exhausted
    assert says(said, "[R-budget]", "Machine w-1", "11:00:00 UTC", "4 done", f"({'; '.join(map(str, acts[1:]))})")
    said, exhausted = advised(*acts, maxRemediations="5")
    assert "R-budget" not in said
    assert not exhausted, "what forbids it now may pass"


def test_exhausted_remediation_budget_has_a_remedy() -> None:
    spent = LeaseState(remediations=(act(state=ActionState.PROVEN, minutes=100, uid="uid-w-2"),))
    answers = TalosAnswers(NOON, {STUCK.uid: answer("node-w-1")}, {})
    (finding,) = decide_remediation(make_poll(snapshot(STUCK), maxRemediations="1"), spent, WORKERS, answers).findings
    assert finding.rule == "R-budget"
    assert finding.remedies


def test_run_ends_when_no_further_remediation_action_is_possible_for_a_stuck_machine() -> None:
    said, exhausted = advised(act(state=ActionState.UNPROVEN, minutes=50), maxRemediations="5")
    assert exhausted
    assert says(said, "[R-ladder]", "Machine w-1", "11:10:00 UTC")


@pytest.mark.parametrize(
    ("booted", "uptime", "asked", "state"),
    [
        (-30, 90, 60, ActionState.PROVEN),
        (-31, 90, 60, ActionState.SENT),
        (-30, 91, 60, ActionState.SENT),
        (0, 3600, 3600, ActionState.SENT),
    ],
)
def test_reboot_is_proven_by_both_the_boot_time_and_a_shorter_uptime(booted, uptime, asked, state) -> None:
    """The times are seconds after the request, at which the machine had been up for an hour."""
    reply = replace(answer(STUCK.node_name), boot_time=int(after(booted).timestamp()), uptime=timedelta(seconds=uptime))
    assert (
        determine_action_state(act(), make_poll(snapshot(STUCK)), TalosAnswers(after(asked), {STUCK.uid: reply}, {}))
        is state
    )


def test_stuck_machine_without_an_objection_gets_an_order() -> None:
    assert stuck(WORKERS, Action.REBOOT).order().step.action is Action.REBOOT


def test_machine_that_is_not_remediated_is_named_with_its_last_milestone() -> None:
    assert "has a node" in advised(maxRemediations="0")[0]
