"""Tests that run the `examples` workflows on a real Argo controller."""

import json

import pytest

from tests.support.export import own_steps
from tests.system.cluster.support.labs import newer, roll
from tests.system.cluster.support.management import SITE, Management, Run
from workflows import Site

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def with_own_steps(management: Management, lab: str) -> Run:
    """Run the `own_steps` example with each custom step replaced by a no-op, as their images and
    services are absent.
    """
    template = own_steps.build(Site.load(SITE))
    template["spec"].pop("volumes", None)
    for step in template["spec"]["templates"]:
        if "script" in step:
            step["script"]["image"] = management.image
        elif "container" in step:
            step |= {"container": {"image": management.image, "command": ["python", "-c", "pass"]}, "volumes": []}
    management.apply(json.dumps(template))
    roll(management, lab, newer(management, lab))
    start = ("argo", "submit", "-n", "argo", "--from", "workflowtemplate/rollout-with-own-steps", "-o", "name")
    return Run(management, management.run(*start, "-p", f"clusterName={lab}").stdout.strip()).ended(420)


@pytest.mark.plays.with_args(with_own_steps)
def test_example_workflow_runs_its_own_steps_before_between_and_after_the_rollout_steps(played: Run) -> None:
    assert played.phase == "Succeeded", played.message
    pods = [node for node in played.workflow()["status"]["nodes"].values() if node["type"] == "Pod"]
    order = [node["templateName"] for node in sorted(pods, key=lambda node: node["startedAt"])]
    assert order == ["preflight", "etcd-snapshot", "control-plane", "storage", "workers", "smoke-test", "report"]
