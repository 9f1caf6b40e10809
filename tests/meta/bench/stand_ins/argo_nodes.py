"""Build the Argo nodes of a long run, to measure how many machines fit into its Workflow.

The nodes have the fields that Argo 4 stores for a round, in its order. Every machine has its own names and values.
"""

import base64
import gzip
import json
import random
import uuid
from datetime import datetime, timedelta

from guards.shared.argo.hooks import GONE_AT_INPUT, SKIP_COMMAND_INPUT, Phase, encode_hook_inputs
from guards.shared.storage import Disks, StorageEntry, StorageKind, storage_step_inputs
from guards.storage.receipt import Receipt
from workflows.manifests.argo.rounds import MAX_BATCH_DEPTH, ROUNDS_PER_BATCH

ROOK = StorageEntry(StorageKind.ROOK, Disks.WIPED, "rook-ceph")
OSDS = 4
_ORDER = (
    "id", "name", "displayName", "type", "templateName", "templateScope", "phase", "boundaryID", "message", "startedAt",
    "finishedAt", "progress", "resourcesDuration", "nodeFlag", "inputs", "outputs", "children", "outboundNodes",
    "hostNodeName", "taskResultSynced",
)  # fmt: skip
_SCOPE = {"id": "workers", "scope": "workers"}


def packed(nodes: dict) -> str:
    """Return the value of `status.compressedNodes`. On a real run, Argo's result is within 2% of zlib's level 5."""
    ordered = {}
    for key, node in sorted(nodes.items()):
        ordered[key] = {field: node[field] for field in _ORDER if field in node} | node
    return base64.b64encode(gzip.compress(json.dumps(ordered, separators=(",", ":")).encode(), 5)).decode()


