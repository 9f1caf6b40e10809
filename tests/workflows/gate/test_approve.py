"""Tests of `approve`, and of how `status`, `explain` and `submit --wait` show a suspended run."""

from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.kube.access import WORKFLOW
from guards.kube.argo.suspensions import read_given_approvals
from guards.runner.follower import WorkflowFollower
from guards.simulator import faults
from tests.support.cli.approvals import stored, suspend
from tests.support.cli.enforced import FIRST, Enforced
from tests.support.cli.fixtures import ROOT
from tests.support.rollouts.watched import inputs
from tests.support.status.world import RUN, node, put, run

pytestmark = pytest.mark.thorough


def warnings(lab: Enforced) -> list[dict[str, Any]]:
    return [each for each in lab.document("status")["insights"] if each["level"] != "info"]


@pytest.mark.parametrize("compressed", [False, True])
def test_approve_accepts_the_spec_hash_printed_by_status_and_explain(lab: Enforced, compressed: bool) -> None:
    key = suspend(lab, compressed=compressed)
    spec = key.partition(":")[0]
    assert warnings(lab) == []
    assert lab.document("status")["run"]["step"] == "wait-for-approval"
    for verb in ("status", "explain"):
        assert f"approve --cluster homelab --cluster-namespace default --spec {spec}" in lab.cli(verb).stdout
    assert read_given_approvals(stored(lab)) == frozenset()
    assert lab.cli("approve", "--spec", spec).exit_code == 0
    assert read_given_approvals(stored(lab)) == {key}
    assert lab.cli("approve").exit_code == 3


def test_approve_is_refused_if_no_run_awaits_approval_or_the_spec_hash_differs(lab: Enforced) -> None:
    assert lab.cli("approve").exit_code == 3
    suspend(lab)
    assert lab.cli("approve", "--spec", "0123456789ab").exit_code == 3
    lab.person.change_pool_spec(FIRST, config="3")
    lab.person.advance(10)
    assert lab.cli("approve").exit_code == 3
    assert read_given_approvals(stored(lab)) == frozenset()


def test_status_warns_when_pending_approval_blocks_a_queued_run(lab: Enforced) -> None:
    suspend(lab)
    queued = run("Pending")
    put(lab.person, queued | {"metadata": queued["metadata"] | {"name": "newer"}})
    assert any("newer" in each["what"] for each in warnings(lab))


def watch(lab: Enforced, key: str, suspend: str, reason: str) -> None:
    """Rewrite the Workflow's Argo status nodes so that its `wait` step appears to be running for the given reason."""
    path, uid = f"{RUN}[2].workers[1].wait", stored(lab)["metadata"]["uid"]
    group = {"name": path, "type": "Steps", "templateName": "waiting", "phase": "Running"}
    nodes = {
        "0": node("workers", "Succeeded") | {"name": f"{RUN}[2].workers[0].supervise[1].workers"},
        "1": group | {"inputs": inputs(reason=reason, key=key, suspend=suspend)},
        "2": node("wait", "Running") | {"name": f"{path}[0].watch"},
    }
    if suspend == "indefinite":
        asked = {"name": f"{path}[0].wait-for-approval", "type": "Suspend", "templateName": "wait-for-approval"}
        nodes["3"] = asked | {"phase": "Running", "inputs": inputs(reason=reason, key=key, run=uid, id="first")}
    lab.person.update(WORKFLOW, "argo", stored(lab) | {"status": {"phase": "Running", "nodes": nodes}})


def test_approve_command_approves_a_suspended_run_whose_monitoring_step_is_still_running(lab: Enforced) -> None:
    key = suspend(lab)
    watch(lab, key, "indefinite", "held [approval]")
    faults.not_ready(lab.person, lab.outdated(FIRST)[0])
    lab.person.advance(720)
    assert lab.document("status")["run"]["suspendedFor"] == "approval"
    assert lab.cli("approve").exit_code == 0
    assert (read_given_approvals(stored(lab)), stored(lab)["status"]["nodes"]["2"]["phase"]) == ({key}, "Running")


@pytest.mark.parametrize("rule", ["window", "check"])
def test_run_waiting_for_maintenance_window_or_health_check_is_shown_as_suspended(lab: Enforced, rule: str) -> None:
    suspend(lab)
    watch(lab, f"rule={rule}", "3600s", f"held [{rule}]")
    assert lab.document("status")["run"]["suspendedFor"] == rule
    assert f"suspended for a {rule}" in lab.cli("status").stdout
    told: list[str] = []
    follower = WorkflowFollower(lab.person, lab.person, "argo", RUN, stored(lab)["metadata"]["uid"], told.append)
    follower.wait_for_result(timedelta(seconds=30))
    assert [line.endswith(f"[{rule}]") for line in told] == [True]
    assert lab.cli("approve").exit_code == 3
    assert lab.cli("stop").exit_code == 0
    assert stored(lab)["spec"]["shutdown"] == "Stop"


def test_cli_prints_approve_command_only_once_while_following_a_run_that_awaits_approval(lab: Enforced) -> None:
    suspend(lab)
    told: list[str] = []
    follower = WorkflowFollower(lab.person, lab.person, "argo", RUN, stored(lab)["metadata"]["uid"], told.append)
    assert follower.wait_for_result(timedelta(seconds=30)).exit == 124
    assert [" approve " in line for line in told] == [True]


@pytest.mark.deep
def test_plan_and_rehearse_include_soak_time_and_approvals(lab: Enforced, folder: Path) -> None:
    site = yaml.safe_load((ROOT / "tests/support/defaults/rollout.yaml").read_text())
    site |= {"enforce": True, "soak": "2m", "approval": {"afterFirstMachine": True, "beforeWorkers": True}}
    site["clusters"][0]["workers"][0]["replicas"] = 2
    (folder / "rollout.yaml").write_text(yaml.safe_dump(site))
    lab.commit(FIRST)
    soak, approval = (step["text"] for step in lab.document("plan")["course"]["waits"])
    assert "add 6m" in soak
    assert f"before the workers, after the first machine of {FIRST}" in approval

    played = lab.document("rehearse")
    assert played["exit"] == 0
    assert any("[soak]" in line["text"] for line in played["lines"])
    assert [line["step"] for line in played["lines"]].count("suspended") == 3
