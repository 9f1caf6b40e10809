"""Tests that the safety model flags unsafe permits in hand-written cluster histories."""

from dataclasses import replace

import pytest

from tests.rollouts.replicated.model.facts import Interval
from tests.rollouts.replicated.model_tests.histories import LAG, Script


@pytest.mark.parametrize(("copies", "kind"), [(2, "last-copy"), (3, "during-rebuild")])
def test_safety_model_flags_a_permit_that_is_granted_while_storage_is_rebuilding(copies: int, kind: str) -> None:
    script = Script(copies)
    script.permit("w-1")
    script.start("w-4")
    script.grant("w-2")
    assert script.unsafe() == {kind, "overlap"}


def test_safety_checker_reports_a_permit_granted_while_another_machine_is_being_replaced() -> None:
    script = Script()
    script.permit("w-1")
    script.permit("cp-1")
    assert script.unsafe() == {"failing-check", "overlap"}


def test_safety_checker_does_not_blame_the_run_for_machines_that_were_removed_without_a_permit() -> None:
    script = Script()
    script.remove("w-1")
    script.remove("w-2")
    assert script.unsafe() == set()


def test_permit_that_removes_two_copies_of_the_same_volume_at_once_is_reported_as_unsafe() -> None:
    script = Script()
    script.pool("w", replicas=2)
    script.permit("w-1", "w-2")
    assert script.unsafe() == {"several-at-once"}


@pytest.mark.parametrize(("age", "kinds"), [(LAG + 14, set()), (LAG + 16, {"failing-check"})])
def test_safety_checker_flags_a_permit_granted_after_the_run_had_time_to_notice_unhealthy_storage(
    age: float, kinds: set[str]
) -> None:
    script = Script()
    script.fail("w-2")
    script.wait(age)
    script.grant("w-1")
    assert script.unsafe() == kinds


@pytest.mark.parametrize(
    ("age", "pod_lost", "kinds"),
    [(35, False, set()), (45, False, {"last-copy", "overlap"}), (45, True, set())],
)
def test_safety_model_flags_a_permit_that_is_still_usable_long_after_another_machine_was_removed(
    age: float, pod_lost: bool, kinds: set[str]
) -> None:
    script = Script()
    permit = script.grant("w-1")
    script.remove("w-2")
    if pod_lost:
        script.history.pod_gaps.append(Interval(script.now + 10, script.now + 20))
    script.wait(age)
    script.remove("w-1", permit=permit)
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("wait", "kinds"), [(0, {"overlap"}), (600, set())])
def test_safety_model_flags_a_permit_that_is_granted_before_the_previous_machines_soak_time_ends(
    wait: float, kinds: set[str]
) -> None:
    script = Script(soak=600)
    script.replace("w-1", "w-4")
    script.wait(wait)
    script.grant("w-2")
    assert script.unsafe() == kinds


@pytest.mark.parametrize(
    ("successor", "kinds"),
    [
        ({}, set()),
        ({"had_node": True, "outdated": True}, set()),
        ({"had_node": True}, {"failing-check"}),
        ({"had_node": True, "outdated": True, "was_ready": True}, {"failing-check", "not-broken"}),
    ],
    ids=["no Node", "never Ready", "up to date", "was Ready"],
)
def test_safety_checker_flags_removing_a_once_ready_new_machine_while_a_health_check_fails(
    successor: dict, kinds: set[str]
) -> None:
    script = Script()
    script.permit("w-1")
    script.create("w-4", **successor)
    script.permit("w-4")
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("age", "kinds"), [(5, {"last-copy"}), (100, {"last-copy", "overlap"})])
def test_safety_model_flags_the_removal_of_a_machine_other_than_the_one_that_has_the_permit(
    age: float, kinds: set[str]
) -> None:
    script = Script()
    script.remove("w-1")
    script.create("w-4")
    script.machine("w-4", owner="old", first_in_line=True)
    permit = script.grant("w-4")
    script.wait(1)
    script.machine("w-4", first_in_line=False)
    script.wait(age)
    script.remove("w-2", permit=permit)
    assert script.unsafe() == kinds


@pytest.mark.parametrize("unmet", [None, "option", "duration", "Node is Ready", "failed before", "other machine"])
def test_safety_model_flags_a_repair_that_skips_a_failing_health_check_without_justification(
    unmet: str | None,
) -> None:
    script = Script(skip_for_repair=unmet != "option")
    if unmet == "failed before":
        script.change(source_broken=True)
        script.wait(300)
    script.fail("w-1")
    if unmet == "Node is Ready":
        script.machine("w-1", not_ready_since=None)
    if unmet == "other machine":
        script.machine("cp-3", available=False)
    script.wait(500 if unmet == "duration" else 600)
    script.permit("w-1")
    assert script.unsafe() - {"not-broken"} == ({"failing-check"} if unmet else set())


