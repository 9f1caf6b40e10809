"""Tests of runs under a second Argo controller that has an `instanceID`, one namespace and conflicting
`workflowDefaults`.

The main Argo controller ignores objects with an instance ID, so other tests are not affected.
"""

import json
import re
import subprocess
import urllib.request
from collections.abc import Iterator
from datetime import datetime, timedelta

import pytest
import yaml

from ci.cluster import argo
from ci.cluster.settings import ARGO_NAMESPACE, KUBECONFIG
from guards.runner.follower import read_run_result
from guards.shared.naming import BACKSTOP_NAME, INSTANCE_LABEL, WORKFLOW_TEMPLATE
from tests.system.cluster.support.management import SITE, Management, Object, Run, wait_for
from workflows import export
from workflows.site import Site, load

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

NAME = "second-controller"
"""The name used for the second Argo controller's instance ID, its ConfigMap, and the namespace of its runs and
clusters.
"""
METRICS_PORT = 19090
DEFAULTS = {
    "onExit": "site-handler",
    "templates": [{"name": "site-handler", "suspend": {"duration": "1s"}}],
    "ttlStrategy": {"secondsAfterSuccess": 1, "secondsAfterFailure": 1},
    "podGC": {"strategy": "OnPodCompletion", "deleteDelayDuration": "0s"},
    "retryStrategy": {"limit": 2, "retryPolicy": "Always"},
    "templateDefaults": {"timeout": "2s", "activeDeadlineSeconds": 1, "serviceAccountName": "none", "failFast": True},
}
CONTROL_PLANE = f"""
apiVersion: controlplane.cluster.x-k8s.io/v1alpha3
kind: TalosControlPlane
metadata: {{name: lost-cp, namespace: {NAME}, labels: {{cluster.x-k8s.io/cluster-name: lost}}}}
spec:
  version: v1.35.0
  infrastructureTemplate: {{apiVersion: infrastructure.cluster.x-k8s.io/v1beta2, kind: DevMachineTemplate, name: none}}
  controlPlaneConfig: {{controlplane: {{generateType: controlplane, talosVersion: v1.12}}}}
"""
"""A TalosControlPlane without a Cluster, so that no controller reconciles it and its run is refused."""


def site() -> Site:
    document = load(SITE).model_dump(by_alias=True)
    clusters = [document["clusters"][0] | {"name": name, "namespace": NAME} for name in ("absent", "lost")]
    settings = {"argo": {"namespace": NAME, "instanceID": NAME}, "backstop": True, "clusters": clusters}
    return Site.model_validate(document | settings)


@pytest.fixture(scope="module")
def second(management: Management, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Management]:
    if management.kubeconfig != KUBECONFIG:
        pytest.skip("needs the workflow-controller binary of the local test cluster")
    folder = tmp_path_factory.mktemp(NAME)
    export(site(), folder)
    config = {
        "instanceID": NAME,
        "workflowDefaults": {"spec": DEFAULTS},
        "metricsConfig": {"port": METRICS_PORT, "secure": False},
        "executor": {"resources": {"requests": {"cpu": "10m", "memory": "32Mi"}}},
    }
    metadata = {"name": NAME, "namespace": ARGO_NAMESPACE}
    data = {"config": yaml.safe_dump(config)}
    management.apply(json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}))
    management.apply(f"{{apiVersion: v1, kind: Namespace, metadata: {{name: {NAME}}}}}")
    overlay = folder / "overlay/management"
    management.apply(management.built(overlay / "argo-workflows"))
    for file in ("rbac.yaml", "cron-workflow-capi-rollout.yaml"):
        management.apply((overlay / "capi-rollout" / file).read_text())
    first = argo.controller()
    command = (*first.argv, "--configmap", NAME, "--namespaced", "--managed-namespace", NAME)
    with (
        (folder / "controller.log").open("wb") as log,
        subprocess.Popen(command, env=management.environment | first.env, stdout=log, stderr=log) as controller,
    ):
        try:
            yield management
        finally:
            controller.kill()
            management.kubectl("-n", ARGO_NAMESPACE, "delete", "configmap", NAME)
            management.kubectl("delete", "namespace", NAME, "--wait=false")


def workflows(management: Management, labels: str) -> list[Object]:
    return management.list("workflows", NAME, labels)


