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
    """One requirement of an installation, and the function `find` that yields its result rows."""

    name: str
    expected: str
    """The requirement that the check verifies."""
    look: str
    """A command with which the user can inspect this manually."""
    find: Callable[[Facts], Iterator[Row]]
    settles: bool = False
    """Whether the check may fail just after an installation, until a cache is filled or a pod has started."""
    is_prerequisite: bool = False
    """Whether it concerns what must be there before an installation. It may only use what `collect.read` returns."""
    beforehand: Callable[[Facts], Iterator[Row]] | None = None
    """The part of `find` that is a prerequisite, if the rest concerns the installed objects."""


def _check_accounts(facts: Facts) -> Iterator[Row]:
    for name in accounts(facts.site):
        yield installed.account(facts, name)


def _check_template(facts: Facts) -> Iterator[Row]:
    try:
        # A `customize` function can change any part of the template, and may refer to the hooks' templates. So the
        # user's code is imported only if there is such a function.
        exported = template.build(facts.site if facts.site.customize else facts.site.without_imports())
    except SiteError as error:
        yield bad(f"the WorkflowTemplate cannot be built: {error}", "capi-rollout export")
    else:
        yield from installed.template(facts, exported)
    yield from installed.config_maps(facts, [*settings.semaphore(facts.site), *settings.config_maps(facts.site)])
    yield from referenced.templates(facts)


def _check_gate_provider(facts: Facts) -> Iterator[Row]:
    watch_mode_rows = list(providers.of_watched_clusters(facts))
    if facts.site.enforced or not watch_mode_rows:
        yield from gate.if_enforced(providers.gateable)(facts)
    yield from watch_mode_rows


NOTHING_TO_CHECK = unknown("found nothing to check")
_DEPLOYMENTS = "kubectl get deployments -A -o wide"

