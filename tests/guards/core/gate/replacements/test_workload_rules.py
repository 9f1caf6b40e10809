"""What the gate decides from baselines and comparisons, one poll at a time."""

import re
from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.advice.reports.gate_summary import hidden_workload_findings
from guards.core.gate.conditions.workloads import (
    baseline_waits,
    find_broken_workloads,
    is_baseline_unreadable,
    needs_baseline,
    workload_waits,
)
from guards.core.gate.machines.removals import Loss
from guards.core.gate.plan import PoolGatePlan
from guards.core.gate.queries import workload_queries
from guards.core.gate.replacements.baselines import (
    build_comparison,
    comparison_waits,
    find_baseline,
    find_stored_baseline,
    with_baseline,
)
from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.gate.replacements.records import (
    completion_waits,
    needs_run_to_complete,
    open_replacements,
    other_replacements,
)
from guards.core.gate.replacements.rollout_machines import REVERT_COMMIT_REMEDY
from guards.core.notifications.active_run import wait_step_alarms
from guards.core.observations import WorkflowState
from guards.core.poll import Poll
from guards.core.replacements import Departure
from guards.core.rollout.rules.waiting import with_waits
from guards.core.rollout.standby import with_wait_state
from guards.core.rollout.tracking.pools import create_pinned_pool
from guards.core.run_state import Preparation
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.core.workloads import (
    CONTROL_PLANE_COMPONENTS,
    BaselineComparison,
    BaselineReading,
    ClusterBaseline,
    ComparisonReading,
    Regression,
    Workload,
    WorkloadBaseline,
    WorkloadReadings,
)
from guards.parameters import Scope
from guards.shared.messages.remedies import Risk, safe_remedy
from tests.support.core.builders import NOON, after, with_state
from tests.support.gate.builders import opened, removal
from tests.support.gate.polls import (
    SOAK,
    cases,
    machine_of,
    make_poll,
    permit,
    pool_of,
    record,
    with_gate,
    with_machine,
    with_snapshot,
)
from tests.support.hooks.polls import hooks

BASELINE = WorkloadBaseline(
    node_name="node-w-0", read_at=NOON, workloads=(Workload(kind="Deployment", namespace="a", name="web"),)
)
LATER = replace(BASELINE, read_at=after(1))
RECORD = record("w", "w-3", workload_baseline=BASELINE, available_at=after(-900))
UNUSED = opened("w-1", pool_key="workers/w", workload_baseline=BASELINE)
WEB = Regression("a/web", "web is down", "node-w-1", (safe_remedy("inspect web"), safe_remedy("free its claim")))


def reading(age: float = 0, lasted: float = 30, **changes) -> ComparisonReading:
    return ComparisonReading(read_at=after(-age), same_result_since=after(-age - lasted), **changes)


FAILING = reading(regressions=(WEB,))


def compared(answer: ComparisonReading | None = None, **facts) -> Poll:
    """Return a poll at which w-3 has replaced w-0, with this answer to their comparison."""
    poll = make_poll(**{"w": "old old new", "records": [RECORD], "preconditions": "workloads"} | facts)
    answers = {BaselineComparison(BASELINE, "node-w-3", RECORD.available_at): answer} if answer else {}
    return with_snapshot(poll, workload_readings=WorkloadReadings(comparisons=answers))


def with_read(poll: Poll, age: float = 0, **changes) -> Poll:
    """Return the poll with a read of the baseline of w-1."""
    baselines = {"node-w-1": BaselineReading(read_at=after(-age), **changes or {"baseline": LATER})}
    return with_snapshot(poll, workload_readings=replace(poll.snapshot.workload_readings, baselines=baselines))


def waits_before(poll: Poll, name: str, loss: Loss = Loss.HEALTHY) -> list[Wait]:
    machine = machine_of(poll, name)
    return list(workload_waits(poll, pool_of(poll, machine.pool), removal(machine, loss=loss)))


STREAKS = {
    "first read": (None, reading(), False),
    "keeps passing": (reading(50), reading(), True),
    "passes after a gap": (reading(51), reading(), False),
    "recovers": (reading(5, error="401"), reading(), False),
    "fails after a gap": (reading(51, error="401"), FAILING, True),
}


@pytest.mark.parametrize(("before", "latest", "continues"), **cases(STREAKS))
def test_reading_continues_the_one_before(before, latest, continues):
    assert latest.merge_with_previous(before) == (
        replace(latest, same_result_since=before.same_result_since) if continues else latest
    )


