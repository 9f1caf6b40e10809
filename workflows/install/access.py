"""The steps that give runs access to the workload clusters, and take it away.

Each step wraps `connect`. The operator agrees to all steps at once, so the changes and warnings of `connect` are
previewed first. If a new warning appears when the step runs, the step fails instead of asking again.
"""

from dataclasses import dataclass
from functools import partial
from pathlib import Path

from guards.exits import Exit
from guards.kube.api.client import Client
from guards.kube.errors import KubeError
from workflows.connect import objects
from workflows.connect.accounts import described
from workflows.connect.connection import Connector, Preview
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
        """Raise `Problem` if the flags are invalid, or are given although several clusters need connecting."""
        require_url(self.server)
        has_flags = self != Route()
        if has_flags and len(site.enforced) > 1:
            advice = "pass --no-connect instead, and run `capi-rollout connect` for each cluster"
            cause = "--workload-kubeconfig, --workload-context and --server describe one cluster, but there are several"
            raise Problem(Exit.USAGE, f"{cause}. Next: {advice}")


def connect_step(
    client: Client, site: Site, root: Path, cluster: Cluster, route: Route
) -> tuple[Step, list[ClusterNote]]:
    """Return the step that connects a cluster, with its warnings and the notes on its storage."""
    may_lack_hooks = was_exported_by_a_program(root)
    request = Request(
        site,
        home=site.argo.namespace,
        namespace=cluster.namespace,
        name=cluster.name,
        cluster=cluster,
        may_lack_hooks=may_lack_hooks,
    )
    preview, storage_notes = _preview_request(client, request, route)

    details = []
    for account in request.accounts:
        details += [f"{account.name} may {described(grant)}" for grant in account.grants]
    details += map(str, objects.removals(preview.wanted, preview.live))
    secrets = ", ".join(f"{request.home}/{account.secret}" for account in request.accounts)
    details.append(f"store each account's kubeconfig on the management cluster: Secret {secrets}")

    name = f"{cluster.namespace}/{cluster.name}"
    shown_notes = [f"{name}: {note}" for note in storage_notes]
    run = partial(_run_request, client, request, route, warnings=preview.warnings, notes=shown_notes, store_only=False)
    step = Step(f"Give runs their own ServiceAccounts in cluster {name}", run, tuple(details))
    warnings = [f"warning: {warning}" for warning in preview.warnings]
    return step, [ClusterNote(name, note) for note in (*warnings, *storage_notes)]


def disconnect_step(client: Client, site: Site, cluster: Cluster, route: Route, *, store_only: bool) -> Step:
    """Return the step that undoes `connect`. With `store_only`, the accounts stay in the workload cluster."""
    request = Request(site, home=site.argo.namespace, namespace=cluster.namespace, name=cluster.name, cluster=None)
    details = [f"delete its kubeconfigs in namespace {request.home}"]
    if not store_only:
        preview, _ = _preview_request(client, request, route)
        details += (f"workload cluster: {removal}" for removal in objects.removals((), preview.live))
    run = partial(_run_request, client, request, route, warnings=[], notes=[], store_only=store_only)
    return Step(f"Remove the access to cluster {cluster.namespace}/{cluster.name}", run, tuple(details))


def _preview_request(client: Client, request: Request, route: Route) -> tuple[Preview, list[str]]:
    """Return what `connect` would change, and its notes on the cluster's storage."""
    workload = Workload(client, request.namespace, request.name)
    connector = Connector(workload, request.home, partial(_reject_new_warnings, []), say, request.may_lack_hooks)
    try:
        with workload.opened(route.kubeconfig, route.context) as workload_client:
            preview = connector.examine(workload_client, request.accounts, store_only=False)
            return preview, request.storage_notes(workload_client)
    except (Problem, KubeError) as error:
        say(f"Nothing was changed. To leave cluster {workload} to `capi-rollout connect`, pass --no-connect.")
        raise Problem(error.exit, str(error)) from error


def _run_request(  # noqa: PLR0913 - the request, and what was shown of it
    client: Client, request: Request, route: Route, warnings: list[str], notes: list[str], *, store_only: bool
) -> None:
    """Carry out the request. `warnings` and `notes` are those that the operator has already seen."""

    def print_if_new(line: str) -> None:
        if line not in notes:
            say(f"   {line}")

    access = route.kubeconfig, route.context
    check_warnings = partial(_reject_new_warnings, warnings)
    request.run(client, access, route.server, store_only=store_only, agree=check_warnings, tell=print_if_new)


def _reject_new_warnings(shown_warnings: list[str], warnings: list[str]) -> None:
    """Refuse a warning that the operator has not seen, and so has not agreed to."""
    for warning in warnings:
        if warning not in shown_warnings:
            raise Problem(Exit.REFUSED, f"the cluster has changed since you agreed: {warning}")
