"""Select the API server and credentials: a pod's ServiceAccount, or else the kubeconfig, read as kubectl reads it.

in a pod, without flags     the ServiceAccount
--kubeconfig FILE           that file
$KUBECONFIG = A:B           merged; the first file that sets current-context wins
otherwise                   ~/.kube/config
"""

import os
from collections.abc import Callable, Mapping
from pathlib import Path

from guards.kube.api.clock import monotonic_seconds
from guards.kube.api.endpoint import Connection
from guards.kube.api.service_account import connect_in_cluster

SERVICE_ACCOUNT_FOLDER = Path("/var/run/secrets/kubernetes.io/serviceaccount")


def connect(
    kubeconfig: str | None = None,
    context: str | None = None,
    environ: Mapping[str, str] = os.environ,
    service_account: Path = SERVICE_ACCOUNT_FOLDER,
    monotonic: Callable[[], float] = monotonic_seconds,
) -> Connection:
    """Return the connection for the pod's ServiceAccount or a kubeconfig. Raise NotConfigured if there is none.

    This contacts no API server, although a kubeconfig's exec plugin may.
    """
    wants_kubeconfig = kubeconfig or context or environ.get("KUBECONFIG")
    if not wants_kubeconfig and _in_pod(environ, service_account):
        return connect_in_cluster(environ, service_account, monotonic)
    from guards.kube.api.kubeconfig import connect_with_kubeconfig  # a step in a pod never needs it

    return connect_with_kubeconfig(kubeconfig, context, environ)


def _in_pod(environ: Mapping[str, str], account: Path) -> bool:
    """Return whether to connect with the pod's ServiceAccount instead of a kubeconfig.

    This is also True in a pod that has neither a token nor a kubeconfig, so that the error message names the missing
    token.
    """
    if (account / "token").exists():
        return True
    return "KUBERNETES_SERVICE_HOST" in environ and not Path("~/.kube/config").expanduser().exists()
