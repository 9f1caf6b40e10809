from dataclasses import replace

import pytest

from guards.core.request_record import Ending, Origin, RequestRecord
from guards.core.requests.admission import (
    decline_unrequested_run,
    record_admitted_run,
    record_declined_run,
    refuse_outdated_continuation,
    refuse_run_from_before_stop,
)
from guards.core.requests.continuation import next_run_name
from guards.core.stops.beginning import with_stop
from guards.core.wording import commands
from guards.parameters import Scope
from tests.support.core.builders import CP, NOON, WORKERS, after, parameters
from tests.support.core.requests import last_run, polled, recorded, seen, submission
from tests.support.gate.polls import OLD, make_poll

EVENT = submission(Origin.TRIGGER, "event")
NONE, OLDER = RequestRecord(), replace(recorded(), handled_generation=1)


def verdict(state=None, record=OLDER, run=EVENT, last=None, **changes):
    result = decline_unrequested_run(
        polled(state, **{"tcpGeneration": "2", "maxRemediations": "1"} | changes), record, run, last
    )
    return result and (result.findings[0].rule if result.exit else result.decision)


CASES = {
    "a new generation": ({}, None),
    "a new generation with only workers outdated": ({"state": seen("w-1")}, None),
    "a known generation": ({"record": recorded()}, "superseded"),
    "its own second preflight": ({"record": recorded(submission=EVENT)}, None),
    "a person": ({"record": recorded(), "run": submission(name="new")}, None),
    "an earlier run of its name": ({"last": last_run(workflow="event")}, "superseded"),
    "its own result": ({"last": last_run(run="event", workflow="event")}, None),
    "a finished run of the generation": ({"last": last_run(0)}, "superseded"),
    "a finished run of another": ({"last": last_run(0, generation=1)}, None),
    "a finished repair": (
        {"last": last_run(0), "record": replace(recorded(is_repair=True), handled_generation=1)},
        None,
    ),
    "only a repair": (
        {"last": last_run(0), "record": replace(recorded(is_repair=True), handled_generation=0)},
        "superseded",
    ),
    "a run without a result": ({"last": last_run()}, None),
    "a run that yielded to it": ({"last": last_run(0, age=-1)}, None),
    "a stop after the commit": ({"record": replace(OLDER, stopped_at=after(-60))}, "stopped"),
    "a stop before the commit": ({"record": replace(OLDER, stopped_at=after(-7200))}, None),
    "a stop in the queue": ({"record": replace(OLDER, stopped_at=after(1)), "state": seen(age=None)}, "stopped"),
    "an old commit": ({"state": seen(age=7 * 86400)}, "not-requested"),
    "a restore": ({"record": replace(OLDER, control_plane_uid="other")}, "not-requested"),
    "a move": ({"record": NONE, "state": seen(generation=1), "tcpGeneration": "1"}, "not-requested"),
    "no record": ({"record": NONE}, None),
    "no record and no time": ({"record": NONE, "state": seen(age=None)}, "not-requested"),
    "no record and only workers": ({"record": NONE, "state": seen("w-1")}, "not-requested"),
    "no record and no work": ({"record": NONE, "state": seen("")}, None),
    "a new cluster": ({"record": NONE, "state": seen("w-1", control_plane_initialized=False)}, None),
    "a run that only watches": ({"record": NONE, "state": seen("w-1"), "maxRemediations": "0"}, None),
}


@pytest.mark.parametrize("case", CASES)
def test_which_events_are_declined(case):
    situation, expected = CASES[case]
    assert verdict(**situation) == expected


def test_the_backstops_run_needs_the_state_for_which_it_was_created():
    run = submission(Origin.BACKSTOP, next_run_name(seen(), recorded(), parameters()))
    assert verdict(seen(), recorded(), run) is None
    for state in (seen(template="b"), seen(generation=3), seen(uid="restored")):
        assert verdict(state, recorded(), run) == "superseded"
    for record in (recorded(Ending.STOPPED), recorded(submission=EVENT)):
        assert verdict(seen(), record, run) == "superseded"


@pytest.mark.parametrize("scope", Scope)
@pytest.mark.parametrize(("changed", "state"), [(CP, seen(generation=3)), (WORKERS, seen(template="b"))])
def test_a_commit_in_its_scope_overtakes_only_the_backstops_run(scope, changed, state):
    poll, record = polled(state, workflowUid="earlier"), recorded(None, Origin.BACKSTOP, scope)
    assert bool(refuse_outdated_continuation(poll, record)) == (scope in (Scope.ALL, changed))
    assert not refuse_outdated_continuation(poll, recorded(None, Origin.PERSON, scope))
    assert not refuse_outdated_continuation(polled(state, workflowUid="other"), record)


