"""The list of all `doctor` checks.

The `doctor` command runs them, and the table in docs/rules.md is generated from the list. Each check takes the
`DoctorFacts` that were read from the cluster, and yields rows for the report.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from guards.kube.access import CONTROL_PLANE_GROUP
from guards.kube.errors import KubeError, NotServed, UnknownApi
from guards.shared.messages.cli_hints import (
    CLUSTERS,
    CRON_WORKFLOWS,
    EVENT_BUSES,
    EVENT_SOURCES,
    MACHINE_DEPLOYMENTS,
    ROLLOUT_PERMITS,
    SENSORS,
    WORKFLOW_TEMPLATES,
    WORKFLOWS,
)
from guards.shared.naming import INSTANCE_LABEL
from guards.shared.releases import ARGO_EVENTS, ARGO_WORKFLOWS, CLUSTER_API, KUBERNETES
from workflows import template
from workflows.doctor.checks import (
    argo,
    argo_cd,
    credentials,
    gate,
    health,
    hooks,
    image,
    installed,
    node_tests,
    pod_security,
    programs,
    protection,
    provider_gaps,
    providers,
    runs,
    self_managed,
    sync_period,
    trigger,
    unattended,
    workloads,
)
from workflows.doctor.expected import required_accounts
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, failure_row, warning_row
from workflows.manifests import settings
from workflows.manifests.argocd import ARGO_CD_CONFIG_MAP
from workflows.site import SiteError


@dataclass(frozen=True, slots=True)
class DoctorCheck:
    """One requirement of an installation, and the function that verifies it."""

    name: str
    requirement: str
    inspect_command: str  # with which the user can inspect this manually
    evaluate: Callable[[DoctorFacts], Iterator[ResultRow]]
    may_fail_during_startup: bool = False  # just after an installation, until a cache is filled or a pod has started
    is_prerequisite: bool = False
    """Whether the requirement must be met before an installation, so that `init` and `install` check it too.

    Such a check may use only the cluster's objects. The results of gate probes and access reviews do not exist yet.
    """
    evaluate_prerequisite: Callable[[DoctorFacts], Iterator[ResultRow]] | None = None
    """The function to run before an installation, if only a part of the requirement is a prerequisite."""


def _check_accounts(facts: DoctorFacts) -> Iterator[ResultRow]:
    for name in required_accounts(facts.site):
        yield installed.check_account(facts, name)


def _check_template(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Compare the applied WorkflowTemplate and ConfigMaps with the export, and check the hooks' `templateRef`s."""
    try:
        # A `customize` function can change any part of the template, and may refer to the hooks' templates. So the
        # user's code is imported only if there is such a function.
        site = facts.site if facts.site.customize else facts.site.without_imports()
        exported = template.build(site)
    except SiteError as error:
        yield failure_row(f"the WorkflowTemplate cannot be built: {error}", "capi-rollout export")
    else:
        yield from installed.check_template(facts, exported)

    config_maps = [*settings.semaphore_manifests(facts.site), *settings.config_maps(facts.site)]
    yield from installed.check_config_maps(facts, config_maps)
    yield from hooks.check_templates(facts)


