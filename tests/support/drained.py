"""A workload cluster on the simulated machines, with what a drain meets: evictions, budgets and a database operator.

Each account gets only the rights that `connect` grants it.
"""

from contextlib import contextmanager
from copy import deepcopy
from datetime import timedelta

from guards.checks.session import WorkloadCluster
from guards.kube.errors import Conflict, Forbidden, NotFound, Unreachable
from guards.probes.context import ProbeTools
from guards.shared.drain import DRAIN_SECRET
from guards.shared.workload_access import KUBECONFIGS_SECRET
from tests.support.connect.sites import site
from tests.support.storage.grants import is_granted
from workflows.connect.accounts import required_accounts

MARK = "capi-rollout/cordoned-by"
GRACE_SECONDS, SWITCHOVER_SECONDS = 10, 20


class Applications:
    def __init__(self, lab, monkeypatch) -> None:
        self.lab = lab
        config = site(preconditions={})
        accounts = required_accounts(config, config.clusters[0])
        self.grants = {account.kubeconfig_secret_name: account.grants for account in accounts}
        self.secrets = {KUBECONFIGS_SECRET, DRAIN_SECRET}
        self.pods, self.volumes = [], []
        self.budgeted = set()
        """The workloads whose PodDisruptionBudget allows no eviction."""
        self.pinned = {}
        """The only Node on which a workload fits."""
        self.has_operator = self.is_reachable = True
        self.evictions, self.cordons, self.requests = [], [], []
        self.stopped_abruptly = []
        """The pods that were on a Node when its machine went."""
        self._nodes, self._serial = {}, 0

        @contextmanager
        def session(_workload, secret, _seconds):
            yield _Account(self, self.grants[secret])

        monkeypatch.setattr(WorkloadCluster, "session", session)
        lab.tools_of_a_new_pod = lambda: ProbeTools(lambda name, _key: b"kubeconfig" if name in self.secrets else None)
        self._tick()

    def add(self, workload, node, owner="ReplicaSet", namespace="shop", labels=None, **spec):
        self._serial += 1
        metadata = {"name": f"{workload}-{self._serial}", "namespace": namespace, "uid": f"pod-{self._serial}"}
        metadata |= {"labels": labels or {}, "creationTimestamp": f"{self.lab.wall_clock():%FT%TZ}"}
        metadata["ownerReferences"] = [{"kind": owner, "name": workload, "controller": True}] if owner else []
        pod = {"metadata": metadata, "spec": spec, "workload": workload}
        self._bind(pod, node)
        self.pods.append(pod)
        return pod

    def add_database(self, *nodes, namespace="db"):
        """Add an instance on each Node. The first is the primary."""
        for index, node in enumerate(nodes):
            labels = {"cnpg.io/cluster": "pg", "cnpg.io/podRole": "instance", "cnpg.io/instanceName": f"pg-{index}"}
            labels["cnpg.io/instanceRole"] = "replica" if index else "primary"
            self.add("pg", node, "Cluster", namespace, labels)

    def node(self, name):
        return self._nodes[name]

    def cordon(self, name, *, is_set=True):
        """Do what `kubectl cordon` or `kubectl uncordon` does."""
        node = self._nodes[name]
        node["spec"] = {"unschedulable": True} if is_set else {}
        node["metadata"]["managedFields"] = [{"fieldsV1": {"f:spec": {"f:unschedulable": {}}}}] if is_set else []
        self._touch(node)

    @property
    def cordoned(self):
        return [name for name, node in self._nodes.items() if node["spec"].get("unschedulable")]

    @property
    def marked(self):
        return [name for name, node in self._nodes.items() if MARK in node["metadata"]["annotations"]]

    def is_running(self, workload):
        return any(pod["workload"] == workload and pod["status"]["phase"] == "Running" for pod in self.pods)

    def lost(self, workload):
        return [pod for pod in self.stopped_abruptly if pod["workload"] == workload]

    def _touch(self, node):
        self._serial += 1
        node["metadata"]["resourceVersion"] = str(self._serial)

    def _bind(self, pod, node):
        pod["spec"]["nodeName"] = node
        ready = {"type": "Ready", "status": str(bool(node))}
        pod["status"] = {"phase": "Running" if node else "Pending", "conditions": [ready]}

    def _tick(self):
        self.lab.after(1, self._tick)
        machines = {each.node.name: each for each in self.lab.machines() if each.node and not each.deleted}
        for name in self._nodes.keys() - machines.keys():
            del self._nodes[name]
            self.stopped_abruptly += [pod for pod in self.pods if pod["spec"]["nodeName"] == name]
            self.pods = [pod for pod in self.pods if pod["spec"]["nodeName"] != name]
        for name, machine in machines.items():
            metadata = {"name": name, "uid": name, "resourceVersion": "0", "annotations": {}, "labels": {}}
            node = self._nodes.setdefault(name, {"metadata": metadata, "spec": {}})
            node["status"] = {"conditions": [{"type": "Ready", "status": machine.node.status}]}

        for pod in self.pods:
            if not pod["spec"]["nodeName"]:
                self._bind(pod, self._schedule(pod))
            is_primary = pod["metadata"]["labels"].get("cnpg.io/instanceRole") == "primary"
            must_move = is_primary and self.has_operator and pod["spec"]["nodeName"] in self.cordoned
            if must_move and self.lab.seconds >= pod.setdefault("cordoned_at", self.lab.seconds) + SWITCHOVER_SECONDS:
                self._switch_over(pod)

    def _schedule(self, pod):
        fitting = [self.pinned[pod["workload"]]] if pod["workload"] in self.pinned else list(reversed(self._nodes))
        tolerates_all = {"operator": "Exists"} in pod["spec"].get("tolerations", ())
        return next((name for name in fitting if tolerates_all or name not in self.cordoned), "")

    def _switch_over(self, primary):
        for pod in self.pods:
            is_peer = pod["workload"] == "pg" and pod["metadata"]["namespace"] == primary["metadata"]["namespace"]
            if is_peer and pod["spec"]["nodeName"] not in self.cordoned:
                primary["metadata"]["labels"]["cnpg.io/instanceRole"] = "replica"
                pod["metadata"]["labels"]["cnpg.io/instanceRole"] = "primary"
                return

    def evict(self, namespace, name, uid):
        pod = next((pod for pod in self.pods if pod["metadata"]["name"] == name), None)
        if pod is None or pod["metadata"]["namespace"] != namespace:
            raise NotFound(name)
        if pod["metadata"]["uid"] != uid:
            raise Conflict(name)
        if pod["workload"] in self.budgeted:
            return f"The disruption budget {pod['workload']} needs 1 healthy pods and has 1 currently"
        pod["metadata"]["deletionTimestamp"] = f"{self.lab.wall_clock():%FT%TZ}"
        self.evictions.append((pod["workload"], self.lab.seconds))
        self.lab.after(GRACE_SECONDS, self._replace, pod)
        return ""

    def _replace(self, pod):
        node, metadata = self._nodes.get(pod["spec"]["nodeName"]), pod["metadata"]
        if pod in self.pods and node["status"]["conditions"][0]["status"] == "True" and "finalizers" not in metadata:
            self.pods.remove(pod)
            owner = metadata["ownerReferences"][0]["kind"]
            self.add(pod["workload"], "", owner, metadata["namespace"], metadata["labels"], **pod["spec"])

    def patch(self, name, patch):
        node = self._nodes[name]
        if patch["metadata"]["resourceVersion"] != node["metadata"]["resourceVersion"]:
            raise Conflict(name)
        for target, changes in (
            (node["metadata"]["annotations"], patch["metadata"]["annotations"]),
            (node["spec"], patch["spec"]),
        ):
            for key, value in changes.items():
                if value is None:
                    target.pop(key, None)
                else:
                    target[key] = value
        if patch["spec"].get("unschedulable"):
            self.cordons.append(name)
        self._touch(node)

    def objects(self, plural):
        return {"nodes": list(self._nodes.values()), "pods": self.pods, "persistentvolumes": self.volumes}.get(
            plural, []
        )


