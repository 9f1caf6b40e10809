"""A workload cluster in memory, with as much of Longhorn's manager and webhooks as the steps meet.

The reasons, messages and refusals are those of longhorn-manager 1.12.1.
"""

import copy
import json
import shlex
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import count
from typing import Any, cast

import pytest

from guards.kube.access import LEASE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import Conflict, Forbidden, Invalid, NotFound
from guards.kube.ports import Object
from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.shared.workload_access import AccessRule
from guards.storage import volumes as core
from guards.storage.copies import StorageReport, copies_of
from guards.storage.longhorn import steps
from guards.storage.longhorn.reading import NODE, REPLICA, SETTING, VOLUME
from guards.storage.profile import load_storage_profile
from guards.storage.steps import Refused, StepContext, StorageAction, StorageRecord
from tests.support.storage.grants import is_granted

NAMESPACE = "storage"
DEFAULT, FAST = "/var/lib/longhorn/", "/var/mnt/fast"
MISMATCH = ("DiskFilesystemChanged", "Disk is not ready: record diskUUID doesn't match the one on the disk ")
NO_STORE = ("NoDiskInfo", "Disk is not ready: errors: disk is not in ready state, current state: error")
NO_FOLDER = ("NoDiskInfo", "Disk is not ready: errors: failed to generate disk config: no such file or directory")
EARLIER = "2026-01-01T00:00:00Z"


def ready(reason: str = "", message: str = "") -> list[Object]:
    return [{"type": "Ready", "status": "False" if reason else "True", "reason": reason, "message": message}]


def disk(path: str, **spec: Any) -> Object:
    kind = "block" if path.startswith("/dev/") else "filesystem"
    return {"path": path, "diskType": kind, "allowScheduling": True, "storageReserved": 0, "tags": []} | spec


