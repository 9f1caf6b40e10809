"""Generation of the ServiceAccounts, Roles and RoleBindings from the API requests declared in guards.kube.rbac.

No rule uses a wildcard or grants access to Secrets. There is one Role per namespace that holds Clusters, one in the run
namespace, and a ClusterRole only for preconditions that list cluster-scoped kinds.

`list_bound_roles` decides who may do what, and `build_manifests` renders its result. A ServiceAccount is generated
only if some Role is bound to it. The accounts are:

- *runner*: the steps of a run that never reboot or delete a stuck machine.
- *remediator*: the steps that may do so, if remediation is enabled.
- *hook*: the user's hooks, unless they name an account of their own.
- *drill*: the steps of `capi-rollout drill`, which only read the cluster.
- *event source* and *sensor*: the pods of Argo Events, which watch the control planes and create runs.
- *backstop*: the CronWorkflow that looks for rollouts without a run.
- *submitter* and *guards*: a user's own Workflows, to start runs and to call the `guards` API. They exist only if
  `serviceAccounts` in the config file lists them.

Only the runner and the remediator may read TalosConfigs, whose status has an admin key.

A Role usually has the name of its account. If an account needs Roles both in the Clusters' namespaces and in the run
namespace, the name of the latter ends in `-run`.
"""

from collections.abc import Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from guards.kube.access import LEASE, ROLLOUT_PERMIT, Kind, pluralize_kind
from guards.kube.argo.applied import CONFIG_MAP
from guards.kube.rbac import (
    BACKSTOP_RUN_RULES,
    BACKSTOP_START_RULES,
    DRILL_RULES,
    EVENT_SOURCE_VERBS,
    GUARDS_RULES,
    HOOK_RULES,
    POD_EVENT_RULES,
    RUN_RULES,
    SENSOR_RULES,
    STORAGE_STEP_RULES,
    SUBMITTER_RULES,
    RbacRule,
    backstop_rbac_rules,
    cluster_rbac_rules,
    rbac_rules_for,
    select_read_only_rules,
)
from guards.shared.argo.hooks import Phase
from guards.shared.naming import (
    BACKSTOP_NAME,
    GUARDS_ACCOUNT,
    SUBMITTER_ACCOUNT,
    attention_lease_name,
    lease_name,
    permit_name,
    settings_configmap_name,
)
from workflows.manifests import checks, settings
from workflows.manifests.argo import talosctl
from workflows.manifests.metadata import (
    DRILL_ACCOUNT,
    EVENT_SOURCE_ACCOUNT,
    REMEDIATOR_ACCOUNT,
    RUNNER_ACCOUNT,
    SENSOR_ACCOUNT,
    STORAGE_ACCOUNT,
    Manifest,
    build_manifest,
    build_metadata,
)
from workflows.manifests.sizes import assign_batch_names, split_by_count
from workflows.site import Cluster, Site
from workflows.site.sections.hooks import HOOK_ACCOUNT
from workflows.site.storage_levels import StorageHook

_RUN_ROLE = "capi-rollout-run"  # what every step needs in the runs' namespace
_CLUSTERS_PER_ROLE = 500  # a Role lists each cluster's Lease and RolloutPermit by name, so it grows with every cluster

_CORE_GROUP = ""
_RBAC_GROUP = "rbac.authorization.k8s.io"
_EVENTS_ACCOUNTS = (SENSOR_ACCOUNT, EVENT_SOURCE_ACCOUNT)  # their pods run Argo Events' image, beside the EventBus


class BoundRole(NamedTuple):
    """A Role to generate, with the ServiceAccounts that its binding names."""

    name: str
    namespace: str  # empty for a ClusterRole
    rules: tuple[RbacRule, ...]
    service_account_names: tuple[str, ...]


def build_manifests(site: Site) -> list[Manifest]:
    """Return the objects of rbac.yaml: the ServiceAccounts first, then the Roles and their bindings."""
    accounts: list[str] = []
    roles: list[Manifest] = []
    for role in list_bound_roles(site):
        accounts += role.service_account_names
        roles += _role_and_binding(site, role)

    service_accounts = []
    for account in dict.fromkeys(accounts):
        if account not in user_service_account_names(site):
            service_accounts.append(_service_account(site, account))
    return service_accounts + roles