def outlive_the_default_ttl(management: Management) -> None:
    """Wait until the controller's default TTL has deleted a dummy Workflow, to show that the TTL
    has had time to apply.
    """
    metadata = {"name": "control", "namespace": NAME, "labels": {INSTANCE_LABEL: NAME, "control": "true"}}
    spec = {"entrypoint": "any", "templates": [{"name": "any", "suspend": {"duration": "3s"}}]}
    workflow = {"apiVersion": "argoproj.io/v1alpha1", "kind": "Workflow", "metadata": metadata, "spec": spec}
    management.apply(json.dumps(workflow))
    wait_for("the default TTL to delete a Workflow", lambda: not workflows(management, "control=true"), 60)


def pods(run: Run) -> list[Object]:
    return run.management.list("pods", NAME, f"workflows.argoproj.io/workflow={run.name}")


def test_argo_controllers_default_ttl_does_not_delete_the_workflow_of_a_failed_run(second: Management) -> None:
    """`submit` has no config file for this namespace: the instance ID comes from the applied WorkflowTemplate."""
    done = second.workflows("submit", "-n", NAME, "--cluster", "absent", "--cluster-namespace", NAME, "-o", "name")
    assert done.returncode == 0, done.stderr
    run = Run(second, done.stdout.strip().split("/")[-1], NAME).ended()
    outlive_the_default_ttl(second)

    result = read_run_result(run.workflow())
    assert (run.phase, run.exit, result and result.exit) == ("Failed", 3, 3), run.message
    assert run.nodes("site-handler") == []
    assert len(pods(run)) == 2, "one attempt each of preflight and report"
    with urllib.request.urlopen(f"http://127.0.0.1:{METRICS_PORT}/metrics") as answer:
        metrics = answer.read().decode()
    assert re.findall(r'capi_rollout_runs_total{cluster="absent".*exit_code="(\d+)".*} (\d+)', metrics) == [("3", "1")]

    second.run("argo", "retry", "-n", NAME, "--instanceid", NAME, run.name)
    assert (run.ended().phase, run.exit) == ("Failed", 3), run.message


def test_step_is_ended_by_the_workflow_deadline_not_by_controller_default_timeouts(second: Management) -> None:
    template = second.get("workflowtemplate", WORKFLOW_TEMPLATE, NAME)
    (preflight,) = (each for each in template["spec"]["templates"] if each["name"] == "preflight")
    preflight["script"]["command"] = ["python", "-c", "import time; time.sleep(600)"]
    template["spec"]["activeDeadlineSeconds"] = 20
    metadata = {"name": "slow", "namespace": NAME, "labels": {INSTANCE_LABEL: NAME}}
    second.apply(json.dumps(template | {"metadata": metadata}))
    submit = ("argo", "submit", "-n", NAME, "--instanceid", NAME, "--from", "workflowtemplate/slow", "-o", "name")
    arguments = ("-p", "clusterName=slow", "-p", f"clusterNamespace={NAME}")
    run = Run(second, second.run(*submit, *arguments).stdout.strip(), NAME).ended()

    result = read_run_result(run.workflow())
    assert result is not None
    assert run.phase == "Failed", result
    assert result.exit != 0, result
    assert "deadline" in result.text, result
    (attempt,) = (node for node in run.nodes("preflight") if node["type"] == "Pod")
    assert datetime.fromisoformat(attempt["finishedAt"]) - datetime.fromisoformat(attempt["startedAt"]) > timedelta(
        seconds=10
    )


def test_resync_cron_workflow_and_the_run_it_starts_use_the_configured_argo_instance_id(
    second: Management,
) -> None:
    second.apply(CONTROL_PLANE)
    every_minute = {"schedules": ["* * * * *"], "concurrencyPolicy": "Forbid"}  # a pass may take longer here
    second.patch("cronworkflow", BACKSTOP_NAME, {"spec": every_minute}, NAME)
    (started,) = wait_for("the backstop's run", lambda: workflows(second, "capi-rollout/cluster=lost"), 120)
    second.patch("cronworkflow", BACKSTOP_NAME, {"spec": {"suspend": True}}, NAME)
    assert Run(second, started["metadata"]["name"], NAME).ended().exit == 3
    outlive_the_default_ttl(second)

    rounds = workflows(second, f"workflows.argoproj.io/cron-workflow={BACKSTOP_NAME}")
    resync = Run(second, rounds[-1]["metadata"]["name"], NAME).ended()
    assert (resync.phase, len(pods(resync))) == ("Succeeded", 1)
