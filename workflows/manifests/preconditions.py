"""The RBAC permissions that the precondition probes need on the management cluster.

A probe verifies one precondition before a machine is removed, such as that the new machine's image exists. Only the
probes that the config file enables get permissions.
"""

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
    """Return the probes' RBAC rules by namespace. Those for the ClusterRole are under the key CLUSTER_WIDE."""
    by_namespace: dict[str, dict[Rule, None]] = {}  # each inner dict is an ordered set
    for cluster in site.enforced:
        enabled_probes = parse_probes(site.preconditions_of(cluster).probes)
        if enabled_probes.keys() <= PER_MACHINE.keys():
            continue  # the probes of volumes read only the workload cluster
        for namespace, rule in _cluster_rules(site, cluster):
            by_namespace.setdefault(namespace, {})[rule] = None
    return {namespace: tuple(namespace_rules) for namespace, namespace_rules in by_namespace.items()}


def _cluster_rules(site: Site, cluster: Cluster) -> Iterator[tuple[str, Rule]]:
    """Yield (namespace or CLUSTER_WIDE, rule) for each permission that one cluster's probes need."""
    yield from ((cluster.namespace, rule) for rule in template_rules(site, cluster))
    if site.preconditions_of(cluster).hosts:
        yield from _host_rules(cluster)

    uses_sidero = any(provider.machines == "MetalMachine" for provider in cluster.infrastructure)
    if site.preconditions.images and uses_sidero:
        yield CLUSTER_WIDE, Rule(SIDERO, ("environments", "serverclasses"), _LIST)

    adapter = site.adapter_of(cluster)
    if site.preconditions.talosctl and adapter and adapter.uses_talos:
        # The rule is cluster-wide, because the Talos provider's namespace differs between installations.
        yield (
            CLUSTER_WIDE,
            Rule(TALOS_PROVIDER.group, (TALOS_PROVIDER.plural,), verbs=("get",), names=(TALOS_PROVIDER_NAME,)),
        )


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
