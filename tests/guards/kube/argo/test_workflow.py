"""How a pod reads its own Workflow: whether its step may still make changes, how many pods the step has had, and the
run's result.
"""

import gzip
import json
from base64 import b64encode
from datetime import UTC, datetime, timedelta
from itertools import chain, repeat
from typing import Any, cast
from unittest.mock import Mock

import pytest

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.nodes import count_attempts
from guards.kube.argo.run_result import parse_failure_message, wait_for_run_result
from guards.kube.argo.run_status import not_running_reason
from guards.kube.argo.step_results import read_steps
from guards.kube.errors import KubeError, Malformed, NotFound, Unreachable
from guards.kube.ports import Clock
from tests.guards.kube.argo.test_outcome import ME
from tests.support.core.builders import parameters
from tests.support.kube.workflows import GO, OK, step, workflow
from tests.support.messages import says

RUNNING = step("workers", "Running", ("Error", "pod deleted"), ("Running", ""))


def live(*steps: list[dict[str, Any]], phase: str = "Running", shutdown: str = "") -> dict[str, Any]:
    found = workflow(GO, *steps)
    found["status"]["phase"] = phase
    return found | {"spec": {"shutdown": shutdown} if shutdown else {}}


@pytest.mark.parametrize(
    ("seen", "why"),
    [
        (live(RUNNING), None),
        (live(step("workers", "Pending", ("Pending", ""))), None),
        (live(RUNNING, phase="Failed"), "Workflow argo/run is Failed, must be Running"),
        (live(RUNNING, phase=""), "Workflow argo/run is without a phase, must be Running"),
        (live(RUNNING, shutdown="Stop"), "Workflow argo/run is Stop, must be Running"),
        (live(step("workers", "Succeeded", OK)), "Workflow argo/run: step workers is Succeeded, must be Running"),
        (live(), "Workflow argo/run: step workers is not among its nodes, must be Running"),
        (live(RUNNING) | {"metadata": {"uid": "uid-2"}}, "Workflow argo/run was recreated with another UID"),
    ],
)
def test_step_may_change_the_cluster_only_while_it_and_its_workflow_are_running(
    seen: dict[str, Any], why: str | None
) -> None:
    assert not_running_reason(seen, ME, "workers") == why


def test_number_of_attempts_of_a_step_is_the_number_of_its_pods() -> None:
    assert [count_attempts(workflow(GO, RUNNING), names) for names in (["workers"], ["preflight", "workers"], [])] == [
        2,
        3,
        0,
    ]


def test_step_message_comes_from_latest_attempt_in_any_node_order() -> None:
    over, first, second = step("workers", "Failed", ("Failed", "pod deleted"), ("Failed", "no progress"))
    for nodes in ([over, first, second], [second, first, over]):
        (found,) = read_steps(workflow(nodes))
        assert found.argo_message == "no progress"


def test_step_without_pod_attempts_takes_its_message_from_its_argo_retry_node() -> None:
    (found,) = read_steps(workflow(step("workers", "Error")))
    assert (found.name, found.phase, found.summary, found.decision) == ("workers", "Error", "", "")
    assert found.argo_message == "retryStrategy.expression evaluated to false"


def test_workflow_with_compressed_argo_nodes_yields_the_same_steps_as_an_uncompressed_one() -> None:
    assert read_steps({"metadata": {"uid": "uid-1"}}) == []
    plain, packed = workflow(GO, RUNNING), workflow()
    nodes = json.dumps(plain["status"]["nodes"]).encode()
    packed["status"] = {"nodes": None, "compressedNodes": b64encode(gzip.compress(nodes)).decode()}
    assert read_steps(packed) == read_steps(plain) != []


@pytest.mark.parametrize("packed", ["no base64!", "bm8gZ3ppcA==", "H4sI"])
def test_invalid_compressed_nodes_field_of_a_workflow_raises_a_malformed_error(packed: str) -> None:
    with pytest.raises(
        Malformed, match=r"^status\.compressedNodes of the Workflow: .+, expected base64 of gzip of JSON$"
    ):
        count_attempts({"status": {"compressedNodes": packed}}, ["workers"])


@pytest.mark.parametrize(
    ("message", "result"),
    [
        ("main: Error (exit code 3): 2 are down\nand out", Result(Exit.REFUSED, "2 are down\nand out")),
        ("main: Error (exit code 3):  2 are down\n", Result(Exit.REFUSED, "2 are down")),
        ("main: Error (exit code 4)", Result(Exit.TIMED_OUT, "ended with exit code 4")),
        ("Error (exit code 0): fine", None),
        ("pod deleted", None),
    ],
)
def test_nonzero_exit_code_and_text_are_parsed_from_node_message(message: str, result: Result | None) -> None:
    assert parse_failure_message(message) == result


class Time:
    """A fake clock that advances only through `wait`."""

    def __init__(self) -> None:
        self.waited = timedelta(0)

    def now(self) -> datetime:
        return datetime(2026, 1, 1, tzinfo=UTC) + self.waited

    def wait(self, seconds: float) -> None:
        self.waited += timedelta(seconds=seconds)


def ended(*answers: dict[str, Any] | KubeError) -> tuple[Exit, str, int]:
    """Return the run's exit code, status message and seconds waited, given these API responses for its Workflow.

    The last response repeats.
    """
    time, cluster = Time(), Mock()
    cluster.get.side_effect = chain(answers, repeat(answers[-1]))
    result = wait_for_run_result(cluster, cast("Clock", time), ME)
    assert {call.args for call in cluster.get.call_args_list} == {(WORKFLOW, "argo", "run")}
    return result.exit, result.sentence, int(time.waited.total_seconds())


def test_exit_handler_waits_up_to_30_seconds_for_the_workflow_to_show_its_steps_as_finished() -> None:
    over = workflow(GO, step("workers", "Succeeded", OK, summary="done"))
    assert ended(Unreachable("later"), live(RUNNING), over) == (Exit.DONE, "done", 4)
    for answer, seconds, facts in (
        (NotFound("gone"), 0, ("does not exist",)),
        (live(RUNNING), 30, ("not finished", "argo get -n argo run")),
        (Unreachable("later"), 30, ("later", "argo get -n argo run")),
    ):
        code, sentence, waited = ended(answer)
        assert (code, waited) == (Exit.BUG, seconds)
        assert says(sentence, "Workflow argo/run", *facts)


@pytest.mark.parametrize("missing", ["workflowName", "workflowNamespace", "workflowUid"])
def test_reading_the_run_result_without_the_workflows_name_namespace_or_uid_is_a_usage_error(missing: str) -> None:
    known = {"workflowName": "run", "workflowNamespace": "argo", "workflowUid": "uid-1"}
    found = wait_for_run_result(Mock(spec=()), Mock(spec=()), parameters(**{**known, missing: ""}))
    assert found.exit is Exit.USAGE
