"""Tests of how the CLI reads a Workflow's hook pods and the pods that display each machine's replacement."""

from typing import Any

import pytest

from guards.kube.argo.step_results import read_steps
from tests.support.status.world import node, run
from workflows.live.run import Run, parse_run

MACHINE = "run[1].control-plane[0].rounds[0].round(0:1)[1].machine"
REFERENCED = f"{MACHINE}[0].before-machine[0].drain(0)[0].referenced"


def beside_the_step(*pods: dict[str, Any]) -> dict[str, Any]:
    workflow = run("Running", node("control-plane", "Running"), *pods)
    workflow["metadata"] |= {"uid": "u", "creationTimestamp": "2026-01-05T00:00:00Z"}
    return workflow


def blocked(template: str, path: str) -> Run:
    return parse_run(beside_the_step(node(template, "Pending", "ImagePullBackOff") | {"name": path}))


@pytest.mark.parametrize(
    ("template", "path", "hook"),
    [
        ("hook-after-machine-rook", f"{MACHINE}[2].after-machine[0].rook(0)", "afterMachine hook rook: "),
        ("hook-after-rollout-mail", "run.onExit[1].after-rollout[0].mail(1)", "afterRollout hook mail: "),
        ("", REFERENCED, "beforeMachine hook drain: "),
        ("wait", f"{REFERENCED}[0].wait", "beforeMachine hook drain: "),
        ("stage", f"{MACHINE}[1].replace(0)", ""),
    ],
)
def test_image_pull_back_off_in_a_hook_pod_is_shown_without_marking_the_run_as_unable_to_start(
    template: str, path: str, hook: str
) -> None:
    found = blocked(template, path)
    assert found.current_step_name == "control-plane"
    assert found.blocked_reason == f"{hook}ImagePullBackOff"
    assert found.has_pod_start_failure is False


@pytest.mark.parametrize("template", ["preflight", "workers", "wait", "conclude", "report"])
def test_step_pod_in_image_pull_back_off_marks_run_as_unable_to_start(template: str) -> None:
    assert blocked(template, f"run[2].{template}(0)").has_pod_start_failure


@pytest.mark.parametrize("template", ["preflight", "workers", "wait"])
def test_cli_does_not_mistake_a_hook_template_named_preflight_or_workers_for_the_built_in_step(template: str) -> None:
    foreign = node(template, "Failed") | {"name": f"{REFERENCED}[0].{template}"}
    assert [step.name for step in read_steps(beside_the_step(foreign))] == ["control-plane"]
