"""Time-limited Kubernetes API sessions for health checks. Sessions to a workload cluster use a read-only kubeconfig."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from guards.checks.credentials import SecretReader
from guards.checks.kubeconfig import endpoint_from_kubeconfig
from guards.checks.outcome import CHECK_LIMITS, MissingKubeconfig, UnusableCredential
from guards.kube.access import CLUSTER_WIDE
from guards.kube.api.client import Client
from guards.kube.api.endpoint import Connection
from guards.kube.errors import KubeError, Unreachable
from guards.shared.check_specs import admin_secret_name
from guards.shared.naming import talosconfig_key
from guards.shared.workload_access import KUBECONFIGS_SECRET

_CORE_GROUP = ""
FORBIDDEN_PERMISSIONS = (("delete", "nodes"), ("delete", "pods"), ("list", "secrets"))
"""The cluster-wide permissions that are probed to reject a kubeconfig that is not read-only."""


@contextmanager
def timed_session(connection: Connection, seconds: float) -> Iterator[Client]:
    """Yield a client that is closed after `seconds`. A request that this interrupts raises Unreachable."""
    stop = threading.Event()
    limits = replace(CHECK_LIMITS, total_seconds=max(CHECK_LIMITS.total_seconds, seconds))
    client = Client(connection, limits, stop=stop)
    timer = threading.Timer(seconds, client.close)
    timer.daemon = True
    timer.start()

    try:
        yield client
    except KubeError as error:
        if not stop.is_set():  # the timer has not closed the client, so this is no timeout
            raise
        raise Unreachable(f"{connection.server_url}: no result within {seconds:.0f}s") from error
    finally:
        timer.cancel()
        client.close()


@dataclass
class WorkloadCluster:
    """Opens read-only API sessions to a workload cluster, rereading its kubeconfig each time. Not thread-safe."""

    namespace: str
    name: str
    read_secret: SecretReader
    _verified_kubeconfig: bytes | None = field(default=None, init=False, repr=False)
    """The last kubeconfig that was verified to be read-only, kept to avoid repeating the verification."""

    @contextmanager
    def session(self, secret: str, seconds: float) -> Iterator[Client]:
        """Yield a client for the kubeconfig in this Secret.

        Raise UnusableCredential if the kubeconfig is missing or not read-only, and KubeError if a request fails.
        """
        key = talosconfig_key(self.namespace, self.name)  # kubeconfigs use the same key, NAMESPACE.NAME
        origin = f"key {key} of Secret {secret}"
        if secret == admin_secret_name(self.name):
            raise UnusableCredential(f"Secret {secret} is Cluster API's admin kubeconfig; expected a read-only one")

        kubeconfig = self.read_secret(secret, key)
        if not kubeconfig:
            if secret == KUBECONFIGS_SECRET:
                advice = "`capi-rollout connect` stores it"
            else:
                advice = "expected a read-only kubeconfig"
            raise MissingKubeconfig(f"{origin} is missing; {advice}")

        with TemporaryDirectory() as folder:
            endpoint = endpoint_from_kubeconfig(kubeconfig, origin, Path(folder))
            connection = Connection(context=key, namespace="", load=lambda: endpoint)
            with timed_session(connection, seconds) as client:
                if kubeconfig != self._verified_kubeconfig:
                    require_read_only(client, origin)
                    self._verified_kubeconfig = kubeconfig
                yield client


def require_read_only(client: Client, origin: str) -> None:
    """Raise UnusableCredential if the kubeconfig has more rights than a health check needs.

    This catches a copy of an admin kubeconfig, whatever its Secret is called.
    """
    for verb, resource in FORBIDDEN_PERMISSIONS:
        if client.allowed(verb, _CORE_GROUP, resource, CLUSTER_WIDE):
            raise UnusableCredential(
                f"{origin} may {verb} {resource}; expected a read-only kubeconfig, as `connect` stores"
            )