ANSWERS = {
    "none yet": (None, ROUTINE_WAIT_KEY, False),
    "not stable": (reading(lasted=29), ROUTINE_WAIT_KEY, False),
    "outdated": (reading(51), "w-0", False),
    "failing": (reading(lasted=1799, regressions=(WEB,)), "w-0", False),
    "stuck": (reading(lasted=1800, error="401"), "w-0", True),
}


@pytest.mark.parametrize(("answer", "key", "urgent"), **cases(ANSWERS))
def test_next_machine_waits_for_the_comparison(answer, key, urgent):
    (wait,) = waits_before(compared(answer), "w-1")
    assert (wait.rule, wait.key, wait.urgent) == ("workload", key, urgent)
    assert "node-w-0" in wait.awaited_description


COMPLETE = {
    "stable": (reading(50), {}),
    "turned off": (FAILING, {"preconditions": ""}),
    "nothing ran there": (None, {"records": [replace(RECORD, workload_baseline=replace(BASELINE, workloads=()))]}),
    "no baseline": (None, {"records": [replace(RECORD, workload_baseline=None)]}),
}


@pytest.mark.parametrize(("answer", "facts"), **cases(COMPLETE))
def test_replacement_closes(answer, facts):
    assert open_replacements(compared(answer, **facts)) == ()


@pytest.mark.parametrize(("facts", "checked"), [({}, True), ({"canary": SOAK.replace("10m", "1h")}, False)])
def test_replacement_is_marked_once_only_its_workloads_are_missing(facts, checked):
    poll = compared(FAILING, **facts)
    (replacement,) = open_replacements(poll)
    assert (replacement.has_passed_checks, replacement.available_at) == (checked, RECORD.available_at)
    assert needs_run_to_complete(poll, replacement)


def test_replacement_counts_again_once_its_successor_has_a_permit():
    (replacement,) = open_replacements(compared(FAILING, w="new new old", permits=[permit("w-old", 0)]))
    assert (replacement.has_passed_checks, replacement.available_at, replacement.workload_baseline) == (
        True,
        None,
        BASELINE,
    )
    assert "removing w-3" in replacement.wait_message


@pytest.mark.parametrize(
    "changes",
    [
        {"is_scale_down": True},
        {"departures_awaiting_hooks": (Departure("w-0"),)},
        {"successor_name": ""},
        {"available_at": None},
    ],
)
def test_comparison_needs_an_available_successor_and_its_hooks(changes):
    assert build_comparison(compared(), replace(RECORD, **changes)) is None


def test_regressions_get_one_inspection_every_fix_and_the_ways_to_accept_them():
    other = Regression("a/db", "db is down", remedies=(safe_remedy("inspect db"), safe_remedy("free another claim")))
    poll = compared(reading(regressions=(WEB, other)))
    (wait,) = comparison_waits(poll, RECORD)
    *fixes, accept, waive = wait.remedies
    assert wait.reason.endswith("web is down; db is down")
    assert fixes == [*WEB.remedies, other.remedies[1], REVERT_COMMIT_REMEDY]
    assert accept.command == f"{commands.close_replacement(poll, RECORD)} --workloads"
    assert "workload/a/web" in waive.first[0].text
    assert waive.actions == (commands.cli(poll, "stop"), commands.submit(poll))
    assert accept.loss is waive.loss is Risk.SAFEGUARDS


def test_the_advice_to_revert_keeps_a_control_plane_that_an_older_etcd_could_not_join():
    poll = compared(reading(regressions=(WEB,)))
    upgraded = tuple(replace(machine, talos_version="v1.14.0") for machine in poll.snapshot.machines)
    (wait,) = comparison_waits(with_snapshot(poll, machines=upgraded), RECORD)
    (advice,) = (remedy.text for remedy in wait.remedies if "revert" in remedy.text)
    assert "on Talos v1.14 or newer" in advice


def test_failed_comparison_shows_its_error_and_offers_to_connect():
    poll = compared(reading(error="401"))
    (wait,) = comparison_waits(poll, RECORD)
    assert "cannot be compared" in wait.reason
    assert (wait.detail, wait.remedies[0].command) == ("401", commands.cli(poll, "connect"))


