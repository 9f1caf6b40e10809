"""When a Workflow was stopped, according to the API server."""

from dataclasses import replace

import pytest

from guards.core.request_record import RequestRecord
from guards.kube.argo.shutdowns import (
    RESUBMITTED_LABEL,
    is_retried,
    is_unattended,
    not_rolling_reason,
    read_early_termination_time,
    read_end_of_wait,
    read_sequence_start,
    read_stop_time,
    takes_no_machine,
    was_removed_from_queue,
)
from guards.shared.naming import ATTENDED_UNTIL, SEQUENCE_STARTED_AT, STOP_AFTER_MACHINE
from tests.support.applications import stamp
from tests.support.core.builders import NOON, after, parameters
from tests.support.core.requests import recorded, submission
from tests.support.kube.workflows import GO, step, workflow

PRESSED, LATER = "2026-01-01T11:00:00Z", "2026-01-01T11:30:00Z"
CONTROLLER = {"time": LATER, "fieldsV1": {"f:spec": {".": {}, "f:arguments": {}}, "f:status": {}}}


def stop_time(spec, **metadata):
    time = read_stop_time({"metadata": {"name": "run", **metadata}, "spec": spec}, default=NOON)
    return time and f"{time:%FT%TZ}"


@pytest.mark.parametrize("owned", [{"f:shutdown": {}}, {}], ids=["full CRD", "atomic spec"])
def test_a_shutdown_dates_from_its_write_and_not_from_the_controllers(owned):
    managers = [{"time": PRESSED, "fieldsV1": {"f:spec": owned}}, CONTROLLER]
    assert stop_time({"shutdown": "Stop"}, managedFields=managers) == PRESSED


def test_a_shutdown_without_a_date_gets_the_default():
    assert stop_time({"shutdown": "Terminate"}, managedFields=[CONTROLLER]) == f"{NOON:%FT%TZ}"


def test_a_deletion_that_waits_for_a_finalizer_is_a_stop():
    assert stop_time({}, deletionTimestamp=PRESSED) == PRESSED


def test_a_run_that_nobody_has_stopped_has_no_stop_time():
    assert stop_time({}, managedFields=[CONTROLLER]) is None


AFTER_MACHINE = {"annotations": {STOP_AFTER_MACHINE: "run"}}


def test_a_stop_after_the_machine_dates_from_the_write_of_its_annotation():
    def wrote(time, annotation):
        return {"time": time, "fieldsV1": {"f:metadata": {"f:annotations": {f"f:{annotation}": {}}}}}

    managers = [wrote(PRESSED, STOP_AFTER_MACHINE), wrote(LATER, "another")]
    assert stop_time({}, managedFields=managers, **AFTER_MACHINE) == PRESSED
    assert stop_time({}, **AFTER_MACHINE) == stamp(NOON)


def run(*steps, shutdown="", metadata=(), **status):
    """Return the Workflow of the recorded request. It was created at `NOON`, and its first pods started then."""
    built = workflow(*steps, uid="earlier") | {"spec": {"shutdown": shutdown}}
    built["metadata"] |= {"creationTimestamp": stamp(NOON)} | dict(metadata)
    built["status"] |= {"phase": "Running", "startedAt": stamp(NOON)} | status
    return built


@pytest.mark.parametrize(
    ("ended", "was_queued"),
    [
        (run(shutdown="Terminate", phase="Succeeded"), True),
        (run(step("preflight", "Failed"), shutdown="Terminate", phase="Succeeded"), True),
        (run(GO, shutdown="Terminate", phase="Succeeded"), False),
        (run(shutdown="Terminate", phase="Failed"), False),
        (run(phase="Succeeded"), False),
    ],
)
def test_terminated_run_that_succeeds_without_a_step_was_only_queued(ended, was_queued):
    assert was_removed_from_queue(ended) is was_queued


SHUT_DOWN = {
    "managedFields": [
        {"time": stamp(after(30)), "fieldsV1": {"f:spec": {"f:shutdown": {}}}},
        CONTROLLER | {"time": stamp(after(50))},
    ]
}
FINISHED = {"phase": "Failed", "finishedAt": stamp(after(60))}
UNSTARTED = step("preflight", "Failed")


