"""A Workflow suspended in Argo (`spec.suspend`): commands show it, `stop` clears it, and neither grants approval."""

from datetime import timedelta

import pytest

from guards.kube.argo.suspensions import read_given_approvals
from guards.runner.follower import WorkflowFollower
from tests.support.cli.approvals import suspend as wait_for_approval
from tests.support.cli.enforced import FIRST, Enforced
from tests.support.cli.guarded import set_spec, workflow
from tests.support.status.world import RUN, supervised

pytestmark = pytest.mark.thorough

STOP = "capi-rollout stop --cluster homelab"


def suspend(lab: Enforced, **spec: str) -> None:
    lab.commit(FIRST)
    supervised(lab.person, 1, enforce="true")
    set_spec(lab, suspend=True, **spec)
    lab.person.advance(600)


def warnings(lab: Enforced) -> list[tuple[str, list[str]]]:
    return [(each["rule"], each["commands"]) for each in lab.document("status")["insights"] if each["level"] != "info"]


def test_status_explain_and_runs_commands_show_that_workflow_was_suspended_in_argo(lab: Enforced) -> None:
    suspend(lab)
    found = lab.document("status")
    assert (found["run"]["suspendedFor"], found["gate"]["pending"][0]["rule"]) == ("manual", "suspended")
    assert warnings(lab) == [("suspended", [f"argo resume -n argo {RUN}", STOP])]
    for verb in ("status", "explain", "runs"):
        text = lab.cli(verb).stdout
        assert "suspended in Argo" in text
        assert "goes next" not in text


@pytest.mark.deep
def test_cli_reports_only_once_that_the_followed_workflow_was_suspended_in_argo(lab: Enforced) -> None:
    suspend(lab)
    told: list[str] = []
    follower = WorkflowFollower(lab.person, lab.person, "argo", RUN, workflow(lab)["metadata"]["uid"], told.append)
    follower.wait_for_result(timedelta(seconds=30))
    assert ["suspended in Argo" in line for line in told] == [True]


@pytest.mark.parametrize(("before", "after"), [("", "Stop"), ("Stop", "Stop"), ("Terminate", "Terminate")])
def test_stop_clears_suspend_and_sets_shutdown_in_one_write(lab: Enforced, before: str, after: str) -> None:
    suspend(lab, shutdown=before)
    if before:
        assert warnings(lab) == [("suspended", [STOP])]
    assert lab.cli("stop").exit_code == 0
    spec = workflow(lab)["spec"]
    assert "suspend" not in spec
    assert spec["shutdown"] == after
    assert sum(each.startswith("PUT") and "/workflows/" in each for each in lab.seen) == 1


def test_approve_command_is_refused_while_the_workflow_has_spec_suspend_set(lab: Enforced) -> None:
    key = wait_for_approval(lab)
    set_spec(lab, suspend=True)
    refused = lab.cli("approve")
    ((_, (lift, _)),) = warnings(lab)
    assert refused.exit_code == 3
    assert lift in refused.stderr
    assert read_given_approvals(workflow(lab)) == frozenset()
    assert (
        lift == f"""kubectl -n argo patch workflows.argoproj.io {RUN} --type merge -p '{{"spec":{{"suspend":null}}}}'"""
    )
    set_spec(lab, suspend=None)
    assert (lab.cli("approve").exit_code, read_given_approvals(workflow(lab))) == (0, {key})


def test_approve_command_approves_nothing_if_the_workflow_is_suspended_at_the_same_moment(lab: Enforced) -> None:
    wait_for_approval(lab)
    lab.before_answer = lambda: set_spec(lab, suspend=True) if "/leases/" in lab.seen[-1] else None
    assert (lab.cli("approve").exit_code, read_given_approvals(workflow(lab))) == (3, frozenset())


def test_stopping_suspended_run_does_not_grant_approval(lab: Enforced) -> None:
    wait_for_approval(lab)
    set_spec(lab, suspend=True)
    nodes = workflow(lab)["status"]
    assert (lab.cli("stop").exit_code, lab.cli("approve").exit_code) == (0, 3)
    assert (workflow(lab)["status"], read_given_approvals(workflow(lab))) == (nodes, frozenset())


def test_stopping_run_is_not_said_to_take_a_machine(lab: Enforced) -> None:
    def claims() -> tuple[bool, bool]:
        return "goes next" in lab.cli("status").stdout, "can still grant" in lab.cli("gate", "close").stdout

    lab.commit(FIRST)
    supervised(lab.person, 1, enforce="true")
    assert claims() == (True, True)
    lab.cli("stop")
    assert claims() == (False, False)