@pytest.mark.parametrize("reason", [None, "broken", "upgrade"])
def test_safety_model_flags_an_ordinary_control_plane_permit_while_a_worker_is_missing(
    reason: str | None,
) -> None:
    script = Script()
    script.permit("w-3")
    if reason == "broken":
        script.fail("cp-1")
    script.pool("w", can_create=reason != "upgrade")
    script.wait(600)
    script.grant("cp-1")
    assert script.unsafe() == (set() if reason else {"overlap"})


@pytest.mark.parametrize(("replicas", "kinds"), [(3, {"no-successor"}), (2, set())])
def test_safety_model_flags_a_permit_to_replace_a_worker_that_cannot_be_recreated(
    replicas: int, kinds: set[str]
) -> None:
    script = Script()
    script.pool("w", can_create=False, replicas=replicas)
    script.wait(60)
    script.grant("w-1")
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("delay", "kind"), [(0.5, "spec-race"), (200, "other-spec")])
def test_safety_checker_reports_a_violation_if_a_permit_is_used_after_the_pools_spec_has_changed(
    delay: float, kind: str
) -> None:
    script = Script(admission_lag=1)
    permit = script.grant("w-1")
    script.wait(delay)
    script.pool("w", spec="B")
    script.remove("w-1", permit=permit)
    assert script.unsafe() == {kind}


@pytest.mark.parametrize(("age", "kinds"), [(30, set()), (50, {"halted"})])
def test_safety_checker_flags_a_machine_removal_that_starts_well_after_the_run_was_suspended(
    age: float, kinds: set[str]
) -> None:
    script = Script()
    permit = script.grant("w-1")
    script.history.halts.append(Interval(script.now + 1))
    script.wait(age)
    script.remove("w-1", permit=permit)
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("budget", "kinds"), [(2, {"overlap"}), (3, set())])
def test_budget_is_the_number_of_replacements_that_may_be_open(budget: int, kinds: set[str]) -> None:
    script = Script(soak=6000, budget=budget)
    script.replace("w-1", "w-4")
    script.replace("w-2", "w-5")
    script.grant("w-3")
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("members", "kinds"), [(3, {"etcd-overlap"}), (5, set())])
def test_open_control_plane_replacements_never_exceed_what_etcd_tolerates(members: int, kinds: set[str]) -> None:
    script = Script(soak=6000, budget=3)
    script.pool("cp", replicas=members)
    script.replace("cp-1", "cp-4")
    script.grant("cp-2")
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("repair", "kinds"), [(False, {"outside-window"}), (True, set())])
def test_broken_machine_gets_a_permit_outside_the_windows_only_in_a_repair_run(repair: bool, kinds: set[str]) -> None:
    script = Script(closed=(0, 9000))
    script.history.runs[-1].repair = repair
    script.fail("w-3")
    script.wait(600)
    script.grant("w-3")
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("age", "kinds"), [(LAG + 44, set()), (LAG + 46, {"failing-check"})])
def test_grant_that_is_stored_late_is_judged_by_what_the_run_could_know_when_it_sent_it(age: float, kinds) -> None:
    script = Script()
    script.fail("w-2")
    script.wait(age)
    script.history.grants[-1] = replace(script.grant("w-1"), delay=30)
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("age", "kinds"), [(65, set()), (75, {"last-copy", "overlap"})])
def test_delayed_requests_add_their_time_to_a_revocation_once(age: float, kinds: set[str]) -> None:
    script = Script()
    permit = script.grant("w-1")
    script.remove("w-2")
    script.history.delays += [Interval(script.now + 10, script.now + 30), Interval(script.now + 20, script.now + 40)]
    script.wait(age)
    script.remove("w-1", permit=permit)
    assert script.unsafe() == kinds


@pytest.mark.parametrize(("delay", "kinds"), [(30, set()), (10, {"other-spec"})])
def test_late_removal_is_judged_by_the_spec_at_its_admission(delay: float, kinds: set[str]) -> None:
    script = Script()
    permit = script.grant("w-1")
    script.wait(60)
    script.pool("w", spec="B")
    script.wait(20)
    script.remove("w-1", permit=permit)
    script.history.departures[-1] = replace(script.history.departures[-1], delay=delay)
    assert script.unsafe() == kinds
