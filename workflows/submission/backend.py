"""The two ways to reach Argo Workflows, the Kubernetes API and Argo Server, and the choice between them."""

import os
from typing import TYPE_CHECKING, Protocol

from guards.exits import Exit
from guards.kube.access import Kind
from guards.kube.ports import Object
from guards.runner.follower import WaitClock, WorkflowSource
from workflows.terminal.problem import CommandError

if TYPE_CHECKING:
    from hera.workflows import WorkflowsService

    from workflows.submission.argo_server import ArgoServer


class ServerConnection(Protocol):
    @property
    def server_url(self) -> str: ...


class ArgoBackend(WorkflowSource, WaitClock, Protocol):
    """The part of the Kubernetes client that `submit` and `wait` use. Failures are KubeErrors."""

    @property
    def connection(self) -> ServerConnection: ...

    def create(self, kind: Kind, namespace: str, body: Object, *, dry_run: bool = False) -> Object: ...

    def close(self) -> None: ...


def select_argo_server(
    kubeconfig: str | None, context: str | None, service: WorkflowsService | None = None
) -> ArgoServer | None:
    """Return the Argo Server to use, or None to use the Kubernetes API.

    Passing a kubeconfig, a context or a service overrides the environment variable ARGO_SERVER.
    """
    has_kubeconfig_flag = kubeconfig is not None or context is not None
    if has_kubeconfig_flag and service:
        raise CommandError(Exit.USAGE, "a service and a kubeconfig or context were both given. Next: pass only one")
    if has_kubeconfig_flag or not (service or os.environ.get("ARGO_SERVER")):
        return None

    from workflows.submission.argo_server import ArgoServer, service_from_environment  # Hera takes a second to import

    return ArgoServer(service or service_from_environment(os.environ), owned=service is None)
