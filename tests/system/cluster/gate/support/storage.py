"""Storage whose health the test sets. The management cluster stands in for the workload cluster.

`CHECKED` is a user's check on a ConfigMap. `DATABASE` is a `storage` entry, whose probes, check and steps are real.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from guards.shared.workload_access import KUBECONFIGS_SECRET, storage_secret_name
from guards.storage.cloudnativepg.objects import INSTANCE_LABEL
from guards.storage.cloudnativepg.profile import GROUP
from guards.storage.profile import STEP_READ_GRANTS, load_storage_profile
from tests.support.storage.cloudnativepg import HOSTNAME, on
from tests.system.cluster.gate.support.lab import Lab
from tests.system.cluster.support.crds import schemaless
from tests.system.cluster.support.management import Object
from tests.system.cluster.support.storage_steps import Steps
from workflows import Site

STABLE = 5
"""The check's stableFor in seconds."""
_OBJECTS = {"cluster": "management", "apiVersion": "v1", "kind": "ConfigMap", "name": "storage"}
_CHECK = {"stableFor": f"{STABLE}s", "objects": _OBJECTS | {"expression": "object.data.health == 'ok'"}}
CHECKED = {"checks": [{"name": "storage"} | _CHECK]}
"""The config file settings that enable the fake storage health check in a test cluster."""


def set_storage(lab: Lab, health: str) -> None:
    """Set the fake storage health. Only `ok` passes the check; a run quotes any other value in its message."""
    head = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "storage", "namespace": lab.namespace}}
    lab.management.apply(json.dumps(head | {"data": {"health": health}}))


DATABASE = {"storage": [{"kind": "cloudnativepg", "disks": "kept"}]}
"""The config file settings for `database`."""


@dataclass
class Database:
    """A PostgreSQL Cluster `pg` without an operator. Its pods only sleep, on the management cluster's own Node.

    The primary `pg-1` has its volume on that Node, and the replica `pg-2` on a worker of the lab. While the replica is
    down, the entry's check fails, and the primary proves another copy.
    """

    lab: Lab

    def fail(self) -> None:
        """Stop the replica, as the death of its worker would."""
        self.lab.kubectl("delete", "pod", "pg-2", "--ignore-not-found", "--now")
        self._report("Waiting for the instances to become active", ready=1)

    def recover(self) -> None:
        """Start the replica, as if the successor had its disk. The step after the machine waits for this."""
        self.start("pg-2")
        self._report("Cluster in healthy state", ready=2)

    def start(self, instance: str) -> None:
        locked = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
        locked |= {"runAsNonRoot": True, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}}
        container = {"name": "postgres", "image": self.lab.management.image, "securityContext": locked}
        container["command"] = ["python", "-c", "import time; time.sleep(7200)"]
        self._apply("Pod", self._owned(instance), {"containers": [container], "terminationGracePeriodSeconds": 0})
        self.lab.kubectl("wait", f"pod/{instance}", "--for=condition=Ready", "--timeout=90s")

    def bind(self, instance: str, node: str) -> None:
        volume, size = f"{self.lab.namespace}-{instance}", {"storage": "1Mi"}
        common: Object = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
        source = {"local": {"path": "/data"}, "claimRef": {"name": instance, "namespace": self.lab.namespace}}
        self._apply("PersistentVolume", {"name": volume}, common | on(node) | source | {"capacity": size})
        request = common | {"resources": {"requests": size}, "volumeName": volume}
        self._apply("PersistentVolumeClaim", self._owned(instance), request)
        self.lab.kubectl("wait", f"pv/{volume}", "--for=jsonpath={.status.phase}=Bound", "--timeout=40s")

    def _report(self, phase: str, ready: int) -> None:
        status = {"phase": phase, "readyInstances": ready, "currentPrimary": "pg-1", "targetPrimary": "pg-1"}
        patch = "--subresource=status", "--type=merge", "-p", json.dumps({"status": status})
        self.lab.kubectl("patch", f"clusters.{GROUP}", "pg", *patch)

    def _owned(self, instance: str) -> Object:
        uid = self.lab.kubectl("get", f"clusters.{GROUP}", "pg", "-o", "jsonpath={.metadata.uid}")
        owner = {"apiVersion": f"{GROUP}/v1", "kind": "Cluster", "name": "pg", "uid": uid, "controller": True}
        head = {"name": instance, "namespace": self.lab.namespace}
        return head | {"labels": {INSTANCE_LABEL: instance}, "ownerReferences": [owner]}

    def _apply(self, kind: str, metadata: Object, spec: Object) -> None:
        self.lab.management.apply(json.dumps({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec}))


@contextmanager
def database(lab: Lab, worker: str) -> Iterator[Database]:
    """Connect a lab that has the settings `DATABASE`, and yield a healthy database with its replica on this Machine."""
    steps = Steps(lab.management, Site.load(lab.site))
    profile = load_storage_profile(steps.entry)
    steps.store(KUBECONFIGS_SECRET, (*profile.read_access_rules, *STEP_READ_GRANTS))
    steps.store(storage_secret_name(steps.entry.kind), profile.write_access_rules)
    (node,) = (each["status"]["nodeRef"]["name"] for each in lab.seen.machines if each["metadata"]["name"] == worker)
    own_node = json.loads(lab.kubectl("get", "nodes", "-o", "json"))["items"][0]["metadata"]["labels"][HOSTNAME]

    crd = schemaless(GROUP, "Namespaced", ("v1",), "Cluster")
    head = {"name": "pg", "namespace": lab.namespace}
    cluster = {"apiVersion": f"{GROUP}/v1", "kind": "Cluster", "metadata": head, "spec": {"instances": 2}}
    try:
        lab.management.kubectl("apply", "-f", "-", stdin=json.dumps(crd))
        lab.kubectl("wait", f"crd/clusters.{GROUP}", "--for=condition=Established")
        lab.management.kubectl("apply", "-f", "-", stdin=json.dumps(cluster))
        made = Database(lab)
        made.bind("pg-1", own_node)
        made.bind("pg-2", node)
        made.start("pg-1")
        made.recover()
        yield made
    finally:
        lab.kubectl("delete", "pods,pvc", "-l", INSTANCE_LABEL, "--wait=false")
        volumes = [f"pv/{lab.namespace}-pg-{number}" for number in (1, 2)]
        lab.kubectl("delete", f"crd/clusters.{GROUP}", *volumes, "--ignore-not-found", "--wait=false")
