"""Tests that a run postponed by Argo's `parallelism` limit already has its labels and title.

The limit is set on a dedicated namespace, which uses the same controller queue without delaying other runs. (The
controller reads its own `parallelism` only at startup.)
"""

import json
from collections.abc import Callable, Iterator

import pytest

from guards.kube.argo.triggered import build_triggered_run
from guards.shared.naming import WORKFLOW_TEMPLATE, run_metadata
from tests.system.cluster.support.management import SITE, Management, Object, wait_for, wait_for_lab

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

NAMESPACE, CLUSTER = "postponed", "nobody"
Start = Callable[[Management], str]
POSTPONED = "Workflow processing has been postponed because too many workflows are already running"


@pytest.fixture(scope="module")
def full(management: Management) -> Iterator[Management]:
    """Provide a namespace with the WorkflowTemplate, whose parallelism limit of 1 is used up by a running Workflow."""
    limit = {"workflows.argoproj.io/parallelism-limit": "1"}
    apply(management, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": limit}})
    try:
        template = management.get("workflowtemplate", WORKFLOW_TEMPLATE, "argo")
        apply(management, template | {"metadata": {"name": WORKFLOW_TEMPLATE, "namespace": NAMESPACE}})
        spec = {"entrypoint": "any", "templates": [{"name": "any", "suspend": {}}]}
        holder: Object = {"apiVersion": "argoproj.io/v1alpha1", "metadata": {"name": "holder"}}
        create(management, holder | {"kind": "WorkflowTemplate", "spec": spec})  # test_strict allows references only
        create(management, holder | {"kind": "Workflow", "spec": {"workflowTemplateRef": {"name": "holder"}}})
        wait_for_lab("a Workflow that runs", lambda: status(management, "holder").get("phase") == "Running", 60)
        yield management
    finally:
        management.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def apply(management: Management, manifest: Object) -> None:
    management.apply(json.dumps(manifest))


def create(management: Management, body: Object) -> str:
    where = ("-n", NAMESPACE, "create", "-o", "name", "-f", "-")
    return management.kubectl(*where, stdin=json.dumps(body)).strip().split("/")[-1]


def status(management: Management, name: str) -> Object:
    found: Object = management.get("workflow", name, NAMESPACE).get("status", {})
    return found


def submitted(management: Management) -> str:
    where = ("--site", str(SITE), "-n", NAMESPACE, "--cluster", CLUSTER, "--cluster-namespace", "default")
    done = management.workflows("submit", *where, "-o", "name")
    assert done.returncode == 0, done.stderr
    return done.stdout.strip().split("/")[-1]


def triggered(management: Management) -> str:
    """Create a run as the Sensor and the backstop do, and return its name."""
    values = {"clusterName": CLUSTER, "clusterNamespace": "default", "tcpGeneration": "1"}
    return create(management, build_triggered_run("capi-nobody-cp-2b1c5f0e-g1", NAMESPACE, values))


@pytest.mark.parametrize("start", [submitted, triggered])
def test_run_postponed_by_argo_parallelism_already_has_its_title_and_cluster_labels(
    full: Management, start: Start
) -> None:
    name = start(full)
    wait_for(f"{name} to be postponed", lambda: status(full, name).get("message") == POSTPONED, 60)

    labels = f"capi-rollout/cluster={CLUSTER},capi-rollout/namespace=default,capi-rollout/scope=all"
    (found,) = [run for run in full.list("workflows", NAMESPACE, labels) if run["metadata"]["name"] == name]
    assert found["status"]["phase"] == "Pending"
    annotations = run_metadata(CLUSTER, "default", "all")["annotations"]
    assert annotations.items() <= found["metadata"]["annotations"].items()
