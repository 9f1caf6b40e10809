"""Names, labels and metadata helpers that the exported manifests share."""

from typing import Any

Manifest = dict[str, Any]
"""One Kubernetes object, or a part of one, as it is written to YAML."""

RUNNER_ACCOUNT = "capi-rollout-runner"
"""The ServiceAccount of the Workflow steps that never reboot or delete a machine."""
REMEDIATOR_ACCOUNT = "capi-rollout-remediator"
"""The ServiceAccount of the Workflow steps that may reboot or delete a stuck machine.

It is generated only if remediation is enabled.
"""
STORAGE_ACCOUNT = "capi-rollout-storage-step"
"""The ServiceAccount of storage steps. Unlike that of hooks, it may read Workflows."""
DRILL_ACCOUNT = "capi-rollout-drill"
"""The ServiceAccount of a drill's own steps. It may only read."""
SENSOR_ACCOUNT = "capi-rollout-sensor"
EVENT_SOURCE_ACCOUNT = "capi-rollout-event-source"
BACKSTOP_NAME = "capi-rollout-backstop"
"""The name of the backstop's ServiceAccount, WorkflowTemplate and CronWorkflow."""

SYNC_WAVE = "argocd.argoproj.io/sync-wave"
PART_OF_LABELS = {"app.kubernetes.io/part-of": "capi-rollout"}


def build_manifest(api_version: str, kind: str, metadata: Manifest, **body: Any) -> Manifest:
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **body}


def build_metadata(name: str, namespace: str, **extra_fields: Any) -> Manifest:
    """Return the metadata of a generated object, with the `part-of` label.

    Pass an empty `namespace` for a cluster-scoped object.
    """
    namespace_field = {"namespace": namespace} if namespace else {}
    return {"name": name, **namespace_field, "labels": dict(PART_OF_LABELS), **extra_fields}
