"""Name the safeguards that are off: the keys of rollout.yaml, such as `protect`, that a user has set to false.

`status` asks about what is installed, and `export` and `install` ask about the config file.
"""

from collections.abc import Iterator, Sequence

from guards.core.wording.phrases import join_truncated
from guards.flags import read_parameters
from guards.kube.capi.control_planes import registry
from guards.parameters import Parameters, Scope
from guards.probes.bare_metal.hosts import INVENTORY_READERS
from guards.shared.preconditions import Probe, is_waived
from workflows.site import Cluster, Site
from workflows.site.storage_levels import cluster_storage_entries

CONNECT_NOTE = (
    "The safeguards read the workload cluster. Unless `install` has connected it, run `capi-rollout connect` once "
    "(docs/installation-options.md#access-to-the-workload-cluster)."
)
NO_BMC_NOTE = (
    "A run holds the machine of a Sidero host without a BMC. For such hosts, set `hosts.rebootFreed`, or waive "
    "host-power and reboot them by hand (docs/hosts.md)."
)


def find_disabled_safeguards(
    parameters: Parameters, *, is_protected: bool, tries_hooks: bool, can_check_hosts: bool
) -> tuple[str, ...]:
    """Return the keys that are off. In watch mode that is only `enforce`, because the others depend on it."""
    if not parameters.enforce:
        return ("enforce",)

    keys = []
    if not is_protected:
        keys.append("protect")
    if parameters.hooks and not tries_hooks:
        keys.append("tryHooks")
    return (*keys, *_disabled_preconditions(parameters, can_check_hosts=can_check_hosts))


def _disabled_preconditions(parameters: Parameters, *, can_check_hosts: bool) -> list[str]:
    """Return the keys of the preconditions that are off, or only `preconditions` if all of them are."""
    # The storage probe has no key under `preconditions`.
    enabled = parameters.preconditions.probes.keys() - {Probe.STORAGE}
    if not enabled and not parameters.compares_workloads:
        return ["preconditions"]

    probes = [Probe.REFERENCES, Probe.HOSTS, Probe.IMAGES, Probe.DISRUPTION_BUDGETS, Probe.LOCAL_VOLUMES]
    if not can_check_hosts:
        probes.remove(Probe.HOSTS)
    if any(adapter.uses_talos for adapter in registry.covered_adapters(parameters.control_plane_provider)):
        probes.append(Probe.TALOSCTL)

    keys = [f"preconditions.{probe}" for probe in probes if probe not in enabled]
    if not parameters.all_volumes:
        keys.append("preconditions.allVolumes")
    if not parameters.compares_workloads:
        keys.append("preconditions.workloads")
    elif not parameters.tests_nodes:
        keys.append("preconditions.nodeTest")
    return keys


def format_disabled_safeguards(keys: Sequence[str]) -> str:
    return f"safeguards that are off: {', '.join(keys)}"


def describe_disabled_safeguards(site: Site) -> Iterator[str]:
    """Yield one line for the config file, or one for each group of its clusters if they differ."""
    names_by_keys: dict[tuple[str, ...], list[str]] = {}
    for cluster in site.clusters:
        template_kinds = {(provider.group, provider.templates) for provider in cluster.infrastructure}
        keys = find_disabled_safeguards(
            read_parameters({"clusterName": cluster.name, **site.parameters_of(cluster.namespace, cluster.name)}),
            is_protected=site.protects(cluster),
            tries_hooks=site.try_hooks,
            can_check_hosts=not template_kinds.isdisjoint(INVENTORY_READERS),
        )
        if ungated_pools := _find_ungated_pools(site, cluster):
            keys += (f"the gate for {', '.join(ungated_pools)}",)
        if not site.backstop_mode:
            keys += ("backstop",)
        names_by_keys.setdefault(keys, []).append(f"{cluster.namespace}/{cluster.name}")

    for keys, names in names_by_keys.items():
        if not keys:
            continue
        watch_mode = "enforce (watch mode: there is no gate, and Cluster API replaces machines at its own pace)"
        line = format_disabled_safeguards([watch_mode if key == "enforce" else key for key in keys])
        if len(names_by_keys) > 1:
            line = f"{join_truncated(names)}: {line}"
        yield line


def _find_ungated_pools(site: Site, cluster: Cluster) -> tuple[str, ...]:
    """Return the keys of the pools that need no permits although the cluster has a gate."""
    if not site.enforces(cluster):
        return ()
    if site.adapter_of(cluster) is None and not cluster.exempt.control_plane:
        return (Scope.CONTROL_PLANE, *cluster.exempt.keys)
    return cluster.exempt.keys


def describe_safeguard_needs(site: Site) -> Iterator[str]:
    """Yield what the enabled safeguards need beyond the manifests. Only a cluster can show whether they have it."""
    preconditions = site.preconditions
    reads_workload_cluster = preconditions.local_volumes or preconditions.workloads or preconditions.disruption_budgets
    if any(reads_workload_cluster or cluster_storage_entries(site, cluster) for cluster in site.enforced):
        yield CONNECT_NOTE
    if any(holds_hosts_without_bmc(site, cluster) for cluster in site.enforced):
        yield NO_BMC_NOTE


def holds_hosts_without_bmc(site: Site, cluster: Cluster) -> bool:
    waivers = site.waivers_of(cluster)
    has_chosen = site.reboots_hosts(cluster) or is_waived(waivers, "host-power", "*")
    return cluster.uses_sidero and site.preconditions.hosts and not has_chosen
