"""What the preconditions learn about Ceph: the Nodes that it cannot spare, and the copies that it lacks. No I/O.

Ceph cannot spare a Node if its monitors would lose their majority, or if a pool could have all copies of some object
there. A *pool* here is a Ceph pool, and its *owner* is the CephBlockPool, CephFilesystem or CephObjectStore that
defines it.
"""

from collections.abc import Iterator, Mapping, Sequence

from guards.kube.ports import Object
from guards.shared.remedies import inspection_remedy, safe_remedy
from guards.storage.copies import NodeHold, ReplicaShortage
from guards.storage.rook import setup
from guards.storage.rook.objects import CephDaemon, CephHealth, ceph_command


def find_quorum_holds(namespace: str, monitors: Sequence[CephDaemon], deployment_count: int) -> Iterator[NodeHold]:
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


def find_pool_holds(kind: str, owner: Object, osds_per_node: Mapping[str, int]) -> Iterator[NodeHold]:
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


def hold_osd_nodes(namespace: str, obstacle: setup.Obstacle, osds: Sequence[CephDaemon]) -> Iterator[NodeHold]:
    """Turn a fault in Rook's setup into a hold on each Node that has one of these OSDs."""
    name, cause, remedies = obstacle
    for node in sorted({osd.node_name for osd in osds}):
        yield NodeHold(node, f"{namespace}/{name}", cause, remedies=remedies, rule="storage-setup")


def find_shortages(namespace: str, health: CephHealth) -> Iterator[ReplicaShortage]:
    """Yield the health codes, muted or not, by which Ceph reports a missing copy."""
    inspect = inspection_remedy("see what Ceph lacks", ceph_command(namespace, "health detail"))
    for code in ("OBJECT_UNFOUND", "PG_DEGRADED", "OSD_DOWN"):
        if code in health.messages_by_code:
            yield ReplicaShortage(
                f"Ceph in {namespace} last reported {code} ({health.messages_by_code[code]})", inspect
            )