def list_bound_roles(site: Site) -> Iterator[BoundRole]:
    step_accounts: tuple[str, ...] = (RUNNER_ACCOUNT,)
    if site.remediation.enabled:
        step_accounts += (REMEDIATOR_ACCOUNT,)
    run_rules: tuple[RbacRule, ...] = RUN_RULES
    if site.has_hooks or talosctl.sidecar_image(site):
        run_rules += POD_EVENT_RULES
    yield BoundRole(_RUN_ROLE, site.argo.namespace, run_rules, service_account_names=step_accounts)
    if site.has_hooks:
        hook_accounts = (HOOK_ACCOUNT, *user_service_account_names(site))
        yield BoundRole(HOOK_ACCOUNT, site.argo.namespace, HOOK_RULES, service_account_names=hook_accounts)
    if _has_storage_steps(site):
        yield BoundRole(STORAGE_ACCOUNT, site.argo.namespace, STORAGE_STEP_RULES, (STORAGE_ACCOUNT,))

    reader_accounts = (*step_accounts, DRILL_ACCOUNT)
    check_accounts = (*reader_accounts, GUARDS_ACCOUNT) if "guards" in site.service_accounts else reader_accounts
    for namespace, rules in checks.check_rules_by_namespace(site).items():
        yield BoundRole(checks.CHECKS_ROLE, namespace, rules, service_account_names=check_accounts)
    for namespace, rules in checks.precondition_rules_by_namespace(site).items():
        yield BoundRole(checks.PRECONDITIONS_ROLE, namespace, rules, service_account_names=reader_accounts)

    for namespace in site.namespaces:
        yield from _step_roles(site, namespace, step_accounts)
        yield from _trigger_roles(site, namespace)
    yield BoundRole(f"{DRILL_ACCOUNT}-run", site.argo.namespace, DRILL_RULES, service_account_names=(DRILL_ACCOUNT,))
    yield from _optional_account_roles(site)


def _has_storage_steps(site: Site) -> bool:
    for phase in Phase:
        for hook in site.hooks_in(phase):
            if isinstance(hook, StorageHook):
                return True
    return False


def _step_roles(site: Site, namespace: str, accounts: tuple[str, ...]) -> Iterator[BoundRole]:
    """Yield the Roles of runs and drills in a namespace that holds Clusters."""
    provider_kinds = _provider_kinds(site, namespace)
    machine_resources = _machine_resources(site, namespace)
    # Whatever the config file says about `remediate`, a submitted run can ask for deletes, if its provider allows them.
    adapters = map(site.adapter_of, site.clusters_in(namespace))
    can_remediate = any(adapter is None or adapter.remediable for adapter in adapters)

    for account in accounts:
        is_remediator = account == REMEDIATOR_ACCOUNT and can_remediate
        for name, clusters in _split_into_roles(account, site.clusters_in(namespace)):
            leases = _lease_names(clusters)
            leases += tuple(attention_lease_name(cluster.name) for cluster in clusters if site.enforces(cluster))
            permits = _permit_names(site, clusters)
            rules = cluster_rbac_rules(
                machine_resources, leases, remediator=is_remediator, permits=permits, providers=provider_kinds
            )
            yield BoundRole(name, namespace, rules, service_account_names=(account,))

    drill_rules = _read_only_rules(site, namespace, _drill_provider_kinds(site, namespace))
    if any(map(site.enforces, site.clusters_in(namespace))):
        drill_rules += rbac_rules_for((ROLLOUT_PERMIT,), ("get",))
    yield BoundRole(DRILL_ACCOUNT, namespace, drill_rules, service_account_names=(DRILL_ACCOUNT,))


def _trigger_roles(site: Site, namespace: str) -> Iterator[BoundRole]:
    """Yield the Roles with which the event source and the backstop read the control planes of a namespace."""
    control_planes = tuple(adapter.kind for adapter in site.watched_adapters_in(namespace))
    if control_planes and site.events.enabled:
        rules = rbac_rules_for(control_planes, EVENT_SOURCE_VERBS)
        yield BoundRole(EVENT_SOURCE_ACCOUNT, namespace, rules, service_account_names=(EVENT_SOURCE_ACCOUNT,))
    if site.backstop_mode:
        yield from _backstop_roles(site, namespace)