@pytest.mark.parametrize(("pool", "offers_revert"), [("cp", True), ("w", False)])
def test_only_a_new_control_plane_machine_can_be_why_the_cluster_cannot_be_read(pool, offers_revert):
    replacement = replace(RECORD, pool_key=record(pool).pool_key)
    poll = compared(reading(error="refused"))
    (wait,) = comparison_waits(poll, replacement)
    assert (REVERT_COMMIT_REMEDY in wait.remedies) is offers_revert


def test_broken_workloads_name_their_pool_even_after_a_record_without_a_baseline():
    poll = compared(FAILING, cp="new new", records=[record("cp"), RECORD])
    assert find_broken_workloads(poll)["w-3"].pool == "MachineDeployment w"


def test_neither_a_repair_nor_the_successor_itself_is_held():
    assert waits_before(compared(FAILING, w="broken old new"), "w-1", Loss.BROKEN) == []
    assert waits_before(compared(FAILING), "w-3") == []


EARLIER = {
    "not compared yet": ({}, {}, ["w-0", ROUTINE_WAIT_KEY]),
    "without a successor": ({"cp": "new new"}, {"successor_name": ""}, ["w-0"]),
    "unavailable": ({"cp": "new new rebooting"}, {}, ["w-0"]),
    "in its hooks": (hooks("control-plane"), {"departures_awaiting_hooks": (Departure("cp-0"),)}, ["w-0"]),
}


@pytest.mark.parametrize(("facts", "changes", "keys"), **cases(EARLIER))
def test_earlier_replacement_does_not_hide_a_failing_one(facts, changes, keys):
    earlier = replace(record("cp", "cp-3", workload_baseline=LATER, available_at=after(-900)), **changes)
    assert [wait.key for wait in waits_before(compared(FAILING, records=[earlier, RECORD], **facts), "w-1")] == keys


@pytest.mark.parametrize(("lasted", "rules"), [(1799, ["workload"]), (1800, ["cycle", "workload"])])
def test_stuck_workload_that_may_need_a_stranded_worker_is_a_cycle(lasted, rules):
    poll = compared(reading(lasted=lasted, regressions=(WEB,)), cp="old+v1.34 old+v1.34 new", x="old old")
    waits = waits_before(poll, "cp-1")
    assert [wait.rule for wait in waits] == rules
    assert all(wait.urgent and wait.remedies and wait.key == "cp-1" for wait in waits[:-1])


@pytest.mark.parametrize(("name", "age", "expected"), [("w-1", 50, LATER), ("w-1", 51, None), ("w-2", 0, None)])
def test_only_a_fresh_read_of_its_own_node_is_a_baseline(name, age, expected):
    assert find_baseline(with_read(compared(), age), name) == expected


@pytest.mark.parametrize(("deleting_since", "was_cordoned"), [(None, True), (NOON, False)])
def test_cordon_of_cluster_apis_drain_excuses_no_successor(deleting_since, was_cordoned):
    poll = with_read(compared(), baseline=replace(LATER, was_cordoned=True))
    assert find_baseline(with_machine(poll, "w-1", deleting_since=deleting_since), "w-1").was_cordoned is was_cordoned


def test_baseline_from_before_the_permit_or_the_hooks_outranks_a_later_read():
    permitted = compared(records=[UNUSED], permits=[permit("w-old", 1)])
    prepared = compared(
        run_state={"preparations": {"w-1": Preparation(1, "drain", NOON, NOON, workload_baseline=BASELINE)}}
    )
    assert find_baseline(with_read(permitted), "w-1") == find_baseline(with_read(prepared), "w-1") == BASELINE
    assert find_stored_baseline(compared(), "w-0") is None


RECORDS = {
    "permitted": ({"removal_started_at": None}, True, LATER),
    "has one": ({"removal_started_at": None, "workload_baseline": BASELINE}, False, BASELINE),
    "picked in place of another": ({"removed_machine_name": "w-1"}, False, LATER),
    "left earlier": ({"removed_machine_name": "w-1"}, True, None),
    "named after its successor": ({"removed_machine_name": ""}, False, None),
}


@pytest.mark.parametrize(("changes", "is_stored", "expected"), **cases(RECORDS))
def test_record_gets_only_the_baseline_of_its_first_machine(changes, is_stored, expected):
    replacement = replace(record("w", **changes), name="w-1")
    poll = with_read(compared(records=[replacement] if is_stored else []))
    assert with_baseline(poll, replacement).workload_baseline == expected


