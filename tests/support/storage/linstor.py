"""A stand-in for LINSTOR 1.33 under Piraeus 2.10: plain data, what happens to it, and its REST API. It has no clock.

A test calls `join` and `leave` when a Node comes and goes, `wipe` when its disks are erased, and `evacuate`, `balance`
and `sync` when LINSTOR is to make progress. `has_data` is the truth, which the API does not show.
`tests.support.storage.linstor_api` serves it over HTTP.
"""

from dataclasses import dataclass, field
from typing import Any

Json = dict[str, Any]

NAMESPACE = "piraeus-datastore"
DRIVER = "linstor.csi.linbit.com"
SECRET = "secret-that-no-message-may-quote"
"""It appears wherever a real response can hold a secret."""
PRE_DRAIN = "pre-drain.delete.hook.machine.cluster.x-k8s.io/linstor-prepare-for-drain"
PRE_TERMINATE = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/linstor-wait-for-complete-evacuation"
"""With `Evacuate`, Piraeus sets both annotations on each Machine, and removes them as the evacuation proceeds."""
ERROR, WARNING = -(2**62) + 990, -(2**63) + 1002
"""Return codes, as the signed 64-bit numbers that LINSTOR sends."""
GIB = 2**20
"""In KiB, the unit of all sizes."""
LONG_AGO = 1_600_000_000
SPEC_OF = {"LVM": "lvmPool", "LVM_THIN": "lvmThinPool", "ZFS": "zfsPool", "FILE_THIN": "fileThinPool"}


@dataclass
class Pool:
    kind: str = "LVM"
    capacity: int = 100 * GIB
    """Zero if its volume group is missing."""
    free: int = 50 * GIB
    reports: list[int] = field(default_factory=list)
    declared: bool = True
    """Whether the LinstorSatellite lists it."""
    has_devices: bool = True
    """Whether it is listed with `source.hostDevices`."""


@dataclass
class Node:
    pools: dict[str, Pool]
    policy: str | None
    """The `deletionPolicy` of its LinstorSatellite. None if it has none."""
    online: bool = True
    in_kubernetes: bool = True
    down_since: str = ""
    """When its Kubernetes Node ceased to be Ready. Empty while it is."""
    registered: str = "2020-01-01T00:00:00Z"
    flags: list[str] = field(default_factory=list)
    props: dict[str, str] = field(default_factory=dict)


@dataclass
class Replica:
    states: list[str | None] = field(default_factory=lambda: ["UpToDate"])
    """The disk state of each volume of the resource. None if LINSTOR has had no event."""
    flags: list[str] = field(default_factory=list)
    has_data: bool = True
    connections: dict[str, str | None] = field(default_factory=dict)
    """The states that are not `Connected`, by the peer's node. None leaves a connection out."""
    created: int = LONG_AGO
    pool: str = "data"

    @property
    def diskless(self) -> bool:
        return "DISKLESS" in self.flags


def diskless(*flags: str) -> Replica:
    return Replica(["Diskless"], ["DISKLESS", "DRBD_DISKLESS", *flags], has_data=False, pool="DfltDisklessStorPool")


@dataclass
class Volume:
    """A resource definition with a resource group of its own, and a PersistentVolume unless `phase` is empty."""

    replicas: dict[str, Replica]
    place_count: int | None
    drbd: bool = True
    phase: str = "Bound"
    handle_suffix: str = ""
    annotations: dict[str, str] = field(default_factory=dict)
    flags: list[str] = field(default_factory=list)
    props: dict[str, str] = field(default_factory=dict)
    group_props: dict[str, str] = field(default_factory=dict)
    group_pools: list[str] = field(default_factory=lambda: ["data"])
    snapshots: dict[str, list[str]] = field(default_factory=dict)
    """The nodes of each snapshot."""
    defined: bool = True
    has_class: bool = True
    parameters: dict[str, str] | None = None
    """Those of its StorageClass, if they are not the ones that would create its group."""

    @property
    def disks(self) -> dict[str, Replica]:
        return {node: replica for node, replica in self.replicas.items() if not replica.diskless}


