"""Runs with everything that shapes a Workflow. Use them to try another release of Argo Workflows."""

import json
import re
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta

import pytest

from guards.core.rollout.rules.suspension import MIN_SUSPENSION
from guards.shared.naming import WORKFLOW_TEMPLATE
from tests.system.cluster.gate.support.hooked import calls, hooks
from tests.system.cluster.gate.support.lab import CP, ENDED, WEB, Lab, NewLab
from tests.system.cluster.support.management import LabFailed, Object, Run, played_well
from workflows.manifests.argo.rounds import ROUNDS_PER_BATCH

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def follow(lab: Lab, run: Run, what: str, condition: Callable[[], object], **pools: int) -> None:
    """Wait for the condition, and assert meanwhile that the Workflow's progress is not ahead of the pools' machines."""

    def checked() -> object:
        status = run.workflow().get("status", {})
        done, total = map(int, status.get("progress", "0/0").split("/"))
        pods = (each for each in status.get("nodes", {}).values() if each["type"] == "Pod")
        # A pod that is about to exit has withdrawn its estimate, and Argo has not started the following one.
        if any(each["phase"] not in ENDED and each.get("progress") != "1/1" for each in pods):
            replaced = sum(each.pool in pools for each in lab.seen.departures) / sum(pools.values())
            assert done / total <= replaced + 0.02, status["progress"]
        return condition()

    lab.until(run, what, checked, 1200, 2)


def shown(lab: Lab, run: Run) -> list[str]:
    return re.findall(r"✔ (\S+) +machine ", lab.graph(run))


def approvals(run: Run) -> list[str]:
    return sorted(each["phase"] for each in run.nodes("wait-for-approval") if each["type"] == "Suspend")


def test_hooks_surround_each_machine_of_a_run_with_a_window_a_repair_and_an_approval(new_lab: NewLab) -> None:
    """The repair also pins that Argo ends a Suspend node when its duration changes, which it does not document."""
    pools = {CP: 3, WEB: 3}

    def roll() -> tuple[Lab, Run, str]:
        opens = datetime.fromtimestamp(time.time() // 60 * 60, UTC) + timedelta(minutes=4)
        waits = {"windows": [f"{opens:%H:%M} 3h"], "approval": {"beforeWorkers": True}}
        lab = new_lab(pools, settings=hooks() | waits)
        lab.commit(1, WEB, CP)
        run = lab.submit()
        lab.printed(run, r"\[window\]|\[hook\]")
        if time.time() > (opens - MIN_SUSPENSION).timestamp():
            raise LabFailed("the run started too late to be suspended for the window")
        follow(lab, run, "the approval request", lambda: approvals(run) == ["Running"], **pools)
        assert "-waits-for-window" in lab.graph(run)
        assert (lab.available(CP, 1), len(lab.seen.departures)) == (3, 3)

        deleted = lab.machines(WEB)[0]  # it returns from the old template
        lab.kubectl("delete", "machine", deleted, "--wait=false")
        follow(lab, run, "the second request", lambda: approvals(run) == ["Running", "Succeeded"], **pools)
        assert lab.available(WEB, 1) == 0
        lab.argo("resume", run)
        follow(lab, run, "the end", lambda: run.phase in ENDED, **pools)
        lab.finish(run)
        return lab, run, deleted

    lab, run, deleted = played_well(roll)
    departed = [each.machine for each in lab.seen.departures]
    assert (len(departed), departed[3], lab.available(WEB, 1)) == (7, deleted, 3)
    assert shown(lab, run) == departed
    around = [(phase, each) for each in departed for phase in ("beforeMachine", "afterMachine")]
    around.remove(("beforeMachine", deleted))
    first, *middle, last = calls(lab, run)
    assert [(each["phase"], each["machine"]) for each in middle] == around
    assert (first["phase"], last["phase"], last["outcome"]) == ("beforeRollout", "afterRollout", "succeeded")


def test_machine_without_hooks_needs_one_pod_also_beyond_the_deepest_batch(new_lab: NewLab) -> None:
    workers = 2 * ROUNDS_PER_BATCH + 1
    lab = new_lab({CP: 1, WEB: workers}, settings={"soak": "1s"})
    template: Object = json.loads(lab.kubectl("get", "workflowtemplate", WORKFLOW_TEMPLATE, "-o", "json"))
    (batch,) = (each for each in template["spec"]["templates"] if each["name"] == "rounds")
    (levels,) = (each for each in batch["inputs"]["parameters"] if each["name"] == "levels")
    levels["default"] = "2"
    lab.management.patch("workflowtemplates", WORKFLOW_TEMPLATE, {"spec": template["spec"]}, lab.namespace)
    lab.commit(1, WEB)
    run = lab.submit("workers")
    follow(lab, run, "the end", lambda: run.phase in ENDED, **{WEB: workers})
    lab.finish(run)
    assert lab.seen.violations() == []
    assert shown(lab, run) == [each.machine for each in lab.seen.departures]
    pods = [sum(each["type"] == "Pod" for each in run.nodes(name)) for name in ("next", "stage")]
    assert (pods, len(set(run.workflow()["status"]["progress"].split("/")))) == ([1, workers], 1)
