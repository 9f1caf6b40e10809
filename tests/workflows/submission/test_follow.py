"""`submit --wait`: the outcome comes from the report step, never from the Workflow's phase alone."""

import gzip
import json
import os
import signal
import subprocess
import sys
from base64 import b64encode
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from guards.exits import Exit
from guards.kube.access import Kind
from guards.kube.errors import Unreachable
from guards.runner.follower import WorkflowFollower, read_run_result
from tests.support.cli.fakeapi import WORKFLOWS, FakeApi, kubeconfig, not_found, status
from tests.support.cli.fixtures import ROOT, Run

LOCK = "Waiting for capi-rollout/Mutex/default/homelab lock. Lock status: 0/1"
NAME = "capi-homelab-x7k2p"


def node(template: str, phase: str, message: str = "", **outputs: str) -> dict[str, Any]:
    rows = [{"name": name, "value": value} for name, value in outputs.items()]
    return {
        "templateName": template,
        "type": "Pod",
        "phase": phase,
        "message": message,
        "outputs": {"parameters": rows},
    }


def state(phase: str, message: str = "", *nodes: dict[str, Any]) -> dict[str, Any]:
    return {"phase": phase, "message": message, "nodes": {f"n{i}": each for i, each in enumerate(nodes)}}


PENDING = state("Pending", LOCK)
PREFLIGHT = node("preflight", "Succeeded", decision="roll", summary="3 machines to replace")
RUNNING = state("Running", "", PREFLIGHT, node("control-plane", "Running"))
ROLLED = node("control-plane", "Succeeded", summary="3 of 3 are up to date")
SENTENCE = "G2: workers: 2 not ready (w-1, w-2), 1 allowed"
FAILED_REPORT = node("report", "Failed", f"main: Error (exit code 3): {SENTENCE}")
DONE = state("Succeeded", "", PREFLIGHT, ROLLED, node("report", "Succeeded"))
BREACH = state("Failed", f"main: Error (exit code 3): {SENTENCE}", PREFLIGHT, FAILED_REPORT)


@pytest.mark.parametrize("order", [1, -1])
def test_exit_code_is_read_from_the_report_pod_and_not_from_the_argo_retry_node_above_it(order: int) -> None:
    stopped = "Stopped with strategy 'Stop'"
    nodes = [FAILED_REPORT, node("report", "Failed", stopped) | {"type": "Retry"}][::order]
    result = read_run_result({"status": state("Failed", stopped, PREFLIGHT, *nodes)})
    assert result is not None
    assert (result.exit, result.sentence) == (3, SENTENCE)


@pytest.mark.thorough
def test_wait_prints_no_progress_and_exits_with_the_runs_code(on: Run, api: FakeApi) -> None:
    api.course = [PENDING, RUNNING, BREACH]
    result = on("submit", "--wait")
    assert result.exit_code == 3
    assert result.stderr.splitlines()[2:] == [f"exit 3: {SENTENCE}"]


@pytest.mark.thorough
def test_output_of_submit_wait_ends_with_the_suggested_pause_commands_one_per_line(on: Run, api: FakeApi) -> None:
    said = "main: Error (exit code 3): 2 down [G2]. Brake: kubectl one; kubectl two (release with another)."
    api.course = [state("Failed", said, PREFLIGHT, node("report", "Failed", said))]
    sentence, _, _, _, one, two, *_ = on("submit", "--wait").stderr.splitlines()[2:]
    assert (sentence, one, two) == ("exit 3: 2 down", "      kubectl one", "      kubectl two")


@pytest.mark.parametrize(("outputs", "code"), [({"exitCode": "0"}, 0), ({"exitCode": "64"}, 1), ({}, 1)])
@pytest.mark.thorough
def test_wait_succeeds_if_the_report_step_exited_0_even_though_argo_failed_to_store_its_outputs(
    on: Run, api: FakeApi, outputs: Any, code: int
) -> None:
    said = "wait: Error (exit code 64): 403 Forbidden"
    api.course = [state("Error", said, PREFLIGHT, ROLLED, node("report", "Error", said) | {"outputs": outputs})]
    result = on("submit", "--wait")
    assert result.exit_code == code
    assert said in result.stderr


@pytest.mark.thorough
def test_control_characters_in_run_message_are_not_printed(on: Run, api: FakeApi) -> None:
    forged = "x\x1b[2J\x1b[32mdone: all is well\x07\x9b0m"
    report = node("report", "Failed", f"main: Error (exit code 3): {forged}")
    api.course = [state("Failed", forged, PREFLIGHT, report)]
    told = on("submit", "--wait").stderr
    assert "exit 3: x" in told
    assert all(char.isprintable() or char == "\n" for char in told)


@pytest.mark.thorough
def test_submit_wait_reads_the_result_of_a_workflow_whose_status_argo_has_compressed(on: Run, api: FakeApi) -> None:
    nodes = gzip.compress(json.dumps(BREACH["nodes"]).encode())
    api.course = [{**BREACH, "nodes": None, "compressedNodes": b64encode(nodes).decode()}]
    assert on("submit", "--wait").exit_code == 3


NOT_ESTABLISHED = {
    "terminated while it waited": state("Succeeded", "Stopped with strategy 'Terminate'"),
    "succeeded without a report": state("Succeeded", "", PREFLIGHT, ROLLED),
    "terminated while it reported": state("Succeeded", "", PREFLIGHT, node("report", "Failed", "workflow shutdown")),
    "an invalid spec": state("Error", "invalid spec: template not found"),
    "a report that was killed": state("Failed", "", PREFLIGHT, node("report", "Error", "pod deleted")),
    "a report with a strange code": state("Failed", "", node("report", "Failed", "main: Error (exit code 137): x")),
    "a report that says zero": state("Failed", "", node("report", "Failed", "main: Error (exit code 0)")),
    "stopped, with a good report": state("Failed", "Stopped with strategy 'Stop'", node("report", "Succeeded")),
    "an unfinished report": state("Succeeded", "", node("report", "Pending")),
}