class World:
    """Three Nodes, `w1` to `w3`, with one disk each. A test replaces `w1`."""

    def __init__(self, disks: Disks = Disks.WIPED) -> None:
        self.entry = StorageEntry(StorageKind.LONGHORN, disks, NAMESPACE)
        self.time = datetime(2026, 6, 1, tzinfo=UTC)
        self.objects: dict[Kind, dict[str, Object]] = {
            kind: {} for kind in (NODE, REPLICA, VOLUME, SETTING, LEASE, core.NODE, core.POD)
        }
        self.nodes, self.replicas, self.volumes = (self.objects[kind] for kind in (NODE, REPLICA, VOLUME))
        self.media: dict[str, dict[str, str]] = {}
        """The UUID on the disk at each path, by running Node."""
        self.silent: set[str] = set()
        """The Nodes whose kubelet has stopped, which Kubernetes has not noticed."""
        self.writes: list[str] = []
        self.successor = "w1"
        self._serial = count(1)
        for name in ("w1", "w2", "w3"):
            self.boot(name)

    # -- what a test arranges

    def add(self, kind: Kind, name: str, **fields: Any) -> Object:
        number = str(next(self._serial))
        head = {"name": name, "uid": f"uid-{number}", "resourceVersion": number, "creationTimestamp": EARLIER}
        self.objects[kind][name] = {"metadata": head} | fields
        return self.objects[kind][name]

    def boot(self, name: str, media: dict[str, str] | None = None, default_disk: bool = True) -> None:
        self.media[name] = {DEFAULT: self._uuid(), FAST: self._uuid()} | (media or {})
        since = [each | {"lastTransitionTime": EARLIER} for each in ready()]
        self.add(core.NODE, name, status={"conditions": ready()})
        self.add(core.POD, name, spec={"nodeName": name}, status={"conditions": since})
        self.add(LEASE, name, spec={"renewTime": EARLIER})
        if name not in self.nodes:
            disks = {"default": disk(DEFAULT)} if default_disk else {}
            self.add(NODE, name, spec={"allowScheduling": True, "tags": [], "disks": disks}, status={"diskStatus": {}})
        self.reconcile()

    def add_disk(self, node: str, path: str, name: str = "fast", **spec: Any) -> None:
        self.nodes[node]["spec"]["disks"][name] = disk(path, **spec)
        self.media[node].setdefault(path, self._uuid())
        self.reconcile()

    def volume(self, name: str, *nodes: str, path: str = DEFAULT, state: str = "attached", **spec: Any) -> None:
        """Add a volume with the claim `app/NAME`, and a healthy replica `NAME-NODE` on each of the Nodes."""
        robustness = "healthy" if state == "attached" else "unknown"
        status = {"state": state, "robustness": robustness, "kubernetesStatus": {"namespace": "app", "pvcName": name}}
        self.add(VOLUME, name, spec={"numberOfReplicas": len(nodes)} | spec, status=status)
        for node in nodes:
            self.replica(name, node, path)

    def replica(self, volume: str, node: str, path: str = DEFAULT, name: str = "") -> None:
        spec = {"volumeName": volume, "nodeID": node, "diskID": self.media[node][path], "healthyAt": EARLIER}
        state = "running" if self.volumes[volume]["status"]["state"] == "attached" else "stopped"
        self.add(REPLICA, name or f"{volume}-{node}", spec=spec | {"active": True}, status={"currentState": state})

    def remove(self, name: str) -> dict[str, str]:
        """Take a machine away, and return its disks."""
        for kind in (core.NODE, core.POD, LEASE):
            del self.objects[kind][name]
        for each in self.replicas.values():
            if each["spec"]["nodeID"] == name:
                each["status"]["currentState"] = "stopped"
        media = self.media.pop(name)
        self.reconcile()
        return media

    def cut_power(self, name: str) -> None:
        """Make a Node and its manager unready. Longhorn's own objects stay as they are until `notice`."""
        for kind in (core.NODE, core.POD):
            self.objects[kind][name]["status"]["conditions"] = ready("NodeStatusUnknown")

    def notice(self, name: str) -> None:
        """The managers on the other Nodes record that this one is down. Its disks keep their conditions."""
        self.nodes[name]["status"]["conditions"] = ready("KubernetesNodeNotReady")
        for each in self.replicas.values():
            if each["spec"]["nodeID"] == name and each["status"]["currentState"] == "running":
                each["status"]["currentState"] = "unknown"

    def replace(self, successor: str = "w1", keep: Iterable[str] = (), default_disk: bool = True) -> StorageRecord:
        """Record `w1`, replace its machine, and return the record. The disks at the paths `keep` survive."""
        record: StorageRecord = json.loads(json.dumps(steps.record(self.call())))
        media, self.successor = self.remove("w1"), successor
        if successor:
            new = {path: uuid if path in keep else self._uuid() for path, uuid in media.items()}
            self.boot(successor, new, default_disk)
        return record

    def disks(self, node: str) -> dict[str, Object]:
        """Return the spec of each Ready disk, by path."""
        specs, statuses = self.nodes[node]["spec"]["disks"], self.nodes[node]["status"]["diskStatus"]
        return {spec["path"]: spec for name, spec in specs.items() if statuses[name]["conditions"] == ready()}

    # -- what a test runs

    def call(self) -> StepContext:
        profile = load_storage_profile(self.entry)
        reader, changer = (
            cast(Client, Account(self, grants)) for grants in (profile.read_access_rules, profile.write_access_rules)
        )
        values = {"node": "w1", "successor_node": self.successor}
        return StepContext(self.entry, values, reader, lambda: changer, self.sleep, print)

    def actions(self, record: StorageRecord) -> list[StorageAction]:
        return steps.discard(self.call(), record)

    def discard(self, record: StorageRecord) -> None:
        for _ in range(10):
            if not (actions := self.actions(record)):
                return
            for action in actions:
                action.apply()
            self.reconcile()
        pytest.fail(f"the step does not end: {self.writes}")

    def refusal(self, record: StorageRecord) -> str:
        """Return why the step after the machine does not finish."""
        wiped = self.entry.disks is Disks.WIPED
        with pytest.raises(Refused) as refusal:
            self.discard(record) if wiped else steps.await_return(self.call(), record)
        return str(refusal.value)

    def copies(self) -> StorageReport:
        return copies_of(self.entry, self.call().reader)

    def type(self, message: str) -> None:
        """Run the commands at the end of a message, as a person would."""
        for line in message[message.index("kubectl ") :].split(" && "):
            _, _, namespace, verb, resource, name, *rest = shlex.split(line)
            (kind,) = (each for each in self.objects if each.resource == resource)
            assert namespace == NAMESPACE
            is_patch = rest[:2] in (["--type=json", "-p"], ["--type=merge", "-p"])
            assert verb == ("patch" if is_patch else "delete")
            if name == "-l":
                disks = rest[0].removeprefix("longhorndiskuuid in (").removesuffix(")").split(",")
                for each in [key for key, item in self.objects[kind].items() if item["spec"]["diskID"] in disks]:
                    self.delete(kind, each)
            elif verb == "delete":
                if name in self.objects[kind] or rest != ["--ignore-not-found"]:
                    self.delete(kind, name)
            elif rest[0] == "--type=json":
                self.patch(name, json.loads(rest[2]))
            else:
                for key, value in json.loads(rest[2]).items():
                    item = self.objects[kind][name]
                    item[key] = item[key] | value if isinstance(value, dict) else value
            self.reconcile()

    # -- Kubernetes and Longhorn

    def sleep(self, seconds: float) -> None:
        self.time += timedelta(seconds=seconds)
        for name in self.media.keys() - self.silent if seconds > 10 else ():
            self.objects[LEASE][name]["spec"]["renewTime"] = self.time.isoformat()

    def reconcile(self) -> None:
        for name, node in self.nodes.items():
            status = node["status"]
            if name not in self.media:
                status["conditions"] = ready("KubernetesNodeGone")  # its disks keep their conditions
                continue
            before, specs = status["diskStatus"], node["spec"]["disks"]
            status["conditions"] = ready()
            status["diskStatus"] = {
                each: self._read(name, spec, before.get(each, {}).get("diskUUID", "")) for each, spec in specs.items()
            }

    def _read(self, node: str, spec: Object, known: str) -> Object:
        found = self.media[node].get(spec["path"])
        if found is None:
            return {"diskUUID": known, "conditions": ready(*NO_FOLDER)}
        if known not in ("", found):
            return {"diskUUID": known, "conditions": ready(*(NO_STORE if spec["diskType"] == "block" else MISMATCH))}
        for each in self.replicas.values():
            if each["spec"]["diskID"] == found:
                each["spec"]["nodeID"] = node
        return {"diskUUID": found, "conditions": ready()}

    def patch(self, name: str, operations: list[Object]) -> None:
        old = self.nodes[name]
        new = copy.deepcopy(old)
        for operation in operations:
            *parents, key = (each.replace("~1", "/").replace("~0", "~") for each in operation["path"].split("/")[1:])
            parent = new
            for each in parents:
                parent = parent.get(each, {})
            if operation["op"] == "test" and parent.get(key) != operation["value"]:
                raise Invalid(f"testing value {operation['path']} failed")
            if operation["op"] == "add":
                parent[key] = copy.deepcopy(operation["value"])
            if operation["op"] == "remove":
                del parent[key]
        if old["spec"]["disks"].keys() != old["status"]["diskStatus"].keys():
            raise Forbidden("spec and status of disks are being syncing")
        if any(
            spec["allowScheduling"] for each, spec in old["spec"]["disks"].items() if each not in new["spec"]["disks"]
        ):
            raise Invalid("Please disable the disk")
        paths = [spec["path"].rstrip("/") for spec in new["spec"]["disks"].values()]
        if len(set(paths)) < len(paths):
            raise Invalid("duplicate disk paths")
        for spec in new["spec"]["disks"].values():
            spec.setdefault("tags", [])
        new["metadata"]["resourceVersion"] = str(next(self._serial))
        self.nodes[name] = new
        self.writes.append(f"patch {name}")

    def delete(self, kind: Kind, name: str) -> None:
        if kind == NODE:
            in_use = any(each["spec"]["nodeID"] == name for each in self.replicas.values())
            if in_use or name in self.media or self.nodes[name]["spec"]["allowScheduling"]:
                raise Invalid(f"could not delete node {name}")
        if kind == REPLICA:
            volume = self.replicas[name]["spec"]["volumeName"]
            own = {key: each["spec"] for key, each in self.replicas.items() if each["spec"]["volumeName"] == volume}
            stays = volume in self.volumes and "deletionTimestamp" not in self.volumes[volume]["metadata"]
            if stays and [key for key, spec in own.items() if spec["healthyAt"]] == [name]:
                raise Invalid(f"{name} is the only available replica")
        del self.objects[kind][name]
        self.writes.append(f"delete {name}")

    def _uuid(self) -> str:
        return f"{next(self._serial):08x}-0000-4000-8000-000000000000"


@dataclass
class Account:
    """A client that has exactly these permissions."""

    world: World
    grants: tuple[AccessRule, ...]

    def now(self) -> datetime:
        return self.world.time

    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], object]) -> object:
        assert labels == ("app=longhorn-manager" if kind == core.POD else "")
        return [read(copy.deepcopy(each)) for each in self._allowed("list", kind, namespace).values()]

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        if name not in (objects := self._allowed("get", kind, namespace, name)):
            raise NotFound(name)
        return objects[name]

    def patch(self, kind: Kind, namespace: str, name: str, operations: Any) -> None:
        self._allowed("patch", kind, namespace)
        self.world.patch(name, operations)

    def delete(self, kind: Kind, namespace: str, name: str, uid: str, version: str) -> None:
        head = self._allowed("delete", kind, namespace)[name]["metadata"]
        if (head["uid"], head["resourceVersion"]) != (uid, version):
            raise Conflict(name)
        self.world.delete(kind, name)

    def _allowed(self, verb: str, kind: Kind, namespace: str, name: str = "") -> dict[str, Object]:
        if is_granted(self.grants, verb, kind.group, kind.plural, (namespace,), name):
            return self.world.objects[kind]
        raise Forbidden(f"{verb} {kind.resource}")
