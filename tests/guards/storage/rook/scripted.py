"""Rook's objects and Ceph's answers in memory, shaped like those of Ceph 18. Changes are recorded, not applied."""

import json
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Any

from guards.kube.access import Kind
from guards.kube.errors import Forbidden, NotFound
from guards.kube.ports import Object
from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.shared.workload_access import AccessRule
from guards.storage.rook.pod_exec import CommandResult
from guards.storage.rook.profile import profile
from guards.storage.steps import StepContext, StorageAction
from tests.guards.storage.rook.samples import NAMESPACE, osd_deployment
from tests.support.storage.grants import is_granted

RECORD = {"fsid": "fsid", "osds": ["uuid-0"], "hosts": ["a-lab"]}


def osd(number: int, up: bool = True, **fields: object) -> Object:
    return {"osd": number, "uuid": f"uuid-{number}", "up": int(up), "in": 1, "up_from": 5, "state": []} | fields


def pod(app: str, node: str, *labels: str) -> Object:
    head = {"name": app, "namespace": NAMESPACE, "labels": {"app": app} | dict.fromkeys(labels, "true")}
    status = {"conditions": [{"type": "Ready", "status": "True"}]}
    return {"metadata": head, "spec": {"nodeName": node, "containers": [{"name": "main"}]}, "status": status}


def _require(grants: Sequence[AccessRule], verb: str, group: str, resource: str, namespace: str) -> None:
    if not is_granted(grants, verb, group, resource, (namespace,)):
        raise Forbidden(f"{verb} {resource}")


class Scripted:
    """Three hosts with an OSD each. That of Node `a`, osd.0, is down. Each request needs a grant of the profile."""

    def __init__(self) -> None:
        self.osds = [osd(0, up=False), osd(1), osd(2)]
        self.pool = {"pool": 1, "pool_name": "data", "min_size": 2, "pg_num": 1}
        self.group = {
            "pgid": "1.0",
            "state": "active+undersized+degraded",
            "acting": [1, 2],
            "avail_no_missing": ["1", "2"],
            "stat_sum": {"num_objects_unfound": 0},
        }
        self.answers: dict[str, Any] = {
            "osd dump": {"fsid": "fsid", "osds": self.osds, "pools": [self.pool], "crush_node_flags": {}},
            "mgr stat": {"available": True},
            "tell osd.* flush_pg_stats": "\nosd.1: 11\n\nosd.2: 12\n",
            "tell osd.0 version": "",
            "pg dump osds": {"osd_stats": [{"osd": 1, "seq": 11}, {"osd": 2, "seq": 12}]},
            "pg ls": {"pg_ready": True, "pg_stats": [self.group]},
            "crash ls-new": [],
            "auth ls": {"auth_dump": [{"entity": "osd.1"}, {"entity": "osd.2"}]},
            "osd tree": {"nodes": [{"name": name, "type": "host", "children": []} for name in ("a-lab", "spare")]},
            "config-key dump capi-rollout/noout/": {},
            "health detail": {"checks": {}},
        }
        self.objects: dict[str, list[Object]] = {
            "Deployment": [osd_deployment(n, f"uuid-{n}", f"{node}.lab") for n, node in enumerate("abc")],
            "Node": [{"metadata": {"name": "a", "labels": {"kubernetes.io/hostname": "a.lab"}}}],
            "Pod": [pod("rook-ceph-tools", "b")],
            "CephCluster": [{"metadata": {}, "status": {"ceph": {"fsid": "fsid"}}}],
        }
        self.changes: list[str] = []
        self.seconds = 0
        self.deadlines: dict[str, int] = {}
        self.connection = SimpleNamespace(endpoint=None)

    def call(self, disks: Disks = Disks.WIPED, node: str = "a", successor: str | None = None) -> StepContext:
        values = {"node": node, "successor_node": node if successor is None else successor}
        values |= {"machine": "old", "successor": "new" if values["successor_node"] else ""}
        entry = StorageEntry(StorageKind.ROOK, disks, NAMESPACE)
        self.rights = profile(entry)
        return StepContext(entry, values, self, lambda: self, lambda _: None, print)

    def applied(self, actions: Sequence[StorageAction]) -> list[str]:
        assert self.changes == [], "deciding changed something"
        for each in actions:
            each.apply()
        return self.changes

    def execute(self, _endpoint: object, _container: object, command: Sequence[str], _seconds: float) -> CommandResult:
        _require(self.rights.write_access_rules, "create", "", "pods/exec", NAMESPACE)
        if command[0] == "date":
            return CommandResult(0, f"{self.seconds}\n", "")
        words = " ".join(command[command.index("--format=json") + 1 :])
        self.deadlines[words] = int(command[command.index("ceph") - 1])
        if words not in self.answers:
            self.changes.append(words)
        answer = self.answers.get(words, "")
        has_down_osd = not all(row["up"] for row in self.osds)
        fails = words.startswith("tell ") and (has_down_osd or not answer.strip())
        return CommandResult(int(fails), answer if isinstance(answer, str) else json.dumps(answer), "")

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        _require(self.rights.read_access_rules, "get", kind.group, kind.plural, namespace)
        for each in self.objects[kind.name]:
            if each["metadata"]["name"] == name:
                return each
        raise NotFound(name)

    def now(self) -> datetime:
        return datetime(2026, 6, 1, tzinfo=UTC)

    def server_ahead(self) -> timedelta:
        return timedelta(0)

    def get_raw(self, path: str) -> bytes:
        _require(self.rights.write_access_rules, "get", "", "pods/log", NAMESPACE)
        return self.answers[path.partition("?")[0]].encode()

    def delete(self, kind: Kind, namespace: str, name: str, uid: str, version: str) -> None:
        _require(self.rights.write_access_rules, "delete", kind.group, kind.plural, namespace)
        self.changes.append(f"delete {name} {uid} {version}")

    def list(self, kind: Kind, namespace: str, selector: str, read: Callable[[Object], Any]) -> Any:
        def selected(labels: dict[str, str]) -> bool:
            pairs = {f"{key}={value}" for key, value in labels.items()}
            terms = filter(None, selector.split(","))
            return all(term[1:] not in labels if term[0] == "!" else term in pairs for term in terms)

        _require(self.rights.read_access_rules, "list", kind.group, kind.plural, namespace)
        found = [each for each in self.objects.get(kind.name, ()) if selected(each["metadata"].get("labels", {}))]
        return [read(each | {"metadata": {"uid": "u", "resourceVersion": "7"} | each["metadata"]}) for each in found]
