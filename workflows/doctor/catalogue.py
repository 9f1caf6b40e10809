"""The list of all `doctor` checks.

The `doctor` command runs them, and the table in docs/rules.md is generated from the list.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from guards.kube.access import CONTROL_PLANE
from guards.kube.errors import KubeError, NotServed
from guards.shared.naming import INSTANCE_LABEL
from guards.shared.resources import (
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
from workflows import template
from workflows.doctor.checks import (
    argo,
    argo_defaults,
    around,
    connection,
    credentials,
    exempt,
    gate,
    health,
    hooks,
    image,
    installed,
    pod_security,
    programs,
    protection,
    providers,
    referenced,
    runs,
    scheduling,
    sync_period,
    trigger,
    unattended,
    undrained,
    volumes,
    workloads,
)
from workflows.doctor.expected import accounts
from workflows.doctor.facts import Facts
from workflows.doctor.rows import Row, bad, unknown
from workflows.holding.deployments import dotted
from workflows.manifests import settings
from workflows.site import SiteError
from workflows.verify.appliers.argo_cds import SETTINGS


@dataclass(frozen=True, slots=True)
class Check:
    """One requirement of an installation, and the function that verifies it."""

    name: str
    expected: str
    """The requirement that the check verifies."""
    look: str
    """A command with which the user can inspect this manually."""
    find: Callable[[Facts], Iterator[Row]]
    settles: bool = False
    """Whether the check may fail just after an installation, until a cache is filled or a pod has started."""
    is_prerequisite: bool = False
    """Whether the requirement must be met before an installation, so that `init` and `install` check it too.

    Such a check may only use the stored objects, because no probe has been sent and no permission reviewed by then.
    """
    beforehand: Callable[[Facts], Iterator[Row]] | None = None
    """The function to run before an installation, if only a part of the requirement is a prerequisite."""


def _check_accounts(facts: Facts) -> Iterator[Row]:
    for name in accounts(facts.site):
        yield installed.account(facts, name)


def _check_template(facts: Facts) -> Iterator[Row]:
    """Compare the applied WorkflowTemplate and ConfigMaps with the export, and check the hooks' `templateRef`s."""
    try:
        # A `customize` function can change any part of the template, and may refer to the hooks' templates. So the
        # user's code is imported only if there is such a function.
        exported = template.build(facts.site if facts.site.customize else facts.site.without_imports())
    except SiteError as error:
        yield bad(f"the WorkflowTemplate cannot be built: {error}", "capi-rollout export")
    else:
        yield from installed.template(facts, exported)

    config_maps = [*settings.semaphore(facts.site), *settings.config_maps(facts.site)]
    yield from installed.config_maps(facts, config_maps)
    yield from referenced.templates(facts)


def _check_gate_provider(facts: Facts) -> Iterator[Row]:
    """Check that the gate holds each enforced cluster's provider, and warn of old providers in watch mode."""
    watch_mode_rows = list(providers.of_watched_clusters(facts))
    if facts.site.enforced or not watch_mode_rows:
        yield from gate.if_enforced(providers.gateable)(facts)
    yield from watch_mode_rows


NOTHING_TO_CHECK = unknown("found nothing to check")
_LIST_DEPLOYMENTS = "kubectl get deployments -A -o wide"

