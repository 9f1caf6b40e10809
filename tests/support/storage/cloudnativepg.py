"""A workload cluster in memory, with the objects that CloudNativePG 1.30 creates. Accounts have only their grants."""

from collections.abc import Callable, Collection, Iterable
from contextlib import nullcontext
from copy import deepcopy
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import count
from typing import Any, cast

import pytest

from guards.checks.session import WorkloadCluster
from guards.kube.access import Kind
from guards.kube.api.client import Client
from guards.kube.errors import Conflict, Forbidden, NotFound
from guards.kube.ports import Object
from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.shared.workload_access import (
    DISRUPTION_BUDGET_ACCESS,
    EXTERNAL_CEPH_ACCESS,
    LOCAL_VOLUME_ACCESS,
    SNAPSHOT_ACCESS,
    STORAGE_CLASS_ACCESS,
    STORAGE_SYSTEM_ACCESS,
    AccessRule,
)
from guards.storage.cloudnativepg.profile import profile
from guards.storage.steps import StepContext
from tests.support.storage.grants import is_granted

WIPED = StorageEntry(StorageKind.CLOUDNATIVEPG, Disks.WIPED)
KEPT = StorageEntry(StorageKind.CLOUDNATIVEPG, Disks.KEPT)
CLAIMS, VOLUMES = "persistentvolumeclaims", "persistentvolumes"
HOSTNAME = "kubernetes.io/hostname"


def on(value: str, key: str = HOSTNAME, how: str = "matchExpressions", operator: str = "In") -> Object:
    """Return the `nodeAffinity` field of a volume."""
    term = {how: [{"key": key, "operator": operator, "values": value.split(",")}]}
    return {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}


def ready(status: bool) -> Object:
    return {"conditions": [{"type": "Ready", "status": str(status)}]}


class World:
    def __init__(self, nodes: Iterable[str] = ("w1", "w2", "w3")) -> None:
        self.objects: dict[tuple[str, str], Object] = {}
        self.now = datetime(2026, 6, 1, tzinfo=UTC)
        self.silent: set[str] = set()
        """The Nodes that no longer renew their Leases."""
        self.deleted: list[str] = []
        self.while_sleeping: Callable[[], object] = lambda: None
        self._serial = count(1)
        for name in nodes:
            self.node(name)

    def add(self, plural: str, name: str, namespace: str = "", head: Object | None = None, **rest: Any) -> Object:
        metadata = {"name": name, "uid": f"uid-{next(self._serial)}", "resourceVersion": "1"} | (head or {})
        item = {"metadata": metadata | ({"namespace": namespace} if namespace else {})} | rest
        self.objects[plural, name] = item
        return item

    def node(self, name: str, **labels: str) -> None:
        self.add("nodes", name, head={"labels": {HOSTNAME: name} | labels}, status=ready(True))
        self.add("leases", name, "kube-node-lease", spec={"renewTime": "2020-01-01T00:00:00.000000Z"})

    def claim(self, name: str, spec: Object, head: Object | None = None, namespace: str = "db") -> None:
        """Add a claim and its volume, which is named `pv-NAME`."""
        reference = self.add(CLAIMS, name, namespace, head)["metadata"]
        self.add(VOLUMES, f"pv-{name}", spec=spec | {"claimRef": dict(reference)}, status={"phase": "Bound"})

    def storage_class(self, name: str, driver: str, parameters: Object, head: Object | None = None) -> Object:
        """Add a StorageClass, and return the field with which a volume names it."""
        self.add("storageclasses", name, head=head, provisioner=driver, parameters=parameters)
        return {"storageClassName": name}

    def cluster(self, *nodes: str, name: str = "pg") -> World:
        """Add a healthy Cluster with an instance on each Node. The first is its primary. A single one has no budget."""
        status = {"phase": "Cluster in healthy state", "readyInstances": len(nodes)}
        status |= {"currentPrimary": f"{name}-1", "targetPrimary": f"{name}-1"}
        self.add("clusters", name, "db", spec={"instances": len(nodes), "enablePDB": len(nodes) > 1}, status=status)
        for serial, node in enumerate(nodes, 1):
            self.instance(f"{name}-{serial}", node)
        return self

    def owned(self, instance: str) -> Object:
        cluster = self.objects["clusters", instance.rpartition("-")[0]]["metadata"]
        owner = {"apiVersion": "postgresql.cnpg.io/v1", "kind": "Cluster", "controller": True}
        owner |= {"name": cluster["name"], "uid": cluster["uid"]}
        return {"labels": {"cnpg.io/instanceName": instance}, "ownerReferences": [owner]}

    def instance(self, name: str, node: str) -> None:
        for claim in (name, f"{name}-wal"):
            self.claim(claim, {"local": {"path": "/data"}} | on(node), self.owned(name))
        self.pod(name, node, is_ready=True, state={"running": {}}, started=True)

    def pod(self, name: str, node: str = "", *, is_ready: bool = False, **container: Any) -> None:
        statuses = {"containerStatuses": [{"name": "postgres"} | container]} if container else {}
        cluster = name.rpartition("-")[0]
        head = self.owned(name)
        role = "primary" if self.objects["clusters", cluster]["status"].get("currentPrimary") == name else "replica"
        head["labels"] |= {"cnpg.io/cluster": cluster, "cnpg.io/podRole": "instance", "cnpg.io/instanceRole": role}
        self.add("pods", name, "db", head, spec={"nodeName": node}, status=ready(is_ready) | statuses)

    def status(self, name: str = "pg", **fields: Any) -> None:
        self.objects["clusters", name]["status"] |= fields

    def hibernate(self) -> None:
        self.objects["clusters", "pg"]["metadata"]["annotations"] = {"cnpg.io/hibernation": "on"}
        self.status(conditions=[{"type": "cnpg.io/hibernation", "status": "True"}])
        del self.objects["clusters", "pg"]["status"]["readyInstances"]
        self.objects = {key: item for key, item in self.objects.items() if key[0] != "pods"}

    def wipe(self, node: str) -> None:
        """Remove a Node. The operator recreates its pods, which stay Pending."""
        del self.objects["nodes", node], self.objects["leases", node]
        for (plural, name), item in list(self.objects.items()):
            if plural == "pods" and item["spec"]["nodeName"] == node:
                self.pod(name)

    def sleep(self, seconds: float) -> None:
        self.now += timedelta(seconds=seconds)
        for (plural, name), item in self.objects.items():
            if plural == "leases" and name not in self.silent:
                item["spec"]["renewTime"] = (self.now - timedelta(hours=3)).isoformat()  # the Nodes' clocks are wrong
        self.while_sleeping()

    def remove(self, plural: str, name: str) -> None:
        """Delete an object. A claim stays while a scheduled pod uses it, and then releases its volume."""
        self.objects[plural, name]["metadata"]["deletionTimestamp"] = "2026-06-01T00:00:00Z"
        for key, item in sorted(self.objects.items(), reverse=True):  # pods before claims
            head = item["metadata"]
            pod = self.objects.get(("pods", head.get("labels", {}).get("cnpg.io/instanceName")))
            if "deletionTimestamp" in head and not (key[0] == CLAIMS and pod and pod["spec"]["nodeName"]):
                del self.objects[key]
                if key[0] == CLAIMS:
                    self.objects[VOLUMES, f"pv-{key[1]}"]["status"]["phase"] = "Released"

    def account(self, grants: Iterable[AccessRule]) -> Client:
        return cast(Client, Account(self, tuple(grants)))

    def call(self, node: str = "w2", entry: StorageEntry = WIPED) -> StepContext:
        rights = profile(entry)
        changer = self.account(rights.write_access_rules)
        return StepContext(
            entry, {"node": node}, self.account(rights.read_access_rules), lambda: changer, self.sleep, print
        )