@pytest.mark.parametrize(
    ("ended", "expected"),
    [
        pytest.param(run(UNSTARTED, shutdown="Terminate", metadata=SHUT_DOWN, **FINISHED), after(30), id="dated"),
        pytest.param(run(UNSTARTED, shutdown="Terminate", **FINISHED), after(60), id="undated"),
        pytest.param(run(shutdown="Terminate", **FINISHED), after(60), id="before its first node"),
        pytest.param(run(GO, shutdown="Terminate", **FINISHED), None, id="the Lease has its request"),
        pytest.param(run(UNSTARTED, shutdown="Terminate", metadata=SHUT_DOWN), None, id="still running"),
        pytest.param(run(UNSTARTED, **FINISHED), None, id="ended by itself"),
        pytest.param(run(shutdown="Terminate", **FINISHED | {"phase": "Succeeded"}), None, id="only queued"),
    ],
)
def test_termination_before_preflight_has_passed_is_a_stop_unless_the_run_was_queued(ended, expected):
    assert read_early_termination_time(ended) == expected


@pytest.mark.parametrize(("labels", "expected"), [({}, NOON), ({RESUBMITTED_LABEL: "first"}, None)])
def test_resubmitted_run_is_no_part_of_a_sequence(labels, expected):
    metadata = {"labels": labels, "annotations": {SEQUENCE_STARTED_AT: stamp(NOON)}}
    assert read_sequence_start(run(metadata=metadata)) == expected


@pytest.mark.parametrize(("started", "expected"), [(None, None), (5, None), (6, after(6)), (900, after(60))])
def test_run_has_waited_if_it_started_late_but_not_beyond_now(started, expected):
    assert read_end_of_wait(run(startedAt=started and stamp(after(started))), after(60)) == expected


def requested(name="earlier", started_at=NOON):
    return recorded(None, submission=replace(submission(name=name), started_at=started_at))


@pytest.mark.parametrize(
    ("record", "expected"),
    [
        (requested(started_at=after(-60)), True),
        (requested(), False),
        (requested(started_at=None), False),
        (requested("another", after(-60)), False),
        (RequestRecord(), False),
    ],
)
def test_run_is_retried_if_its_start_is_not_the_recorded_one(record, expected):
    assert is_retried(run(), record) is expected


@pytest.mark.parametrize(
    ("active", "record", "takes_none"),
    [
        pytest.param(run(GO), requested(), False, id="ordinary"),
        pytest.param(run(GO, startedAt=None), RequestRecord(), False, id="without a start"),
        pytest.param(run(GO, metadata=AFTER_MACHINE), requested(), True, id="stops after the machine"),
        pytest.param(run(), requested(started_at=after(-60)), True, id="retried"),
        pytest.param(run(GO, startedAt=stamp(after(1))), requested("another"), True, id="retried after its preflight"),
        pytest.param(run(GO), RequestRecord(stopped_at=NOON), True, id="created with the stop"),
        pytest.param(run(GO), RequestRecord(stopped_at=after(-1)), False, id="created after it"),
    ],
)
def test_run_that_a_stop_or_a_retry_has_overtaken_takes_no_machine(active, record, takes_none):
    assert takes_no_machine(active, record) is takes_none


def test_pod_of_such_a_run_is_told_why():
    running = run(step("preflight", "Running", ("Running", "")))
    arguments = parameters(workflowUid="earlier"), "preflight"
    assert not_rolling_reason(running, RequestRecord(), *arguments) is None
    assert "stops after" in not_rolling_reason(running, RequestRecord(stopped_at=NOON), *arguments)


@pytest.mark.parametrize(
    ("name", "until", "expected"),
    [
        ("w-1", stamp(after(1)), False),
        ("w-1", stamp(NOON), True),
        ("w-1", None, True),
        ("w-1", "soon", True),
        ("", None, False),
    ],
)
def test_replacement_of_a_named_machine_is_unattended_without_a_current_promise(name, until, expected):
    active = run(metadata={"annotations": {ATTENDED_UNTIL: until} if until else {}})
    assert is_unattended(active, parameters(replaceMachine=name), NOON) is expected
