"""The claims that Rook looks after, and the Nodes that hold something of which Ceph has no other copy.

Only Rook's objects are read. The step before each machine asks Ceph itself, and so also sees pools made by hand.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from guards.kube.access import Kind
from guards.kube.api.client import Client
from guards.kube.ports import Object
from guards.shared.remedies import inspection, safe
from guards.shared.storage import Disks, Entry
from guards.storage.copies import Copies, LastCopy, Shortage
from guards.storage.rook import setup
from guards.storage.rook.objects import (
    CEPH_CLUSTER,
    DEPLOYMENT,
    MONITORS,
    OSDS,
    TOOLBOX,
    Daemon,
    Health,
    ceph_command,
    daemon,
    health,
)
from guards.storage.volumes import POD, is_ready

POOL_OWNERS = (
    Kind("CephBlockPool", "ceph.rook.io", "cephblockpools", ("v1",)),
    Kind("CephFilesystem", "ceph.rook.io", "cephfilesystems", ("v1",)),
    Kind("CephObjectStore", "ceph.rook.io", "cephobjectstores", ("v1",)),
)


def copies(entry: Entry, reader: Client) -> Copies:
    """A monitor's store is on the system disk or on a claim, so it counts as wiped whatever `disks` says.

    The claim of an OSD is covered only if it is kept: the step never deletes a claim.
    """
    namespace, wiped = entry.namespace, entry.disks is Disks.WIPED
    apps = (MONITORS,) if wiped else (MONITORS, OSDS)
    claims = [name for app in apps for each in reader.list(DEPLOYMENT, namespace, app, _claims) for name in each]
    monitors, osds = _daemons(reader, namespace, MONITORS), _daemons(reader, namespace, OSDS)
    last = list(
        lost_quorums(namespace, monitors, len(reader.list(DEPLOYMENT, namespace, f"{MONITORS},!mon_canary", _claims)))
    )
    if wiped:
        for kind in POOL_OWNERS:
            for owner in reader.list(kind, namespace, "", dict):
                last += lost_pools(kind.name, owner, Counter(each.node for each in osds))
    states = reader.list(CEPH_CLUSTER, namespace, "", health)
    obstacles = [each for state in states for each in setup.lasting_warnings(namespace, state)]
    obstacles += setup.stranded_monitors(namespace, monitors)
    held = [(each, osds) for each in obstacles]
    if not any(reader.list(POD, namespace, TOOLBOX, is_ready)):
        held += [(setup.missing_toolbox(namespace), [each for each in osds if each.pinned])]  # the others need no step
    for (name, text, remedies), daemons in held:
        nodes = sorted({each.node for each in daemons})
        last += (LastCopy(node, f"{namespace}/{name}", text, remedies, "storage-setup") for node in nodes)
    missing = tuple(each for state in states for each in shortages(namespace, state))
    return Copies(frozenset(f"{namespace}/{name}" for name in claims), tuple(last), missing=missing)


def shortages(namespace: str, state: Health) -> Iterator[Shortage]:
    """Yield the health codes, muted or not, by which Ceph reports a missing copy."""
    look = inspection("see what Ceph lacks", ceph_command(namespace, "health detail"))
    for code in ("OBJECT_UNFOUND", "PG_DEGRADED", "OSD_DOWN"):
        if code in state.codes:
            yield Shortage(f"Ceph in {namespace} last reported {code} ({state.codes[code]})", look)


def lost_quorums(namespace: str, monitors: Sequence[Daemon], deployments: int) -> Iterator[LastCopy]:
    """Yield the Nodes without whose monitors no majority is Ready. Rook needs one to replace a monitor.

    A monitor whose pod has no Node still counts towards the total, so that comes from the Deployments too.
    """
    total = max(len(monitors), deployments)
    for node in sorted({each.node for each in monitors}):
        survivors = sum(each.ready and each.node != node for each in monitors)
        if 2 * survivors <= total:
            text = f"Ceph in {namespace} loses its quorum with the monitor on Node {node}"
            fix = safe("wait if a monitor is down, or set the CephCluster's spec.mon.count to 3, on different Nodes")
            yield LastCopy(node, f"{namespace}/rook-ceph-mon", text, (fix,))


def lost_pools(kind: str, owner: Object, osds: Mapping[str, int]) -> Iterator[LastCopy]:
    """Yield the Nodes that may hold more of an object than one of the owner's pools can lose."""
    name, spec = f"{owner['metadata']['namespace']}/{owner['metadata']['name']}", owner["spec"]
    pools = (spec, spec.get("metadataPool", {}), spec.get("dataPool", {}), *spec.get("dataPools", ()))
    for node, count in sorted(osds.items()):
        if cause := next(filter(None, (_weakness(pool, count) for pool in pools)), ""):
            text = f"{kind} {name} {cause}, so Node {node} may hold its only copy"
            yield LastCopy(node, name, text, (safe(f"give the pool of {name} size 3 and failureDomain host"),))


def _weakness(pool: Object, osds_on_node: int) -> str:
    coded = pool.get("erasureCoded", {})
    if size := pool.get("replicated", {}).get("size"):
        spare = size - 1
    elif coded.get("dataChunks"):
        spare = coded.get("codingChunks", 0)
    else:
        return ""  # no pool is defined here
    if not spare:
        return "has a pool without redundancy"
    return "has a pool with failureDomain osd" if pool.get("failureDomain") == "osd" and osds_on_node > spare else ""


def _claims(deployment: Object) -> list[str]:
    volumes = deployment["spec"]["template"]["spec"].get("volumes", ())
    return [each["persistentVolumeClaim"]["claimName"] for each in volumes if "persistentVolumeClaim" in each]


def _daemons(reader: Client, namespace: str, app: str) -> list[Daemon]:
    """Return each daemon of an app that has a Node, without the canaries that Rook schedules before a monitor.

    A graceful shutdown leaves finished pods behind. One of them counts only if its daemon runs nowhere, because the
    data is then still on its Node.
    """
    pods = [each for each in reader.list(POD, namespace, f"{app},!mon_canary", daemon) if each.node]
    running = [each for each in pods if not each.finished]
    names = {each.name for each in running}
    stopped = {(each.name, each.node): each for each in pods if each.name not in names}
    return [*running, *stopped.values()]
