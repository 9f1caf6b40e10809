"""The names, labels, annotations and retention times that the exported manifests and the steps must agree on."""

import re
from datetime import timedelta
from typing import TypedDict

WORKFLOW_TEMPLATE = "capi-rollout-orchestrator"
ENTRYPOINT = "rollout"
DRILL_TEMPLATE = "capi-rollout-drill"
ARGO_NAMESPACE = "argo"  # the default namespace of the WorkflowTemplate

SUBMITTER_ACCOUNT = "capi-rollout-submitter"  # the ServiceAccount with which a user's own Workflow starts runs
GUARDS_ACCOUNT = "capi-rollout-guards"  # the one with which it calls the public guards

LOCK_NAMESPACE = "capi-rollout"
"""The namespace in the key of the per-cluster Argo mutex.

It is fixed so that runs in different namespaces share the mutex; no such namespace needs to exist.
"""

RUN_RETENTION = timedelta(days=7)
"""How long a finished run's Workflow is kept.

Within this period, a missing Workflow proves that a spec change never started a run.
"""

RUN_DEADLINE = "48h"  # the default of `argo.deadline`: Argo fails a run that takes longer

CERTIFICATE_NOTICE_PERIOD = timedelta(days=7)
"""The minimum warning time before certificates expire, which equals the lowest valid `certificatesExpiryDays`."""
WAIT_OVERDUE_AFTER = timedelta(minutes=55)
"""How long a run waits for something that may never resolve, such as a failing check, before it notifies anyone."""

INSTANCE_LABEL = "workflows.argoproj.io/controller-instanceid"
"""The label that assigns an object to one Argo Workflows controller.

A controller with an `instanceID` handles only objects whose label has that value. A controller without one handles only
objects without the label.
"""

TALOS_SECRET = "capi-rollout-talos"  # noqa: S105 - the name of a Secret
"""The default of `remediation.talosSecret`."""

TALOS_FOLDER = "/var/run/capi-rollout/talos"
"""The folder with the Talos credentials for remediation: one file per cluster, named by `talosconfig_key`."""

HOSTS_FOLDER = "/var/run/capi-rollout/hosts"
"""The folder with the Talos credentials for `hosts.rebootFreed`.

It is separate because a credential in TALOS_FOLDER would also enable remediation.
"""

TALOSCTL_FOLDER = "/var/run/capi-rollout/talosctl"
TALOSCTL_PATH = f"{TALOSCTL_FOLDER}/talosctl"  # where a sidecar puts the binary in a step's pod

NOTIFY_FOLDER = "/var/run/capi-rollout/notify"
"""The folder in which the notification Secrets are mounted: one subfolder per Secret, one file per key."""

# Labels and annotations that Cluster API defines.
CLUSTER_LABEL = "cluster.x-k8s.io/cluster-name"
CONTROL_PLANE_LABEL = "cluster.x-k8s.io/control-plane"
AUTOSCALER_PREFIX = "cluster.x-k8s.io/cluster-api-autoscaler-node-group"
PAUSED_ANNOTATION = "cluster.x-k8s.io/paused"
METAL3_PAUSED = "baremetalhost.metal3.io/paused"
RETIRED_HOST = "lost"
"""The value of a pause annotation with which an operator declares a host lost."""
SKIP_REMEDIATION = "cluster.x-k8s.io/skip-remediation"
REMEDIATE_MACHINE = "cluster.x-k8s.io/remediate-machine"
DELETE_MACHINE = "cluster.x-k8s.io/delete-machine"  # an operator marks the Machine to be deleted first
SKIP_DRAIN = "machine.cluster.x-k8s.io/exclude-node-draining"
SKIP_VOLUMES = "machine.cluster.x-k8s.io/exclude-wait-for-node-volume-detach"
SKIP_CHECKS = "machineset.cluster.x-k8s.io/skip-preflight-checks"
"""The annotation with the comma-separated preflight checks that Cluster API skips before it creates a worker."""
STABLE_CONTROL_PLANE = "ControlPlaneIsStable"
"""The name of Cluster API's preflight check that delays new workers while the control plane is being upgraded."""

# This project's own annotations.
KEY_PREFIX = "capi-rollout/"  # of the annotations with which operators control a run
SUBMITTED_BY = f"{KEY_PREFIX}submitted-by"  # on a Workflow
WORKFLOW_SUBMITTER_PREFIX = "workflow/"
"""The prefix of SUBMITTED_BY if a step of a user's Workflow has submitted the run. That Workflow's name follows."""
SEQUENCE_STARTED_AT = f"{KEY_PREFIX}sequence-started-at"
"""On the later runs of `submit --all`: when its first run was created. They end no stop that came after that."""
ATTENDED_UNTIL = f"{KEY_PREFIX}attended-until"
"""The Workflow annotation with the time, by the API server's clock, until which `submit --replace` waits to delete."""
SHOWN = f"{KEY_PREFIX}shown"
"""The Workflow annotation with the state of the cluster to which the user of `submit --replace` has agreed."""
BACKSTOP_NAME = "capi-rollout-backstop"  # of its ServiceAccount, WorkflowTemplate and CronWorkflow
BACKSTOP_SUBMITTER = f"cronworkflow/{BACKSTOP_NAME}"
"""The value of SUBMITTED_BY if the backstop has decided to start the run."""
STOP_AFTER_MACHINE = f"{KEY_PREFIX}stop-after-machine"
"""The Workflow annotation that makes a run finish the current machine, and take no other.

Its value is the Workflow's name, so that it has no effect on the copy that Resubmit makes.
"""
HOLD_ANNOTATION = f"{KEY_PREFIX}hold"  # on a Cluster: an operator has put the rollout on hold
RUN_CORDON_ANNOTATION = f"{KEY_PREFIX}cordoned-by"
"""The Node annotation with the name of the run that has cordoned it. A cordon without it is somebody else's."""
PAUSE_CLUSTER_PATCH = '{"spec":{"paused":true}}'  # a merge patch that pauses all objects of a Cluster