CHECKS = (
    Check(
        "context",
        "every program uses the context that kubectl uses",
        "kubectl config get-contexts",
        around.context,
        is_prerequisite=True,
    ),
    Check(
        "clusters",
        "each Cluster in rollout.yaml exists, and its control plane is that of controlPlaneProvider",
        f"kubectl get {CLUSTERS} -A -o custom-columns=NAME:.metadata.name,KIND:.spec.controlPlaneRef.kind",
        providers.clusters,
        is_prerequisite=True,
    ),
    Check(
        "cluster-api",
        "Cluster API 1.11 or newer",
        _DEPLOYMENTS,
        programs.cluster_api,
        settles=True,
        is_prerequisite=True,
    ),
    Check(
        "talos-providers",
        "with Talos: the providers serve the API version of controlPlaneProvider; talosctl is not newer than theirs",
        f"kubectl api-resources --api-group {CONTROL_PLANE}",
        providers.talos,
        is_prerequisite=True,
    ),
    Check(
        "gates",
        "feature gates: if a control-plane provider enables InPlaceUpdates, Cluster API enables it too; "
        "with `storage`, InPlaceUpdates is a warning",
        _DEPLOYMENTS,
        programs.gates,
        is_prerequisite=True,
    ),
    Check(
        "namespaces",
        "the namespaces of the runs, the EventBus and the Clusters exist",
        "kubectl get namespaces",
        installed.namespaces,
        is_prerequisite=True,
    ),
    Check(
        "argo-workflows",
        f"Argo Workflows {', '.join(map(dotted, programs.ARGO_RELEASES))} or a later patch, serving "
        "argo.namespace and argo.instanceID; a newer minor release is a warning",
        _DEPLOYMENTS,
        argo.controller,
        is_prerequisite=True,
    ),
    Check(
        "argo-instance",
        "the applied WorkflowTemplate, Sensor and CronWorkflow carry argo.instanceID",
        f"kubectl get {WORKFLOW_TEMPLATES},{CRON_WORKFLOWS} -A -L {INSTANCE_LABEL}",
        argo.labels,
    ),
    Check(
        "argo-defaults",
        "no setting of the workflow controller changes an outcome or shortens retention",
        _DEPLOYMENTS,
        argo_defaults.defaults,
        is_prerequisite=True,
    ),
    Check(
        "pod-security",
        "Argo's executor and a generated EventBus meet Pod Security `restricted`, if their namespace has it",
        f"kubectl get namespaces -L {pod_security.LABEL}/enforce",
        pod_security.admitted,
        is_prerequisite=True,
    ),
    Check(
        "argo-events",
        "Argo Events 1.9.6 or newer, or events.enabled: false",
        _DEPLOYMENTS,
        programs.argo_events,
        is_prerequisite=True,
    ),
    Check(
        "health-override",
        "Argo CD does not wait for MachineDeployments",
        f"kubectl get configmaps -A --field-selector metadata.name={SETTINGS}",
        around.health_override,
        is_prerequisite=True,
    ),
    Check(
        "accounts",
        "each ServiceAccount exists and has the permissions of the exported Roles",
        "kubectl get rolebindings -A -l app.kubernetes.io/part-of=capi-rollout",
        _check_accounts,
        settles=True,
    ),
    Check(
        "template",
        "the WorkflowTemplate and its ConfigMaps match what this release exports from rollout.yaml; "
        "each `templateRef` hook exists and uses none of the orchestrator's ServiceAccounts",
        f"kubectl get {WORKFLOW_TEMPLATES} -A",
        _check_template,
        beforehand=referenced.templates,
    ),
    Check(
        "admission-gate",
        "enforce mode: Kubernetes 1.30 or newer; CRD, RolloutPermit, policy and binding are installed and in effect",
        "kubectl get validatingadmissionpolicies,validatingadmissionpolicybindings",
        gate.if_enforced(gate.policy, gate.namespace_label, gate.runs_grant, gate.live),
        settles=True,
    ),
    Check(
        "gate-provider",
        "enforce mode: the gate holds the provider's release, or its ServiceAccount and hook",
        _DEPLOYMENTS,
        _check_gate_provider,
        is_prerequisite=True,
    ),
    Check(
        "protect",
        "`protect`: its policies are applied as exported and in effect, and admit Cluster API's core controller; "
        "with `strict`, no autoscaler or MachineHealthCheck acts on a held pool",
        "kubectl get validatingadmissionpolicies,validatingadmissionpolicybindings",
        protection.pools,
        beforehand=protection.prerequisites,
        settles=True,
    ),
    Check(
        "gate-overrides",
        "enforce mode: no override is open",
        f"kubectl get {ROLLOUT_PERMITS} -A -o wide",
        gate.if_enforced(gate.overrides),
    ),
    Check(
        "gate-leftovers",
        "a cluster in watch mode has no binding",
        "kubectl get validatingadmissionpolicybindings",
        gate.leftovers,
        is_prerequisite=True,
    ),
    Check(
        "sync-period",
        "enforce mode, recommended: the core and kubeadm controllers run with --sync-period=1m, and syncPeriod matches",
        _DEPLOYMENTS,
        sync_period.controllers,
    ),
    Check(
        "exempt",
        "each MachineDeployment under `exempt` exists",
        f"kubectl get {MACHINE_DEPLOYMENTS} -A",
        exempt.pools,
        is_prerequisite=True,
    ),
    Check(
        "self-managed",
        "in a cluster that manages itself, neither Argo, a provider nor the steps are tied to one Node",
        "kubectl describe nodes",
        scheduling.self_managed,
        is_prerequisite=True,
    ),
    Check(
        "pull-secrets",
        "each Secret of podTemplate.imagePullSecrets exists, and holds a registry login",
        "kubectl get secrets -A",
        image.pull_secrets,
        is_prerequisite=True,
    ),
    Check("image", "a pod has run the step image", "kubectl get pods -A -o wide", image.has_run, settles=True),
    Check(
        "trigger",
        "EventBus, Sensor and EventSource are ready",
        f"kubectl get {EVENT_BUSES},{SENSORS},{EVENT_SOURCES},pods -A",
        trigger.parts,
        settles=True,
    ),
    Check(
        "last-event",
        "the latest change of each control plane has started its run",
        f"kubectl get {WORKFLOWS} -A -l capi-rollout/cluster",
        trigger.last_event,
        settles=True,
    ),
    Check(
        "credentials",
        "with remediation or hosts.rebootFreed: an os:operator talosconfig for each Cluster",
        "kubectl get secrets -A",
        credentials.talosconfigs,
        is_prerequisite=True,
    ),
    Check(
        "connection",
        "enforce mode: each cluster is connected, and its accounts have the rights that rollout.yaml needs",
        "kubectl get secrets -A -l capi-rollout/kubeconfigs",
        connection.accounts,
    ),
    Check(
        "volumes",
        "`storage` or `volumes` accounts for every bound volume (docs/storage.md)",
        "capi-rollout plan",
        volumes.accounted,
    ),
    Check(
        "workloads",
        "enforce mode, recommended: preconditions.workloads is set, and the RolloutPermit CRD is new enough for it",
        f"kubectl explain {ROLLOUT_PERMITS} --recursive",
        workloads.comparison,
    ),
    Check(
        "undrained",
        "with Sidero Labs' Talos provider: no application runs on the control plane, where PodDisruptionBudgets do "
        "not apply and databases do not switch over",
        "kubectl get pods -A -o wide",
        undrained.applications,
    ),
    Check(
        "hooks",
        "the Secrets of each hook exist, and its claims are bound",
        "kubectl get secrets,persistentvolumeclaims -A",
        hooks.claims_and_secrets,
        is_prerequisite=True,
    ),
    Check(
        "health-checks",
        "each of the `checks` passes now (docs/checks.md)",
        "capi-rollout plan",
        health.checks,
    ),
    Check(
        "notify",
        "somebody is notified about each cluster; the Secrets of notify and backstopPing have a URL",
        "kubectl get secrets -A",
        around.receivers,
        is_prerequisite=True,
    ),
    Check(
        "backstop",
        "recommended: `backstop` is set, and its CronWorkflow is scheduled",
        f"kubectl get {CRON_WORKFLOWS} -A",
        unattended.backstop,
    ),
    Check(
        "expiry",
        "no Talos credential, workload kubeconfig or control-plane certificate expires within 14 days",
        "kubectl get secrets -A",
        unattended.expiries,
    ),
    Check(
        "runs",
        "no stalled or suspended run blocks the next one",
        f"kubectl get {WORKFLOWS},leases -A",
        runs.blocking,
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
