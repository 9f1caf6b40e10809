"""The exact name and content of the Workflow that is created for one generation of a TalosControlPlane."""

from guards.kube.argo.triggered import build_triggered_run
from guards.shared.naming import triggered_workflow_name


def test_triggered_run_has_expected_metadata_template_reference_and_arguments() -> None:
    values = {"clusterName": "homelab", "clusterNamespace": "lab", "tcpGeneration": "7"}

    assert build_triggered_run("capi-x", "argo", values) == {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Workflow",
        "metadata": {
            "name": "capi-x",
            "namespace": "argo",
            "labels": {
                "capi-rollout/cluster": "homelab",
                "capi-rollout/namespace": "lab",
                "capi-rollout/scope": "all",
            },
            "annotations": {
                "workflows.argoproj.io/title": "lab/homelab: all",
                "workflows.argoproj.io/description": "Supervises a rollout within maxConcurrentUnavailable. "
                "The gate holds each machine until its turn; in watch mode, the run fails if too many are down.",
            },
        },
        "spec": {
            "workflowTemplateRef": {"name": "capi-rollout-orchestrator"},
            "arguments": {
                "parameters": [
                    {"name": "clusterName", "value": "homelab"},
                    {"name": "clusterNamespace", "value": "lab"},
                    {"name": "tcpGeneration", "value": "7"},
                ]
            },
        },
    }


def test_workflow_name_is_truncated_to_a_valid_kubernetes_name() -> None:
    """The control plane's name is cut at 30 characters, and trailing hyphens and dots are removed."""
    uid = "2b1c5f0e-5f0c-4a3e-9a55-3d9d1f6e7a10"

    assert triggered_workflow_name("a" * 40, uid, 7) == f"capi-{'a' * 30}-2b1c5f0e-g7"

    assert triggered_workflow_name(f"{'a' * 28}.-b", uid, 7) == f"capi-{'a' * 28}-2b1c5f0e-g7"
