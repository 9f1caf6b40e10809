"""The operator's own access to a workload cluster, and the proof that it leads to that cluster.

A wrong context would create the accounts in another cluster, and runs would then judge that cluster's health. So a
client is accepted only if one of the Nodes that it lists belongs to one of the Cluster's Machines.
"""

import base64
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from guards.checks.credentials import from_kubeconfig
from guards.checks.outcome import Unusable
from guards.exits import Exit
from guards.kube.access import CLUSTER, MACHINE, SECRET
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.api.endpoint import Connection
from guards.kube.api.transport import Limits
from guards.kube.errors import Forbidden, KubeError, NotConfigured, NotFound
from guards.kube.fields import annotation, text, whole
from guards.kube.ports import Object
from guards.shared.check_specs import admin_secret
from guards.shared.naming import CLUSTER_LABEL
from guards.shared.resources import MACHINES
from guards.storage.volumes import NODE
from workflows.terminal.problem import Problem

LIMITS = Limits(connect=3, total=15, tries=1)
"""A workload cluster is often out of reach of the operator's machine, so a request gives up soon."""
ACCESS_HINT = "pass --workload-context NAME or --workload-kubeconfig FILE"


class _Identity(NamedTuple):
    """What a Machine and its Node have in common. Node names and provider IDs alone recur among clusters."""

    machine: str
    node: str
    provider_id: str


@dataclass(frozen=True, slots=True)
class Workload:
    """A Cluster, and the management cluster that holds it."""

    management: Client
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"

    def endpoint(self) -> str:
        """Return the URL of the Cluster's `controlPlaneEndpoint`, which the Cluster API controllers use too."""
        cluster = self.management.get(CLUSTER, self.namespace, self.name)
        host = text(cluster, "spec", "controlPlaneEndpoint", "host")
        if not host:
            raise Problem(Exit.REFUSED, f"Cluster {self} has no controlPlaneEndpoint. Next: pass --server URL")

        if ":" in host and "[" not in host:  # a bare IPv6 address
            host = f"[{host}]"
        port = whole(cluster, "spec", "controlPlaneEndpoint", "port") or 6443
        return f"https://{host}:{port}"

    @contextmanager
    def opened(self, kubeconfig: str | None = None, context: str | None = None) -> Iterator[Client]:
        """Yield a client that is proven to speak to this cluster. Raises Problem or KubeError.

        It uses the named kubeconfig or context. Without one, it uses the management cluster if that is this cluster,
        and otherwise Cluster API's kubeconfig.
        """
        selector = f"{CLUSTER_LABEL}={self.name}"
        machines = set(filter(None, self.management.list(MACHINE, self.namespace, selector, _machine_identity)))
        if not machines:
            command = f"kubectl -n {self.namespace} get {MACHINES} -l {selector}"
            raise Problem(Exit.REFUSED, f"Cluster {self} has no Machine with a Node. Next: {command}")

        with ExitStack() as stack:
            if kubeconfig or context:
                client = stack.enter_context(closing(Client(_connection_from_flags(kubeconfig, context), LIMITS)))
            elif self._manages_itself(machines):
                client = self.management
            else:
                client = stack.enter_context(client_of(self._admin_kubeconfig(), admin_secret(self.name)))
            self._require_identity(client, machines)
            yield client

    def _manages_itself(self, machines: set[_Identity]) -> bool:
        with suppress(Forbidden):
            return not machines.isdisjoint(self.management.list(NODE, "", "", _node_identity))
        return False

    def _admin_kubeconfig(self) -> bytes:
        try:
            secret = self.management.get(SECRET, self.namespace, admin_secret(self.name))
        except (Forbidden, NotFound) as error:
            raise Problem(error.exit, f"no access to cluster {self}: {error}. Next: {ACCESS_HINT}") from error
        return base64.b64decode(text(secret, "data", "value"))

    def _require_identity(self, client: Client, machines: set[_Identity]) -> None:
        try:
            nodes = client.list(NODE, "", "", _node_identity)
        except KubeError as error:
            raise Problem(error.exit, f"no access to cluster {self}: {error}. Next: {ACCESS_HINT}") from error
        if machines.isdisjoint(nodes):
            raise Problem(
                Exit.REFUSED,
                f"{client.connection.server} is not cluster {self}: none of its Nodes belongs to one of that Cluster's "
                f"Machines. Next: {ACCESS_HINT} with access to {self.name}",
            )


@contextmanager
def client_of(kubeconfig: bytes, secret: str) -> Iterator[Client]:
    """Yield a client for a kubeconfig from a Secret. Such a kubeconfig may neither run a program nor name a file."""
    with TemporaryDirectory() as folder:
        try:
            endpoint = from_kubeconfig(kubeconfig, f"the kubeconfig of Secret {secret}", Path(folder))
        except Unusable as error:
            raise Problem(Exit.REFUSED, str(error)) from error
        with closing(Client(Connection(secret, "", lambda: endpoint), LIMITS)) as client:
            yield client


def _connection_from_flags(kubeconfig: str | None, context: str | None) -> Connection:
    try:
        return connect(kubeconfig, context)
    except NotConfigured as error:
        # The error names the flags for the management cluster.
        message = str(error).replace("pass --", "pass --workload-").replace("--kubeconfig", "--workload-kubeconfig")
        raise Problem(Exit.USAGE, message) from error


def _machine_identity(machine: Object) -> _Identity | None:
    node = text(machine, "status", "nodeRef", "name")
    provider_id = text(machine, "spec", "providerID")
    if not node or not provider_id:
        return None
    return _Identity(text(machine, "metadata", "name"), node, provider_id)


def _node_identity(node: Object) -> _Identity:
    machine = annotation(node, "cluster.x-k8s.io/machine") or ""
    return _Identity(machine, text(node, "metadata", "name"), text(node, "spec", "providerID"))
