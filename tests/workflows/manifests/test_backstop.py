"""Tests of the exported backstop (periodic resync) CronWorkflow.

It is off by default, has its own ServiceAccount, never overlaps with itself, and only references its WorkflowTemplate.
"""

from typing import Any

import pytest

from guards.parameters import BACKSTOP_KNOBS, CONTRACT
from tests.workflows.manifests.reading import part
from workflows.exporter.overlay import kustomizations
from workflows.site import Site

TEMPLATE = "argo-workflows/capi-rollout-backstop-workflowtemplate.yaml"
CRON = "capi-rollout/cron-workflow-capi-rollout.yaml"


@pytest.fixture
def backstop(rich_files: Any) -> dict[str, Any]:
    return rich_files[TEMPLATE][0]


@pytest.mark.thorough
def test_periodic_resync_cron_workflow_is_not_exported_by_default(files: Any) -> None:
    assert not [name for name in files if "backstop" in name or "cron" in name]
    assert "backstop" not in repr(files)


def test_periodic_resync_manifests_are_listed_in_the_kustomizations(rich_site: Site) -> None:
    contents = {path.parent.name: content for path, content in kustomizations(rich_site).items()}
    for file in (TEMPLATE, CRON):
        folder, name = file.split("/")
        assert name in contents[folder]["resources"]


@pytest.mark.thorough
def test_cron_workflow_forbids_concurrency_and_only_references_its_template(rich_files: Any) -> None:
    """If Argo is restricted to template references, a CronWorkflow with inline templates would never run."""
    (cron,) = rich_files[CRON]

    assert cron["spec"]["concurrencyPolicy"] == "Forbid"
    assert len(cron["spec"]["schedules"]) == 1
    assert cron["spec"]["workflowSpec"] == {"workflowTemplateRef": {"name": "capi-rollout-backstop"}}
    assert cron["metadata"]["namespace"] == rich_files[TEMPLATE][0]["metadata"]["namespace"] == "argo"


def test_backstop_uses_its_own_service_account(backstop: dict[str, Any]) -> None:
    assert backstop["spec"]["serviceAccountName"] == "capi-rollout-backstop"
    assert part(backstop, "backstop")["serviceAccountName"] == "capi-rollout-backstop"


def test_periodic_resync_covers_every_configured_namespace(backstop: dict[str, Any]) -> None:
    inputs = {row["name"]: row["value"] for row in part(backstop, "backstop")["inputs"]["parameters"]}

    assert inputs == {
        "namespaces": "default,lab",
        "workflowNamespace": "{{workflow.namespace}}",
        "contract": CONTRACT,
    }
    assert {*inputs, "instanceId", "controlPlanes", "skipClusters"} == {knob.name for knob in BACKSTOP_KNOBS}


def test_backstop_pod_spec_matches_rollout_step_pod(backstop: dict[str, Any], rich_files: Any) -> None:
    """The backstop pod has the same security settings, image and resources as a rollout pod; only the subcommand
    differs.
    """
    (template,) = rich_files["argo-workflows/capi-rollout-workflowtemplate.yaml"]
    script, report = part(backstop, "backstop")["script"], part(template, "report")["script"]

    assert script == report | {"command": ["python", "-m", "guards", "backstop"]}
    for key in ("securityContext", "tolerations"):
        assert backstop["spec"][key] == template["spec"][key]
    assert part(backstop, "backstop")["volumes"] == part(template, "report")["volumes"]
    assert "strategy" not in backstop["spec"]["podGC"], "a round's log stays as long as the round"


def test_backstop_workflows_have_deadline_and_ttl(backstop: dict[str, Any]) -> None:
    assert backstop["spec"]["activeDeadlineSeconds"] == 600
    assert set(backstop["spec"]["ttlStrategy"].values()) == {86_400}
