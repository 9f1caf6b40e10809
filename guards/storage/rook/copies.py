"""Report to the preconditions where Ceph keeps its data, and which Nodes must not be removed.

A Node is held if Ceph's monitors would lose their majority without it, if a pool could have all copies of some object
on its OSDs, or if Rook is set up so that the replacement could not finish (see `setup`). A *pool* here is a Ceph pool,
and its *owner* is the CephBlockPool, CephFilesystem or CephObjectStore that defines it.

Only Rook's Kubernetes objects are read here, so a pool that was created by hand is not seen. The step before each
machine asks Ceph itself, and covers such pools.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from guards.kube.access import ANY_LABELS, Kind
from guards.kube.api.client import Client
from guards.kube.ports import Object
from guards.shared.messages.remedies import inspection_remedy, safe_remedy
from guards.shared.storage import Disks, StorageEntry
from guards.storage.copies import NodeHold, ReplicaShortage, StorageReport
from guards.storage.rook import setup
from guards.storage.rook.objects import (
    CEPH_CLUSTER,
    DEPLOYMENT,
    MONITOR_SELECTOR,
    OSD_SELECTOR,
    TOOLBOX_SELECTOR,
    CephDaemon,
    CephHealth,
    ceph_command,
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
    node_holds = list(_find_quorum_holds(namespace, monitors, count_monitors(reader, namespace)))
    if entry.disks is Disks.WIPED:
        osds_per_node = Counter(osd.node_name for osd in osds)
        for kind in POOL_OWNER_KINDS:
            for owner in reader.list(kind, namespace, ANY_LABELS, dict):
                node_holds += _find_pool_holds(kind.name, owner, osds_per_node)

    health_reports = reader.list(CEPH_CLUSTER, namespace, ANY_LABELS, parse_health)
    obstacles: list[setup.Obstacle] = []
    shortages: list[ReplicaShortage] = []
    for health in health_reports:
        obstacles += setup.find_permanent_warnings(namespace, health)
        shortages += _find_shortages(namespace, health)
    obstacles += setup.find_stranded_monitors(namespace, monitors)

    for obstacle in obstacles:
        node_holds += _hold_osd_nodes(namespace, obstacle, osds)

    pinned_osds = [osd for osd in osds if osd.is_pinned_to_node]
    has_toolbox = any(reader.list(POD, namespace, TOOLBOX_SELECTOR, is_ready))
    if not has_toolbox:
        # The steps run `ceph` in the toolbox pod, but only for OSDs that cannot move to another Node.
        node_holds += _hold_osd_nodes(namespace, setup.missing_toolbox_obstacle(namespace), pinned_osds)

    data_nodes = frozenset(osd.node_name for osd in pinned_osds)
    return StorageReport(
        covered_claim_names=covered_claims,
        node_holds=tuple(node_holds),
        replica_shortages=tuple(shortages),
        data_node_names=data_nodes,
        failed_node_names=frozenset(osd.node_name for osd in osds if not osd.is_ready),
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


def _find_quorum_holds(namespace: str, monitors: Sequence[CephDaemon], deployment_count: int) -> Iterator[NodeHold]:
    """Yield the Nodes without whose monitors no majority is Ready. Rook needs a majority to replace a monitor.

    A monitor whose pod has no Node still counts towards the total, so the Deployments are counted too.
    """
    total = max(len(monitors), deployment_count)
    for node in sorted({monitor.node_name for monitor in monitors}):
        survivors = sum(monitor.is_ready for monitor in monitors if monitor.node_name != node)
        has_majority = 2 * survivors > total
        if not has_majority:
            text = f"Ceph in {namespace} loses its quorum with the monitor on Node {node}"
            fix = safe_remedy(
                "wait if a monitor is down, or set the CephCluster's spec.mon.count to 3, on different Nodes"
            )
            yield NodeHold(node, f"{namespace}/rook-ceph-mon", text, remedies=(fix,))


def _find_pool_holds(kind: str, owner: Object, osds_per_node: Mapping[str, int]) -> Iterator[NodeHold]:
    """Yield the Nodes that may have more copies or shards of an object than one of the owner's pools can lose."""
    name = f"{owner['metadata']['namespace']}/{owner['metadata']['name']}"
    for node, osd_count in sorted(osds_per_node.items()):
        for pool in pool_specs(owner):
            if cause := _describe_weakness(pool, osd_count):
                text = f"{kind} {name} {cause}, so Node {node} may hold its only copy"
                fix = safe_remedy(f"give the pool of {name} size 3 and failureDomain host")
                yield NodeHold(node, name, text, remedies=(fix,))
                break


def pool_specs(owner: Object) -> tuple[Object, ...]:
    """Return every part of the owner's spec that can define a pool. For a CephBlockPool, that is the spec itself."""
    spec = owner["spec"]
    return (spec, spec.get("metadataPool", {}), spec.get("dataPool", {}), *spec.get("dataPools", ()))


def count_spare_copies(pool: Object) -> int | None:
    """Return how many copies or shards of an object the pool can lose. None if no pool is defined here."""
    if size := pool.get("replicated", {}).get("size"):
        return int(size) - 1
    erasure_coding = pool.get("erasureCoded", {})
    if erasure_coding.get("dataChunks"):
        return int(erasure_coding.get("codingChunks", 0))
    return None


def _describe_weakness(pool: Object, osds_on_node: int) -> str:
    """Return why the pool could lose data with a Node that has this many OSDs, or "" if it could not."""
    spare = count_spare_copies(pool)
    if spare is None:
        return ""
    if spare == 0:
        return "has a pool without redundancy"
    if pool.get("failureDomain") == "osd" and osds_on_node > spare:  # each of them may have a copy of one object
        return "has a pool with failureDomain osd"
    return ""


def _hold_osd_nodes(namespace: str, obstacle: setup.Obstacle, osds: Sequence[CephDaemon]) -> Iterator[NodeHold]:
    """Turn a fault in Rook's setup into a hold on each Node that has one of these OSDs."""
    name, cause, remedies = obstacle
    for node in sorted({osd.node_name for osd in osds}):
        yield NodeHold(node, f"{namespace}/{name}", cause, remedies=remedies, rule="storage-setup")


def _find_shortages(namespace: str, health: CephHealth) -> Iterator[ReplicaShortage]:
    """Yield the health codes, muted or not, by which Ceph reports a missing copy."""
    inspect = inspection_remedy("see what Ceph lacks", ceph_command(namespace, "health detail"))
    for code in ("OBJECT_UNFOUND", "PG_DEGRADED", "OSD_DOWN"):
        if code in health.messages_by_code:
            yield ReplicaShortage(
                f"Ceph in {namespace} last reported {code} ({health.messages_by_code[code]})", inspect
            )