# Cluster API's annotations for in-place updates.
IN_PLACE_PREFIX = "in-place-updates.internal.cluster.x-k8s.io/"
UPDATE_IN_PROGRESS = f"{IN_PLACE_PREFIX}update-in-progress"
PENDING_HOOKS = "runtime.cluster.x-k8s.io/pending-hooks"
UPDATE_MACHINE = "UpdateMachine"  # the entry in PENDING_HOOKS while a Machine is updated in place

ETCD_LEAVING = "controlplane.cluster.x-k8s.io/etcd-leaving"
"""The Talos control-plane provider sets this Machine annotation to "true" before it removes the etcd member."""
NUDGE_ANNOTATION = f"{KEY_PREFIX}nudge"
"""The annotation that an operator sets on a pool to make its controller retry at once.

The value does not matter: a change to any annotation of the pool ends the controller's back-off.
"""

GATE_LABEL = f"{KEY_PREFIX}gate"
GATE_DISABLED = "disabled"  # the value of GATE_LABEL that excludes a Namespace from the admission policy


def permit_name(cluster: str) -> str:
    """Return the name of a Cluster's RolloutPermit, which is in the Cluster's namespace."""
    return f"capi-rollout-{cluster}"


def policy_name(namespace: str) -> str:
    """Return the name of the ValidatingAdmissionPolicy for the enforced Clusters of a namespace."""
    return f"capi-rollout-gate.{namespace}"


def binding_name(namespace: str, cluster: str) -> str:
    """Return the name of a Cluster's ValidatingAdmissionPolicyBinding."""
    return f"{policy_name(namespace)}.{cluster}"


def settings_configmap_name(namespace: str, cluster: str) -> str:
    """Return the name of the ConfigMap with a Cluster's run parameters. Only large installations have one."""
    return f"capi-rollout-settings.{namespace}.{cluster}"


def lease_name(cluster: str) -> str:
    """Return the name of a Cluster's Lease.

    The Lease is in the Cluster's namespace, so that several installations of this tool would all use the same lock.
    """
    return f"capi-rollout-{cluster}"


def attention_lease_name(cluster: str) -> str:
    """Return the name of the Lease that is used to alert an operator when a Cluster's run is blocked.

    Its `renewTime` is the time when the run began to wait for something that may not end without a person's help.
    """
    return f"capi-rollout.attention.{cluster}"


def talosconfig_key(namespace: str, cluster: str) -> str:
    """Return the Secret key of a Cluster's Talos credential, which is also its file name in the pod."""
    return f"{namespace}.{cluster}"


def instance_labels(instance_id: str | None) -> dict[str, str]:
    """Return the labels that assign an object to the workflow controller with this `instanceID`."""
    return {INSTANCE_LABEL: instance_id} if instance_id else {}


def run_name_prefix(cluster: str) -> str:
    """Return the start of a submitted run's name. It leaves 17 of the 63 characters that Argo allows."""
    return f"capi-{cluster[:40].rstrip('-')}-"


def health_check_run_name(cluster: str, fingerprint: str) -> str:
    """Return the name of the run that the backstop starts for a MachineHealthCheck. Only its name tells it apart."""
    return f"{run_name_prefix(cluster)}mhc-{fingerprint}"


def is_health_check_run_name(name: str) -> bool:
    return re.search(r"-mhc-[0-9a-f]{12}$", name) is not None


def triggered_workflow_name(control_plane: str, uid: str, generation: int | str) -> str:
    """Return the name of the Workflow that rolls out one generation of a control plane.

    The Argo Events Sensor builds the same name, so a second Workflow for that generation fails with AlreadyExists. The
    Sensor shortens the control plane's name with Sprig's `trunc 30 | trimSuffix "-" | trimSuffix "."`, and the UID with
    `trunc 8`.

    A trailing "." is removed because ".-" is invalid in a DNS name. The result fits Argo's limit of 63 characters for
    every generation below 10^18.
    """
    short_name = control_plane[:30].removesuffix("-").removesuffix(".")
    return f"capi-{short_name}-{uid[:8]}-g{generation}"


class RunMetadata(TypedDict):
    """The labels and annotations that identify a run in its Workflow's metadata."""

    labels: dict[str, str]
    annotations: dict[str, str]  # the run's title and description for the Argo UI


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
            "The gate holds each machine until its turn; in watch mode, the run fails if too many are down.",
        },
    }


def drill_metadata(cluster: str, namespace: str) -> RunMetadata:
    """Return the labels and title of a drill's Workflow. It has none of the labels by which runs are found."""
    return {
        "labels": {"capi-rollout/drill": cluster},
        "annotations": {"workflows.argoproj.io/title": f"{namespace}/{cluster}: drill"},
    }
