"""The steps that give runs access to the workload clusters, and take it away."""

from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from guards.exits import Exit
from guards.kube.api.client import Client
from guards.kube.errors import KubeError
from workflows.connect import objects
from workflows.connect.accounts import described
from workflows.connect.connection import Connector, Examined
from workflows.connect.request import Request, require_url
from workflows.connect.workload import Workload
from workflows.install.steps import Step
from workflows.site import Cluster, Site
from workflows.terminal.console import Problem, say
from workflows.terminal.notes import ClusterNote
from workflows.yamls.header import was_exported_by_a_program


@dataclass(frozen=True, slots=True)
class Route:
    """The flags that say how to reach a workload cluster."""

    kubeconfig: str | None = None
    context: str | None = None
    server: str | None = None

    def require_one_cluster(self, site: Site) -> None:
        require_url(self.server)
        if self != Route() and len(site.enforced) > 1:
            advice = "pass --no-connect instead, and run `capi-rollout connect` for each cluster"
            cause = "--workload-kubeconfig, --workload-context and --server describe one cluster, but there are several"
            raise Problem(Exit.USAGE, f"{cause}. Next: {advice}")


def connect_step(
    client: Client, site: Site, root: Path, cluster: Cluster, route: Route
) -> tuple[Step, list[ClusterNote]]:
    """Return the step that connects a cluster, with its warnings and the notes on its storage."""
    request = Request(site, site.argo.namespace, cluster.namespace, cluster.name, cluster)
    request = replace(request, may_lack_hooks=was_exported_by_a_program(root))
    found, notes = _examine(client, request, route)
    details = [f"{each.name} may {described(grant)}" for each in request.accounts for grant in each.grants]
    details += map(str, objects.removals(found.wanted, found.live))
    secrets = ", ".join(f"{request.home}/{each.secret}" for each in request.accounts)
    details.append(f"store each account's kubeconfig on the management cluster: Secret {secrets}")
    name = f"{cluster.namespace}/{cluster.name}"
    title = f"Give runs their own ServiceAccounts in cluster {name}"
    run = partial(_run, client, request, route, found.warnings, [f"{name}: {note}" for note in notes], store_only=False)
    texts = [*(f"warning: {warning}" for warning in found.warnings), *notes]
    return Step(title, run, tuple(details)), [ClusterNote(name, text) for text in texts]


def disconnect_step(client: Client, site: Site, cluster: Cluster, route: Route, *, store_only: bool) -> Step:
    request = Request(site, site.argo.namespace, cluster.namespace, cluster.name, None)
    details = [f"delete its kubeconfigs in namespace {request.home}"]
    if not store_only:
        found, _ = _examine(client, request, route)
        details += (f"workload cluster: {each}" for each in objects.removals((), found.live))
    run = partial(_run, client, request, route, [], [], store_only=store_only)
    return Step(f"Remove the access to cluster {cluster.namespace}/{cluster.name}", run, tuple(details))


def _examine(client: Client, request: Request, route: Route) -> tuple[Examined, list[str]]:
    workload = Workload(client, request.namespace, request.name)
    connector = Connector(workload, request.home, partial(_require_shown, []), say, request.may_lack_hooks)
    try:
        with workload.opened(route.kubeconfig, route.context) as inside:
            found = connector.examine(inside, request.accounts, store_only=False)
            return found, request.storage_notes(inside)
    except (Problem, KubeError) as error:
        say(f"Nothing was changed. To leave cluster {workload} to `capi-rollout connect`, pass --no-connect.")
        raise Problem(error.exit, str(error)) from error


def _run(  # noqa: PLR0913 - the request, and what was shown of it
    client: Client, request: Request, route: Route, warnings: list[str], notes: list[str], *, store_only: bool
) -> None:
    def tell(line: str) -> None:
        if line not in notes:
            say(f"   {line}")

    access = route.kubeconfig, route.context
    agree = partial(_require_shown, warnings)
    request.run(client, access, route.server, store_only=store_only, agree=agree, tell=tell)


def _require_shown(shown: list[str], warnings: list[str]) -> None:
    for each in warnings:
        if each not in shown:
            raise Problem(Exit.REFUSED, f"the cluster has changed since you agreed: {each}")
