"""The Secrets and RBAC rules that the steps need to evaluate health checks and preconditions.

A probe verifies one precondition before a machine is removed, such as that the new machine's image exists. Only the
probes that the config file enables get permissions.
"""

from collections.abc import Iterator

from guards.kube.access import (
    BOOTSTRAP_GROUP,
    ENDPOINT_SLICE,
    INFRA_GROUP,
    METAL3_GROUP,
    SIDERO_GROUP,
    TALOS_PROVIDER,
    TALOS_PROVIDER_NAME,
    pluralize_kind,
)
from guards.kube.rbac import RbacRule
from guards.shared.check_specs import Check, ObjectCheck
from guards.shared.preconditions import PER_MACHINE_PROBES, parse_preconditions
from guards.shared.workload_access import KUBECONFIGS_SECRET
from workflows.site import Site
from workflows.site.check_levels import collect_cluster_checks
from workflows.site.sections.clusters import Cluster
from workflows.site.storage_levels import cluster_storage_entries

CHECKS_ROLE = "capi-rollout-checks"
PRECONDITIONS_ROLE = "capi-rollout-preconditions"
CLUSTER_WIDE = ""
"""The key for cluster-wide rules in a mapping from namespace to RBAC rules. These rules go into a ClusterRole."""
_LIST = ("list",)


def check_secret_names(site: Site) -> list[str]:
    """Return the names of the Secrets that the health checks use, including those of `storage` entries."""
    return sorted({check.source.secret for _, check in _checks_with_namespace(site) if check.source.secret})


def required_secret_names(site: Site, *, include_checks: bool = True) -> list[str]:
    """Return the names of the Secrets that the preconditions use, and with `include_checks` the health checks."""
    names = set(check_secret_names(site) if include_checks else ())

    reads_every_cluster = site.preconditions.local_volumes or site.preconditions.workloads
    if any(reads_every_cluster or cluster_storage_entries(site, cluster) for cluster in site.enforced):
        names.add(KUBECONFIGS_SECRET)

    budgets = site.preconditions.disruption_budgets
    if budgets and site.enforced:
        names.add(budgets.secret)
    return sorted(names)


def check_rules_by_namespace(site: Site) -> dict[str, tuple[RbacRule, ...]]:
    """Return the RBAC rules that the health checks need, by namespace.

    A check of one named object needs `get`, and any other check needs `list`. A check with `allowEmpty: true` also
    needs `get` on its Namespace, to confirm that the Namespace exists.
    """
    by_namespace: dict[str, list[RbacRule]] = {}
    for namespace, check in _checks_with_namespace(site):
        source = check.source
        if not isinstance(source, ObjectCheck) or source.secret:
            continue  # it does not read the management cluster

        namespace_rules = by_namespace.setdefault(source.namespace or namespace, [])
        group = source.api_version.rpartition("/")[0]
        if source.name:
            namespace_rules.append(RbacRule(group, (source.resource,), verbs=("get",), resource_names=(source.name,)))
        else:
            namespace_rules.append(RbacRule(group, (source.resource,), _LIST))
        if source.allow_empty and source.namespace:
            namespace_rules.append(RbacRule("", ("namespaces",), verbs=("get",), resource_names=(source.namespace,)))
    return {namespace: tuple(dict.fromkeys(namespace_rules)) for namespace, namespace_rules in by_namespace.items()}


def _checks_with_namespace(site: Site) -> Iterator[tuple[str, Check]]:
    """Yield each health check of the gated clusters, after the namespace of its Cluster."""
    for cluster in site.enforced:
        for check in collect_cluster_checks(site, cluster):
            yield cluster.namespace, check


def precondition_rules_by_namespace(site: Site) -> dict[str, tuple[RbacRule, ...]]:
    """Return the probes' RBAC rules by namespace. Those for the ClusterRole are under the key CLUSTER_WIDE."""
    by_namespace: dict[str, dict[RbacRule, None]] = {}  # each inner dict is an ordered set
    for cluster in site.enforced:
        enabled_probes = parse_preconditions(site.preconditions_of(cluster).probes).probes
        if all(probe in PER_MACHINE_PROBES for probe in enabled_probes):
            continue  # these probes check volumes, and read only the workload cluster
        for namespace, rule in _cluster_rules(site, cluster):
            by_namespace.setdefault(namespace, {})[rule] = None
    return {namespace: tuple(namespace_rules) for namespace, namespace_rules in by_namespace.items()}


def _cluster_rules(site: Site, cluster: Cluster) -> Iterator[tuple[str, RbacRule]]:
    """Yield (namespace or CLUSTER_WIDE, rule) for each permission that one cluster's probes need."""
    for rule in template_rbac_rules(site, cluster):
        yield cluster.namespace, rule
    if site.preconditions_of(cluster).hosts:
        yield from _host_rules(cluster)

    if site.preconditions.images and cluster.may_use_sidero:
        yield CLUSTER_WIDE, RbacRule(SIDERO_GROUP, ("environments", "serverclasses"), _LIST)

    if site.preconditions_of(cluster).talosctl:
        # The rule is cluster-wide, because the Talos provider's namespace differs between installations.
        rule = RbacRule(
            TALOS_PROVIDER.group, (TALOS_PROVIDER.plural,), verbs=("get",), resource_names=(TALOS_PROVIDER_NAME,)
        )
        yield CLUSTER_WIDE, rule


def template_rbac_rules(site: Site, cluster: Cluster) -> Iterator[RbacRule]:
    """Yield the rules for listing a cluster's bootstrap and infrastructure templates, which all preconditions need.

    For a control-plane kind that this tool does not support, the workers are assumed to use KubeadmConfigTemplates.
    """
    bootstrap_resources = dict.fromkeys(adapter.bootstrap_template.plural for adapter in site.adapters_of(cluster))
    for resource in bootstrap_resources or ("kubeadmconfigtemplates",):
        yield RbacRule(BOOTSTRAP_GROUP, (resource,), _LIST)

    for provider in cluster.infrastructure:
        kinds = [provider.templates]
        if provider.machines == "Metal3Machine":
            kinds.append("Metal3DataTemplate")
        yield RbacRule(provider.group, tuple(map(pluralize_kind, kinds)), _LIST)


def _host_rules(cluster: Cluster) -> Iterator[tuple[str, RbacRule]]:
    """Yield (namespace, RBAC rule) for each permission that the `hosts` precondition needs to list bare-metal hosts.

    For Sidero, the permissions are cluster-wide, because MetalMachines of every namespace compete for the same Servers.
    Servers can hold BMC passwords, so no other precondition grants that right; they use it if it is there.
    For Metal3, only BareMetalHosts are added, because the runner's own Role already covers Metal3Machines.
    """
    kinds = {(provider.group, provider.machines) for provider in cluster.infrastructure}
    if (INFRA_GROUP, "MetalMachine") in kinds:
        yield CLUSTER_WIDE, RbacRule(SIDERO_GROUP, ("servers", "serverclasses"), _LIST)
        yield CLUSTER_WIDE, RbacRule(INFRA_GROUP, ("serverbindings", "metalmachines"), _LIST)
        # To see that Sidero is ready, in whichever namespace it runs.
        yield CLUSTER_WIDE, RbacRule(ENDPOINT_SLICE.group, (ENDPOINT_SLICE.plural,), _LIST)
    if (INFRA_GROUP, "Metal3Machine") in kinds:
        yield cluster.namespace, RbacRule(METAL3_GROUP, ("baremetalhosts",), _LIST)
