"""How the exit hook derives a run's exit code and status message from Workflow nodes, as Argo writes them."""

from typing import Any

import pytest

from guards.core.verdict import Decision, Result
from guards.exits import Exit
from guards.kube.argo.nodes import count_attempts
from guards.kube.argo.run_result import derive_run_result
from guards.kube.errors import Malformed
from tests.support.core.builders import parameters
from tests.support.kube.workflows import GO, OK, node, skipped, step, workflow

ME = parameters(workflowName="run", workflowNamespace="argo", workflowUid="uid-1")


def end(*steps: list[dict[str, Any]]) -> Result | None:
    return derive_run_result(workflow(*steps), ME)


def test_run_succeeds_if_all_steps_succeed_and_its_status_message_combines_their_summaries() -> None:
    ending = end(GO, step("control-plane", "Succeeded", OK, summary="cp done"),
                 step("workers", "Succeeded", OK, summary="workers done"))  # fmt: skip
    assert ending == Result(Exit.DONE, "cp done · workers done")


def test_run_takes_exit_code_and_message_from_failed_step() -> None:
    failed = step("control-plane", "Failed", ("Failed", "main: Error (exit code 3): 2 machines are down [G2]"))
    assert end(GO, failed, skipped("workers")) == Result(Exit.REFUSED, "2 machines are down [G2]")


def test_lost_pod_with_successful_retry_does_not_fail_run() -> None:
    again = step("workers", "Succeeded", ("Error", "pod deleted"), OK, summary="workers done")
    assert end(GO, skipped("control-plane"), again) == Result(Exit.DONE, "workers done")


def test_run_succeeds_when_preflight_finds_cluster_already_up_to_date() -> None:
    through = step("preflight", "Succeeded", OK, decision="converged", summary="converged: all 6")
    expected = Result(Exit.DONE, "converged: all 6", Decision.CONVERGED)
    assert end(through, skipped("control-plane"), skipped("workers")) == expected


@pytest.mark.parametrize(
    ("message", "said"),
    [
        ("workflow shutdown with strategy:  Stop", "workflow shutdown with strategy:  Stop"),
        ("", "retryStrategy.expression evaluated to false"),
        ("pod deleted", "pod deleted"),
    ],
)
def test_run_gets_the_internal_error_exit_code_if_a_step_failed_without_an_exit_code(message: str, said: str) -> None:
    """If the last attempt has no message, the message of the step's Retry node is used."""
    ending = end(GO, step("control-plane", "Failed", ("Failed", message)), skipped("workers"))
    assert ending == Result(Exit.BUG, f"control-plane ended as Failed: {said}")
    (alone,) = skipped("workers")
    ending = end([alone | {"phase": "Error", "message": ""}])
    assert ending == Result(Exit.BUG, "workers ended as Error: without a message")


@pytest.mark.parametrize("code", [0, 42, 255])
def test_step_failure_with_unexpected_exit_code_is_reported_as_bug(code: int) -> None:
    ending = end(GO, step("workers", "Failed", ("Failed", f"main: Error (exit code {code})")))
    assert ending is not None
    assert ending.exit is Exit.BUG


def test_run_has_no_result_while_one_of_its_steps_is_still_running() -> None:
    assert end(GO, step("control-plane", "Running", ("Running", ""))) is None


def test_run_result_is_none_if_the_workflow_has_no_steps() -> None:
    assert end() is None


def test_run_result_is_unknown_if_preflight_asked_for_a_rollout_but_both_rollout_steps_were_skipped() -> None:
    assert end(GO, skipped("control-plane"), skipped("workers")) is None


@pytest.mark.parametrize("decision", ["", "unknown", "refused", "unhealthy"])
def test_no_run_result_can_be_derived_if_the_preflight_step_wrote_an_invalid_decision(decision: str) -> None:
    """Check that an invalid preflight decision gives no run result.

    `unknown` is the default value if the output file was never written.
    """
    nothing = step("preflight", "Succeeded", OK, decision=decision)
    assert end(nothing, skipped("control-plane"), skipped("workers")) is None


def test_run_that_consists_of_a_single_step_gets_the_result_of_that_step() -> None:
    alone = [
        node("run", "Retry", "Succeeded") | {"templateName": "workers"},
        node("run(0)", "Pod", "Succeeded", summary="ok") | {"templateName": "workers"},
    ]
    assert end(alone) == Result(Exit.DONE, "ok")


@pytest.mark.parametrize("nodes", ["x", ["x"], {"run": "x"}, {"run": None}, {"run": {"templateName": 1}}], ids=str)
def test_argo_status_nodes_with_unexpected_shape_raise_malformed_error(nodes: Any) -> None:
    """The Workflow CRD does not validate `status`, so anyone with write access can put anything there."""
    odd = workflow()
    odd["status"]["nodes"] = nodes
    with pytest.raises(Malformed):
        derive_run_result(odd, ME)


def test_workflow_whose_node_status_is_offloaded_to_argo_database_raises_malformed_error() -> None:
    """Check that node status offloaded to Argo's database is an error.

    If it were read as empty, every pod would look like the run's first, and a lost Lease would be recreated.
    """
    away = workflow()
    away["status"] |= {"nodes": None, "offloadNodeStatusVersion": "fnv:1"}
    with pytest.raises(Malformed, match="in Argo's database"):
        count_attempts(away, ["workers"])


def test_exit_handler_reports_an_internal_error_if_the_workflow_that_it_reads_has_an_unexpected_uid() -> None:
    ending = derive_run_result(workflow(GO, uid="uid-2"), ME)
    assert ending is not None
    assert ending.exit is Exit.BUG


@pytest.mark.parametrize(("namespace", "flag"), [("argo", ""), ("rollouts", " -n rollouts")])
def test_advice_after_a_stop_during_a_suspension_names_the_namespace_of_the_runs(namespace: str, flag: str) -> None:
    waiting = step("wait", "Failed", ("Failed", "workflow shutdown with strategy:  Stop"))
    stopped = workflow(GO, waiting) | {"spec": {"shutdown": "Stop"}}
    me = parameters(workflowName="run", workflowNamespace=namespace, workflowUid="uid-1", scope="workers")

    ending = derive_run_result(stopped, me)

    assert ending is not None
    assert "stopped while it was suspended" in ending.sentence
    cluster = f"--cluster {me.cluster_name} --cluster-namespace {me.cluster_namespace}"
    commands = [remedy.command for finding in ending.findings for remedy in finding.remedies]
    assert commands == [f"capi-rollout submit {cluster} --scope workers{flag}"]
