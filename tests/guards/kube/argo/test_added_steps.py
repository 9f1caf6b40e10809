"""The result of a run whose template has steps that the user added."""

import pytest

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.argo.run_result import derive_run_result
from tests.guards.kube.argo.test_outcome import ME
from tests.support.kube.workflows import GO, OK, node, step, workflow

CONTROL_PLANE = step("control-plane", "Succeeded", OK, summary="done")


def added(name, phase, kind="Pod", started=9, **fields):
    return [node(f"run[1].{name}", kind, phase, "exit code 7", started) | {"displayName": name} | fields]


def result(*steps, entrypoint="Failed"):
    run = workflow(*steps)
    run["status"]["nodes"]["0"]["phase"] = entrypoint
    return derive_run_result(run, ME)


@pytest.mark.parametrize("before", [[GO], [GO, CONTROL_PLANE]], ids=["after-preflight", "after-control-plane"])
@pytest.mark.parametrize(("kind", "phase"), [("Pod", "Failed"), ("Retry", "Error"), ("HTTP", "Failed")])
def test_run_fails_and_names_the_step_if_a_step_that_the_user_added_fails(before, kind, phase):
    message = f"step storage ended as {phase}: exit code 7; next: find the cause and fix it: argo logs -n argo run"
    assert result(*before, added("storage", phase, kind)) == Result(Exit.BUG, message)


def test_run_result_names_the_last_of_the_user_added_steps_that_failed():
    steps = added("storage", "Failed", started=9), added("optional", "Failed", started=5)
    assert result(GO, CONTROL_PLANE, *steps).sentence.startswith("step storage ")


def test_failure_of_a_user_added_step_with_continue_on_does_not_fail_the_run():
    assert result(GO, CONTROL_PLANE, added("storage", "Failed"), entrypoint="Succeeded") == Result(Exit.DONE, "done")


@pytest.mark.parametrize(("entrypoint", "code"), [("Running", Exit.DONE), ("Failed", Exit.BUG)])
def test_user_added_failure_beside_the_after_rollout_hooks_counts_only_if_it_ended_the_entrypoint(entrypoint, code):
    ending = [node("run[4].not-terminated", "Steps", "Running", "", 10) | {"templateName": "ending"}]
    assert result(GO, CONTROL_PLANE, added("storage", "Failed"), ending, entrypoint=entrypoint).exit is code


def test_user_added_step_that_fails_once_and_succeeds_on_retry_does_not_fail_the_run():
    retry = added("storage", "Succeeded", "Retry", children=["1"])
    assert result(added("storage(0)", "Failed"), retry, GO, CONTROL_PLANE, entrypoint="Running").exit is Exit.DONE


def test_failed_builtin_step_keeps_its_exit_code_when_user_step_also_fails():
    failed = step("control-plane", "Failed", ("Failed", "main: Error (exit code 3): 2 machines are down [G2]"))
    assert result(GO, failed, added("storage", "Failed")).exit is Exit.REFUSED