def test_a_declined_event_is_used_up_and_leaves_its_work_to_a_person():
    poll = polled(tcpGeneration="2")
    assert record_declined_run(poll, OLDER, EVENT) == recorded(Ending.FAILED)
    assert record_declined_run(poll, with_stop(OLDER, NOON), EVENT) == with_stop(recorded(), NOON)
    assert record_declined_run(poll, recorded(), EVENT) == recorded()
    assert record_declined_run(polled(seen(""), tcpGeneration="2"), OLDER, EVENT) == recorded()
    assert record_declined_run(poll, OLDER, submission(Origin.BACKSTOP)) == OLDER


@pytest.mark.parametrize(
    ("arguments", "generation"),
    [
        ({}, 2), ({"scope": CP}, 2), ({"tcpGeneration": "99"}, 2), ({"tcpGeneration": "1"}, 1),
        ({"scope": WORKERS}, 1), ({"repair": "true"}, 1), ({"repairMachines": "w-1"}, 1),
    ],
)  # fmt: skip
def test_which_generation_a_run_uses_up(arguments, generation):
    assert record_admitted_run(polled(**arguments), OLDER, submission(name="new")).handled_generation == generation


def test_a_second_preflight_lifts_no_stop():
    assert record_admitted_run(polled(), recorded(Ending.STOPPED), submission()) == recorded(Ending.STOPPED)


def test_the_backstops_run_inherits_the_scope_and_the_count_of_fruitless_runs():
    record = recorded(origin=Origin.BACKSTOP)
    request = record_admitted_run(polled(scope=CP), record, submission(Origin.BACKSTOP, "new")).request
    assert (request.requested_scope, request.no_progress_run_count) == (Scope.ALL, 1)


def test_a_run_or_a_stop_in_the_same_second_does_not_decline_the_event():
    assert verdict(last=last_run(0, age=0)) is None
    assert verdict(record=replace(OLDER, stopped_at=after(-3600))) is None


def test_a_run_of_another_control_plane_covers_no_generation():
    assert verdict(record=NONE, last=replace(last_run(0), pool_generations={}), tcpGeneration="1") is None


def test_a_refusal_offers_a_run():
    poll = polled(tcpGeneration="2", maxRemediations="1")
    result = decline_unrequested_run(poll, replace(OLDER, stopped_at=after(-60)), EVENT, None)
    (remedy,) = result.findings[0].remedies
    assert result.decision == result.label == "refused"
    assert (remedy.text, remedy.run) == ("start a run if you want the rollout", commands.submit(poll))


@pytest.mark.parametrize(("name", "started"), [("created", ""), ("other", "created")])
def test_a_declined_run_of_the_backstop_makes_way_for_the_next(name, started):
    record = replace(OLDER, pending_run_name="created")
    assert record_declined_run(polled(), record, submission(Origin.BACKSTOP, name)).pending_run_name == started


def test_a_declined_event_leaves_a_run_of_the_workers_and_later_generations():
    assert record_declined_run(polled(seen("w-1", generation=3), tcpGeneration="2"), OLDER, EVENT) == recorded()


@pytest.mark.parametrize(
    ("origin", "initialized", "ending"),
    [(Origin.TRIGGER, False, Ending.STOPPED), (Origin.TRIGGER, True, None), (Origin.PERSON, False, None)],
)
def test_an_event_lifts_no_stop_of_a_cluster_without_a_status(origin, initialized, ending):
    poll = polled(seen(generation=3, control_plane_initialized=initialized), tcpGeneration="2")
    record = record_admitted_run(poll, replace(OLDER, run_ending=Ending.STOPPED), submission(origin, "new"))
    assert (record.run_ending, record.handled_generation) == (ending, 2)


def test_a_persons_request_is_recorded_and_the_backstop_never_widens_it():
    record = record_admitted_run(polled(scope=CP), NONE, submission())
    assert record == recorded(None, scope=CP, changes_control_plane=True)
    assert (
        record_admitted_run(polled(scope=CP), record, submission(Origin.BACKSTOP, "new")).request.requested_scope is CP
    )


@pytest.mark.parametrize(("created", "is_declined"), [(-3600, True), (-3599, False)])
def test_stop_declines_only_a_run_that_was_created_before_it(created, is_declined):
    stopped = replace(OLDER, stopped_at=after(-3600))
    assert bool(verdict(record=stopped, run=replace(EVENT, created_at=after(created)))) is is_declined


