"""An API server that stands in for that of an in-memory workload cluster, which has no ServiceAccounts or volumes."""

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from threading import Event, Thread

from ci.cluster.settings import NODE_IP
from guards.kube.access import LEASE
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.errors import Conflict, KubeError
from guards.storage.volumes import NODE
from tests.support.connect.clusters import item
from tests.system.cluster.support.api import Api
from tests.system.cluster.support.management import Management, Object
from tests.system.cluster.support.private_api import issuing_tokens, private_api


@contextmanager
def stand_in(management: Management, namespace: str, folder: Path) -> Iterator[tuple[Path, str]]:
    """Yield its admin kubeconfig and its URL.

    For each Machine of the namespace, it has a Ready Node, a renewed Lease, and the mirror pod of a static pod.
    """
    folder.mkdir()
    with (
        private_api(folder, NODE_IP) as kubeconfig,
        issuing_tokens(kubeconfig),
        closing(Client(connect(str(kubeconfig)))) as client,
    ):
        done, api = Event(), Api(kubeconfig)

        def as_kubelets() -> None:
            for machine in management.list("machines", namespace):
                if "nodeRef" in machine.get("status", {}):
                    _report(client, api, machine)

        def repeat() -> None:
            while not done.wait(4):
                with suppress(KubeError):  # as a kubelet, it tries again
                    as_kubelets()

        as_kubelets()
        kubelets = Thread(target=repeat)
        kubelets.start()
        try:
            yield kubeconfig, client.connection.server_url
        finally:
            done.set()
            kubelets.join()


def _report(client: Client, api: Api, machine: Object) -> None:
    name = machine["status"]["nodeRef"]["name"]
    spec = {"leaseDurationSeconds": 40, "renewTime": time.strftime("%Y-%m-%dT%H:%M:%S.000000Z", time.gmtime())}
    ready = [{"type": "Ready", "status": "True", "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime())}]
    try:
        head = {"annotations": {"cluster.x-k8s.io/machine": machine["metadata"]["name"]}}
        body = item("v1", "Node", name, metadata=head, spec={"providerID": machine["spec"]["providerID"]})
        node = client.create(NODE, "", body | {"status": {"conditions": ready}})
    except Conflict:
        client.patch(LEASE, "kube-node-lease", name, {"spec": spec})
    else:
        client.create(LEASE, "kube-node-lease", item("coordination.k8s.io/v1", "Lease", name, spec=spec))
        _publish_static_pod(api, node, ready)


def _publish_static_pod(api: Api, node: Object, ready: list[Object]) -> None:
    name, uid = node["metadata"]["name"], node["metadata"]["uid"]
    container = {"name": "agent", "image": "agent:1"}
    head = {
        "name": f"agent-{name}",
        "annotations": {f"kubernetes.io/config.{key}": uid for key in ("mirror", "hash")},
        "ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": name, "uid": uid, "controller": True}],
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": head, "spec": {"nodeName": name, "containers": [container]}}
    api.create("pods", pod, "kube-system")
    state = {"running": {"startedAt": ready[0]["lastTransitionTime"]}}
    running = container | {"imageID": "", "ready": True, "restartCount": 0, "state": state}
    status = {"phase": "Running", "conditions": ready, "containerStatuses": [running]}
    api.patch_status("pods", head["name"], status, "kube-system")
