"""What the pods and volumes of the whole cluster need from a Node.

A release that loses a GPU or a storage driver must be noticed on the first Node, although the pods that use it may run
on the last. Finding them takes a list of all pods and volumes, so it is done only if a successor has lost something.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.core.workloads import STATIC_POD
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE
from guards.workloads.controllers import DAEMON_SET
from guards.workloads.needs import NodeCapabilities, NodeRequirements, label_key
from guards.workloads.reader import WorkloadView


@dataclass(frozen=True, slots=True)
class Need:
    """What a workload or a volume needs from a Node."""

    user: str  # `KIND NAMESPACE/NAME`
    requirements: NodeRequirements

    @property
    def waiver_name(self) -> str:
        return self.user.partition(" ")[2]

    def unmet_names(self, node: NodeCapabilities, predecessor: NodeCapabilities | None = None) -> set[str]:
        """Return what the Node lacks, named like a `Loss`.

        With `predecessor`, labels count only if they would have let the user run there.
        """
        needed = self.requirements
        names = {f"resource/{name}" for name in needed.resource_names - node.resource_names}
        names |= {f"driver/{name}" for name in needed.driver_names - node.driver_names}
        if predecessor is None or needed.selects(predecessor):
            names |= {f"label/{key}" for key in needed.missing_label_keys(node)}
        return names


def read_cluster_needs(view: WorkloadView) -> tuple[Need, ...]:
    return tuple(dict.fromkeys(_cluster_needs(view)))


def _cluster_needs(view: WorkloadView) -> Iterator[Need]:
    volumes = {volume.claim_key: volume for volume in view.volumes() if volume.is_bound}
    for pod in view.pods_in(CLUSTER_WIDE, ANY_LABELS):
        # The pod of a DaemonSet never moves to another Node, and one that has no Node uses nothing.
        if pod.has_ended or not pod.node_name or pod.owner_kind in (DAEMON_SET, STATIC_POD):
            continue
        yield Need(pod.workload_name, pod.node_requirements)
        for claim in pod.claim_names:
            if volume := volumes.get(f"{pod.namespace}/{claim}"):
                yield Need(pod.workload_name, NodeRequirements(node_affinity_terms=volume.node_affinity_terms))

    # A volume may be pinned to its own Node by the value of a label. Those that replace it need the same keys.
    for claim, volume in volumes.items():
        keys = frozenset(map(label_key, NodeRequirements(node_affinity_terms=volume.node_affinity_terms).labels))
        requirements = NodeRequirements(mandatory_labels=keys, driver_names=frozenset({volume.source.driver}))
        yield Need(f"PersistentVolumeClaim {claim}", requirements)

    for claim, drivers in view.allocated_device_drivers():
        yield Need(f"ResourceClaim {claim}", NodeRequirements(driver_names=drivers))
