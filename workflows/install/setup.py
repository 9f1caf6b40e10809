"""The steps of `install`, and the check of the result.

The steps write the config file, export the manifests, connect the workload clusters, apply the manifests, and shorten
the sync period. `plan_install` looks for reasons to refuse before any of them runs.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

from guards.core.wording.phrases import join_truncated
from guards.exits import Exit
from guards.kube.access import CLUSTER, WORKFLOW_TEMPLATE_KIND
from guards.kube.api.client import Client
from guards.kube.errors import NotFound
from guards.kube.fields import get_label
from guards.kube.ports import Object
from guards.shared.messages.remedies import command_remedy, multi_command_remedy, safe_remedy
from guards.shared.naming import WORKFLOW_TEMPLATE
from guards.shared.releases import ARGO_SECURITY_RELEASES, KUBERNETES
from workflows.doctor import access as stored_access
from workflows.doctor import prerequisites
from workflows.doctor.catalogue import DoctorCheck, run_checks
from workflows.doctor.checks.unattended import describe_unreported
from workflows.doctor.collect import collect_facts, collect_stored_objects
from workflows.doctor.expected import expected_namespaces
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, Severity
from workflows.doctor.table import merge_across_clusters
from workflows.init import argo, management
from workflows.install import access, config, gates, manifests, restarts, sync_period
from workflows.install.steps import InstallStep
from workflows.manifests.metadata import PART_OF_LABELS
from workflows.site import Cluster, Site
from workflows.template import build as build_template
from workflows.terminal.notes import ClusterNote, Note
from workflows.terminal.problem import CommandError

_ARGO_MANIFEST_URL = (
    f"https://github.com/argoproj/argo-workflows/releases/download/{max(ARGO_SECURITY_RELEASES).tag}/install.yaml"
)
_INSTALL_ARGO = multi_command_remedy(
    "install it, and repeat this command. For example",
    ["kubectl create namespace argo", f"kubectl apply --server-side -n argo -f {_ARGO_MANIFEST_URL}"],
)
_OLD_KUBERNETES_MESSAGE = (
    f"the gate needs {KUBERNETES.requirement} on the management cluster. Nothing was changed. "
    "Next: upgrade it; or, to do without the gate, set `enforce: false` in the config file (docs/watch-mode.md)"
)
STARTUP_TIMEOUT = timedelta(minutes=2)  # for repeating the checks of an installation that is still starting
POLL_INTERVAL_SECONDS = 3


@dataclass(frozen=True, slots=True)
class InstallPlan:
    """What `install` is about to do, and the notes that the operator sees before agreeing."""

    site: Site
    applies_manifests: bool
    steps: list[InstallStep]
    notes: list[Note]
    unconnected_clusters: list[Cluster]  # those that --no-connect leaves without the access that their runs need
    may_have_pending_rollout: bool
    gate_faults: list[str]  # why the gate would not work as the config file says, even once it is applied


def plan_install(
    client: Client, flags: config.InstallFlags, route: access.WorkloadRoute | None, kubeconfig: str | None
) -> InstallPlan:
    """Return the steps of `install` without running them.

    `route` says how to reach the workload clusters. Without it, the steps connect none of them.
    """
    client.served_version(CLUSTER)  # raises if Cluster API is not installed
    if not management.has_argo(client):
        raise CommandError(Exit.REFUSED, "Argo Workflows is not installed. Nothing was changed", _INSTALL_ARGO)

    controllers = management.list_deployments(client)
    if flags.config_path.exists():
        prepared_config = config.load_existing(client, controllers, flags)
    else:
        prepared_config = config.prepare_new(client, controllers, flags)
    site = prepared_config.facts.site
    root = flags.config_path.parent

    export_steps, export_notes = manifests.export_steps(site, flags.config_path, applies=flags.applies(site))
    facts = collect_stored_objects(client, site, build_template(site)) if site.has_hooks else prepared_config.facts
    warnings = _require_installable(client, facts, flags, connects=route is not None)

    steps = [*prepared_config.steps, *export_steps]
    notes = [*prepared_config.notes, *export_notes, *warnings]
    notes += [f"note: {text}" for text in describe_unreported(site)]
    # Connect before the gate is applied. Otherwise it would hold every machine while runs cannot read the cluster.
    if route:
        route.require_one_cluster(site)
        connect_steps, connect_notes = access.connect_steps(client, site, root, route)
        steps += connect_steps
        notes += connect_notes
    if flags.applies(site):
        steps.append(manifests.apply_step(client, facts, root, kubeconfig))
    if flags.shortens_sync_period:
        shortenings = sync_period.plan_shorter_sync_periods(client, controllers, site)
        restart_steps, restart_notes = restarts.hold_back(client, site, shortenings, applies=flags.applies(site))
        steps += restart_steps
        notes += restart_notes

    unconnected_clusters: list[Cluster] = []
    if not route:
        unconnected_clusters = stored_access.find_unconnected_clusters(client, site)
    for name in access.qualified_names(unconnected_clusters):
        notes.append(ClusterNote(name, access.NO_ACCESS_NOTE))
    return InstallPlan(
        site=site,
        applies_manifests=flags.applies(site),
        steps=steps,
        notes=notes,
        unconnected_clusters=unconnected_clusters,
        may_have_pending_rollout=prepared_config.may_have_pending_rollout,
        gate_faults=list(config.find_gate_faults(facts)),
    )


def _require_installable(
    client: Client, facts: DoctorFacts, flags: config.InstallFlags, *, connects: bool
) -> list[str]:
    """Raise `CommandError` if the installation could not work, or would damage one that exists. Return the warnings."""
    site = facts.site
    facts_before_connecting = access.postpone_access_checks(facts, site.enforced)
    version_warnings = _require_supported_versions(facts_before_connecting, flags.config_path)
    if site.enforced and not management.supports_admission_policies(client):
        raise CommandError(Exit.REFUSED, _OLD_KUBERNETES_MESSAGE)

    gate_warnings = gates.require_safe_apply(client, facts)
    _require_an_applier(client, site, flags)
    _require_namespaces(client, site, flags, connects=connects)
    _reject_foreign_sensor(client, site)
    template_warnings = _check_existing_template(client, site, flags.config_path)
    return [*version_warnings, *template_warnings, *gate_warnings]


def _require_an_applier(client: Client, site: Site, flags: config.InstallFlags) -> None:
    """Raise `CommandError` if a cluster has no gate, and neither a flag nor the file says what will apply one."""
    if flags.applies_manifests is not None or "bundle" in site.model_fields_set:
        return
    gated = gates.find_gated_clusters(client, site)
    if ungated := [cluster for cluster in site.enforced if (cluster.namespace, cluster.name) not in gated]:
        names = join_truncated(access.qualified_names(ungated))
        cause = f"there is no gate for {names}, and {flags.config_path} does not say what applies it"
        advice = "add `bundle: true` for this command to apply it, or `bundle: false` if Argo CD or Flux does"
        raise CommandError(Exit.REFUSED, f"{cause}. Nothing was changed. Next: {advice}")


def _require_namespaces(client: Client, site: Site, flags: config.InstallFlags, *, connects: bool) -> None:
    """Raise `CommandError` if a required namespace is missing.

    kubectl would otherwise apply the gate but fail on the WorkflowTemplate, so no run could grant a permit.
    """
    if flags.applies(site) and not manifests.may_create_a_namespace(flags.config_path.parent):
        required_namespaces = expected_namespaces(site)
    elif connects and site.enforced:
        required_namespaces = [site.argo.namespace]  # connecting stores the credentials there
    else:
        return
    for name in required_namespaces:
        if management.is_namespace_missing(client, name):
            cause = f"namespace {name} does not exist. Nothing was changed"
            raise CommandError(Exit.REFUSED, cause, command_remedy(f"kubectl create namespace {name}"))


def _require_supported_versions(facts: DoctorFacts, path: Path) -> list[str]:
    """Refuse a controller that is too old. Return warnings for the other unmet prerequisites."""
    site = facts.site
    unmet_prerequisites = prerequisites.find_unmet_prerequisites(facts)
    if unmet_prerequisites.is_unsupported:
        steps = prerequisites.format_upgrade_steps(site, unmet_prerequisites.upgrade_messages, "Repeat this command.")
        cause = "the management cluster's controllers are too old"
        raise CommandError(Exit.REFUSED, f"{cause}. Nothing was changed. Next, {steps}")

    if not unmet_prerequisites.upgrade_messages:
        return list(unmet_prerequisites.warnings)
    last_step = f"Remove `enforce: false` from {path}, and repeat this command."
    steps = prerequisites.format_upgrade_steps(site, unmet_prerequisites.upgrade_messages, last_step)
    return [*unmet_prerequisites.warnings, f"To gate the clusters, {steps}"]


def _check_existing_template(client: Client, site: Site, path: Path) -> list[str]:
    """Refuse a new config file for an existing installation, whose checks and hooks it would drop.

    Return a warning if a hand-written WorkflowTemplate has the name of ours.
    """
    name = f"WorkflowTemplate {site.argo.namespace}/{WORKFLOW_TEMPLATE}"
    template = _find_template(client, site)
    if template is None:
        return []
    if not _is_ours(template):
        return [f"warning: {name} was not exported by capi-rollout, and will be replaced"]
    if not path.exists():
        cause = f"{name} is installed already, and a new {path} would drop its settings. Nothing was changed"
        restore = safe_remedy("if that is lost, write a new one, and restore its keys", "capi-rollout init")
        raise CommandError(Exit.REFUSED, cause, safe_remedy("pass its config file with --site"), restore)
    return []


def _find_template(client: Client, site: Site) -> Object | None:
    try:
        return client.get(WORKFLOW_TEMPLATE_KIND, site.argo.namespace, WORKFLOW_TEMPLATE)
    except NotFound:
        return None


def _is_ours(template: Object) -> bool:
    return all(get_label(template, key) == value for key, value in PART_OF_LABELS.items())


def _reject_foreign_sensor(client: Client, site: Site) -> None:
    """Raise `CommandError` if applying the manifests would overwrite the Sensor of another installation."""
    if not site.has_trigger:
        return
    namespace = site.trigger_namespace
    if other_namespace := argo.find_other_installation(client, namespace, site.argo.namespace):
        cause = (
            f"the Sensor in {namespace} starts the runs of the installation in {other_namespace}, and would be replaced"
        )
        advice = "set events.eventBus to a bus in another namespace, or uninstall the other installation"
        raise CommandError(Exit.REFUSED, f"{cause}. Nothing was changed. Next: {advice}")


def check_installation(
    client: Client, site: Site, unconnected_clusters: Sequence[Cluster] = ()
) -> list[tuple[DoctorCheck, ResultRow]]:
    """Return the results of `doctor`. Checks that fail while an installation starts are repeated for a while."""
    deadline = client.now() + STARTUP_TIMEOUT
    while True:
        facts = access.postpone_access_checks(collect_facts(client, site), unconnected_clusters)
        results = list(run_checks(facts))
        is_starting = any(check.may_fail_during_startup and row.severity is Severity.BAD for check, row in results)
        if not is_starting or client.now() > deadline:
            return results
        client.wait(POLL_INTERVAL_SECONDS)


def select_rows_to_show(
    results: list[tuple[DoctorCheck, ResultRow]], notes: Sequence[Note]
) -> list[tuple[DoctorCheck, ResultRow]]:
    """Return the failures, and the warnings that the operator has not already seen in the plan's `notes`."""
    rows = []
    for doctor_check, row in merge_across_clusters(results):
        if row.severity is Severity.GOOD:
            continue
        if row.severity is Severity.BAD or prerequisites.format_warning(doctor_check, row) not in notes:
            rows.append((doctor_check, row))
    return rows