@pytest.mark.parametrize(
    ("workflow_created", "run_created", "scope", "is_refused"),
    [
        (-90, -30, Scope.ALL, True),
        (-60, -60, Scope.ALL, True),
        (-59, -30, Scope.ALL, False),
        (-90, -61, Scope.ALL, True),
        (-90, -30, CP, True),
    ],
)
def test_a_workflow_from_before_a_stop_starts_no_run(workflow_created, run_created, scope, is_refused):
    state = seen("w-1")
    stopped = with_stop(recorded(), after(-60))
    run = submission(Origin.OWN_WORKFLOW, "child", age=-run_created)
    result = refuse_run_from_before_stop(polled(state, scope=scope), stopped, run, after(workflow_created))
    assert (result and result.findings[0].rule) == ("stopped" if is_refused else None)


@pytest.mark.parametrize("origin", [Origin.PERSON, Origin.OWN_WORKFLOW])
@pytest.mark.parametrize(("age", "is_refused"), [(61, True), (60, True), (59, False)])
def test_a_run_from_before_a_stop_or_from_its_second_is_refused(origin, age, is_refused):
    stopped = with_stop(recorded(), after(-59.5))
    result = refuse_run_from_before_stop(polled(), stopped, submission(origin, "queued", age=age), None)
    assert (result and result.findings[0].rule) == ("stopped" if is_refused else None)


def test_a_declined_event_records_no_failure_while_a_stop_holds_all_work():
    record = replace(with_stop(OLDER, after(-60)), run_ending=Ending.SUCCEEDED)
    assert record_declined_run(polled(tcpGeneration="2"), record, EVENT).run_ending is Ending.SUCCEEDED


@pytest.mark.parametrize(
    ("changed", "outdated", "is_refused"),
    [(-601, None, True), (-600, None, False), (-60, -601, True), (-60, -60, False)],
)
def test_no_event_starts_a_change_from_before_the_backstop_was_installed(changed, outdated, is_refused):
    state = seen(age=-changed)
    control_plane, workers = state.pools
    state = replace(state, pools=(replace(control_plane, rolling_out_since=outdated and after(outdated)), workers))
    result = decline_unrequested_run(polled(state, tcpGeneration="2", enforce=True), OLDER, EVENT, None, after(-600))
    assert (result and result.findings[0].rule) == ("not-requested" if is_refused else None)


@pytest.mark.parametrize(("machines", "words"), [("", ["--acknowledge"]), ("w-1", ["--data-exists-elsewhere"])])
def test_a_refused_run_is_offered_again_with_its_flags(machines, words):
    poll = polled(repairMachines=machines, acknowledge="true")
    result = refuse_run_from_before_stop(poll, with_stop(recorded(), NOON), submission(name="queued"), None)
    assert result.findings[0].remedies[0].command.split()[-len(words) :] == words


NEW_VERSION = replace(recorded(Ending.SUCCEEDED), handled_machine_spec={"version": "v1.30.0"})


@pytest.mark.parametrize(
    ("origin", "record", "expected"),
    [
        pytest.param(Origin.TRIGGER, recorded(Ending.SUCCEEDED), (CP, False, False), id="an edit of replicas"),
        pytest.param(Origin.PERSON, recorded(Ending.SUCCEEDED), (Scope.ALL, False, False), id="a person"),
        pytest.param(Origin.TRIGGER, NEW_VERSION, (Scope.ALL, True, False), id="a new version"),
        pytest.param(
            Origin.TRIGGER, recorded(changes_control_plane=True), (Scope.ALL, True, True), id="a continuation"
        ),
    ],
)
def test_a_triggered_run_takes_workers_only_with_a_reason(origin, record, expected):
    state = seen("w-1")
    control_plane, workers = state.pools
    state = replace(state, pools=(replace(control_plane, unknown_state_reasons=("not observed",)), workers))
    poll = polled(state, tcpGeneration="2", enforce=True)
    request = record_admitted_run(poll, record, submission(origin, "new")).request
    assert (request.scope, request.changes_control_plane, request.is_continuation) == expected


@pytest.mark.parametrize(
    ("origin", "arguments", "left"),
    [(Origin.PERSON, {}, ("x",)), (Origin.BACKSTOP, {}, ()), (Origin.PERSON, {"repair": "true"}, ())],
)
def test_only_a_persons_ordinary_run_leaves_the_pools_that_it_does_not_name(origin, arguments, left):
    record = record_admitted_run(make_poll(w=OLD, x=OLD, pools="w", **arguments), NONE, submission(origin))
    assert (record.request.pool_names, record.left_pool_names) == (("w",), left)
