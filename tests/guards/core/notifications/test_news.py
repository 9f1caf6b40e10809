"""Tests of which notifications a run sends, and of the IDs that deduplicate them."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.advice.remedies.pause_commands import pause_commands
from guards.core.checkpoint import with_values
from guards.core.lease_state import ActionState
from guards.core.notifications.active_run import current_notifications, wait_step_alarms
from guards.core.notifications.message import Message, NotificationEvent, result_message
from guards.core.verdict import Finding, Result, Verdict
from guards.exits import Exit
from guards.parameters import Scope
from guards.shared.messages.remedies import safe_remedy
from tests.support.core.builders import NOON, after, deleting, down, old, snapshot
from tests.support.core.notifications import ASKED, REBOOT, at, told
from tests.support.messages import says


def test_no_notification_is_sent_before_a_rollout_starts() -> None:
    assert told(at(NOON)) == []


def test_start_notification_names_the_pool_cluster_and_run() -> None:
    (message,) = told(at(NOON, old("w-1")))
    assert message.event is NotificationEvent.STARTED
    assert "MachineDeployment homelab-workers" in message.text
    assert (message.cluster, message.run) == ("default/homelab", "argo/capi-x")


def test_notification_id_is_stable_across_polls_and_differs_between_runs() -> None:
    first, later = told(at(NOON, old("w-1"))), told(at(after(60), old("w-1")))
    assert [each.id for each in first] == [each.id for each in later]
    poll = at(NOON, old("w-1"))
    other = told(replace(poll, parameters=ASKED.model_copy(update={"workflow_uid": "another"})))
    assert other[0].id != first[0].id


def test_pause_is_notified_at_once() -> None:
    message = told(at(NOON, old("w-1", paused=True)))[-1]
    assert message.event is NotificationEvent.WAITING
    assert says(message.text, "Machine w-1", "[paused]")


@pytest.mark.parametrize(
    ("minutes", "events"),
    [(29, [NotificationEvent.STARTED]), (30, [NotificationEvent.STARTED, NotificationEvent.WAITING])],
)
def test_stalled_rollout_is_notified_after_the_stuck_after_duration(
    minutes: int, events: list[NotificationEvent]
) -> None:
    first = at(NOON, deleting("w-1"))
    later = at(NOON + timedelta(minutes=minutes), deleting("w-1"), run_state=first.run_state)
    assert [each.event for each in told(later)] == events


def test_stall_notification_names_what_is_awaited_and_suggests_a_command() -> None:
    first = at(NOON, deleting("w-1"))
    message = told(at(after(1900), deleting("w-1"), run_state=first.run_state))[-1]
    assert says(message.cause, "30m", "w-1 is still deleting")
    assert message.commands == ("kubectl -n default get machines.cluster.x-k8s.io",)


def test_second_stall_after_some_progress_is_not_treated_as_a_duplicate_of_the_first_notification() -> None:
    run_state = at(NOON, deleting("w-1")).run_state
    one = told(at(after(1900), deleting("w-1"), run_state=run_state))[-1]
    run_state = at(after(2000), old("w-2"), run_state=run_state).run_state  # w-1 is gone
    two = told(at(after(4000), old("w-2"), run_state=run_state))[-1]
    assert one.event is two.event is NotificationEvent.WAITING
    assert one.id != two.id


def test_run_sends_one_notification_for_its_own_reboot_and_none_for_another_runs_reboot() -> None:
    poll = at(NOON)
    assert told(poll, [replace(REBOOT, state=ActionState.INTENDED), replace(REBOOT, run_uid="another")]) == []
    (message,) = told(poll, [REBOOT])
    assert message.event is NotificationEvent.ACT
    assert says(message.text, "reboot of w-1", "12:00:00 UTC", "(sent)", "it hangs")
    assert [each.id for each in told(poll, [replace(REBOOT, state=ActionState.PROVEN)])] == [message.id], (
        "no second message"
    )


def test_failure_notification_keeps_the_reason_and_the_pause_commands() -> None:
    brake = pause_commands(snapshot(old("cp-1"), old("w-1")))
    message = result_message(ASKED, Result(Exit.REFUSED, "down [G2]; a reboot", commands=brake), NOON)
    assert message.event is NotificationEvent.FAILED
    assert message.text.splitlines()[0] == "down [G2]; a reboot"
    assert message.commands == brake != ()


@pytest.mark.parametrize(
    ("code", "event"), [(Exit.DONE, NotificationEvent.FINISHED), (Exit.REFUSED, NotificationEvent.FAILED)]
)
def test_final_notification_of_a_run_without_suggested_commands_is_just_its_status_message(
    code: Exit, event: NotificationEvent
) -> None:
    message = result_message(ASKED, Result(code, "the reason"), NOON)
    assert (message.event, message.text, message.commands) == (event, "the reason", ())


def test_different_results_of_the_same_run_get_different_notification_ids() -> None:
    """A run can end more than once because of `argo retry`."""
    ends = (Result(Exit.REFUSED, "one"), Result(Exit.REFUSED, "two"), Result(Exit.TIMED_OUT, "one"))
    assert len({result_message(ASKED, end, NOON).id for end in ends}) == 3


def test_stall_notification_includes_the_findings_that_block_remediation() -> None:
    verdict = Verdict(None, "waiting", (Finding("R-hold", "held"), Finding("G6", "a stranger")))
    (message,) = current_notifications(at(after(1900)), verdict, Scope.WORKERS, ())
    assert message.cause.endswith("Held [R-hold]\nA stranger")


def test_final_notifications_that_differ_only_at_the_end_of_a_long_message_get_the_same_id() -> None:
    assert len({result_message(ASKED, Result(Exit.REFUSED, "x" * 199 + more), NOON).id for more in ("one", "two")}) == 1


def test_failure_is_worded_without_nested_brackets() -> None:
    failure = Result.failed(Exit.REFUSED, Finding("", "step purge failed (main: Error (exit code 1))"))
    assert result_message(ASKED, failure, NOON).cause == "Step purge failed (main: Error, exit code 1)."


def test_long_cause_is_shortened_and_hides_no_other() -> None:
    long_cause = Finding("", "; ".join(f"w-{number} is down {'very ' * 60}" for number in range(5)))
    cause = result_message(ASKED, Result.failed(Exit.REFUSED, long_cause, Finding("", "it is late")), NOON).cause
    first, *others = cause.splitlines()
    assert first.startswith("w-0 is down")
    assert others == ["It is late", "`explain` has more details"]


def test_failure_is_announced_with_the_causes_of_the_run_in_their_order() -> None:
    holds = Finding("quorum", "cp-2 is held", "TalosControlPlane cp"), Finding("order", "w-1 is held", "Pool w")
    failure = Result.failed(Exit.TIMED_OUT, Finding("", "no progress", summary="cp-4 is not Ready"), *holds)
    message = result_message(ASKED, failure, NOON)
    assert message.text == failure.sentence.removesuffix(".")
    assert message.cause.splitlines() == ["cp-4 is not Ready.", *map(str, holds)]


def test_waiting_run_sends_one_alarm_for_three_workers_and_another_only_if_a_further_machine_fails() -> None:
    def alarms(*names: str) -> list[Message]:
        machines = [down(name, ready_since=after(-900 + position)) for position, name in enumerate(names)]
        return list(wait_step_alarms(at(NOON, *machines)))

    (two,), (three,), (again,) = alarms("w-1", "w-2"), alarms("w-1", "w-2", "w-3"), alarms("w-1", "w-2", "w-3")
    assert two.id != three.id == again.id
    assert [line for line in three.cause.splitlines() if "w-3" in line] == three.cause.splitlines()[:1]


def test_last_notification_counts_in_place_updates_apart() -> None:
    run_state = with_values(at(NOON).run_state, replaced_count=1, updated_in_place_count=3)
    message = result_message(ASKED, Result(Exit.DONE, ""), NOON, run_state=run_state)
    assert message.cause == "This run replaced 1 machine, and updated 3 machines in place."


def test_advice_in_a_first_or_last_notification_is_a_remedy_and_no_part_of_the_cause() -> None:
    finding = Finding("credential", "remediation is disabled", remedies=(safe_remedy("store it", "kubectl create"),))
    poll = at(NOON, old("w-1"))
    (first,) = current_notifications(poll, Verdict(None, "", (finding,)), Scope.WORKERS, ())
    last = result_message(ASKED, Result(Exit.DONE, "all are up to date", notes=()).adding(finding), NOON)
    for message in (first, last):
        assert message.cause.startswith("Remediation is disabled [credential].")
        assert "kubectl" not in message.cause
        assert message.remedies == finding.remedies