@pytest.mark.parametrize(("name", "expected"), [("w-1", True), ("w-2", False), ("w-3", False)])
def test_only_a_healthy_machine_that_is_no_successor_needs_a_baseline(name, expected):
    poll = compared(w="old old+broken new")
    assert needs_baseline(poll, removal(), machine_of(poll, name)) is expected


def test_each_machine_waits_for_its_baseline():
    poll = with_read(compared(), error="401")
    both = removal(machine_of(poll, "w-1"), machine_of(poll, "w-2"))
    failed, pending = baseline_waits(poll, both)
    assert (failed.key, failed.detail, failed.remedies[0].command) == ("w-1", "401", commands.cli(poll, "connect"))
    assert (is_baseline_unreadable(failed), is_baseline_unreadable(pending)) == (True, False)
    assert (failed.is_failed_read, pending.is_failed_read) == (True, False)
    assert list(baseline_waits(with_read(poll), both)) == [pending]


QUERIES = {
    "may go now": (reading(), {}, True),
    "waits for the comparison": (None, {}, True),
    "the comparison fails": (FAILING, {}, False),
    "the budget is used": (reading(), {"w": "old new+rebooting new"}, False),
    "a soak ends soon": (reading(), {"canary": SOAK.replace("10m", "20m")}, True),
    "a soak ends later": (reading(), {"canary": SOAK.replace("10m", "21m")}, False),
}


@pytest.mark.parametrize(("answer", "facts", "is_read"), **cases(QUERIES))
def test_baseline_is_read_only_shortly_before_the_permit(answer, facts, is_read):
    queries = workload_queries(with_read(compared(answer, **facts)))
    assert ("node-w-1" in queries.baseline_node_names) is is_read
    assert queries.comparisons == (BaselineComparison(BASELINE, "node-w-3", RECORD.available_at),)


def test_baselines_of_two_rivals_are_read_and_a_kept_one_is_not():
    run_state = {"preparations": {"w-1": Preparation(1, "drain", NOON, NOON, workload_baseline=BASELINE)}}
    poll = compared(
        w="old old old old", w_pool={"replicas": 4, "deletion_order": "Oldest"}, records=[], run_state=run_state
    )
    for number in range(1, 5):
        poll = with_machine(poll, f"w-{number}", created_at=after(number - 300 * 86400))
    assert workload_queries(poll).baseline_node_names == ("node-w-2", "node-w-3")


def test_baseline_of_a_permit_that_has_lapsed_is_not_kept():
    assert find_stored_baseline(compared(records=[UNUSED, RECORD]), "w-1") is None


@pytest.mark.parametrize(("stuck_after", "urgent"), [("11m", True), ("12m", False)])
def test_successor_that_went_down_after_its_checks_holds_the_next_machine(stuck_after, urgent):
    poll = compared(w="old old broken", records=[replace(RECORD, has_passed_checks=True)], stuck_after=stuck_after)
    (wait,) = waits_before(poll, "w-1")
    assert (wait.key, wait.urgent, wait.awaited_description) == ("w-0", urgent, "the workloads of w-0")
    assert wait.remedies[-1].command.endswith("--workloads")


def released(poll, *names, is_automatic=False):
    """Return the poll of a run for the present specs, in which a commit has outdated these machines during a fault."""
    gate = poll.snapshot.gate
    old_names = tuple(machine.name for machine in poll.snapshot.machines if machine.name not in names)
    baseline = ClusterBaseline(read_at=after(-7200), has_begun=True, old_names=old_names, released_names=names)
    pins = {
        pool.uid: replace(create_pinned_pool(pool), template_fingerprint=pool.template_fingerprint)
        for pool in poll.snapshot.pools
    }
    run_state = replace(poll.run_state, pinned_pools=pins, workflow=WorkflowState(is_automatic=is_automatic))
    gate = replace(gate, records=replace(gate.records, cluster_baseline=baseline))
    return with_gate(replace(poll, run_state=run_state), gate)


AGAIN = {
    "with the broken pod": (["w-1"], "w-1", False, False),
    "in an automatic run": (["w-1"], "w-1", True, True),
    "from before the rollout": ([], "w-1", False, True),
    "while an up-to-date successor is to blame": (["w-2"], "w-2", False, True),
}


@pytest.mark.parametrize(("names", "name", "is_automatic", "is_held"), **cases(AGAIN))
def test_machine_goes_again_past_a_failing_comparison(names, name, is_automatic, is_held):
    assert bool(waits_before(released(compared(FAILING), *names, is_automatic=is_automatic), name)) is is_held