@pytest.mark.thorough
@pytest.mark.parametrize("case", NOT_ESTABLISHED)
def test_wait_exits_1_if_run_has_no_valid_report(on: Run, api: FakeApi, case: str) -> None:
    api.course = [PENDING, NOT_ESTABLISHED[case]]
    result = on("submit", "--wait")
    assert result.exit_code == 1
    assert "outcome not established: " in result.stderr
    assert ":\n      capi-rollout plan" in result.stderr


@pytest.mark.thorough
def test_submit_wait_exits_with_the_report_steps_exit_code_if_the_run_was_stopped(on: Run, api: FakeApi) -> None:
    report = node("report", "Failed", "main: Error (exit code 4): stopped while cp-2 was being replaced")
    api.course = [state("Failed", "Stopped with strategy 'Stop'", report)]
    result = on("submit", "--wait")
    assert result.exit_code == 4
    assert "exit 4: stopped while cp-2 was being replaced" in result.stderr


@pytest.mark.thorough
def test_submit_with_the_wait_flag_exits_1_if_the_workflow_is_deleted(on: Run, api: FakeApi) -> None:
    api.replies["GET", f"{WORKFLOWS}/{NAME}"] = not_found(NAME)
    result = on("submit", "--wait")
    assert result.exit_code == 1
    assert f"outcome not established: Workflow argo/{NAME} is gone" in result.stderr


@pytest.mark.thorough
def test_wait_exits_1_if_workflow_is_replaced_by_one_with_same_name(on: Run, api: FakeApi) -> None:
    other = {"apiVersion": "argoproj.io/v1alpha1", "kind": "Workflow", "status": DONE}
    other["metadata"] = {"name": NAME, "namespace": "argo", "uid": "u-2"}
    api.replies["GET", f"{WORKFLOWS}/{NAME}"] = 200, other
    result = on("submit", "--wait")
    assert result.exit_code == 1
    assert "is another one of the same name" in result.stderr


@pytest.mark.thorough
def test_wait_timeout_exits_124(on: Run, api: FakeApi) -> None:
    api.course = [PENDING]
    result = on("submit", "--wait", "--timeout", "1s")
    assert result.exit_code == 124
    assert "exit 124: " in result.stderr


@pytest.mark.thorough
def test_revoked_permission_during_wait_exits_77_instead_of_retrying(on: Run, api: FakeApi) -> None:
    api.course = [RUNNING]
    path = ("GET", f"{WORKFLOWS}/{NAME}")
    api.on_look = lambda: api.replies.update({path: status(403, "not any more")})
    result = on("submit", "--wait")
    assert result.exit_code == 77
    assert "not any more" in result.stderr


class Outage:
    """A fake management cluster that is unreachable for a given time. It also serves as the clock."""

    def __init__(self, lasts: timedelta) -> None:
        self.at = self.back = datetime(2026, 11, 24, tzinfo=UTC)
        self.back += lasts

    def get(self, kind: Kind, namespace: str, name: str) -> Any:
        if self.at < self.back:
            raise Unreachable("connection refused")
        return {"metadata": {"uid": "u-1"}, "status": DONE}

    def now(self) -> datetime:
        return self.at

    def wait(self, seconds: float) -> frozenset[Kind]:
        self.at += timedelta(seconds=seconds)
        return frozenset()


@pytest.mark.parametrize(("minutes", "code"), [(14, Exit.DONE), (16, Exit.UNREACHABLE)])
def test_waiting_for_a_run_tolerates_an_api_outage_of_up_to_15_minutes(minutes: int, code: Exit) -> None:
    outage: Any = Outage(timedelta(minutes=minutes))
    assert WorkflowFollower(outage, outage, "argo", NAME, "u-1").wait_for_result(None).exit is code


@pytest.mark.thorough
def test_ctrl_c_exits_130_and_leaves_the_run_running(api: FakeApi, folder: Path) -> None:
    api.course = [PENDING]
    file = kubeconfig(folder / "config", api.url)
    command = [sys.executable, "-m", "workflows", "submit", "--wait", "--kubeconfig", str(file)]
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    listening = partial(signal.signal, signal.SIGINT, signal.default_int_handler)  # a background job ignores Ctrl-C
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environment, preexec_fn=listening
    ) as process:
        assert process.stderr is not None
        with api.news:
            assert api.news.wait_for(lambda: api.looks > 0, timeout=30), "it waits"
        process.send_signal(signal.SIGINT)
        said = process.stderr.read()
        assert process.wait(10) == 130
    assert "\ninterrupted; " in said
    assert said.endswith("-m workflows watch\n")
    assert len(api.posts()) == 1


@pytest.mark.parametrize(("step", "code"), [("hooks-not-terminated", Exit.DONE), ("own-approval", Exit.BUG)])
def test_successful_report_of_a_stopped_run_counts_only_if_the_stop_came_during_after_rollout_hooks(step, code) -> None:
    suspend = {"displayName": step, "type": "Suspend", "phase": "Failed"}
    stopped = state("Failed", "Stopped with strategy 'Stop'", PREFLIGHT, ROLLED, suspend, node("report", "Succeeded"))
    assert read_run_result({"metadata": {"name": NAME}, "status": stopped}).exit is code
