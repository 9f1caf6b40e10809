"""Names, labels and metadata helpers that the exported manifests share."""

from typing import Any

Manifest = dict[str, Any]
"""One Kubernetes object, or a part of one, as it is written to YAML."""

# The ServiceAccounts. `rbac` says what each may do.
RUNNER_ACCOUNT = "capi-rollout-runner"  # the steps that never reboot or delete a machine
REMEDIATOR_ACCOUNT = "capi-rollout-remediator"  # the steps that may; it exists only if remediation is enabled
STORAGE_ACCOUNT = "capi-rollout-storage-step"  # unlike that of hooks, it may read Workflows
DRILL_ACCOUNT = "capi-rollout-drill"  # a drill's own steps; it may only read
SENSOR_ACCOUNT = "capi-rollout-sensor"
EVENT_SOURCE_ACCOUNT = "capi-rollout-event-source"

SYNC_WAVE = "argocd.argoproj.io/sync-wave"
PART_OF_LABELS = {"app.kubernetes.io/part-of": "capi-rollout"}


def build_manifest(api_version: str, kind: str, metadata: Manifest, **body: Any) -> Manifest:
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **body}


def build_metadata(name: str, namespace: str, **extra_fields: Any) -> Manifest:
    """Return the metadata of a generated object, with the `part-of` label. A cluster-scoped one has no `namespace`."""
    namespace_field = {"namespace": namespace} if namespace else {}
    return {"name": name, **namespace_field, "labels": dict(PART_OF_LABELS), **extra_fields}
