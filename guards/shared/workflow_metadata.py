"""The labels by which the Workflows of runs and drills are found, and their titles in the Argo UI."""

from typing import TypedDict


class RunMetadata(TypedDict):
    """The labels and annotations that identify a run in its Workflow's metadata."""

    labels: dict[str, str]
    annotations: dict[str, str]
    """The run's title and description for Argo's web interface."""


def run_metadata(cluster: str, namespace: str, scope: str) -> RunMetadata:
    """Return the labels, title and description of a run's Workflow. Each argument is a literal or an Argo template tag.

    Set this metadata when creating the Workflow. The WorkflowTemplate's `workflowMetadata` is not enough, because Argo
    never applies it to a Workflow that a `parallelism` limit postpones before its first reconcile.

    Cluster and namespace names fit the 63-character limit of label values.
    """
    return {
        "labels": {
            "capi-rollout/cluster": cluster,
            "capi-rollout/namespace": namespace,
            "capi-rollout/scope": scope,
        },
        "annotations": {
            "workflows.argoproj.io/title": f"{namespace}/{cluster}: {scope}",
            "workflows.argoproj.io/description": "Supervises a rollout within maxConcurrentUnavailable. "
            "Enforce mode gates each removal; watch mode fails if too many machines are down.",
        },
    }


def drill_metadata(cluster: str, namespace: str) -> RunMetadata:
    """Return the labels and title of a drill's Workflow. It has none of the labels by which runs are found."""
    return {
        "labels": {"capi-rollout/drill": cluster},
        "annotations": {"workflows.argoproj.io/title": f"{namespace}/{cluster}: drill"},
    }
