"""The claims that Rook looks after, and the Nodes that hold something of which Ceph has no other copy.

Only Rook's objects are read. The step before each machine asks Ceph itself, and so also sees pools made by hand.
"""

from collections import Counter

from guards.kube.access import Kind
from guards.kube.api.client import Client
from guards.kube.ports import Object
from guards.shared.storage import Disks, Entry
from guards.storage.copies import Copies, Shortage
from guards.storage.rook import holds, setup
from guards.storage.rook.objects import (
    CEPH_CLUSTER,
    DEPLOYMENT,
    MONITORS,
    OSDS,
    TOOLBOX,
    Daemon,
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
    namespace = entry.namespace
    covered = _covered_claims(entry, reader)
    monitors = read_daemons(reader, namespace, MONITORS)
    osds = read_daemons(reader, namespace, OSDS)

    # A monitor's store is on the system disk or on a claim, so it counts as wiped whatever `disks` says.
    last = list(holds.lost_quorums(namespace, monitors, count_monitors(reader, namespace)))
    if entry.disks is Disks.WIPED:
        osds_per_node = Counter(osd.node for osd in osds)
        for kind in POOL_OWNERS:
            for owner in reader.list(kind, namespace, "", dict):
                last += holds.lost_pools(kind.name, owner, osds_per_node)

    obstacles: list[setup.Obstacle] = []
    missing: list[Shortage] = []
    for cluster_health in reader.list(CEPH_CLUSTER, namespace, "", health):
        obstacles += setup.lasting_warnings(namespace, cluster_health)
        missing += holds.shortages(namespace, cluster_health)
    obstacles += setup.stranded_monitors(namespace, monitors)
    for obstacle in obstacles:
        last += holds.of_obstacle(namespace, obstacle, osds)
    if not any(reader.list(POD, namespace, TOOLBOX, is_ready)):
        pinned = [osd for osd in osds if osd.pinned]  # a portable OSD needs no step, and so no toolbox
        last += holds.of_obstacle(namespace, setup.missing_toolbox(namespace), pinned)
    data_nodes = frozenset(osd.node for osd in osds if osd.pinned)
    return Copies(covered, tuple(last), missing=tuple(missing), data_nodes=data_nodes)


def _covered_claims(entry: Entry, reader: Client) -> frozenset[str]:
    apps = [MONITORS]
    if entry.disks is not Disks.WIPED:  # the claim of a wiped OSD would have to go, and the step deletes none
        apps.append(OSDS)
    names = []
    for app in apps:
        for claims in reader.list(DEPLOYMENT, entry.namespace, app, _claims):
            names += claims
    return frozenset(f"{entry.namespace}/{name}" for name in names)


def _claims(deployment: Object) -> list[str]:
    volumes = deployment["spec"]["template"]["spec"].get("volumes", ())
    return [volume["persistentVolumeClaim"]["claimName"] for volume in volumes if "persistentVolumeClaim" in volume]


def count_monitors(reader: Client, namespace: str) -> int:
    return len(reader.list(DEPLOYMENT, namespace, f"{MONITORS},!mon_canary", _claims))


def read_daemons(reader: Client, namespace: str, app: str) -> list[Daemon]:
    """Return each daemon of an app that has a Node, without the canaries that Rook schedules before a monitor.

    A graceful shutdown leaves finished pods behind. One of them counts only if its daemon runs nowhere, because the
    data is then still on its Node.
    """
    pods = [pod for pod in reader.list(POD, namespace, f"{app},!mon_canary", daemon) if pod.node]
    running = [pod for pod in pods if not pod.finished]
    running_names = {pod.name for pod in running}
    stopped = {(pod.name, pod.node): pod for pod in pods if pod.name not in running_names}
    return [*running, *stopped.values()]
