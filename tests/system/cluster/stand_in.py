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
from tests.system.cluster.management import Management, Object
from tests.system.cluster.private_api import issuing_tokens, private_api


@contextmanager
def stand_in(management: Management, namespace: str, folder: Path) -> Iterator[tuple[Path, str]]:
    """Yield its admin kubeconfig and its URL. It has a Node and a renewed Lease for each Machine of the namespace."""
    folder.mkdir()
    with (
        private_api(folder, NODE_IP) as kubeconfig,
        issuing_tokens(kubeconfig),
        closing(Client(connect(str(kubeconfig)))) as client,
    ):
        done = Event()

        def as_kubelets() -> None:
            for machine in management.list("machines", namespace):
                if "nodeRef" in machine.get("status", {}):
                    _report(client, machine)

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


def _report(client: Client, machine: Object) -> None:
    name = machine["status"]["nodeRef"]["name"]
    spec = {"leaseDurationSeconds": 40, "renewTime": time.strftime("%Y-%m-%dT%H:%M:%S.000000Z", time.gmtime())}
    try:
        head = {"annotations": {"cluster.x-k8s.io/machine": machine["metadata"]["name"]}}
        client.create(
            NODE, "", item("v1", "Node", name, metadata=head, spec={"providerID": machine["spec"]["providerID"]})
        )
    except Conflict:
        client.patch(LEASE, "kube-node-lease", name, {"spec": spec})
    else:
        client.create(LEASE, "kube-node-lease", item("coordination.k8s.io/v1", "Lease", name, spec=spec))