def _backstop_roles(site: Site, namespace: str) -> Iterator[BoundRole]:
    provider_kinds: list[Kind] = []
    for adapter in site.adapters_in(namespace):
        provider_kinds += (kind for kind in adapter.granted_to_readers if kind != adapter.bootstrap_template)
        if adapter.compares_origins:  # it finds outdated machines by the template that each was made from
            provider_kinds += site.infrastructure_in(namespace)

    for name, clusters in _split_into_roles(BACKSTOP_NAME, site.clusters_in(namespace)):
        rules = backstop_rbac_rules(tuple(provider_kinds), _lease_names(clusters), _permit_names(site, clusters))
        rules += _template_owner_rules(site, namespace)
        yield BoundRole(name, namespace, rules, service_account_names=(BACKSTOP_NAME,))


def _optional_account_roles(site: Site) -> Iterator[BoundRole]:
    """Yield the Roles of the ServiceAccounts that exist only if the config file enables them."""
    if site.has_trigger:
        yield BoundRole(SENSOR_ACCOUNT, site.argo.namespace, SENSOR_RULES, service_account_names=(SENSOR_ACCOUNT,))
    if site.backstop_mode:
        rules = BACKSTOP_RUN_RULES + (BACKSTOP_START_RULES if site.backstop_starts_runs else ())
        yield BoundRole(f"{BACKSTOP_NAME}-run", site.argo.namespace, rules, (BACKSTOP_NAME,))
        yield from _settings_roles(site, BACKSTOP_NAME)
    if "submitter" in site.service_accounts:
        yield BoundRole(SUBMITTER_ACCOUNT, site.argo.namespace, SUBMITTER_RULES, (SUBMITTER_ACCOUNT,))
    if "guards" in site.service_accounts:
        yield from _guards_account_roles(site)


def _settings_roles(site: Site, account: str) -> Iterator[BoundRole]:
    """Yield the Roles that let an account read the clusters' settings ConfigMaps, if those are exported."""
    if settings.needs_config_maps(site):
        for name, clusters in _split_into_roles(f"{account}-settings", site.clusters):
            names = tuple(settings_configmap_name(cluster.namespace, cluster.name) for cluster in clusters)
            rule = RbacRule(_CORE_GROUP, (CONFIG_MAP.plural,), verbs=("get",), resource_names=names)
            yield BoundRole(name, site.argo.namespace, (rule,), service_account_names=(account,))


def _guards_account_roles(site: Site) -> Iterator[BoundRole]:
    """Yield the Roles for users' scripts that call the `guards` API. They may write only Argo's task results."""
    yield BoundRole(f"{GUARDS_ACCOUNT}-run", site.argo.namespace, GUARDS_RULES, service_account_names=(GUARDS_ACCOUNT,))
    yield from _settings_roles(site, GUARDS_ACCOUNT)
    for namespace in site.namespaces:
        provider_kinds = tuple(kind for adapter in site.adapters_in(namespace) for kind in adapter.granted_to_readers)
        read_rules = _read_only_rules(site, namespace, provider_kinds)
        for name, clusters in _split_into_roles(GUARDS_ACCOUNT, site.clusters_in(namespace)):
            rules = [*read_rules, *_guards_account_rules(site, clusters)]
            unique_rules = tuple(dict.fromkeys(rules))
            yield BoundRole(name, namespace, unique_rules, service_account_names=(GUARDS_ACCOUNT,))


def _guards_account_rules(site: Site, clusters: Sequence[Cluster]) -> Iterator[RbacRule]:
    """Yield the rules with which users' scripts read these clusters' Leases, RolloutPermits and templates."""
    yield RbacRule(LEASE.group, (LEASE.plural,), verbs=("get",), resource_names=_lease_names(clusters))

    permits = _permit_names(site, clusters)
    if permits:  # a rule without names would apply to all RolloutPermits
        yield RbacRule(ROLLOUT_PERMIT.group, (ROLLOUT_PERMIT.plural,), verbs=("get",), resource_names=permits)
    for cluster in clusters:
        if site.preconditions.references and site.enforces(cluster):
            yield from checks.template_rbac_rules(site, cluster)


def _lease_names(clusters: Sequence[Cluster]) -> tuple[str, ...]:
    return tuple(lease_name(cluster.name) for cluster in clusters)


def _permit_names(site: Site, clusters: Sequence[Cluster]) -> tuple[str, ...]:
    return tuple(permit_name(cluster.name) for cluster in clusters if site.enforces(cluster))


def _split_into_roles(name: str, clusters: Sequence[Cluster]) -> Iterator[tuple[str, Sequence[Cluster]]]:
    """Return the name and the clusters of each Role that it takes to cover all these clusters."""
    return assign_batch_names(name, split_by_count(clusters, _CLUSTERS_PER_ROLE))


