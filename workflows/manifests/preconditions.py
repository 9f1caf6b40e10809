"""The RBAC permissions that the precondition probes need."""

from collections.abc import Iterator

from guards.kube.access import (
    BOOTSTRAP,
    ENDPOINT_SLICE,
    INFRASTRUCTURE,
    METAL3,
    SIDERO,
    TALOS_PROVIDER,
    TALOS_PROVIDER_NAME,
    Rule,
    pluralized,
)
from guards.shared.preconditions import PER_MACHINE, parse_probes
from workflows.site import Site
from workflows.site.clusters import Cluster

ROLE = "capi-rollout-preconditions"
CLUSTER_WIDE = ""
"""The key for cluster-wide rules in a mapping from namespace to RBAC rules. These rules go into a ClusterRole."""
_LIST = ("list",)


def rules(site: Site) -> dict[str, tuple[Rule, ...]]:
    """Return the RBAC rules that the precondition probes need, keyed by namespace, or by CLUSTER_WIDE for the
    ClusterRole.
    """
    by_namespace: dict[str, dict[Rule, None]] = {}
    for cluster in site.enforced:
        if not parse_probes(site.preconditions_of(cluster).probes).keys() - PER_MACHINE.keys():
            continue  # the probes of volumes read only the workload cluster
        for namespace, rule in _cluster_rules(site, cluster):
            by_namespace.setdefault(namespace, {})[rule] = None
    return {namespace: tuple(needed) for namespace, needed in by_namespace.items()}


def _cluster_rules(site: Site, cluster: Cluster) -> Iterator[tuple[str, Rule]]:
    """Yield (namespace or CLUSTER_WIDE, RBAC rule) for each permission that the enabled precondition probes need for
    this cluster.
    """
    yield from ((cluster.namespace, rule) for rule in template_rules(site, cluster))
    if site.preconditions_of(cluster).hosts:
        yield from _host_rules(cluster)
    if site.preconditions.images and any(provider.machines == "MetalMachine" for provider in cluster.infrastructure):
        yield CLUSTER_WIDE, Rule(SIDERO, ("environments", "serverclasses"), _LIST)
    if site.preconditions.talosctl and (adapter := site.adapter_of(cluster)) and adapter.uses_talos:
        # A Role could not be applied where the provider's namespace has another name.
        yield CLUSTER_WIDE, Rule(TALOS_PROVIDER.group, (TALOS_PROVIDER.plural,), ("get",), (TALOS_PROVIDER_NAME,))


def template_rules(site: Site, cluster: Cluster) -> Iterator[Rule]:
    """Yield the RBAC rules for listing a cluster's bootstrap and infrastructure templates, which all preconditions
    need.

    For a control-plane kind that this tool does not support, the workers are assumed to use KubeadmConfigTemplates.
    """
    adapter = site.adapter_of(cluster)
    yield Rule(BOOTSTRAP, (adapter.bootstrap_template.plural if adapter else "kubeadmconfigtemplates",), _LIST)
    for provider in cluster.infrastructure:
        kinds = [provider.templates]
        if provider.machines == "Metal3Machine":
            kinds.append("Metal3DataTemplate")
        yield Rule(provider.group, tuple(map(pluralized, kinds)), _LIST)


def _host_rules(cluster: Cluster) -> Iterator[tuple[str, Rule]]:
    """Yield (namespace, RBAC rule) for each permission that the `hosts` precondition needs to list bare-metal hosts.

    For Sidero, the permissions are cluster-wide, because MetalMachines of every namespace compete for the same Servers.
    Servers can hold BMC passwords, so no other precondition grants that right; they use it if it is there.
    For Metal3, only BareMetalHosts are added, because the runner's own Role already covers Metal3Machines.
    """
    kinds = {(provider.group, provider.machines) for provider in cluster.infrastructure}
    if (INFRASTRUCTURE, "MetalMachine") in kinds:
        yield CLUSTER_WIDE, Rule(SIDERO, ("servers", "serverclasses"), _LIST)
        yield CLUSTER_WIDE, Rule(INFRASTRUCTURE, ("serverbindings", "metalmachines"), _LIST)
        # To see that Sidero is ready, in whichever namespace it runs.
        yield CLUSTER_WIDE, Rule(ENDPOINT_SLICE.group, (ENDPOINT_SLICE.plural,), _LIST)
    if (INFRASTRUCTURE, "Metal3Machine") in kinds:
        yield cluster.namespace, Rule(METAL3, ("baremetalhosts",), _LIST)
