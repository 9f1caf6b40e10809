"""Time-limited Kubernetes API sessions for health checks. Sessions to a workload cluster use a read-only kubeconfig.

That kubeconfig comes from a Secret, and is therefore not trusted. Whoever writes the Secret must not be able to make
the step run a program or send a local file. Error messages never quote a credential. They name its `origin` instead,
such as `key default.homelab of Secret NAME`.
"""

import base64
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory

import yaml

from guards.checks.credentials import SecretReader, bearer_authorization, write_optional_file
from guards.checks.outcome import CHECK_LIMITS, MissingKubeconfig, NotConnected, UnusableCredential
from guards.kube.access import CLUSTER_WIDE
from guards.kube.api.client import Client
from guards.kube.api.endpoint import Connection, Endpoint
from guards.kube.errors import KubeError, Unreachable
from guards.kube.ports import Object
from guards.shared.check_specs import admin_secret_name
from guards.shared.naming import talosconfig_key
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.shared.yaml_reading import SAFE_LOADER

_CORE_GROUP = ""
_FORBIDDEN_PERMISSIONS = (("delete", "nodes"), ("delete", "pods"), ("list", "secrets"))
"""The cluster-wide permissions that are probed to reject a kubeconfig that is not read-only."""

_SUPPORTED_KEYS = {
    "cluster": {"server", "certificate-authority-data", "tls-server-name", "disable-compression", "extensions"},
    "user": {"token", "client-certificate-data", "client-key-data", "extensions"},
}
"""The keys that a kubeconfig may use. Other keys, such as `exec` or `tokenFile`, can run programs or read files."""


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
    """Opens API sessions to a workload cluster, rereading its kubeconfig each time. Not thread-safe."""

    namespace: str
    name: str
    read_secret: SecretReader
    is_read_only: bool = True  # only the run's own drain has an account that may change anything
    _verified_kubeconfig: bytes | None = field(default=None, init=False, repr=False)  # known to be read-only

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
                raise NotConnected(f"{origin} is missing; `capi-rollout connect` stores it")
            raise MissingKubeconfig(f"{origin} is missing; expected a read-only kubeconfig")

        with TemporaryDirectory() as folder:
            endpoint = endpoint_from_kubeconfig(kubeconfig, origin, Path(folder))
            connection = Connection(context=key, namespace="", load=lambda: endpoint)
            with timed_session(connection, seconds) as client:
                if self.is_read_only and kubeconfig != self._verified_kubeconfig:
                    require_read_only(client, origin)
                    self._verified_kubeconfig = kubeconfig
                yield client


def require_read_only(client: Client, origin: str) -> None:
    """Raise UnusableCredential if the kubeconfig has more rights than a health check needs.

    This catches a copy of an admin kubeconfig, whatever its Secret is called.
    """
    for verb, resource in _FORBIDDEN_PERMISSIONS:
        if client.allowed(verb, _CORE_GROUP, resource, CLUSTER_WIDE):
            raise UnusableCredential(
                f"{origin} may {verb} {resource}; expected a read-only kubeconfig, as `connect` stores"
            )


def endpoint_from_kubeconfig(content: bytes, origin: str, folder: Path) -> Endpoint:
    """Return the current context of a self-contained kubeconfig. Its PEM files are written into `folder`."""
    cluster, user = _current_context(content, origin)
    _reject_unsupported_keys(cluster, "cluster", origin)
    _reject_unsupported_keys(user, "user", origin)

    # An address with "@" contains a login, which would appear in messages.
    if not str(cluster.get("server")).startswith("https://") or "@" in cluster["server"]:
        raise UnusableCredential(f"{origin} has no server of the form https://HOST:PORT")
    has_certificate = user.get("client-certificate-data") and user.get("client-key-data")
    if not user.get("token") and not has_certificate:
        raise UnusableCredential(f"{origin} has neither a token nor a client certificate with its key")

    token = str(user.get("token") or "")
    server_name = cluster.get("tls-server-name")
    return Endpoint(
        url=cluster["server"],
        get_auth_header=bearer_authorization(token, origin),
        ca_file=_write_pem(cluster, "certificate-authority-data", folder, origin),
        cert_file=_write_pem(user, "client-certificate-data", folder, origin),
        key_file=_write_pem(user, "client-key-data", folder, origin),
        server_name=str(server_name) if server_name else None,
    )


def embedded_certificates(content: bytes) -> tuple[bytes, bytes]:
    """Return the PEM text of a kubeconfig's CA and client certificate, if any.

    Raises UnusableCredential or ValueError if the kubeconfig is malformed.
    """
    cluster, user = _current_context(content, "the file")
    authority = str(cluster.get("certificate-authority-data") or "")
    client = str(user.get("client-certificate-data") or "")
    return base64.b64decode(authority), base64.b64decode(client)


def _current_context(content: bytes, origin: str) -> tuple[Object, Object]:
    """Return the cluster and the user of a kubeconfig's current context."""
    document = None
    # The parser's error is dropped, because it quotes the faulty line, which may contain a token.
    with suppress(yaml.YAMLError, ValueError, RecursionError):
        document = yaml.load(content, SAFE_LOADER)  # noqa: S506 - a SafeLoader
    if not isinstance(document, dict):
        raise UnusableCredential(f"{origin} is not a kubeconfig")

    context = _find_entry(document, "context", document.get("current-context"), origin)
    cluster = _find_entry(document, "cluster", context.get("cluster"), origin)
    user = _find_entry(document, "user", context.get("user"), origin)
    return cluster, user


def _find_entry(document: Object, kind: str, name: object, origin: str) -> Object:
    """Return the settings of the kubeconfig's context, cluster or user with this name."""
    entries = document.get(f"{kind}s")
    if name and isinstance(entries, list):
        for entry in entries:
            if not isinstance(entry, dict) or entry.get("name") != name:
                continue
            settings = entry.get(kind)
            if isinstance(settings, dict):
                return settings
    raise UnusableCredential(f"{origin} has no current {kind}")


def _reject_unsupported_keys(entry: Object, kind: str, origin: str) -> None:
    bad_keys = sorted(str(key) for key, value in entry.items() if value and key not in _SUPPORTED_KEYS[kind])
    if bad_keys:
        raise UnusableCredential(
            f"{origin} uses {', '.join(bad_keys)}; expected an embedded CA, and a token or certificate"
        )


def _write_pem(entry: Object, key: str, folder: Path, origin: str) -> str | None:
    """Decode an embedded certificate or key into a file. Return its path, or None if the entry has no such value."""
    if not entry.get(key):
        return None
    try:
        return write_optional_file(folder / key, base64.b64decode(entry[key]))
    except TypeError, ValueError:
        raise UnusableCredential(f"{origin}: {key} is not base64") from None
