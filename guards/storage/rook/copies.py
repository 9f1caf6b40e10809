"""Report to the preconditions where Ceph keeps its data, and which Nodes must not be removed.

A Node is held if Ceph's monitors would lose their quorum without it, if its OSDs (disk daemons) may have the only copy
of some data, or if Rook is set up so that the replacement could not finish.

Only Rook's Kubernetes objects are read here, so a Ceph pool that was created by hand is not seen. The step before each
machine asks Ceph itself, and covers such pools.
"""

from collections import Counter

from guards.kube.access import ANY_LABELS, Kind
from guards.kube.api.client import Client
from guards.kube.ports import Object
from guards.shared.storage import Disks, StorageEntry
from guards.storage.copies import ReplicaShortage, StorageReport
from guards.storage.rook import holds, setup
from guards.storage.rook.objects import (
    CEPH_CLUSTER,
    DEPLOYMENT,
    MONITOR_SELECTOR,
    OSD_SELECTOR,
    TOOLBOX_SELECTOR,
    CephDaemon,
    parse_daemon,
    parse_health,
)
from guards.storage.volumes import POD, is_ready

POOL_OWNER_KINDS = (
    Kind("CephBlockPool", "ceph.rook.io", "cephblockpools", ("v1",)),
    Kind("CephFilesystem", "ceph.rook.io", "cephfilesystems", ("v1",)),
    Kind("CephObjectStore", "ceph.rook.io", "cephobjectstores", ("v1",)),
)
"""The kinds of Rook's objects that define Ceph pools."""
_NOT_A_CANARY = "!mon_canary"
"""The label selector that leaves out the temporary monitors with which Rook tests a placement."""


def copies(entry: StorageEntry, reader: Client) -> StorageReport:
    """Read Rook's objects, and return its claims, the holds on its Nodes, and the copies that Ceph lacks."""
    namespace = entry.namespace
    covered_claims = _covered_claims(entry, reader)
    monitors = read_daemons(reader, namespace, MONITOR_SELECTOR)
    osds = read_daemons(reader, namespace, OSD_SELECTOR)

    # A monitor's store is on the system disk or on a claim, so it counts as wiped whatever `disks` says.
    node_holds = list(holds.find_quorum_holds(namespace, monitors, count_monitors(reader, namespace)))
    if entry.disks is Disks.WIPED:
        osds_per_node = Counter(osd.node_name for osd in osds)
        for kind in POOL_OWNER_KINDS:
            for owner in reader.list(kind, namespace, ANY_LABELS, dict):
                node_holds += holds.find_pool_holds(kind.name, owner, osds_per_node)

    health_reports = reader.list(CEPH_CLUSTER, namespace, ANY_LABELS, parse_health)
    obstacles: list[setup.Obstacle] = []
    shortages: list[ReplicaShortage] = []
    for health in health_reports:
        obstacles += setup.find_permanent_warnings(namespace, health)
        shortages += holds.find_shortages(namespace, health)
    obstacles += setup.find_stranded_monitors(namespace, monitors)

    for obstacle in obstacles:
        node_holds += holds.hold_osd_nodes(namespace, obstacle, osds)

    pinned_osds = [osd for osd in osds if osd.is_pinned_to_node]
    has_toolbox = any(reader.list(POD, namespace, TOOLBOX_SELECTOR, is_ready))
    if not has_toolbox:
        # The steps run `ceph` in the toolbox pod, but only for OSDs that cannot move to another Node.
        node_holds += holds.hold_osd_nodes(namespace, setup.missing_toolbox_obstacle(namespace), pinned_osds)

    data_nodes = frozenset(osd.node_name for osd in pinned_osds)
    return StorageReport(
        covered_claim_names=covered_claims,
        node_holds=tuple(node_holds),
        replica_shortages=tuple(shortages),
        data_node_names=data_nodes,
    )


def _covered_claims(entry: StorageEntry, reader: Client) -> frozenset[str]:
    """Return the claims, as `NAMESPACE/NAME`, of the Ceph daemons that a rollout can handle by itself."""
    selectors = [MONITOR_SELECTOR]
    if entry.disks is not Disks.WIPED:  # the claim of a wiped OSD would have to go, and the step deletes none
        selectors.append(OSD_SELECTOR)

    names = []
    for selector in selectors:
        for claims in reader.list(DEPLOYMENT, entry.namespace, selector, _claim_names):
            names += claims
    return frozenset(f"{entry.namespace}/{name}" for name in names)


def _claim_names(deployment: Object) -> list[str]:
    volumes = deployment["spec"]["template"]["spec"].get("volumes", ())
    return [volume["persistentVolumeClaim"]["claimName"] for volume in volumes if "persistentVolumeClaim" in volume]


def count_monitors(reader: Client, namespace: str) -> int:
    """Return the number of monitor Deployments, whether or not their pods run."""
    return len(reader.list(DEPLOYMENT, namespace, f"{MONITOR_SELECTOR},{_NOT_A_CANARY}", _claim_names))


def read_daemons(reader: Client, namespace: str, selector: str) -> list[CephDaemon]:
    """Return the scheduled pods that match the selector, except canaries.

    A graceful shutdown leaves finished pods behind. One of them counts only if its daemon runs nowhere, because the
    data is then still on its Node.
    """
    all_pods = reader.list(POD, namespace, f"{selector},{_NOT_A_CANARY}", parse_daemon)
    pods = [pod for pod in all_pods if pod.node_name]
    running = [pod for pod in pods if not pod.has_finished]
    running_names = {pod.name for pod in running}
    # Several finished pods of one daemon on one Node count once.
    stopped = {(pod.name, pod.node_name): pod for pod in pods if pod.name not in running_names}
    return [*running, *stopped.values()]
