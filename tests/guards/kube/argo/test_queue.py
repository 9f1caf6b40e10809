"""Reading the state of a run in the `maxConcurrentClusters` queue from its Workflow nodes."""

from datetime import timedelta
from typing import Any

import pytest

from guards.exits import Exit
from guards.flags import read_parameters
from guards.kube.argo.run_result import derive_run_result
from guards.kube.argo.step_results import read_steps
from guards.kube.argo.synchronization import find_queue_periods, in_queue_since
from guards.runner.follower import read_run_result
from tests.support.status.queue import queued
from tests.support.status.world import node

PARAMETERS = read_parameters({"clusterName": "homelab", "workflowUid": "u"})


def result(workflow: dict[str, Any], **spec: str) -> Any:
    return derive_run_result(workflow | {"metadata": {"uid": "u"}, "spec": spec}, PARAMETERS)


def test_run_is_no_longer_reported_as_queued_once_it_has_the_semaphore_and_runs_a_step() -> None:
    assert in_queue_since(queued()).minute == 1
    working = queued(node("preflight", "Running"))
    assert [each.ended_at - each.started_at for each in find_queue_periods(working)] == [timedelta(minutes=20)]
    assert in_queue_since(working) is None
    assert [(step.name, step.phase) for step in read_steps(working)] == [("preflight", "Running")]


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        (node("preflight", "Failed", "main: Error (exit code 3): refused"), Exit.REFUSED),
        (node("preflight", "Succeeded", decision="converged"), Exit.DONE),
    ],
)
def test_preflight_that_is_repeated_after_queueing_determines_the_exit_code_of_the_run(
    second: dict[str, Any], expected: Exit
) -> None:
    assert result(queued(second, phase="Succeeded")).exit is expected


def test_run_that_never_left_the_queue_is_not_reported_as_successful() -> None:
    assert result(queued()) is None
    assert result(queued(phase="Failed"), shutdown="Stop").exit is Exit.INTERRUPTED
    assert result(queued(phase="Error")).exit is Exit.CONTRACT


def test_run_that_is_stopped_while_queued_is_reported_as_interrupted() -> None:
    stopped = queued(phase="Failed") | {"spec": {"shutdown": "Stop"}}
    stopped["status"]["phase"] = "Failed"
    assert read_run_result(stopped).exit is Exit.INTERRUPTED
