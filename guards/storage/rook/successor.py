"""The Node that replaces a Rook machine, and the general advice for when it lacks an OSD. No I/O.

An OSD is the Ceph daemon for one disk. Rook runs a prepare job on each Node, which turns empty disks into OSDs and
finds existing ones. Each OSD then gets a Deployment that is pinned to the Node's hostname.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from guards.shared.remedies import Remedy, safe_remedy
from guards.shared.resources import CEPH_CLUSTERS
from guards.storage.rook.maps import Osd
from guards.storage.rook.objects import HOSTNAME_LABEL, OsdDeployment

_UUID_PREFIX_LENGTH = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class SuccessorNode:
    """The successor's Node, and what Rook's objects say about its OSDs."""

    namespace: str
    node_name: str
    """Empty after a scale-down."""
    labels: Mapping[str, str]
    all_osd_deployments: Sequence[OsdDeployment]
    """The OSD Deployments of all Nodes."""
    storage_node_names: frozenset[str] | None
    """The CephCluster's `storage.nodes`. None if it does not choose its Nodes by name."""
    are_old_osds_discarded: bool
    """Whether the step has deleted the recorded Deployments. Otherwise their device paths may be stale."""

    @property
    def local_deployments(self) -> list[OsdDeployment]:
        return [deployment for deployment in self.all_osd_deployments if deployment.is_pinned_to(self.labels)]

    def kubectl_command(self, arguments: str) -> str:
        return f"kubectl -n {self.namespace} {arguments}"


def unlisted_node_remedies(successor: SuccessorNode) -> Iterator[Remedy]:
    """Yield the remedy if the CephCluster chooses its Nodes by name, and omits the successor."""
    if not successor.node_name or successor.storage_node_names is None:
        return
    hostname = successor.labels.get(HOSTNAME_LABEL, successor.node_name)
    if successor.storage_node_names.isdisjoint({hostname, successor.node_name}):
        text = f"add {hostname} to the CephCluster's spec.storage.nodes, which does not list it"
        yield safe_remedy(text, successor.kubectl_command(f"edit {CEPH_CLUSTERS}"))


def prepare_log_command(successor: SuccessorNode) -> str:
    """Return the command that shows why the successor's prepare job has skipped disks.

    It searches the whole log, because the reason can be anywhere. It leaves out the jobs of other Nodes, which rightly
    skip the disks that already have an OSD.
    """
    pods = f"get pods -o name -l app=rook-ceph-osd-prepare --field-selector spec.nodeName={successor.node_name}"
    return (
        f"{successor.kubectl_command(pods)} | xargs -rn1 {successor.kubectl_command('logs')} | grep -e skipping -e fail"
    )


def describe_uuids(osds: Sequence[Osd | OsdDeployment]) -> str:
    prefixes = [osd.uuid[:_UUID_PREFIX_LENGTH] for osd in osds]
    return f"a UUID that begins with {' or '.join(prefixes)}"


def join_names(deployments: Sequence[OsdDeployment]) -> str:
    return " ".join(deployment.name for deployment in deployments)


def restart_operator_remedy(successor: SuccessorNode) -> Remedy:
    restart = successor.kubectl_command("rollout restart deployment rook-ceph-operator")
    return safe_remedy("restart Rook's operator, so that it looks at the disks again", restart)
