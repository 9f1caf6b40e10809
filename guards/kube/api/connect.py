"""Select the API server and credentials: a pod's ServiceAccount, or else the kubeconfig, read as kubectl reads it.

in a pod, without flags     the ServiceAccount's token, CA and namespace, which kubelet mounts
--kubeconfig FILE           that file
$KUBECONFIG = A:B           merged; the first file that sets current-context wins
otherwise                   ~/.kube/config
"""

import os
from collections.abc import Callable, Mapping
from pathlib import Path

from guards.kube.api.clock import monotonic_seconds
from guards.kube.api.endpoint import Connection, Endpoint, validate_authorization
from guards.kube.errors import NotConfigured
from guards.shared.files import may_exist

_SERVICE_ACCOUNT_FOLDER = Path("/var/run/secrets/kubernetes.io/serviceaccount")

IN_CLUSTER = "in-cluster"  # the context of a connection that uses the pod's ServiceAccount
_MAX_TOKEN_AGE_SECONDS = 60.0  # then the token is read again: kubelet replaces it well before it expires


def connect(
    kubeconfig: str | None = None,
    context: str | None = None,
    environ: Mapping[str, str] = os.environ,
    service_account: Path = _SERVICE_ACCOUNT_FOLDER,
    monotonic: Callable[[], float] = monotonic_seconds,
) -> Connection:
    """Return the connection for the pod's ServiceAccount or a kubeconfig. Raise NotConfigured if there is none.

    This contacts no API server, although a kubeconfig's exec plugin may.
    """
    wants_kubeconfig = kubeconfig or context or environ.get("KUBECONFIG")
    if not wants_kubeconfig and _in_pod(environ, service_account):
        return _connect_in_cluster(environ, service_account, monotonic)
    from guards.kube.api.kubeconfig import connect_with_kubeconfig  # a step in a pod never needs it

    return connect_with_kubeconfig(kubeconfig, context, environ)


def _in_pod(environ: Mapping[str, str], account: Path) -> bool:
    """Return whether to connect with the pod's ServiceAccount instead of a kubeconfig.

    This includes a pod that has neither a token nor a kubeconfig, so that the error names the missing token.
    """
    if may_exist(account / "token"):
        return True
    return "KUBERNETES_SERVICE_HOST" in environ and not may_exist(Path("~/.kube/config").expanduser())


def _connect_in_cluster(environ: Mapping[str, str], folder: Path, monotonic: Callable[[], float]) -> Connection:
    """Return the connection to this pod's cluster. Raise NotConfigured if the ServiceAccount is incomplete."""
    host = environ.get("KUBERNETES_SERVICE_HOST")
    port = environ.get("KUBERNETES_SERVICE_PORT", "443")
    if not host:
        raise NotConfigured(
            "a ServiceAccount is mounted, but KUBERNETES_SERVICE_HOST is not set. Next: pass --kubeconfig"
        )

    server = f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"
    ca_file = folder / "ca.crt"
    namespace_file = folder / "namespace"
    _read_required(ca_file, "the authority of the API server")

    def load() -> Endpoint:
        return Endpoint(server, TokenFile(folder / "token", monotonic), ca_file=str(ca_file))

    pod_namespace = namespace_file.read_text().strip() if may_exist(namespace_file) else ""
    connection = Connection(IN_CLUSTER, pod_namespace, load)
    connection.get_auth_header()  # report a missing token now instead of at the first request
    return connection


class TokenFile:
    """A callable that returns the Authorization header for a token file, which it rereads periodically."""

    def __init__(self, path: Path, monotonic: Callable[[], float]) -> None:
        self._path = path
        self._monotonic = monotonic
        self._header = ""
        self._read_at = float("-inf")

    def __call__(self) -> str:
        if self._monotonic() - self._read_at >= _MAX_TOKEN_AGE_SECONDS:
            token = _read_required(self._path, "a token")
            self._header = validate_authorization(f"Bearer {token}", "the pod's ServiceAccount")
            self._read_at = self._monotonic()
        return self._header


def _read_required(path: Path, expected: str) -> str:
    """Return a file's text. If it is empty or unreadable, raise NotConfigured, naming the `expected` content."""
    try:
        if text := path.read_text().strip():
            return text
        problem = "is empty"
    except OSError as error:
        problem = str(error.strerror)
    cause = f"{path.name} of the pod's ServiceAccount: {problem}, expected {expected}"
    raise NotConfigured(f"{cause}. Next: check that the pod does not set automountServiceAccountToken: false")
