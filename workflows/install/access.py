"""The steps that give runs access to the workload clusters, and take it away.

Each step wraps `connect`. The operator agrees to all steps at once, so the changes and warnings of `connect` are
previewed first. If a new warning appears when the step runs, the step fails instead of asking again.

Runs have no access to a cluster that is not connected yet, as with --no-connect. The `doctor` checks that need access
are then postponed, and do not fail the installation. The config file keeps its preconditions, although they cannot pass
yet. Without them, a run could erase a volume that it cannot see.
"""

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

from guards.checks.outcome import MAX_PARALLEL_CHECKS
from guards.exits import Exit
from guards.kube.api.client import Client
from guards.kube.errors import KubeError
from workflows.connect import objects
from workflows.connect.accounts import describe_grant, required_accounts
from workflows.connect.connection import ConnectPreview, ConnectRequest, require_url
from workflows.doctor.facts import DoctorFacts
from workflows.install.steps import InstallStep
from workflows.live.batching import batching
from workflows.site import Cluster, Site
from workflows.terminal.console import print_message
from workflows.terminal.notes import ClusterNote
from workflows.terminal.problem import CommandError
from workflows.yamls.header import was_exported_by_a_program

NO_ACCESS_NOTE = "runs lack access, so no rollout can finish until you run `capi-rollout connect`"


@dataclass(frozen=True, slots=True)
class WorkloadRoute:
    """The flags that say how to reach a workload cluster."""

    kubeconfig: str | None = None
    context: str | None = None
    server: str | None = None

    def require_one_cluster(self, site: Site) -> None:
        """Raise `CommandError` if the flags are invalid, or are given although several clusters need connecting."""
        require_url(self.server)
        has_flags = self != WorkloadRoute()
        if has_flags and len(site.enforced) > 1:
            advice = "pass --no-connect instead, and run `capi-rollout connect` for each cluster"
            cause = "--workload-kubeconfig, --workload-context and --server describe one cluster, but there are several"
            raise CommandError(Exit.USAGE, f"{cause}. Next: {advice}")


@dataclass(frozen=True, slots=True)
class _AccessChange:
    """A request to connect or disconnect, with what the operator has been shown of it."""

    client: Client
    request: ConnectRequest
    route: WorkloadRoute
    store_only: bool = False
    shown_warnings: Sequence[str] = ()

    def run(self) -> None:
        connector = self.request.connector(self.client, confirm=self._reject_new_warnings, report=_print_indented)
        access = self.route.kubeconfig, self.route.context
        if self.request.cluster_config is None:
            connector.disconnect(access, store_only=self.store_only)
            return
        with connector.workload_cluster.open_client(*access) as workload_client:
            connector.connect(workload_client, self.request.accounts, self.route.server, store_only=False)

    def _reject_new_warnings(self, warnings: list[str]) -> None:
        _reject_warnings([warning for warning in warnings if warning not in self.shown_warnings])


def _print_indented(line: str) -> None:
    print_message(f"   {line}")


def connect_steps(
    client: Client, site: Site, root: Path, route: WorkloadRoute
) -> tuple[list[InstallStep], list[ClusterNote]]:
    """Return the steps that connect the enforced clusters, with their warnings and the notes on their storage."""
    # A Python program can export hooks that the config file does not list.
    may_lack_hooks = was_exported_by_a_program(root)
    requests = [
        ConnectRequest(site, site.argo.namespace, cluster.namespace, cluster.name, cluster, may_lack_hooks)
        for cluster in site.enforced
    ]
    steps, notes = [], []
    for request, (preview, storage_notes) in zip(requests, _preview_requests(client, requests, route), strict=True):
        name = f"{request.cluster_namespace}/{request.cluster_name}"
        change = _AccessChange(client, request, route, shown_warnings=preview.warnings)
        title = f"Give runs their own ServiceAccounts in cluster {name}"
        steps.append(InstallStep(title, change.run, _describe_changes(request, preview)))
        warnings = [f"warning: {warning}" for warning in preview.warnings]
        notes += [ClusterNote(name, note) for note in (*warnings, *storage_notes)]
    return steps, notes