@dataclass
class Account:
    world: World
    grants: tuple[AccessRule, ...]

    def _require(self, verb: str, kind: Kind, namespace: str) -> None:
        if not is_granted(self.grants, verb, kind.group, kind.plural, ("", namespace)):
            raise Forbidden(f"{verb} {kind.resource} in {namespace or 'all namespaces'}")

    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], Any]) -> list[Any]:
        self._require("list", kind, namespace)
        wanted = kind.resource if kind.group == "longhorn.io" else kind.plural  # it has Nodes of its own
        found = (item for (plural, _), item in self.world.objects.items() if plural == wanted)
        found = (item for item in found if namespace in ("", item["metadata"].get("namespace")))
        key, _, value = labels.partition("=")
        found = (item for item in found if not key or key in item["metadata"].get("labels", {}))
        return [read(deepcopy(item)) for item in found if not value or item["metadata"]["labels"][key] == value]

    def delete(self, kind: Kind, namespace: str, name: str, uid: str, resource_version: str) -> None:
        self._require("delete", kind, namespace)
        item = self.world.objects.get((kind.plural, name))
        if item is None or item["metadata"].get("namespace", "") != namespace:
            raise NotFound(name)
        if (item["metadata"]["uid"], item["metadata"]["resourceVersion"]) != (uid, resource_version):
            raise Conflict(name)
        self.world.deleted.append(f"{kind.plural}/{name}")
        self.world.remove(kind.plural, name)

    def now(self) -> datetime:
        return self.world.now

    def server_ahead(self) -> timedelta:
        return timedelta(0)


def serve(world: World, monkeypatch: pytest.MonkeyPatch, *, without: Collection[AccessRule] = ()) -> World:
    grants = (
        *profile(KEPT).read_access_rules,
        *LOCAL_VOLUME_ACCESS,
        *SNAPSHOT_ACCESS,
        *DISRUPTION_BUDGET_ACCESS,
        *EXTERNAL_CEPH_ACCESS,
        *STORAGE_SYSTEM_ACCESS,
        *STORAGE_CLASS_ACCESS,
    )
    reader = world.account(grant for grant in grants if grant not in without)
    monkeypatch.setattr(WorkloadCluster, "session", lambda *_: nullcontext(reader))
    return world
