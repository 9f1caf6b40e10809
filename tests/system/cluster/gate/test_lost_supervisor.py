"""The supervising step dies without a word, and Argo has no retry left."""

import json
from datetime import datetime, timedelta

import pytest

from guards.shared.naming import WORKFLOW_TEMPLATE
from tests.system.cluster.gate.hooks.test_hooks import told
from tests.system.cluster.gate.support.hooked import calls, direct, hooks
from tests.system.cluster.gate.support.lab import CP, WEB, Lab, NewLab
from tests.system.cluster.stuck_machines.disturbed import kill_step
from tests.system.cluster.support.interrupted import run_names
from tests.system.cluster.support.management import Run
from tests.system.cluster.support.trigger import BACKSTOP, pass_of_the_backstop

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def allow_no_retry(lab: Lab, step: str) -> None:
    templates = lab.management.get("workflowtemplates", WORKFLOW_TEMPLATE, lab.namespace)["spec"]["templates"]
    index = [template["name"] for template in templates].index(step)
    change = {"op": "replace", "path": f"/spec/templates/{index}/retryStrategy/limit", "value": "0"}
    lab.kubectl("patch", "workflowtemplate", WORKFLOW_TEMPLATE, "--type=json", "-p", json.dumps([change]))


def end_of(run: Run, template: str) -> datetime:
    return max(datetime.fromisoformat(node["finishedAt"]) for node in run.nodes(template))


def test_running_hook_finishes_rounds_end_and_the_backstop_continues(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2}, settings=hooks("beforeMachine") | {"soak": "1h", "backstop": "continue"})
    lab.management.run("argo", "cron", "suspend", "-n", lab.namespace, BACKSTOP)
    allow_no_retry(lab, "workers")
    direct(lab, beforeMachine="hang")
    lab.commit(1, WEB)
    run = lab.submit()  # of both scopes, or the backstop would take the new control plane for a lost event
    told(lab, run, "beforeMachine")
    kill_step(lab.management, run.pod("workers"), lab.namespace)
    lab.until(run, "the notice", lambda: "is ending" in lab.cli("explain"), every=3)
    direct(lab)
    lab.finish(run, 1)
    assert {node["phase"] for node in run.nodes("before-machine")} == {"Succeeded"}
    assert (len(calls(lab, run)), lab.seen.grants) == (1, [])

    summary = pass_of_the_backstop(lab.management, lab.namespace)
    assert "started" in summary
    (name,) = run_names(lab) - {run.name}
    run = Run(lab.management, name, lab.namespace)
    lab.until(run, "the soak time", lambda: lab.available(WEB, 1))
    run.pod("stage")
    kill_step(lab.management, run.pod("workers"), lab.namespace)
    lab.finish(run, 1)
    delay = end_of(run, "rounds") - end_of(run, "workers")
    print(f"the rounds ended {delay} after the step")
    assert delay < timedelta(minutes=2)
    assert len(lab.seen.departures) == 1