class LongRun:
    """`before` and `after` name the hooks of each machine. `ROOK.name` stands for Rook's step."""

    def __init__(self, before=(), after=(), cluster="homelab", pool="homelab-workers", pod_seconds=600) -> None:
        self.before, self.after, self.cluster, self.pool, self.pod_seconds = before, after, cluster, pool, pod_seconds
        self.dice = random.Random(0)
        self.name, self.uid, self.fsid = f"capi-{cluster}-{self._suffix()}", self._uuid(), self._uuid()
        self.now = datetime.fromisoformat("2026-01-05T00:00:00Z")
        self.nodes: dict[str, dict] = {}
        self._last: dict = {}

    def of(self, machines: int) -> dict:
        """Return the nodes of the rounds of that many machines."""
        self._machines = [self._values() for _ in range(machines + 1)]
        self._done = 0
        self._batch({"id": self.name, "name": f"{self.name}[2].workers"}, 0, "rounds", MAX_BATCH_DEPTH)
        pods = 0
        for node in reversed(self.nodes.values()):  # Argo sums these over all later pods
            pods += node["type"] == "Pod"
            count = 1 if node["type"] == "Pod" else pods
            used = count * self.pod_seconds + (self.dice.randrange(self.pod_seconds) if count == 1 else pods**2 % 97)
            node |= {"progress": f"{count}/{count}", "resourcesDuration": {"cpu": used // 20, "memory": used}}
        return self.nodes

    def _batch(self, parent: dict, place: int, name: str, levels: int) -> None:
        if not levels or self._done == len(self._machines) - 1:
            self._skipped(parent, place, name)
            return
        inputs = _SCOPE | {"round": self._announced(), "levels": str(levels)}
        batch = self._step(parent, place, name, "Steps", "rounds", inputs)
        self._skipped(batch, 0, "next")
        for index in range(min(ROUNDS_PER_BATCH, len(self._machines) - 1 - self._done)):
            self._round(batch, index + 1)
        self._batch(batch, ROUNDS_PER_BATCH + 1, "more", levels - 1)
        self._batch(batch, ROUNDS_PER_BATCH + 2, "rest", levels - 1)
        self._end(batch, {"round": self._announced()})

    def _round(self, batch: dict, place: int) -> None:
        values, number = self._machines[self._done], str(self._done + 1)
        inputs = {"position": number, "round": self._announced()} | _SCOPE
        outer = self._step(batch, place, f"round-{'abcdefghij'[place - 1]}", "Steps", "round", inputs)
        before, receipt = self._before(values), self._receipt(values)
        inputs = {"number": number, "machine": values["machine"], "pool": f"workers/{self.pool}"}
        inputs |= {"stages": "become-available"} | ({"before-machine": before} if before else {}) | _SCOPE
        machine = self._step(outer, 0, "machine", "Steps", "machine", inputs)
        outer["displayName"], machine["displayName"] = f"round-{number}", values["machine"]
        self._done += 1
        following = {"round": self._announced()}
        if before:
            self._hooks(machine, 0, Phase.BEFORE_MACHINE, before, receipt)
        if after := self._after(values, receipt):
            self._stage(machine, 1, "replace", {"after-machine": after, "round": ""})
            self._hooks(machine, 2, Phase.AFTER_MACHINE, after, "")
            self._stage(machine, 3, "become-available", {"after-machine": ""} | following)
        else:
            self._stage(machine, 1, "replace", following)
        self._end(machine, following)
        self._end(outer, following)

    def _hooks(self, machine: dict, place: int, phase: Phase, call: str, receipt: str) -> None:
        group = self._step(machine, place, phase.template, "Steps", phase.template, {"call": call})
        results = {}
        for index, (name, values) in enumerate(json.loads(base64.b64decode(call)).items()):
            encoded = base64.b64encode(json.dumps(values, sort_keys=True, separators=(",", ":")).encode()).decode()
            inputs = {"machine": values["machine"], "rollout-values": encoded}
            results[name] = receipt if name == ROOK.name else ""
            outputs = {"result": results[name]} if name == ROOK.name else {}
            self._pod(self._step(group, index, name, "Retry", phase.template_of(name), inputs), outputs)
        self._end(group, results if phase is Phase.BEFORE_MACHINE else {})

    def _stage(self, machine: dict, place: int, name: str, outputs: dict) -> None:
        inputs = {"round": str(self._done), "sequence": "workers", "scope": "workers", "stage": name}
        inputs |= {"clusterName": self.cluster, "clusterNamespace": "default", "contract": "4"}
        inputs |= {"workflowName": self.name, "workflowNamespace": "argo", "workflowUid": self.uid}
        self._pod(self._step(machine, place, name, "Retry", "stage", inputs), outputs)

    def _pod(self, retry: dict, outputs: dict) -> None:
        files = _parameters(outputs)
        for parameter in files["parameters"]:
            parameter["valueFrom"] = {"path": f"/tmp/outputs/{parameter['name']}", "default": ""}
        self.now += timedelta(seconds=self.dice.randrange(2 * self.pod_seconds))
        retry |= {"outputs": (files if outputs else {}) | {"exitCode": "0"}, "finishedAt": f"{self.now:%FT%TZ}"}
        pod = retry | {"name": f"{retry['name']}(0)", "displayName": f"{retry['displayName']}(0)", "type": "Pod"}
        self._add(pod | {"nodeFlag": {"retried": True}, "hostNodeName": "node0", "taskResultSynced": True})

    def _skipped(self, parent: dict, place: int, name: str) -> None:
        self._step(parent, place, name, "Skipped", name, {})["message"] = "when 'false' evaluated false"

    def _step(self, parent: dict, place: int, name: str, kind: str, template: str, inputs: dict) -> dict:
        path, time = f"{parent['name']}[{place}]", f"{self.now:%FT%TZ}"
        common = {"templateScope": "local/", "phase": "Succeeded", "boundaryID": parent["id"], "startedAt": time}
        common["finishedAt"] = f"{self.now + timedelta(seconds=self.dice.randrange(self.pod_seconds)):%FT%TZ}"
        self._add(common | {"name": path, "displayName": f"[{place}]", "type": "StepGroup", "nodeFlag": {}})
        step = {"name": f"{path}.{name}", "displayName": name, "type": kind, "templateName": template}
        return self._add(common | step | {"inputs": _parameters(inputs)})

    def _add(self, node: dict) -> dict:
        digest = 2166136261  # FNV-1a of the name, which scatters a round's nodes and so defeats the compression
        for byte in node["name"].encode():
            digest = (digest ^ byte) * 16777619 % 2**32
        node["id"] = f"{self.name}-{digest}"
        self._last["children"] = [node["id"]]
        self._last = self.nodes[node["id"]] = node
        return node

    def _end(self, node: dict, outputs: dict) -> None:
        node |= {"outboundNodes": [self._last["id"]]} | ({"outputs": _parameters(outputs)} if outputs else {})

    def _announced(self) -> str:
        values = self._machines[self._done]
        return f"{self._done + 1};{values['machine']};workers/{self.pool};become-available;;{self._before(values)}"

    def _before(self, values: dict) -> str:
        return encode_hook_inputs(dict.fromkeys(self.before, values), storage_step_inputs([ROOK], {}))

    def _after(self, values: dict, receipt: str) -> str:
        values = values | {"successor": f"{self.pool}-x2nrj-{self._suffix()}", "successor_node": self._node()}
        skip = f"capi-rollout gate skip-hooks --cluster {self.cluster} --machine {values['machine']}"
        storage = {GONE_AT_INPUT: self.now.isoformat(), SKIP_COMMAND_INPUT: skip, "prepared": receipt}
        return encode_hook_inputs(dict.fromkeys(self.after, values), storage_step_inputs([ROOK], storage))

    def _receipt(self, values: dict) -> str:
        record = {"fsid": self.fsid, "osds": [self._uuid() for _ in range(OSDS)], "hosts": [values["node"]]}
        owner = (ROOK.name, f"default/{self.cluster}", values["machine"], values["node"])
        return Receipt(1, *owner, self._uuid(), self._uuid(), record).to_json()

    def _values(self) -> dict:
        values = {"cluster": self.cluster, "namespace": "default", "run": self.name, "pool": self.pool}
        values |= {"machine": f"{self.pool}-bvr92-{self._suffix()}", "node": self._node()}
        address = f"10.90.{self.dice.randrange(256)}.{self.dice.randrange(256)}"
        return values | {"addresses": address, "old_version": "v1.35.0", "new_version": "v1.35.1"}

    def _node(self) -> str:
        return f"talos-{self._suffix()}"

    def _suffix(self) -> str:
        return "".join(self.dice.choices("bcdfghjklmnpqrstvwxz2456789", k=5))

    def _uuid(self) -> str:
        return str(uuid.UUID(int=self.dice.getrandbits(128)))


def _parameters(values: dict) -> dict:
    return {"parameters": [{"name": name, "value": value} for name, value in values.items()]}
