"""Names that two sides must agree on: the trigger makes them, the guards look for them. And how long runs are kept."""

from datetime import timedelta
from typing import TypedDict

WORKFLOW_TEMPLATE = "capi-rollout-orchestrator"

RUN_KEPT = timedelta(days=7)
"""How long the WorkflowTemplate lets a run stand after its end: a younger generation without a run has had none."""

RUN_DEADLINE = "48h"
"""The default of `argo.deadline`: Argo fails a run that takes longer."""

PATIENCE = timedelta(minutes=55)
"""A wait that may never end by itself is brought to a person's attention after this long."""

INSTANCE_LABEL = "workflows.argoproj.io/controller-instanceid"
"""A controller handles only the objects whose label equals its `instanceID`, or that lack it if it has none."""

TALOS_FOLDER = "/var/run/capi-rollout/talos"
"""Where the acting steps find the Talos credentials, one file per cluster, named by `talosconfig_key`."""

TALOSCTL_FOLDER = "/var/run/capi-rollout/talosctl"
TALOSCTL = f"{TALOSCTL_FOLDER}/talosctl"
"""Where a sidecar puts the program."""

NOTIFY_FOLDER = "/var/run/capi-rollout/notify"
"""Where the steps find who is to be told: a folder for each Secret, with its keys as files."""

CLUSTER_LABEL = "cluster.x-k8s.io/cluster-name"
CONTROL_PLANE_LABEL = "cluster.x-k8s.io/control-plane"
PAUSED_ANNOTATION = "cluster.x-k8s.io/paused"
SKIP_REMEDIATION = "cluster.x-k8s.io/skip-remediation"
REMEDIATE_MACHINE = "cluster.x-k8s.io/remediate-machine"
DELETE_MACHINE = "cluster.x-k8s.io/delete-machine"
"""With it a person says which machine is to go first."""
SKIP_CHECKS = "machineset.cluster.x-k8s.io/skip-preflight-checks"
"""Names of checks that Cluster API leaves out before it creates a worker, with commas between them."""
MARK = "capi-rollout/"
"""With it begin the annotations by which people speak to a run."""
HOLD_ANNOTATION = f"{MARK}hold"
PAUSE_CLUSTER = '{"spec":{"paused":true}}'
"""The merge patch that pauses the reconciliation of all objects of a Cluster."""
IN_PLACE_PREFIX = "in-place-updates.internal.cluster.x-k8s.io/"
UPDATE_IN_PROGRESS = f"{IN_PLACE_PREFIX}update-in-progress"
PENDING_HOOKS = "runtime.cluster.x-k8s.io/pending-hooks"
UPDATE_MACHINE = "UpdateMachine"
"""The hook among the pending ones that says of a Machine that it is being updated in place."""

ETCD_LEAVING = "controlplane.cluster.x-k8s.io/etcd-leaving"
"""The Talos control-plane provider sets this Machine annotation to "true" before it removes the etcd member."""
NUDGE_ANNOTATION = f"{MARK}nudge"
"""Has no meaning: changing any annotation of a pool ends its controller's back-off."""
GATE_LABEL, GATE_DISABLED = f"{MARK}gate", "disabled"
"""The Namespace label and value that exclude a namespace from the admission policy."""
GATE_LIVE = "capi-rollout gate is live at resourceVersion "
"""The policy rejects a probe with this text, the resourceVersion of its cached RolloutPermit, and a full stop."""
GATES_SPEC = " It ties each permit to a spec."
"""Follows that text in every policy that knows `status.currentSets`."""
GATES_DELETE = " It gates the DELETE of the control-plane provider."
"""Follows that text for a cluster whose provider needs it."""


def permit_name(cluster: str) -> str:
    """Return the name of a Cluster's RolloutPermit, which is in the Cluster's namespace."""
    return f"capi-rollout-{cluster}"


def policy_name(namespace: str) -> str:
    """Return the name of the ValidatingAdmissionPolicy for the enforced Clusters of a namespace."""
    return f"capi-rollout-gate.{namespace}"


def binding_name(namespace: str, cluster: str) -> str:
    """Return the name of a Cluster's ValidatingAdmissionPolicyBinding."""
    return f"{policy_name(namespace)}.{cluster}"


def settings_name(namespace: str, cluster: str) -> str:
    """Return the name of the ConfigMap with a Cluster's run parameters, which only a large site has."""
    return f"capi-rollout-settings.{namespace}.{cluster}"


def lease_name(cluster: str) -> str:
    """Of the Lease in the Cluster's namespace, so that every installation that watches this Cluster meets the same."""
    return f"capi-rollout-{cluster}"


def attention_lease_name(cluster: str) -> str:
    """Return the name of the Lease whose `renewTime` tells since when a Cluster's run may need a person."""
    return f"capi-rollout.attention.{cluster}"


def talosconfig_key(namespace: str, cluster: str) -> str:
    """Under which key the Secret holds this Cluster's Talos credential; in the pod, the name of its file."""
    return f"{namespace}.{cluster}"


class RunMetadata(TypedDict):
    """What people find a run by, as a part of its metadata."""

    labels: dict[str, str]
    annotations: dict[str, str]
    """Title and description, as Argo's web interface shows them."""


def run_metadata(cluster: str, namespace: str, scope: str) -> RunMetadata:
    """Labels, title and description of a run. The arguments are values, or tags for them.

    The WorkflowTemplate sets them too (workflowMetadata). But Argo does so in the first operation of a run only, and
    never for one that it postpones before that (`parallelism`): so whoever creates the Workflow puts them on it. The
    values of labels are names of a Cluster and of a namespace: 63 characters at most.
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


def instance_labels(instance_id: str | None) -> dict[str, str]:
    """Return the labels that assign an object to the workflow controller with this `instanceID`."""
    return {INSTANCE_LABEL: instance_id} if instance_id else {}


def triggered_workflow(control_plane: str, uid: str, generation: int | str) -> str:
    """Name of the Workflow that one generation of a control plane starts, however often it is announced.

    The Sensor builds the same name with Sprig (`trunc 30 | trimSuffix "-" | trimSuffix "."`, `trunc 8`), so a duplicate
    is AlreadyExists. No part of a DNS name begins with "-", so it must not be cut behind a ".". At most 30 + 8 + 19 + 7
    characters: inside Argo's 63 for every generation below 10^18.
    """
    return f"capi-{control_plane[:30].removesuffix('-').removesuffix('.')}-{uid[:8]}-g{generation}"