def _provider_kinds(site: Site, namespace: str) -> tuple[Kind, ...]:
    """Return the control-plane and bootstrap kinds of a namespace's Clusters."""
    return tuple(chain.from_iterable(adapter.granted for adapter in site.adapters_in(namespace)))


def _drill_provider_kinds(site: Site, namespace: str) -> tuple[Kind, ...]:
    """Return the providers' kinds that a drill reads. Only preconditions need more than the control plane."""
    kinds: list[Kind] = []
    for cluster in site.clusters_in(namespace):
        for adapter in site.adapters_of(cluster):
            kinds += adapter.granted_to_readers if site.enforces(cluster) else (adapter.kind,)
    return tuple(kinds)


def _machine_resources(site: Site, namespace: str) -> tuple[tuple[str, str], ...]:
    """Return the API group and plural of each kind of infrastructure machine in a namespace."""
    resources = [(kind.group, kind.plural) for kind in site.infrastructure_in(namespace)]
    return tuple(dict.fromkeys(resources))


def _read_only_rules(site: Site, namespace: str, provider_kinds: tuple[Kind, ...]) -> tuple[RbacRule, ...]:
    """Return the rules for reading the Cluster API objects of a namespace."""
    machine_resources = _machine_resources(site, namespace)
    rules = cluster_rbac_rules(machine_resources, leases=(), providers=provider_kinds)
    return (*select_read_only_rules(rules), *_template_owner_rules(site, namespace))


def _template_owner_rules(site: Site, namespace: str) -> tuple[RbacRule, ...]:
    """Return the rules with which an account without TalosConfigs tells whether the provider's conditions are stale."""
    rules = []
    for cluster in site.clusters_in(namespace):
        if any(adapter.compares_origins for adapter in site.adapters_of(cluster)):
            for provider in cluster.infrastructure:
                rules.append(RbacRule(provider.group, (pluralize_kind(provider.templates),), verbs=("get",)))
    return tuple(dict.fromkeys(rules))


def _service_account(site: Site, name: str) -> Manifest:
    """Return a ServiceAccount with the configured image pull Secrets.

    Kubernetes gives them to each of the account's pods that names none, such as a step of a user's Workflow.
    """
    account = build_manifest("v1", "ServiceAccount", build_metadata(name, service_account_namespace(site, name)))
    secrets = site.pod_template.image_pull_secrets
    if secrets and name not in _EVENTS_ACCOUNTS:
        account["imagePullSecrets"] = [{"name": secret.name} for secret in secrets]
    return account


def service_account_namespace(site: Site, account: str) -> str:
    """Return the namespace of a ServiceAccount, which is that of its pods."""
    if account in _EVENTS_ACCOUNTS:
        return site.trigger_namespace
    return site.argo.namespace


def user_service_account_names(site: Site) -> tuple[str, ...]:
    """Return the hook ServiceAccounts that the user must create. `export` generates only their RoleBinding."""
    generated = [HOOK_ACCOUNT]
    if "guards" in site.service_accounts:
        generated.append(GUARDS_ACCOUNT)
    return tuple(account for account in site.hook_accounts if account not in generated)


def _role_and_binding(site: Site, bound_role: BoundRole) -> tuple[Manifest, Manifest]:
    name, namespace, rules, accounts = bound_role
    kind = "Role" if namespace else "ClusterRole"
    if not namespace:
        # Several installations can share a management cluster, so a ClusterRole's name includes the run namespace.
        name = f"{name}.{site.argo.namespace}"

    subjects = []
    for account in accounts:
        account_namespace = service_account_namespace(site, account)
        subjects.append({"kind": "ServiceAccount", "name": account, "namespace": account_namespace})
    rule_manifests = [_rule_manifest(rule) for rule in rules]
    role = build_manifest(f"{_RBAC_GROUP}/v1", kind, build_metadata(name, namespace), rules=rule_manifests)
    binding = build_manifest(
        f"{_RBAC_GROUP}/v1",
        f"{kind}Binding",
        build_metadata(name, namespace),
        roleRef={"apiGroup": _RBAC_GROUP, "kind": kind, "name": name},
        subjects=subjects,
    )
    return role, binding


def _rule_manifest(rule: RbacRule) -> Manifest:
    names = {"resourceNames": list(rule.resource_names)} if rule.resource_names else {}
    return {"apiGroups": [rule.group], "resources": list(rule.resources), **names, "verbs": list(rule.verbs)}
