"""The operator's own access to a workload cluster, and the proof that it leads to that cluster.

A wrong context would create the accounts in another cluster, and runs would then judge that cluster's health. So a
client is accepted only if one of the Nodes that it lists belongs to one of the Cluster's Machines.
"""

import base64
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from guards.checks.outcome import UnusableCredential
from guards.checks.session import endpoint_from_kubeconfig
from guards.exits import Exit
from guards.kube.access import ANY_LABELS, CLUSTER, CLUSTER_WIDE, MACHINE, SECRET
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.api.endpoint import Connection
from guards.kube.api.exchange import Limits
from guards.kube.errors import Forbidden, KubeError, NotConfigured, NotFound
from guards.kube.fields import get_annotation, get_int, get_str
from guards.kube.ports import Object
from guards.shared.check_specs import admin_secret_name
from guards.shared.messages.cli_hints import MACHINES
from guards.shared.messages.remedies import command_remedy, safe_remedy
from guards.shared.naming import CLUSTER_LABEL
from guards.storage.volumes import NODE
from workflows.terminal.problem import CommandError

WORKLOAD_LIMITS = Limits(connect_seconds=3, total_seconds=15, max_attempts=1)
"""A workload cluster is often out of reach of the operator's machine, so a request gives up soon."""
_DEFAULT_API_PORT = 6443
_ACCESS_HINT = "pass --workload-context NAME or --workload-kubeconfig FILE"


class _Identity(NamedTuple):
    """What a Machine and its Node have in common. Node names and provider IDs alone recur among clusters."""

    machine: str
    node: str
    provider_id: str


@dataclass(frozen=True, slots=True)
class WorkloadCluster:
    """A Cluster, and the management cluster that holds it."""

    management_client: Client
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"

    def endpoint(self) -> str:
        """Return the URL of the Cluster's `controlPlaneEndpoint`, which the Cluster API controllers use too."""
        cluster = self.management_client.get(CLUSTER, self.namespace, self.name)
        host = get_str(cluster, "spec", "controlPlaneEndpoint", "host")
        if not host:
            raise CommandError(Exit.REFUSED, f"Cluster {self} has no controlPlaneEndpoint. Next: pass --server URL")

        if ":" in host and "[" not in host:  # a bare IPv6 address
            host = f"[{host}]"
        port = get_int(cluster, "spec", "controlPlaneEndpoint", "port") or _DEFAULT_API_PORT
        return f"https://{host}:{port}"

    @contextmanager
    def open_client(self, kubeconfig: str | None = None, context: str | None = None) -> Iterator[Client]:
        """Yield a client that is proven to speak to this cluster. Raises `CommandError` or KubeError.

        It uses the named kubeconfig or context. Without one, it uses the management cluster if that is this cluster,
        and otherwise Cluster API's kubeconfig.
        """
        selector = f"{CLUSTER_LABEL}={self.name}"
        identities = self.management_client.list(MACHINE, self.namespace, selector, _machine_identity)
        machines = {identity for identity in identities if identity is not None}
        if not machines:
            command = f"kubectl -n {self.namespace} get {MACHINES} -l {selector}"
            raise CommandError(Exit.REFUSED, f"Cluster {self} has no Machine with a Node", command_remedy(command))

        with ExitStack() as stack:
            if kubeconfig or context:
                connection = _connection_from_flags(kubeconfig, context)
                client = stack.enter_context(closing(Client(connection, WORKLOAD_LIMITS)))
            elif self._manages_itself(machines):
                client = self.management_client
            else:
                secret_name = admin_secret_name(self.name)
                client = stack.enter_context(open_kubeconfig_client(self._admin_kubeconfig(), secret_name))
            self._require_matching_node(client, machines)
            yield client

    def _manages_itself(self, machines: set[_Identity]) -> bool:
        """Return whether a Node of the management cluster is known to belong to one of `machines`."""
        try:
            nodes = self.management_client.list(NODE, CLUSTER_WIDE, ANY_LABELS, _node_identity)
        except Forbidden:
            return False
        return not machines.isdisjoint(nodes)

    def _no_access(self, error: KubeError) -> CommandError:
        cause = f"no access to cluster {self}: {error.cause}"
        return CommandError(error.exit, cause, safe_remedy(_ACCESS_HINT), *error.remedies)

    def _admin_kubeconfig(self) -> bytes:
        try:
            secret = self.management_client.get(SECRET, self.namespace, admin_secret_name(self.name))
        except (Forbidden, NotFound) as error:
            raise self._no_access(error) from error
        return base64.b64decode(get_str(secret, "data", "value"))

    def _require_matching_node(self, client: Client, machines: set[_Identity]) -> None:
        """Raise unless a Node belongs to one of `machines`. One is proof enough, so listing all is the last resort."""
        for selection in (NODE.where("metadata.name", min(machines).node), NODE):
            try:
                nodes = client.list(selection, CLUSTER_WIDE, ANY_LABELS, _node_identity)
            except KubeError as error:
                raise self._no_access(error) from error
            if not machines.isdisjoint(nodes):
                return
        raise CommandError(
            Exit.REFUSED,
            f"{client.connection.server_url} is not cluster {self}: none of its Nodes belongs to one of that "
            "Cluster's Machines",
            safe_remedy(f"{_ACCESS_HINT} with access to {self.name}"),
        )


@contextmanager
def open_kubeconfig_client(kubeconfig: bytes, secret: str) -> Iterator[Client]:
    """Yield a client for a kubeconfig from a Secret. Such a kubeconfig may neither run a program nor name a file."""
    with TemporaryDirectory() as folder:
        try:
            endpoint = endpoint_from_kubeconfig(kubeconfig, f"the kubeconfig of Secret {secret}", Path(folder))
        except UnusableCredential as error:
            raise CommandError(Exit.REFUSED, str(error)) from error
        connection = Connection(context=secret, namespace="", load=lambda: endpoint)
        with closing(Client(connection, WORKLOAD_LIMITS)) as client:
            yield client


def _connection_from_flags(kubeconfig: str | None, context: str | None) -> Connection:
    try:
        return connect(kubeconfig, context)
    except NotConfigured as error:
        remedies = (replace(remedy, text=_with_workload_flags(remedy.text)) for remedy in error.remedies)
        raise CommandError(Exit.USAGE, _with_workload_flags(error.cause), *remedies) from error


def _with_workload_flags(text: str) -> str:
    """Return the text with the flags for the workload cluster in place of those for the management cluster."""
    return text.replace("pass --", "pass --workload-").replace("--kubeconfig", "--workload-kubeconfig")


def _machine_identity(machine: Object) -> _Identity | None:
    node = get_str(machine, "status", "nodeRef", "name")
    provider_id = get_str(machine, "spec", "providerID")
    if not node or not provider_id:
        return None
    return _Identity(get_str(machine, "metadata", "name"), node, provider_id)


def _node_identity(node: Object) -> _Identity:
    machine = get_annotation(node, "cluster.x-k8s.io/machine") or ""
    return _Identity(machine, get_str(node, "metadata", "name"), get_str(node, "spec", "providerID"))
