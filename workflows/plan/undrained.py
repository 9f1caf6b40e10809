"""The applications on control-plane Nodes that are removed without a drain, for `plan` and `doctor`.

Sidero Labs' Talos provider deletes the Node right after the Machine. Cluster API then usually finds no Node to drain.
A run drains it instead, except in watch mode or if that is turned off.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from guards.checks.credentials import make_secret_reader
from guards.checks.outcome import UnusableCredential
from guards.checks.session import WorkloadCluster
from guards.core.gate.conditions.drains import drains_pool
from guards.core.gate.machines.outdated import is_outdated
from guards.core.verdict import Finding, Level
from guards.core.wording.phrases import format_count
from guards.drain.pods import has_claims, is_application, workload_of
from guards.kube.api.client import Client
from guards.kube.errors import KubeError
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes.circumstances import deletes_nodes_at_once
from guards.shared.workload_access import KUBECONFIGS_SECRET, WORKLOAD_READ_SECONDS
from guards.storage.volumes import NODE, POD
from workflows.plan.preview import RunPreview

_CONTROL_PLANE_ROLE = "node-role.kubernetes.io/control-plane"
DRAIN_DOCS = "docs/providers.md#the-runs-own-drain"
_NO_DRAIN_MESSAGE = "Neither the provider nor a run drains these Talos control-plane Nodes"
_NO_DRAIN_IMPACT = "No PodDisruptionBudget applies and no database switches over"
_ALL_NAMESPACES = ""
_ANY_LABELS = ""


@dataclass(frozen=True, slots=True)
class ControlPlaneWorkloads:
    """What runs on the control-plane Nodes of one cluster."""

    workload_names: tuple[str, ...] = ()  # each as `Kind NAMESPACE/NAME`; those with a volume claim come first
    is_schedulable: bool = False  # whether one of the Nodes has no taint that keeps applications away
    read_error: str = ""  # why the Nodes or their pods could not be read

    @property
    def warning_message(self) -> str:
        """What the missing drain means for this cluster. Empty if it is known to be harmless."""
        if self.read_error:
            return f"{_NO_DRAIN_MESSAGE}, and their pods could not be read: {self.read_error}"
        if self.workload_names:
            count = format_count(len(self.workload_names), "application")
            return f"{_NO_DRAIN_MESSAGE}, so {count} would stop abruptly: {', '.join(self.workload_names)}"
        if self.is_schedulable:
            return (
                f"{_NO_DRAIN_MESSAGE}. They run no application now, but one that is scheduled there would stop abruptly"
            )
        return ""


class _Application(NamedTuple):
    """A workload with a pod on a control-plane Node. The field order sorts the stateful ones first."""

    is_stateless: bool
    name: str


def undrained_node_notices(management: Client, preview: RunPreview) -> Iterator[Finding]:
    """Warn if the rollout replaces control-plane machines whose applications get no drain."""
    snapshot = preview.poll.snapshot
    control_planes = [pool for pool in preview.poll.pools if pool.scope is Scope.CONTROL_PLANE]
    pools = [pool for pool in control_planes if deletes_nodes_at_once(pool) and is_outdated(snapshot, pool)]
    if all(drains_pool(preview.poll.parameters, pool) for pool in pools):
        return

    secret_reader = make_secret_reader(management, preview.situation.run_namespace)
    workload_cluster = WorkloadCluster(snapshot.cluster.namespace, snapshot.cluster.name, secret_reader)
    workloads = read_control_plane_workloads(management, workload_cluster, manages_itself=bool(preview.is_self_managed))
    if workloads.warning_message:
        yield Finding(
            "",
            workloads.warning_message,
            level=Level.INFO if workloads.read_error else Level.WARNING,
            impact=f"{_NO_DRAIN_IMPACT}; see {DRAIN_DOCS}",
        )


def read_control_plane_workloads(
    management: Client, workload_cluster: WorkloadCluster, *, manages_itself: bool
) -> ControlPlaneWorkloads:
    """Read the control-plane Nodes and their pods. A cluster that manages itself needs no stored kubeconfig."""
    try:
        if manages_itself:
            return _read_workloads(management)
        with workload_cluster.session(KUBECONFIGS_SECRET, WORKLOAD_READ_SECONDS) as client:
            return _read_workloads(client)
    except (KubeError, OSError, UnusableCredential, ValueError) as error:
        return ControlPlaneWorkloads(read_error=str(error))


def _read_workloads(client: Client) -> ControlPlaneWorkloads:
    # The last argument of `client.list` converts each object. `dict` keeps it as it is.
    nodes = client.list(NODE, _ALL_NAMESPACES, _CONTROL_PLANE_ROLE, dict)
    if not nodes:
        return ControlPlaneWorkloads(read_error=f"no Node has the label {_CONTROL_PLANE_ROLE}")

    applications: list[_Application] = []
    for node in nodes:
        node_name = get_str(node, "metadata", "name")
        pods_on_node = POD.where("spec.nodeName", node_name)
        read_application = partial(_application_needing_drain, node_name)
        for application in client.list(pods_on_node, _ALL_NAMESPACES, _ANY_LABELS, read_application):
            if application is not None:
                applications.append(application)

    unique_names = dict.fromkeys(application.name for application in sorted(applications))
    is_schedulable = any(_accepts_applications(node) for node in nodes)
    return ControlPlaneWorkloads(workload_names=tuple(unique_names), is_schedulable=is_schedulable)


def _accepts_applications(node: Object) -> bool:
    """Return whether ordinary pods can be scheduled on the Node, because it has no hard taint."""
    return all(get_str(taint, "effect") == "PreferNoSchedule" for taint in get_list(node, "spec", "taints"))


def _application_needing_drain(node_name: str, pod: Object) -> _Application | None:
    """Return the pod's application, if the pod runs on this Node and would gain from a drain."""
    if get_str(pod, "spec", "nodeName") != node_name or not is_application(pod):
        return None
    return _Application(not has_claims(pod), workload_of(pod))