class _Account:
    def __init__(self, applications, grants) -> None:
        self._applications, self._grants = applications, grants

    def allowed(self, verb, group, resource, namespace):
        return is_granted(self._grants, verb, group, resource, ("", namespace))

    def _require(self, verb, group, resource, namespace):
        if not self._applications.is_reachable:
            raise Unreachable("connection refused")
        if not self.allowed(verb, group, resource, namespace):
            raise Forbidden(f"{verb} {resource}")
        self._applications.requests.append((verb, resource))

    def list(self, kind, namespace, labels, read):
        self._require("list", kind.group, kind.plural, namespace)
        found = [] if kind.group else self._applications.objects(kind.plural)
        found = [each for each in found if namespace in ("", each["metadata"].get("namespace"))]
        if kind.field_selector:
            path, _, value = kind.field_selector.partition("=")
            section, key = path.split(".")
            found = [each for each in found if each[section].get(key) == value]
        if labels:
            key, _, value = labels.partition("=")
            found = [each for each in found if each["metadata"]["labels"].get(key) == value]
        return [read(deepcopy(each)) for each in found]

    def patch(self, kind, namespace, name, patch):
        self._require("patch", kind.group, kind.plural, namespace)
        self._applications.patch(name, patch)

    def evict(self, namespace, name, uid):
        self._require("create", "", "pods/eviction", namespace)
        return self._applications.evict(namespace, name, uid)

    def now(self):
        return self._applications.lab.wall_clock()

    def server_ahead(self):
        return timedelta(0)
