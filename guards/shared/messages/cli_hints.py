"""Build the `capi-rollout` and kubectl commands that messages suggest.

Custom kinds have their full names, because kubectl resolves a name without a group to the first group that has it.
With Tinkerbell installed, for example, `machine` is a BMC. Built-in kinds need no group, because kubectl prefers them.
"""

import re

from guards.shared.naming import ARGO_NAMESPACE

PROGRAM = "capi-rollout"  # the installed CLI; if it was started under another name, its terminal output shows that one
MODULE_COMMAND = "python -m workflows"
"""The command that runs the CLI from a Git clone. Stored messages can use this form."""
INSTALL_HINT = f"{PROGRAM} install (under GitOps, add --no-apply and sync)"
"""How to make a change to rollout.yaml take effect, as part of a sentence."""
INSTALL_COMMAND = f"{PROGRAM} install  # with --no-apply under Argo CD or Flux"
"""The same, as a line that can be pasted."""

CLUSTERS = "clusters.cluster.x-k8s.io"
MACHINES = "machines.cluster.x-k8s.io"
MACHINE_SETS = "machinesets.cluster.x-k8s.io"
MACHINE_DEPLOYMENTS = "machinedeployments.cluster.x-k8s.io"
ROLLOUT_PERMITS = "rolloutpermits.capi-rollout.github.io"
WORKFLOWS = "workflows.argoproj.io"
WORKFLOW_TEMPLATES = "workflowtemplates.argoproj.io"
CRON_WORKFLOWS = "cronworkflows.argoproj.io"
EVENT_BUSES = "eventbus.argoproj.io"
EVENT_SOURCES = "eventsources.argoproj.io"
SENSORS = "sensors.argoproj.io"
CEPH_CLUSTERS = "cephclusters.ceph.rook.io"
LINSTOR_SATELLITES = "linstorsatellites.piraeus.io"


def cli_hint(verb: str, cluster: str, namespace: str = "", *flags: str) -> str:
    """Return a `capi-rollout VERB --cluster NAME` command line to suggest. An empty argument is left out."""
    words = [PROGRAM, verb]
    if cluster:
        words.append(f"--cluster {cluster}")
    if namespace:
        words.append(f"--cluster-namespace {namespace}")
    words += flags
    return " ".join(word for word in words if word)


def runs_namespace_flag(namespace: str) -> str:
    """Return the flag for the Workflows' namespace, or "" if that is the default one."""
    return f"-n {namespace}" if namespace and namespace != ARGO_NAMESPACE else ""


def argo_cd_patch_command(namespace: str = "argocd") -> str:
    """Return the command that adds the exported health checks to Argo CD, so that it does not wait for held workers."""
    patch = "overlay/management/argo-cd/argocd-cm-health.yaml"
    return f"kubectl -n {namespace} patch configmap argocd-cm --patch-file {patch}"


def pool_resource_name(kind: str) -> str:
    """Return the full name of a pool's kind, which is MachineDeployment or a control plane."""
    if kind == "MachineDeployment":
        return MACHINE_DEPLOYMENTS
    return f"{kind.lower()}s.controlplane.cluster.x-k8s.io"


def reword_for_python_api(message: str) -> str:
    """Return an error message with the Python API's argument names in place of the CLI's flags."""
    # `pass --context NAME` becomes `pass context`. A flag within a suggested kubectl command stays as it is.
    message = re.sub(r"(^|pass |check )--(context|kubeconfig)( NAME| FILE)?", r"\1\2", message)
    message = re.sub(r"pass -n$", "pass namespace", message)
    # `clusterName (--cluster-name): is required` becomes `clusterName: is required`.
    return re.sub(r" \(--[a-z-]+\):", ":", message)