class Linstor:
    def __init__(self, *nodes: str, policy: str = "Delete", kind: str = "LVM") -> None:
        """Create a cluster whose nodes each have the storage pool `data`."""
        self.policy, self.kind = policy, kind
        self.nodes: dict[str, Node] = {}
        self.volumes: dict[str, Volume] = {}
        self.props: dict[str, str] = {}
        self.snapshot_contents: list[Json] | None = None  # None without the CRD of VolumeSnapshotContents
        self.cluster_ref: Json = {"name": "linstorcluster"}
        for name in nodes:
            self.join(name)

    def volume(self, name: str, *nodes: str, **fields: Any) -> Volume:
        """Add the resource `pvc-NAME` for the claim `apps/NAME`, with a replica on each node."""
        fields.setdefault("place_count", len(nodes))
        self.volumes[name] = Volume({node: Replica() for node in nodes}, **fields)
        return self.volumes[name]

    def copies(self, name: str) -> list[str]:
        """Return the nodes that really have a volume's data."""
        return [node for node, replica in self.volumes[name].replicas.items() if replica.has_data]

    def require_tls(self) -> None:
        """Set `apiTLS` in the LinstorCluster."""
        self.cluster_ref["clientSecretName"] = "linstor-client-tls"

    # What happens

    def join(self, name: str, *, with_disks: bool = True) -> None:
        """A Node registers. Piraeus creates its pool only if LINSTOR does not know the node."""
        if known := self.nodes.get(name):
            known.online, known.in_kubernetes, known.down_since, known.policy = True, True, "", self.policy
        else:
            self.nodes[name] = Node({"data": Pool(self.kind)} if with_disks else {}, self.policy)

    def fail(self, name: str, since: str = "2026-06-01T00:00:00Z") -> None:
        self.nodes[name].online, self.nodes[name].down_since = False, since

    def leave(self, name: str) -> None:
        """A Node is deleted. `Delete` runs `node lost`, which checks nothing, and `Evacuate` needs an empty node."""
        node = self.nodes[name]
        is_empty = not any(name in volume.replicas for volume in self.volumes.values())
        if node.policy == "Delete" or (node.policy == "Evacuate" and is_empty):
            self.lose(name)
        else:
            node.online, node.in_kubernetes, node.policy = False, False, None

    def lose(self, name: str) -> None:
        del self.nodes[name]
        for volume in self.volumes.values():
            volume.replicas.pop(name, None)
            for nodes in volume.snapshots.values():
                nodes[:] = [node for node in nodes if node != name]

    def wipe(self, name: str) -> None:
        """Erase a host's disks. It changes nothing if LINSTOR has already forgotten the node."""
        for pool in self.nodes[name].pools.values() if name in self.nodes else ():
            if not pool.kind.startswith("FILE"):
                pool.capacity = pool.free = 0
        for volume in self.volumes.values():
            if replica := volume.disks.get(name):
                replica.has_data, replica.states = False, ["Diskless"]

    def balance(self) -> None:
        """Add a replica to each volume that has too few. Those on offline nodes count as present."""
        for volume in self.volumes.values():
            enabled = (self.props | volume.group_props | volume.props).get("BalanceResourcesEnabled") != "false"
            if enabled and volume.drbd and self._has_source(volume) and len(volume.disks) < (volume.place_count or 2):
                self._place(volume)

    def trim(self) -> None:
        """Delete the replicas that exceed a group's count, which is the other half of balancing."""
        for volume in self.volumes.values():
            if volume.place_count and all(replica.has_data for replica in volume.disks.values()):
                for node in list(volume.disks)[volume.place_count :]:
                    del volume.replicas[node]

    def provision(self) -> None:
        """The CSI driver creates a volume of each class, and thereby resets the group's count to that of the class."""
        for volume in self.volumes.values():
            if volume.has_class and volume.parameters is not None:
                is_manual = "nodeList" in volume.parameters
                volume.place_count = 0 if is_manual else int(volume.parameters.get("placementCount", 1))

    def evacuate(self, name: str) -> bool:
        """Start or continue an evacuation, and return whether the node is empty. It needs a `sync` in between."""
        self.nodes[name].flags = ["EVACUATE"]
        for volume in self.volumes.values():
            if (replica := volume.replicas.get(name)) is None or not volume.drbd:
                continue
            others = [other for other in volume.disks.values() if other is not replica]
            if replica.diskless or sum(other.has_data for other in others) >= (volume.place_count or 2):
                del volume.replicas[name]
            elif len(others) < (volume.place_count or 2):
                replica.flags = ["EVACUATE"]
                self._place(volume)
        return not any(name in volume.replicas for volume in self.volumes.values())

    def sync(self) -> None:
        """Finish every resynchronisation that has a source and a working pool."""
        for volume in filter(self._has_source, self.volumes.values()):
            for name, replica in volume.disks.items():
                if self.nodes[name].online and self.nodes[name].pools[replica.pool].capacity:
                    replica.has_data, replica.states = True, ["UpToDate"] * len(replica.states)

    def _has_source(self, volume: Volume) -> bool:
        return any(replica.has_data and self.nodes[name].online for name, replica in volume.disks.items())

    def _place(self, volume: Volume) -> None:
        targets = []
        for name, node in self.nodes.items():
            has_room = "data" in node.pools and node.pools["data"].free
            if node.online and has_room and "EVACUATE" not in node.flags and name not in volume.disks:
                targets.append(name)
        if targets:
            volume.replicas[targets[0]] = Replica(["Inconsistent"], has_data=False)

    # LINSTOR's REST API

    def get(self, path: str) -> tuple[int, Any]:
        """Return the status and the JSON of the response to a GET, such as of `/v1/nodes`."""
        views = {
            "/v1/controller/version": lambda: {"version": "1.33.3", "rest_api_version": "1.27.0"},
            "/v1/controller/properties": lambda: self.props | {"Aux/token": SECRET},
            "/v1/nodes": self._nodes,
            "/v1/resource-groups": self._groups,
            "/v1/resource-definitions": self._definitions,
            "/v1/view/storage-pools": self._pools,
            "/v1/view/resources": self._resources,
            "/v1/view/snapshots": self._snapshots,
        }
        return (200, views[path]()) if path in views else (404, [{"ret_code": ERROR, "message": "Path not found"}])

    def _host_name(self, name: str) -> str:
        return self.nodes[name].props.get("NodeUname", name)

    def _nodes(self) -> list[Json]:
        rows = []
        for name, node in self.nodes.items():
            row = {"name": name, "type": "SATELLITE", "connection_status": "ONLINE" if node.online else "OFFLINE"}
            rows.append(row | _unless_empty(flags=node.flags, props={"NodeUname": name} | node.props))
        return rows

    def _pools(self) -> list[Json]:
        rows = []
        for node_name, node in self.nodes.items():
            for name, pool in {"DfltDisklessStorPool": Pool("DISKLESS", 2**63 - 1, 2**63 - 1), **node.pools}.items():
                row: Json = {"storage_pool_name": name, "node_name": node_name, "provider_kind": pool.kind}
                row["props"] = {"SED/dev/sdb": SECRET}
                if node.online:
                    row |= {"free_capacity": pool.free, "total_capacity": pool.capacity}
                codes = pool.reports if node.online else [WARNING]
                rows.append(row | _unless_empty(reports=[{"ret_code": code, "message": SECRET} for code in codes]))
        return rows

    def _groups(self) -> list[Json]:
        rows = []
        for name, volume in self.volumes.items():
            selection = _unless_empty(place_count=volume.place_count, storage_pool_list=volume.group_pools)
            rows.append({"name": f"sc-{name}", "select_filter": selection} | _unless_empty(props=volume.group_props))
        return rows

    def _definitions(self) -> list[Json]:
        rows = []
        for name, volume in self.volumes.items():
            if volume.defined:
                layers = [{"type": "DRBD", "data": {"secret": SECRET}}] if volume.drbd else []
                row = {"name": f"pvc-{name}", "resource_group_name": f"sc-{name}"}
                rows.append(row | _unless_empty(flags=volume.flags, props=volume.props, layer_data=layers))
        return rows

    def _resources(self) -> list[Json]:
        rows = []
        for name, volume in self.volumes.items():
            for node, replica in volume.replicas.items():
                row: Json = {"name": f"pvc-{name}", "node_name": node, "create_timestamp": replica.created * 1000}
                row["layer_object"] = self._layers(volume, node) if volume.drbd else {"type": "STORAGE"}
                row["volumes"] = []
                for number, state in enumerate(replica.states):
                    part = {"volume_number": number, "storage_pool_name": replica.pool, "allocated_size_kib": GIB}
                    # States are events of DRBD, which LINSTOR forgets when a satellite disconnects.
                    is_known = state and volume.drbd and self.nodes[node].online
                    row["volumes"].append(part | ({"state": {"disk_state": state}} if is_known else {}))
                rows.append(row | _unless_empty(flags=replica.flags))
        return rows

    def _layers(self, volume: Volume, node: str) -> Json:
        replica, connections = volume.replicas[node], {}
        for name, peer in volume.replicas.items():
            if name == node or (peer.diskless and replica.diskless) or not self.nodes[node].online:
                continue
            if state := replica.connections.get(name, "Connected" if self.nodes[name].online else "Connecting"):
                connections[self._host_name(name)] = {"connected": state == "Connected", "message": state}
        drbd = {"drbd_resource_definition": {"secret": SECRET}} | _unless_empty(connections=connections)
        return {"type": "DRBD", "drbd": drbd, "children": [{"type": "STORAGE"}]}

    def _snapshots(self) -> list[Json]:
        rows = []
        for name, volume in self.volumes.items():
            for snapshot, nodes in volume.snapshots.items():
                row = {"name": snapshot, "resource_name": f"pvc-{name}", "flags": ["SUCCESSFUL"]}
                rows.append(row | _unless_empty(nodes=nodes))
        return rows

    # The objects in Kubernetes

    def satellites(self) -> list[Json]:
        objects = []
        for name, node in self.nodes.items():
            if node.policy is None:
                continue
            pools = []
            for pool_name, pool in node.pools.items():
                source = {"source": {"hostDevices": ["/dev/sdb"]}} if pool.has_devices else {}
                pools += [{"name": pool_name, SPEC_OF[pool.kind]: {}} | source] if pool.declared else []
            spec = {"clusterRef": self.cluster_ref} | _unless_empty(deletionPolicy=node.policy, storagePools=pools)
            head = {"apiVersion": "piraeus.io/v1", "kind": "LinstorSatellite", "metadata": {"name": name}}
            objects.append(head | {"spec": spec})
        return objects

    def clusters(self) -> list[Json]:
        properties = [{"name": name, "value": value} for name, value in self.props.items()]
        head = {"apiVersion": "piraeus.io/v1", "kind": "LinstorCluster", "metadata": {"name": "linstorcluster"}}
        return [head | {"spec": _unless_empty(properties=properties)}]

    def storage_classes(self) -> list[Json]:
        objects = []
        for name, volume in self.volumes.items():
            parameters = {f"property.linstor.csi.linbit.com/{key}": value for key, value in volume.group_props.items()}
            parameters["linstor.csi.linbit.com/placementCount"] = str(volume.place_count)
            parameters["linstor.csi.linbit.com/storagePool"] = " ".join(volume.group_pools)
            parameters["linstor.csi.linbit.com/layerList"] = "DRBD STORAGE" if volume.drbd else "STORAGE"
            item = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": f"class-{name}"}}
            item |= _unless_empty(parameters=parameters if volume.parameters is None else volume.parameters)
            objects += [item | {"provisioner": "linstor.csi.linbit.com"}] if volume.has_class else []
        return objects

    def persistent_volumes(self) -> list[Json]:
        objects = []
        for name, volume in self.volumes.items():
            context = {"uses-volume-context": "true", "mount-options": "", "post-mount-xfs-opts": ""}
            context["remote-access-policy"] = str(volume.drbd).lower()
            source = {"driver": DRIVER, "volumeHandle": f"pvc-{name}{volume.handle_suffix}"}
            spec = {
                "capacity": {"storage": "1Gi"},
                "accessModes": ["ReadWriteOnce"],
                "csi": source | {"volumeAttributes": {f"{DRIVER}/{key}": value for key, value in context.items()}},
                "storageClassName": f"class-{name}",
                "claimRef": {"namespace": "apps", "name": name},
            }
            metadata = {"name": f"pvc-{name}", "annotations": volume.annotations}
            head = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata}
            objects += [head | {"spec": spec, "status": {"phase": volume.phase}}] if volume.phase else []
        return objects

    def kubernetes_nodes(self) -> list[Json]:
        objects = []
        for name, node in self.nodes.items():
            ready = {"type": "Ready", "status": "Unknown" if node.down_since else "True"}
            ready["lastTransitionTime"] = node.down_since or "2020-01-01T00:00:00Z"
            metadata = {"name": name, "creationTimestamp": node.registered}
            head = {"apiVersion": "v1", "kind": "Node", "metadata": metadata}
            objects += [head | {"status": {"conditions": [ready]}}] if node.in_kubernetes else []
        return objects


def _unless_empty(**fields: Any) -> Json:
    """LINSTOR leaves empty values out of its JSON."""
    return {name: value for name, value in fields.items() if value}
