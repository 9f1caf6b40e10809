"""Which causes a notice of the backstop names, and why it says that no run is active."""

from dataclasses import replace

import pytest

from guards.core.lease_state import LeaseState
from guards.core.notifications.backstop.notices import (
    UnfinishedRun,
    end_of_run_notice,
    stalled_run_notice,
    waiting_work_notice,
)
from guards.core.request_record import HELD_TOPIC, Ending, RequestRecord
from guards.core.requests.reminders import is_notice_due, with_delivery
from guards.core.stops.beginning import with_stop
from guards.shared.values import Ready
from tests.support.core.builders import NOON, after, down
from tests.support.core.requests import polled, recorded, seen

STUCK_AFTER = 600
HOLD = {"capi-rollout/hold": ""}


def seen_with(*machines):
    state = seen()
    names = {each.name for each in machines}
    others = [each for each in state.machines if each.name not in names]
    return replace(state, machines=(*machines, *others))


def causes_of(state, **parameters):
    return end_of_run_notice(polled(state, stuckAfter=f"{STUCK_AFTER}s", **parameters), LeaseState()).causes


def machine_causes_of(state):
    return [cause for cause in causes_of(state) if not cause.startswith("refused")]


def new_worker(age, node_ready_status):
    return down("w-1", created_at=after(-age), ready_since=after(-age), node_ready_status=node_ready_status)


@pytest.mark.parametrize(
    ("worker", "causes"),
    [
        (new_worker(STUCK_AFTER - 1, Ready.TRUE), []),
        (new_worker(STUCK_AFTER, Ready.TRUE), ["down w-1"]),
        (new_worker(STUCK_AFTER - 1, Ready.FALSE), ["down w-1"]),
        (down("w-1", ready_since=after(-1)), []),
    ],
)
def test_a_machine_that_starts_or_has_just_failed_has_its_usual_time(worker, causes):
    assert machine_causes_of(seen_with(worker)) == causes


def test_the_control_plane_is_named_before_the_workers():
    assert machine_causes_of(seen_with(down("w-1"), down("cp-2"))) == ["down cp-2", "down w-1"]


@pytest.mark.parametrize(("age", "causes"), [(STUCK_AFTER - 1, ()), (STUCK_AFTER, ("unreachable",))])
def test_a_lost_connection_counts_from_the_clusters_condition(age, causes):
    state = seen(remote_connection_status=Ready.FALSE, remote_connection_since=after(-age))
    run = UnfinishedRun("active", "active", False, False, after(-9000))
    assert stalled_run_notice(polled(state, stuckAfter=f"{STUCK_AFTER}s"), [run], LeaseState()).causes == causes


def test_a_stalled_run_is_named_first_and_then_the_machines_that_are_down():
    run = UnfinishedRun("active", "active", False, False, after(-9000))
    stalled, machines = stalled_run_notice(polled(seen_with(down("w-1"), down("w-2"))), [run], LeaseState()).findings
    assert (stalled.rule, machines.brief.text) == ("stalled-run", "Machines w-1, w-2 are unavailable")


@pytest.mark.parametrize("names", ["w-1", "w-1 w-2 w-3", "cp-1", "cp-1 w-1 w-2 w-3"])
@pytest.mark.parametrize("budget", ["1", "2"])
def test_each_machine_that_is_down_is_named_by_one_finding(names, budget):
    poll = polled(seen_with(*map(down, names.split())), enforce=True, maxConcurrentUnavailable=budget)
    findings = waiting_work_notice(poll, recorded(Ending.FAILED), LeaseState()).findings
    for name in names.split():
        assert len([finding for finding in findings if name in finding.text]) == 1, findings


def test_a_refusal_of_a_healthy_cluster_is_a_cause():
    assert causes_of(seen(rollout_annotations=HOLD)) == ("refused hold",)
    assert causes_of(seen(deleting=True)) == ("refused deleting",)


@pytest.mark.parametrize("repair", [{"repair": "true"}, {"repairMachines": "w-1"}])
def test_the_run_after_a_repair_is_judged_as_an_ordinary_one(repair):
    assert causes_of(seen(), **repair) == ()


@pytest.mark.parametrize(
    ("cause", "opening"),
    [("refused hold", "a run could start again"), ("down w-1", "all machines are available again")],
)
def test_a_recovery_says_what_is_over(cause, opening):
    record = replace(recorded(), notified_at_by_topic={f"{HELD_TOPIC} {cause}": NOON})
    assert waiting_work_notice(polled(), record, LeaseState()).findings[0].text.startswith(opening)


@pytest.mark.parametrize(
    ("state", "record", "awaits_turn"),
    [
        (seen(), replace(recorded(Ending.FAILED), request=None), True),
        (seen(template="b"), recorded(Ending.FULL), True),
        (seen(), recorded(Ending.CHANGED), True),
        (seen(), recorded(Ending.FULL), False),
        (seen(), with_stop(RequestRecord(), NOON), False),
    ],
)
def test_without_a_trigger_only_a_new_change_waits_for_the_clusters_turn(state, record, awaits_turn):
    notice = waiting_work_notice(polled(state, enforce=True), record, LeaseState(), has_trigger=False)
    assert notice.findings[0].text.startswith("a change waits for this cluster's turn") is awaits_turn


@pytest.mark.parametrize(("template", "is_news"), [("a", False), ("b", True)])
def test_a_commit_after_a_stop_is_news(template, is_news):
    record = with_stop(recorded(), NOON)
    record = with_delivery(record, waiting_work_notice(polled(seen()), record, LeaseState()), NOON)
    notice = waiting_work_notice(polled(seen(template=template)), record, LeaseState())
    assert is_notice_due(notice, record, NOON) is is_news
