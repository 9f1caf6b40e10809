"""The steps of `uninstall`.

Removing the gate releases whatever it holds, so no run may be active and no change pending. The backstop goes first: it
is a CronWorkflow, and each of its Workflows, called a pass, could start a run. The gate, the other objects and the
access to the workload clusters follow. The sync period and the CRD are reverted only if no other installation uses
them.
"""

from contextlib import suppress
from functools import partial

from guards.exits import Exit
from guards.kube.access import CRON_WORKFLOW, LEASE, ROLLOUT_PERMIT, WORKFLOW, Kind
from guards.kube.api.client import Client
from guards.kube.errors import Conflict, Forbidden, NotFound, NotServed
from guards.shared.messages.cli_hints import cli_hint
from guards.shared.messages.remedies import safe_remedy
from guards.shared.naming import BACKSTOP_NAME, attention_lease_name, drill_metadata, lease_name, permit_name
from workflows.doctor.kinds import ALL_NAMESPACES, BINDING, CRD, POLICY
from workflows.init import management
from workflows.install import access, gates, objects, sync_period
from workflows.install.objects import ObjectReference
from workflows.install.steps import InstallStep
from workflows.live.batching import batching
from workflows.live.run import run_label_selector
from workflows.manifests.admission import crd
from workflows.site import Cluster, Site
from workflows.terminal.problem import CommandError

_ACTIVE_SELECTOR = "workflows.argoproj.io/completed!=true"
_GATE_KINDS = (BINDING.name, POLICY.name, ROLLOUT_PERMIT.name, CRD.name)
_ROLE_BINDING = Kind("RoleBinding", "rbac.authorization.k8s.io", "rolebindings", ("v1",))
_DELETE_ATTEMPTS = 5
_PROTECTED_KINDS = (ROLLOUT_PERMIT.name, CRD.name)
_POLICY_LAG_SECONDS = 2
"""The pause after a rejected deletion. The API server enforces a deleted policy of `protect` for about a second."""
_PERMIT_CRD = ObjectReference(f"{CRD.group}/v1", CRD.name, ALL_NAMESPACES, crd.NAME)
_GATE_REMOVAL_WARNINGS = (
    "From then on, nothing holds a rollout, and the next sync applies whatever `protect` has rejected.",
    "If Argo CD or Flux applies the orchestrator's folders, stop that first, or it restores them.",
)


def plan_uninstall(client: Client, site: Site, route: access.WorkloadRoute | None) -> list[InstallStep]:
    """Return the steps of `uninstall` without running them.

    `route` says how to reach the workload clusters. Without it, the steps change none of them.
    """
    if route:
        route.require_one_cluster(site)
    _require_idle(client, site)

    steps = []
    backstop_objects = _list_backstop_objects(client, site)
    if backstop_objects:
        stop = partial(_stop_backstop, client, site)
        steps.append(InstallStep("Stop the backstop", stop, _describe_deletions(backstop_objects)))

    permits, foreign_permits = _partition_permits(client, site)
    gate_objects = _list_gate_objects(client, site, permits)
    if gate_objects:
        remove = partial(_remove_gate, client, site, gate_objects)
        steps.append(
            InstallStep("Remove the gate", remove, _describe_deletions(gate_objects), warnings=_GATE_REMOVAL_WARNINGS)
        )

    other_objects = [reference for reference in _list_other_objects(client, site) if reference not in backstop_objects]
    if other_objects:
        title = "Delete the orchestrator's other objects, with the records of its runs"
        delete = partial(_delete_other_objects, client, site)
        steps.append(InstallStep(title, delete, _describe_deletions(other_objects)))

    steps += [_plan_disconnection(client, site, cluster, route) for cluster in site.clusters]

    if not foreign_permits:  # installations share the CRD and the controllers
        steps += sync_period.plan_sync_period_restore(client, management.list_deployments(client))
        if objects.get_if_exists(client, _PERMIT_CRD):
            steps.append(InstallStep(f"Delete the CRD {crd.NAME}", partial(_delete_crd, client)))
    return steps


def _plan_disconnection(
    client: Client, site: Site, cluster: Cluster, route: access.WorkloadRoute | None
) -> InstallStep:
    """Return the step that removes the runs' access to a workload cluster.

    That access consists of ServiceAccounts in the workload cluster, and their credentials on the management cluster.
    Without a route, or without such accounts, only the stored credentials are removed (`store_only`).
    """
    has_workload_accounts = site.enforces(cluster) and gates.cluster_exists(client, cluster.namespace, cluster.name)
    if route is None:
        return access.disconnect_step(client, site, cluster, access.WorkloadRoute(), store_only=True)
    return access.disconnect_step(client, site, cluster, route, store_only=not has_workload_accounts)


def _require_idle(client: Client, site: Site) -> None:
    """Raise `CommandError` unless the gate holds nothing, and no run is active."""
    gated_clusters = gates.find_gated_clusters(client, site)
    reader = batching(client, gated_clusters)
    for cluster in site.clusters:
        target = gates.cluster_target(site, cluster)
        name = f"{cluster.namespace}/{cluster.name}"
        selector = f"{run_label_selector(target.parameters)},{_ACTIVE_SELECTOR}"
        runs = objects.list_by_label(client, WORKFLOW, target.namespace, selector)
        if runs:
            advice = safe_remedy("wait for it, or stop it", cli_hint("stop", cluster.name, cluster.namespace))
            raise CommandError(Exit.REFUSED, f"{name} has the active run {runs[0].name}", advice)
        if (cluster.namespace, cluster.name) in gated_clusters:
            gates.require_no_pending_changes(reader, site, cluster)