def _check_gate_provider(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that the gate holds each enforced cluster's provider, and warn of old providers in watch mode."""
    watch_mode_rows = list(provider_gaps.check_watch_mode_providers(facts))
    # Without an enforced cluster `check_enforced` reports "not needed", so skip it if there is a warning to show.
    if facts.site.enforced or not watch_mode_rows:
        check_enforced = gate.for_enforced_clusters(provider_gaps.check_provider_is_gated)
        yield from check_enforced(facts)
    yield from watch_mode_rows


NOTHING_TO_CHECK = warning_row("found nothing to check")
_LIST_DEPLOYMENTS = "kubectl get deployments -A -o wide"

CHECKS = (
    DoctorCheck(
        name="context",
        requirement="every program uses the context that kubectl uses",
        inspect_command="kubectl config get-contexts",
        evaluate=providers.check_context,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="clusters",
        requirement="each Cluster in rollout.yaml exists, and its control plane is that of controlPlaneProvider",
        inspect_command=(
            f"kubectl get {CLUSTERS} -A -o custom-columns=NAME:.metadata.name,KIND:.spec.controlPlaneRef.kind"
        ),
        evaluate=providers.check_clusters,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="cluster-api",
        requirement=CLUSTER_API.requirement,
        inspect_command=_LIST_DEPLOYMENTS,
        evaluate=programs.check_cluster_api,
        may_fail_during_startup=True,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="talos-providers",
        requirement=(
            "with Talos: the providers serve the API version of controlPlaneProvider; talosctl is not newer than theirs"
        ),
        inspect_command=f"kubectl api-resources --api-group {CONTROL_PLANE_GROUP}",
        evaluate=providers.check_talos_providers,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="gates",
        requirement=(
            "feature gates: if a control-plane provider enables InPlaceUpdates, Cluster API enables it too; "
            "with `storage`, InPlaceUpdates is a warning"
        ),
        inspect_command=_LIST_DEPLOYMENTS,
        evaluate=programs.check_feature_gates,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="namespaces",
        requirement="the namespaces of the runs, the EventBus and the Clusters exist",
        inspect_command="kubectl get namespaces",
        evaluate=installed.check_namespaces,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="argo-workflows",
        requirement=(
            f"{ARGO_WORKFLOWS.requirement}, serving argo.namespace and argo.instanceID; "
            "an unknown release, or one that lacks a security fix, is a warning"
        ),
        inspect_command=_LIST_DEPLOYMENTS,
        evaluate=argo.check_controller,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="argo-instance",
        requirement="the applied WorkflowTemplate, Sensor and CronWorkflow carry argo.instanceID",
        inspect_command=f"kubectl get {WORKFLOW_TEMPLATES},{CRON_WORKFLOWS} -A -L {INSTANCE_LABEL}",
        evaluate=argo.check_instance_labels,
    ),
    DoctorCheck(
        name="argo-defaults",
        requirement="no setting of the workflow controller changes an outcome or shortens retention",
        inspect_command=_LIST_DEPLOYMENTS,
        evaluate=argo.check_defaults,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="pod-security",
        requirement=(
            "Argo's executor and a generated EventBus meet Pod Security `restricted`, if their namespace has it"
        ),
        inspect_command=f"kubectl get namespaces -L {pod_security.LABEL_PREFIX}/enforce",
        evaluate=pod_security.check_pod_security,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="argo-events",
        requirement=f"{ARGO_EVENTS.requirement}, or events.enabled: false",
        inspect_command=_LIST_DEPLOYMENTS,
        evaluate=programs.check_argo_events,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="health-override",
        requirement="Argo CD does not wait for MachineDeployments",
        inspect_command=f"kubectl get configmaps -A --field-selector metadata.name={ARGO_CD_CONFIG_MAP}",
        evaluate=argo_cd.check_health_override,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="accounts",
        requirement="each ServiceAccount exists and has the permissions of the exported Roles",
        inspect_command="kubectl get rolebindings -A -l app.kubernetes.io/part-of=capi-rollout",
        evaluate=_check_accounts,
        may_fail_during_startup=True,
    ),
    DoctorCheck(
        name="template",
        requirement=(
            "the WorkflowTemplate and its ConfigMaps match what this release exports from rollout.yaml; "
            "each `templateRef` hook exists and uses none of the orchestrator's ServiceAccounts"
        ),
        inspect_command=f"kubectl get {WORKFLOW_TEMPLATES} -A",
        evaluate=_check_template,
        evaluate_prerequisite=hooks.check_templates,
    ),
    DoctorCheck(
        name="admission-gate",
        requirement=f"{KUBERNETES.requirement}; CRD, RolloutPermit, policy and binding are installed and in effect",
        inspect_command="kubectl get validatingadmissionpolicies,validatingadmissionpolicybindings",
        evaluate=gate.for_enforced_clusters(
            gate.check_policy, gate.check_namespace_label, gate.check_template_mode, gate.check_probe
        ),
        may_fail_during_startup=True,
    ),
    DoctorCheck(
        name="gate-provider",
        requirement="the gate holds the provider's release, or its ServiceAccount and hook",
        inspect_command=_LIST_DEPLOYMENTS,
        evaluate=_check_gate_provider,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="protect",
        requirement=(
            "`protect`: its policies are applied as exported and in effect, and admit Cluster API's core controller; "
            "no autoscaler acts on a held pool"
        ),
        inspect_command="kubectl get validatingadmissionpolicies,validatingadmissionpolicybindings",
        evaluate=protection.check_protection,
        evaluate_prerequisite=protection.check_prerequisites,
        may_fail_during_startup=True,
    ),
    DoctorCheck(
        name="gate-overrides",
        requirement="no override is open",
        inspect_command=f"kubectl get {ROLLOUT_PERMITS} -A -o wide",
        evaluate=gate.for_enforced_clusters(gate.check_overrides),
    ),
    DoctorCheck(
        name="gate-leftovers",
        requirement="a cluster in watch mode has no binding",
        inspect_command="kubectl get validatingadmissionpolicybindings",
        evaluate=gate.check_leftover_bindings,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="sync-period",
        requirement=("recommended: the core and kubeadm controllers run with --sync-period=1m, and syncPeriod matches"),
        inspect_command=_LIST_DEPLOYMENTS,
        evaluate=sync_period.check_sync_periods,
    ),
    DoctorCheck(
        name="exempt",
        requirement="each MachineDeployment under `exempt` exists",
        inspect_command=f"kubectl get {MACHINE_DEPLOYMENTS} -A",
        evaluate=gate.check_exempt_pools,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="self-managed",
        requirement="in a cluster that manages itself, neither Argo, a provider nor the steps are tied to one Node",
        inspect_command="kubectl describe nodes",
        evaluate=self_managed.check_self_managed,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="pull-secrets",
        requirement="each Secret of podTemplate.imagePullSecrets exists, and holds a registry login",
        inspect_command="kubectl get secrets -A",
        evaluate=image.check_pull_secrets,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="image",
        requirement="a pod has run the step image, and no Node fails to execute it",
        inspect_command="kubectl get pods -A -o wide",
        evaluate=image.check_step_image,
        may_fail_during_startup=True,
    ),
    DoctorCheck(
        name="trigger",
        requirement="EventBus, Sensor and EventSource are ready",
        inspect_command=f"kubectl get {EVENT_BUSES},{SENSORS},{EVENT_SOURCES},pods -A",
        evaluate=trigger.check_trigger_objects,
        may_fail_during_startup=True,
    ),
    DoctorCheck(
        name="last-event",
        requirement="the latest change of each control plane has started its run",
        inspect_command=f"kubectl get {WORKFLOWS} -A -l capi-rollout/cluster",
        evaluate=trigger.check_last_event,
        may_fail_during_startup=True,
    ),
    DoctorCheck(
        name="credentials",
        requirement="with remediation or hosts.rebootFreed: an os:operator talosconfig for each Cluster",
        inspect_command="kubectl get secrets -A",
        evaluate=credentials.check_talosconfigs,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="connection",
        requirement="each cluster is connected, and its accounts have the rights that rollout.yaml needs",
        inspect_command="kubectl get secrets -A -l capi-rollout/kubeconfigs",
        evaluate=credentials.check_accounts,
    ),
    DoctorCheck(
        name="volumes",
        requirement="`storage` or `volumes` accounts for every bound volume (docs/storage.md)",
        inspect_command="capi-rollout plan",
        evaluate=workloads.check_volumes,
    ),
    DoctorCheck(
        name="node-test",
        requirement="the node test's DaemonSet is current and passes",
        inspect_command="kubectl -n capi-rollout-node-test get pods -o wide",
        evaluate=node_tests.check_node_tests,
    ),
    DoctorCheck(
        name="undrained",
        requirement=(
            "with Sidero Labs' Talos provider: runs drain the control-plane Nodes, or no application runs on them"
        ),
        inspect_command="kubectl get pods -A -o wide",
        evaluate=workloads.check_applications,
    ),
    DoctorCheck(
        name="hooks",
        requirement="the Secrets of each hook exist, and its claims are bound",
        inspect_command="kubectl get secrets,persistentvolumeclaims -A",
        evaluate=hooks.check_claims_and_secrets,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="health-checks",
        requirement="each of the `checks` passes now (docs/checks.md)",
        inspect_command="capi-rollout plan",
        evaluate=health.report_health_checks,
    ),
    DoctorCheck(
        name="notify",
        requirement="somebody is notified about each cluster; the Secrets of notify and backstopPing have a URL",
        inspect_command="kubectl get secrets -A",
        evaluate=unattended.check_receivers,
        is_prerequisite=True,
    ),
    DoctorCheck(
        name="backstop",
        requirement="recommended: `backstop` is not false, and its CronWorkflow is scheduled",
        inspect_command=f"kubectl get {CRON_WORKFLOWS} -A",
        evaluate=unattended.check_backstop,
    ),
    DoctorCheck(
        name="expiry",
        requirement="no Talos credential, workload kubeconfig or control-plane certificate expires within 14 days",
        inspect_command="kubectl get secrets -A",
        evaluate=unattended.check_expiries,
    ),
    DoctorCheck(
        name="runs",
        requirement="no stalled or suspended run blocks the next one",
        inspect_command=f"kubectl get {WORKFLOWS},leases -A",
        evaluate=runs.check_blocking_runs,
        is_prerequisite=True,
    ),
)


def run_checks(facts: DoctorFacts, checks: Iterable[DoctorCheck] = CHECKS) -> Iterator[tuple[DoctorCheck, ResultRow]]:
    """Run every check and yield its rows. Each check yields at least one, even if its data could not be read."""
    for check in checks:
        try:
            rows = list(check.evaluate(facts))
        except (NotServed, UnknownApi) as error:
            rows = [failure_row(str(error))]
        except KubeError as error:
            rows = [warning_row(f"could not be checked: {error}")]

        if not rows:
            rows = [NOTHING_TO_CHECK]
        for row in rows:
            yield check, row