def _describe_changes(request: ConnectRequest, preview: ConnectPreview) -> tuple[str, ...]:
    details = []
    for account in request.accounts:
        details += [f"{account.name} may {describe_grant(grant)}" for grant in account.grants]
    for write in objects.plan_upserts(preview.desired_objects, preview.live_objects):
        if objects.object_ref(write.body) == objects.NODE_TEST_DAEMON_SET:
            details.append(f"deploy the node test: {write}")
    details += map(str, objects.plan_deletions(preview.desired_objects, preview.live_objects))
    secrets = ", ".join(f"{request.runs_namespace}/{account.kubeconfig_secret_name}" for account in request.accounts)
    details.append(f"store each account's kubeconfig on the management cluster: Secret {secrets}")
    return tuple(details)


def disconnect_step(
    client: Client, site: Site, cluster: Cluster, route: WorkloadRoute, *, store_only: bool
) -> InstallStep:
    """Return the step that undoes `connect`. With `store_only`, the accounts stay in the workload cluster."""
    request = ConnectRequest(
        site,
        runs_namespace=site.argo.namespace,
        cluster_namespace=cluster.namespace,
        cluster_name=cluster.name,
        cluster_config=None,  # makes it a request to disconnect
    )
    details = [f"delete its kubeconfigs in namespace {request.runs_namespace}"]
    if not store_only:
        [(preview, _)] = _preview_requests(client, [request], route)
        deletions = objects.plan_deletions((), preview.live_objects)  # no object is desired any more
        details += [f"workload cluster: {deletion}" for deletion in deletions]
    change = _AccessChange(client, request, route, store_only=store_only)
    return InstallStep(f"Remove the access to cluster {cluster.namespace}/{cluster.name}", change.run, tuple(details))


def _preview_requests(
    client: Client, requests: Sequence[ConnectRequest], route: WorkloadRoute
) -> Iterator[tuple[ConnectPreview, list[str]]]:
    """Yield what `connect` would change in each cluster, and its notes on that cluster's storage."""
    reader = batching(client, [(request.cluster_namespace, request.cluster_name) for request in requests])

    def preview(request: ConnectRequest) -> tuple[ConnectPreview, list[str]]:
        connector = request.connector(reader, confirm=_reject_warnings, report=print_message)  # it calls neither
        with connector.workload_cluster.open_client(route.kubeconfig, route.context) as workload_client:
            changes = connector.preview_changes(workload_client, request.accounts, store_only=False)
            return changes, request.storage_notes(workload_client)

    with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
        previews = threads.map(preview, requests)
        for request in requests:
            try:
                yield next(previews)
            except (CommandError, KubeError) as error:
                cluster = f"cluster {request.cluster_namespace}/{request.cluster_name}"
                print_message(f"Nothing was changed. To leave {cluster} to `capi-rollout connect`, pass --no-connect.")
                raise CommandError(error.exit, error.cause, *error.remedies) from error


def _reject_warnings(warnings: list[str]) -> None:
    if warnings:
        raise CommandError(Exit.REFUSED, f"the cluster has changed since you agreed: {warnings[0]}")


def qualified_names(clusters: Sequence[Cluster]) -> list[str]:
    return [f"{cluster.namespace}/{cluster.name}" for cluster in clusters]


def postpone_access_checks(facts: DoctorFacts, clusters: Sequence[Cluster]) -> DoctorFacts:
    """Return a copy of the `doctor` facts without the results that need access to these clusters."""
    unconnected_names = qualified_names(clusters)
    secrets: set[str] = set()
    for cluster in clusters:
        secrets.update(account.kubeconfig_secret_name for account in required_accounts(facts.site, cluster))

    accesses = []
    for access in facts.cluster_access:
        if access.cluster in clusters:
            accesses.append(replace(access, account_reviews=(), read_error="it awaits `connect`"))
        else:
            accesses.append(access)

    health_checks = []
    for result in facts.health_check_results:
        if f"{result.namespace}/{result.cluster_name}" not in unconnected_names:
            health_checks.append(result)

    volume_surveys = dict(facts.volume_surveys)
    undrained_workloads = dict(facts.undrained_workloads)
    node_test_surveys = dict(facts.node_test_surveys)
    for name in unconnected_names:
        node_test_surveys.pop(name, None)
        volume_surveys.pop(name, None)
        undrained_workloads.pop(name, None)
    return replace(
        facts,
        pending_secret_names=frozenset(secrets),
        cluster_access=tuple(accesses),
        health_check_results=tuple(health_checks),
        volume_surveys=volume_surveys,
        node_test_surveys=node_test_surveys,
        undrained_workloads=undrained_workloads,
    )