def _list_backstop_objects(client: Client, site: Site) -> list[ObjectReference]:
    """Return the backstop's CronWorkflow, RoleBindings and passes.

    Deleting the RoleBindings keeps a pod that is still running from writing anything. The objects are listed whatever
    the key `backstop` says, because it may have been turned off since they were applied.
    """
    run_namespace = site.argo.namespace
    references = objects.list_by_label(client, CRON_WORKFLOW, run_namespace, gates.PART_OF_SELECTOR)
    for namespace in dict.fromkeys((run_namespace, *site.namespaces)):
        references += objects.list_by_label(client, _ROLE_BINDING, namespace, gates.PART_OF_SELECTOR)
    backstop_objects = [reference for reference in references if reference.name.startswith(BACKSTOP_NAME)]

    pass_selector = f"workflows.argoproj.io/cron-workflow={BACKSTOP_NAME}"
    return backstop_objects + objects.list_by_label(client, WORKFLOW, run_namespace, pass_selector)


def _stop_backstop(client: Client, site: Site) -> None:
    _require_idle(client, site)  # check before the first deletion, so that a refusal changes nothing
    _delete_all(client, _list_backstop_objects(client, site))
    _require_idle(client, site)  # the backstop's last pass may have started a run


def _partition_permits(client: Client, site: Site) -> tuple[list[ObjectReference], list[ObjectReference]]:
    """Return the RolloutPermits of this installation, and those of others."""
    configured = {(cluster.namespace, permit_name(cluster.name)) for cluster in site.clusters}
    permits = []
    foreign_permits = []
    for permit in objects.list_by_label(client, ROLLOUT_PERMIT, ALL_NAMESPACES, labels=""):
        if (permit.namespace, permit.name) in configured:
            permits.append(permit)
        else:
            foreign_permits.append(permit)
    return permits, foreign_permits


def _list_gate_objects(client: Client, site: Site, permits: list[ObjectReference]) -> list[ObjectReference]:
    """Return the objects of the gate, bindings first: without its RolloutPermit, a binding rejects every update."""
    bindings = gates.list_admission_objects(client, site, BINDING)
    policies = gates.list_admission_objects(client, site, POLICY)
    return [*bindings, *policies, *permits]


def _remove_gate(client: Client, site: Site, gate_objects: list[ObjectReference]) -> None:
    _require_idle(client, site)  # a commit may have arrived while the operator was reading
    _delete_all(client, gate_objects)


def _delete_other_objects(client: Client, site: Site) -> None:
    # They are listed again, because the backstop may have created a Lease while the operator was reading the plan.
    _delete_all(client, _list_other_objects(client, site))


def _list_other_objects(client: Client, site: Site) -> list[ObjectReference]:
    """Return the installation's existing objects outside the gate, in the order in which to delete them.

    That is the reverse of the order in which they were applied, so the Sensor goes before the WorkflowTemplate and
    the Roles that its runs need.
    """
    exported = objects.list_exported(site)
    candidates = [reference for reference in exported if reference.kind not in _GATE_KINDS]
    candidates.reverse()
    runs = []
    for cluster in site.clusters:
        for name in (lease_name(cluster.name), attention_lease_name(cluster.name)):
            candidates.append(ObjectReference(f"{LEASE.group}/v1", LEASE.name, cluster.namespace, name))
        runs += _list_runs_and_drills(client, site, cluster)

    existing = []
    reader = batching(client)
    for reference in candidates:
        with suppress(NotServed):  # a kind that is not installed has no objects
            if objects.get_if_exists(reader, reference):
                existing.append(reference)
    return list(dict.fromkeys([*existing, *runs]))


def _list_runs_and_drills(client: Client, site: Site, cluster: Cluster) -> list[ObjectReference]:
    namespace = site.argo.namespace
    target = gates.cluster_target(site, cluster)
    workflows = objects.list_by_label(client, WORKFLOW, namespace, run_label_selector(target.parameters))
    # A drill's label has only the cluster's name. Its title annotation has the namespace too.
    drill = drill_metadata(cluster.name, cluster.namespace)
    for key, value in drill["labels"].items():
        workflows += objects.list_by_label(client, WORKFLOW, namespace, f"{key}={value}", drill["annotations"])
    return workflows


def _describe_deletions(references: list[ObjectReference]) -> tuple[str, ...]:
    return tuple(f"delete {line}" for line in objects.summarize_by_kind(references))


def _delete_all(client: Client, references: list[ObjectReference]) -> None:
    for reference in references:
        _delete_with_retries(client, reference)


def _delete_with_retries(client: Client, reference: ObjectReference) -> None:
    for _ in range(_DELETE_ATTEMPTS - 1):
        try:
            _delete_once(client, reference)
        except Conflict:  # Argo keeps writing the status of a CronWorkflow and of its passes
            continue
        except Forbidden:
            if reference.kind not in _PROTECTED_KINDS:
                raise
            client.wait(_POLICY_LAG_SECONDS)
        else:
            return
    _delete_once(client, reference)  # the last attempt lets the error propagate


def _delete_once(client: Client, reference: ObjectReference) -> None:
    current = objects.get_if_exists(client, reference)
    if not current:
        return
    kind = objects.discover_kind(client, reference)
    metadata = current["metadata"]
    with suppress(NotFound):
        client.delete(kind, reference.namespace, reference.name, metadata["uid"], metadata["resourceVersion"])


def _delete_crd(client: Client) -> None:
    """Delete the CRD, unless a RolloutPermit exists: Kubernetes would delete that together with it."""
    permits = objects.list_by_label(client, ROLLOUT_PERMIT, ALL_NAMESPACES, labels="")
    if permits:
        raise CommandError(Exit.REFUSED, f"the CRD is in use by RolloutPermit {permits[0]}, and stays")
    _delete_all(client, [_PERMIT_CRD])
