import pytest

from guards.core.request_record import Ending
from guards.core.rounds import WORKFLOW_FULL_KEY
from guards.core.verdict import Decision, Finding, Result
from guards.exits import Exit
from guards.kube.argo.backstop import classify_ending
from guards.shared.argo.hooks import Phase
from guards.shared.argo.step_names import APPROVAL_TEMPLATE, WAITING_TEMPLATE
from guards.shared.naming import STOP_AFTER_MACHINE
from tests.support.core.builders import NOON, after
from tests.support.core.requests import last_run

FULL = {"phase": "Error", "message": "workflow is longer than maximum allowed size."}


def node(message="", phase="Failed", kind="Pod", template="workers", name="run[2].workers"):
    return {"name": name, "type": kind, "templateName": template, "phase": phase, "message": message}


LOST = node("pod deleted", "Error")


def ending(*nodes, result=None, stored=None, spec=(), annotations=(), **status):
    status |= {"nodes": {str(index): node for index, node in enumerate(nodes)}, "startedAt": f"{NOON:%FT%TZ}"}
    metadata = {"name": "run", "uid": "earlier", "annotations": dict(annotations)}
    return classify_ending({"metadata": metadata, "spec": dict(spec), "status": status}, result, stored, after(60))


def verdict(*rules, exit=Exit.REFUSED, key=""):
    return Result.failed(exit, *(Finding(rule, "a cause", key=key) for rule in rules))


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        (Result(Exit.DONE, "done"), Ending.SUCCEEDED),
        (Result(Exit.DONE, "yielded", Decision.SUPERSEDED), Ending.CHANGED),
        (verdict("hold", ""), Ending.HOLD),
        (verdict("hold", "last-run"), Ending.FAILED),
        (verdict("hold", exit=Exit.TIMED_OUT), Ending.FAILED),
        (verdict("new-run"), Ending.CHANGED),
        (verdict("new-run", key=WORKFLOW_FULL_KEY), Ending.FULL),
        (verdict("G2"), Ending.FAILED),
    ],
)
def test_a_verdict_decides_unless_the_run_was_stopped(result, expected):
    assert ending(result=result) is expected
    assert ending(result=result, spec={"shutdown": "Stop"}) is Ending.STOPPED
    assert ending(result=result, annotations={STOP_AFTER_MACHINE: "run"}) is Ending.STOPPED


@pytest.mark.parametrize(
    ("nodes", "expected"),
    [
        ([LOST], Ending.LOST_POD),
        ([node("Error (exit code 137)")], Ending.LOST_POD),
        ([node("Error (exit code 75)")] * 2, Ending.LOST_POD),
        ([node("Error (exit code 75)")], Ending.FAILED),
        ([node("Error (exit code 1)")], Ending.FAILED),
        ([node("Step exceeded its deadline")], Ending.FAILED),
        ([node("invalid template", "Error", "Retry")], Ending.FAILED),
        ([LOST, node("Error (exit code 1)", template="control-plane")], Ending.FAILED),
    ],
)
def test_which_steps_have_lost_their_pod(nodes, expected):
    assert ending(*nodes, result=Result(Exit.BUG, "no verdict")) is expected


def test_a_lost_pod_hides_no_stored_verdict():
    assert ending(LOST, stored=last_run(4)) is Ending.FAILED
    assert ending(LOST, stored=last_run(4, run="another")) is Ending.LOST_POD
    assert ending(LOST, stored=last_run(75)) is Ending.LOST_POD


def test_a_lost_pod_hides_no_failed_hook():
    assert ending(LOST, node(kind="Steps", template=Phase.AFTER_MACHINE.template)) is Ending.FAILED


@pytest.mark.parametrize(("phase", "expected"), [("Failed", Ending.FAILED), ("Running", Ending.LOST_POD)])
def test_a_lost_pod_hides_no_rejected_approval(phase, expected):
    waiting = node(kind="Steps", template=WAITING_TEMPLATE, name="run[1].wait")
    assert ending(LOST, waiting, node("", phase, "Suspend", APPROVAL_TEMPLATE, "run[1].wait[0].approval")) is expected


def test_argos_deadline_is_no_accident():
    assert ending(LOST, spec={"activeDeadlineSeconds": 60}) is Ending.FAILED
    assert ending(LOST, spec={"activeDeadlineSeconds": 61}) is Ending.LOST_POD


def test_only_argos_own_error_shows_a_full_workflow():
    assert ending(**FULL) is Ending.FULL
    assert ending(**FULL | {"phase": "Failed"}) is Ending.FAILED
    assert ending(**FULL | {"message": "template not found"}) is Ending.FAILED