def test_machine_that_goes_again_still_waits_for_a_replacement_that_it_cannot_cure():
    later = replace(record("cp", "cp-3", workload_baseline=LATER, available_at=after(-900)), opened_at=after(-1000))
    poll = released(compared(FAILING, records=[RECORD, later]), "w-1")
    assert [wait.key for wait in waits_before(poll, "w-1")] == [ROUTINE_WAIT_KEY]


def test_replacement_that_waits_only_for_workloads_holds_nothing_for_its_data():
    poll = compared(FAILING)
    assert other_replacements(poll, [machine_of(poll, "w-1")]) == []


def test_workloads_are_not_awaited_before_the_successor_is_available():
    assert list(completion_waits(compared(), replace(RECORD, available_at=None))) == []


def test_record_keeps_its_baseline_when_its_machine_leaves():
    (replacement,) = open_replacements(with_machine(compared(records=[UNUSED]), "w-1", deleting_since=NOON))
    assert (replacement.removed_machine_name, replacement.workload_baseline) == ("w-1", BASELINE)


def test_held_removal_does_not_keep_the_baseline_of_an_allowed_one_from_being_read(monkeypatch):
    poll = compared(records=[])
    held, allowed = removal(machine_of(poll, "w-1")), removal(machine_of(poll, "w-2"))
    turn = PoolGatePlan(pool_of(poll, "w"), (held, allowed), (allowed,), None)
    monkeypatch.setattr("guards.core.gate.queries.plan", lambda _: (turn,))
    assert workload_queries(poll).baseline_node_names == ("node-w-2",)


@pytest.mark.parametrize("workers", ["old old+off new", "old old+deleting new"])
def test_stall_alarm_is_raised_and_names_a_broken_workload_during_another_hold(workers):
    poll = compared(reading(lasted=86_400, regressions=(WEB,)), w=workers)
    poll = with_wait_state(with_state(poll, held_since=NOON - timedelta(days=1)), Scope.WORKERS)
    assert poll.run_state.waiting.waits == ()
    (alarm,) = [alarm for alarm in wait_step_alarms(poll) if alarm.text.startswith("Held since")]
    assert WEB.text in alarm.text
    assert REVERT_COMMIT_REMEDY.text in alarm.text


def test_workload_that_a_wait_names_is_not_reported_twice():
    assert list(hidden_workload_findings(compared(FAILING))) == []


def printed_waivers(*names):
    regressions = tuple(Regression(name, "broken") for name in names)
    (wait,) = with_waits(compared(reading(regressions=regressions)), Scope.WORKERS).run_state.waiting.waits
    return re.findall(r"workload/[^\s,]+", str(wait.finding))


def test_waiver_covers_every_workload_of_the_hold():
    names = ["label/disk", *(f"shop/{name}" for name in "abcdef")]
    assert printed_waivers(*names) == [f"workload/{name}" for name in names]


@pytest.mark.parametrize(("count", "ending"), [(5, "broken 4"), (7, "broken 4; and 2 more")])
def test_wait_describes_five_workloads_and_counts_the_others(count, ending):
    regressions = tuple(Regression(f"shop/{number}", f"broken {number}") for number in range(count))
    (wait,) = with_waits(compared(reading(regressions=regressions)), Scope.WORKERS).run_state.waiting.waits
    assert wait.reason.endswith(ending)


@pytest.mark.parametrize("name", ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "etcd"])
def test_no_waiver_is_printed_if_a_component_of_the_control_plane_is_broken(name):
    assert printed_waivers("shop/web", f"kube-system/{name}") == []


def test_control_plane_baseline_of_an_earlier_release_gains_the_components_once():
    earlier = record("cp", workload_baseline=BASELINE)
    poll = compared(records=[earlier])
    migrated = with_baseline(poll, earlier)
    *added, kept = migrated.workload_baseline.workloads
    assert ([workload.name for workload in added], (kept,)) == (list(CONTROL_PLANE_COMPONENTS), BASELINE.workloads)
    assert with_baseline(poll, migrated) == migrated


def test_baseline_that_stands_in_for_an_unread_one_has_whole_seconds_like_a_stored_one():
    begun = replace(record("cp"), opened_at=after(-0.5))
    assert with_baseline(compared(), begun).workload_baseline.read_at == after(-1)