CHECKS = (
    Check(
        name="context",
        expected="every program uses the context that kubectl uses",
        look="kubectl config get-contexts",
        find=around.context,
        is_prerequisite=True,
    ),
    Check(
        name="clusters",
        expected="each Cluster in rollout.yaml exists, and its control plane is that of controlPlaneProvider",
        look=f"kubectl get {CLUSTERS} -A -o custom-columns=NAME:.metadata.name,KIND:.spec.controlPlaneRef.kind",
        find=providers.clusters,
        is_prerequisite=True,
    ),
    Check(
        name="cluster-api",
        expected="Cluster API 1.11 or newer",
        look=_LIST_DEPLOYMENTS,
        find=programs.cluster_api,
        settles=True,
        is_prerequisite=True,
    ),
    Check(
        name="talos-providers",
        expected=(
            "with Talos: the providers serve the API version of controlPlaneProvider; talosctl is not newer than theirs"
        ),
        look=f"kubectl api-resources --api-group {CONTROL_PLANE}",
        find=providers.talos,
        is_prerequisite=True,
    ),
    Check(
        name="gates",
        expected=(
            "feature gates: if a control-plane provider enables InPlaceUpdates, Cluster API enables it too; "
            "with `storage`, InPlaceUpdates is a warning"
        ),
        look=_LIST_DEPLOYMENTS,
        find=programs.gates,
        is_prerequisite=True,
    ),
    Check(
        name="namespaces",
        expected="the namespaces of the runs, the EventBus and the Clusters exist",
        look="kubectl get namespaces",
        find=installed.namespaces,
        is_prerequisite=True,
    ),
    Check(
        name="argo-workflows",
        expected=(
            f"Argo Workflows {', '.join(map(dotted, programs.ARGO_RELEASES))} or a later patch, serving "
            "argo.namespace and argo.instanceID; a newer minor release is a warning"
        ),
        look=_LIST_DEPLOYMENTS,
        find=argo.controller,
        is_prerequisite=True,
    ),
    Check(
        name="argo-instance",
        expected="the applied WorkflowTemplate, Sensor and CronWorkflow carry argo.instanceID",
        look=f"kubectl get {WORKFLOW_TEMPLATES},{CRON_WORKFLOWS} -A -L {INSTANCE_LABEL}",
        find=argo.labels,
    ),
    Check(
        name="argo-defaults",
        expected="no setting of the workflow controller changes an outcome or shortens retention",
        look=_LIST_DEPLOYMENTS,
        find=argo_defaults.defaults,
        is_prerequisite=True,
    ),
    Check(
        name="pod-security",
        expected="Argo's executor and a generated EventBus meet Pod Security `restricted`, if their namespace has it",
        look=f"kubectl get namespaces -L {pod_security.LABEL}/enforce",
        find=pod_security.admitted,
        is_prerequisite=True,
    ),
    Check(
        name="argo-events",
        expected="Argo Events 1.9.6 or newer, or events.enabled: false",
        look=_LIST_DEPLOYMENTS,
        find=programs.argo_events,
        is_prerequisite=True,
    ),
    Check(
        name="health-override",
        expected="Argo CD does not wait for MachineDeployments",
        look=f"kubectl get configmaps -A --field-selector metadata.name={SETTINGS}",
        find=around.health_override,
        is_prerequisite=True,
    ),
    Check(
        name="accounts",
        expected="each ServiceAccount exists and has the permissions of the exported Roles",
        look="kubectl get rolebindings -A -l app.kubernetes.io/part-of=capi-rollout",
        find=_check_accounts,
        settles=True,
    ),
    Check(
        name="template",
        expected=(
            "the WorkflowTemplate and its ConfigMaps match what this release exports from rollout.yaml; "
            "each `templateRef` hook exists and uses none of the orchestrator's ServiceAccounts"
        ),
        look=f"kubectl get {WORKFLOW_TEMPLATES} -A",
        find=_check_template,
        beforehand=referenced.templates,
    ),
    Check(
        name="admission-gate",
        expected=(
            "enforce mode: Kubernetes 1.30 or newer; CRD, RolloutPermit, policy and binding are installed and in effect"
        ),
        look="kubectl get validatingadmissionpolicies,validatingadmissionpolicybindings",
        find=gate.if_enforced(gate.policy, gate.namespace_label, gate.runs_grant, gate.live),
        settles=True,
    ),
    Check(
        name="gate-provider",
        expected="enforce mode: the gate holds the provider's release, or its ServiceAccount and hook",
        look=_LIST_DEPLOYMENTS,
        find=_check_gate_provider,
        is_prerequisite=True,
    ),
    Check(
        name="protect",
        expected=(
            "`protect`: its policies are applied as exported and in effect, and admit Cluster API's core controller; "
            "with `strict`, no autoscaler or MachineHealthCheck acts on a held pool"
        ),
        look="kubectl get validatingadmissionpolicies,validatingadmissionpolicybindings",
        find=protection.pools,
        beforehand=protection.prerequisites,
        settles=True,
    ),
    Check(
        name="gate-overrides",
        expected="enforce mode: no override is open",
        look=f"kubectl get {ROLLOUT_PERMITS} -A -o wide",
        find=gate.if_enforced(gate.overrides),
    ),
    Check(
        name="gate-leftovers",
        expected="a cluster in watch mode has no binding",
        look="kubectl get validatingadmissionpolicybindings",
        find=gate.leftovers,
        is_prerequisite=True,
    ),
    Check(
        name="sync-period",
        expected=(
            "enforce mode, recommended: the core and kubeadm controllers run with --sync-period=1m, and"
            " syncPeriod matches"
        ),
        look=_LIST_DEPLOYMENTS,
        find=sync_period.controllers,
    ),
    Check(
        name="exempt",
        expected="each MachineDeployment under `exempt` exists",
        look=f"kubectl get {MACHINE_DEPLOYMENTS} -A",
        find=exempt.pools,
        is_prerequisite=True,
    ),
    Check(
        name="self-managed",
        expected="in a cluster that manages itself, neither Argo, a provider nor the steps are tied to one Node",
        look="kubectl describe nodes",
        find=scheduling.self_managed,
        is_prerequisite=True,
    ),
    Check(
        name="pull-secrets",
        expected="each Secret of podTemplate.imagePullSecrets exists, and holds a registry login",
        look="kubectl get secrets -A",
        find=image.pull_secrets,
        is_prerequisite=True,
    ),
    Check(
        name="image",
        expected="a pod has run the step image",
        look="kubectl get pods -A -o wide",
        find=image.has_run,
        settles=True,
    ),
    Check(
        name="trigger",
        expected="EventBus, Sensor and EventSource are ready",
        look=f"kubectl get {EVENT_BUSES},{SENSORS},{EVENT_SOURCES},pods -A",
        find=trigger.parts,
        settles=True,
    ),
    Check(
        name="last-event",
        expected="the latest change of each control plane has started its run",
        look=f"kubectl get {WORKFLOWS} -A -l capi-rollout/cluster",
        find=trigger.last_event,
        settles=True,
    ),
    Check(
        name="credentials",
        expected="with remediation or hosts.rebootFreed: an os:operator talosconfig for each Cluster",
        look="kubectl get secrets -A",
        find=credentials.talosconfigs,
        is_prerequisite=True,
    ),
    Check(
        name="connection",
        expected="enforce mode: each cluster is connected, and its accounts have the rights that rollout.yaml needs",
        look="kubectl get secrets -A -l capi-rollout/kubeconfigs",
        find=connection.accounts,
    ),
    Check(
        name="volumes",
        expected="`storage` or `volumes` accounts for every bound volume (docs/storage.md)",
        look="capi-rollout plan",
        find=volumes.accounted,
    ),
    Check(
        name="workloads",
        expected=(
            "enforce mode, recommended: preconditions.workloads is set, and the RolloutPermit CRD is new enough for it"
        ),
        look=f"kubectl explain {ROLLOUT_PERMITS} --recursive",
        find=workloads.comparison,
    ),
    Check(
        name="undrained",
        expected=(
            "with Sidero Labs' Talos provider: no application runs on the control plane, where PodDisruptionBudgets do "
            "not apply and databases do not switch over"
        ),
        look="kubectl get pods -A -o wide",
        find=undrained.applications,
    ),
    Check(
        name="hooks",
        expected="the Secrets of each hook exist, and its claims are bound",
        look="kubectl get secrets,persistentvolumeclaims -A",
        find=hooks.claims_and_secrets,
        is_prerequisite=True,
    ),
    Check(
        name="health-checks",
        expected="each of the `checks` passes now (docs/checks.md)",
        look="capi-rollout plan",
        find=health.checks,
    ),
    Check(
        name="notify",
        expected="somebody is notified about each cluster; the Secrets of notify and backstopPing have a URL",
        look="kubectl get secrets -A",
        find=around.receivers,
        is_prerequisite=True,
    ),
    Check(
        name="backstop",
        expected="recommended: `backstop` is set, and its CronWorkflow is scheduled",
        look=f"kubectl get {CRON_WORKFLOWS} -A",
        find=unattended.backstop,
    ),
    Check(
        name="expiry",
        expected="no Talos credential, workload kubeconfig or control-plane certificate expires within 14 days",
        look="kubectl get secrets -A",
        find=unattended.expiries,
    ),
    Check(
        name="runs",
        expected="no stalled or suspended run blocks the next one",
        look=f"kubectl get {WORKFLOWS},leases -A",
        find=runs.blocking,
        is_prerequisite=True,
    ),
)


def examine(facts: Facts, checks: Iterable[Check] = CHECKS) -> Iterator[tuple[Check, Row]]:
    """Run every check and yield its rows. Each check yields at least one, even if its data could not be read."""
    for check in checks:
        try:
            rows = list(check.find(facts))
        except NotServed as error:
            rows = [bad(str(error))]
        except KubeError as error:
            rows = [unknown(f"could not be checked: {error}")]
        for row in rows or [NOTHING_TO_CHECK]:
            yield check, row
