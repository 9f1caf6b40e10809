"""Derive the run parameters from the config file. The export, the simulations and the commands all get them here.

The steps never read `rollout.yaml`. Each setting reaches them as a run parameter, whose value is text: a word, a list
with separators, or JSON.
"""

from guards.parameters import DEFAULT_REMEDIATIONS, AutomaticRuns
from guards.shared.check_specs import encode_checks
from guards.shared.drain import DRAIN_RULE, is_drain_enabled
from guards.shared.preconditions import is_waived, parse_preconditions
from guards.shared.storage import encode_storage, encode_volumes
from workflows.site.check_levels import collect_cluster_checks
from workflows.site.hook_levels import hooks_parameter
from workflows.site.keys import SiteKeys
from workflows.site.sections.clusters import Cluster, iter_pool_entries
from workflows.site.sections.installation import Notification
from workflows.site.sections.waits import CanaryConfig, encode_canary
from workflows.site.storage_levels import cluster_storage_entries, storage_waivers, volume_declarations


def derive_site_parameters(site: SiteKeys) -> dict[str, str]:
    """Return the run parameters of every cluster that has no value of its own, whether it is listed or not."""
    parameters = {}
    if site.remediation.enabled:
        parameters["maxRemediations"] = DEFAULT_REMEDIATIONS
    parameters |= site.parameters
    parameters |= _notify_parameters(site.notify)
    if site.windows:
        parameters["windows"] = "; ".join(site.windows)
    if site.waits:  # the steps then apply the deadline, because Argo would also count deliberate waits
        parameters["deadline"] = site.argo.deadline
    return parameters


def _notify_parameters(notify: Notification | None) -> dict[str, str]:
    return {"notify": notify.receiver, "notifySecret": notify.secret} if notify else {}


def explicit_parameters(site: SiteKeys, cluster: Cluster) -> dict[str, str]:
    """Return the cluster's `parameters` section, with remediation turned off if its provider cannot use it."""
    adapter = site.adapter_of(cluster)
    inherits_remediation = site.remediation.enabled or "maxRemediations" in site.parameters
    parameters = dict(cluster.parameters)
    if inherits_remediation and adapter and not adapter.remediable:
        parameters["maxRemediations"] = "0"
    return parameters


def derive_cluster_parameters(site: SiteKeys, cluster: Cluster) -> dict[str, str]:
    """Return all run parameters that are specific to the cluster, including those derived from other keys."""
    parameters = explicit_parameters(site, cluster)
    if site.names_provider(cluster):
        parameters["controlPlaneProvider"] = site.provider_of(cluster)
    if cluster.windows is not None:  # an empty list overrides the top-level windows too
        parameters["windows"] = "; ".join(cluster.windows)
    if cluster.exempt.keys:
        parameters["exempt"] = ",".join(cluster.exempt.keys)

    waivers = (*site.waivers_of(cluster), *storage_waivers(site, cluster))
    if waivers:
        parameters["waive"] = ",".join(waivers)

    if site.enforces(cluster) or site.backstop_mode:
        parameters["automaticRuns"] = _automatic_runs(site, cluster).value
    if site.enforces(cluster):
        parameters |= _gate_parameters(site, cluster)
    return parameters | _notify_parameters(cluster.notify)


def _automatic_runs(site: SiteKeys, cluster: Cluster) -> AutomaticRuns:
    if not cluster.trigger:
        return AutomaticRuns.NONE
    if site.backstop_mode in ("continue", "all"):
        return AutomaticRuns(site.backstop_mode)
    if site.backstop_mode is True:
        return AutomaticRuns.LOST_EVENTS
    return AutomaticRuns.TRIGGER if site.has_trigger else AutomaticRuns.NONE


def drains_nodes(site: SiteKeys, cluster: Cluster) -> bool:
    """Return whether the cluster's runs drain the Nodes that Cluster API would not. Any Machine can become one."""
    probes = parse_preconditions(_enabled_probes(site, cluster)).probes
    return site.enforces(cluster) and is_drain_enabled(probes, site.waivers_of(cluster))


def drains_control_plane(site: SiteKeys, cluster: Cluster) -> bool:
    """Return the same for the control plane. Unless the file names that, any pool's waiver may be meant for it."""
    waivers = site.waivers_of(cluster)
    if cluster.control_plane:
        is_off = is_waived(waivers, DRAIN_RULE, cluster.control_plane.name)
    else:
        is_off = any(waiver.startswith(DRAIN_RULE) for waiver in waivers)
    return drains_nodes(site, cluster) and not cluster.exempt.control_plane and not is_off


def _enabled_probes(site: SiteKeys, cluster: Cluster) -> str:
    return site.preconditions_of(cluster).probes_with(storage=bool(cluster_storage_entries(site, cluster)))


def _gate_parameters(site: SiteKeys, cluster: Cluster) -> dict[str, str]:
    parameters = {}
    if probes := _enabled_probes(site, cluster):
        parameters["preconditions"] = probes
    if site.reboots_hosts(cluster):
        parameters["rebootFreed"] = "true"

    if canary := cluster_canary_json(site, cluster):
        parameters["canary"] = canary
    if checks := collect_cluster_checks(site, cluster):
        parameters["checks"] = encode_checks(checks)
    if hooks := hooks_parameter(site, cluster):
        parameters["hooks"] = hooks
    parameters |= _storage_parameters(site, cluster)

    if site.sync_period:
        parameters["syncPeriod"] = site.sync_period
    parameters["enforce"] = "true"

    # An entry without `replicas` only carries settings, such as a soak time, and does not affect the order.
    default_order = [pool.name for pool in cluster.workers if pool.replicas]
    order = cluster.worker_order or default_order
    if order:
        parameters["workerOrder"] = ",".join(order)
    return parameters


def _storage_parameters(site: SiteKeys, cluster: Cluster) -> dict[str, str]:
    parameters = {}
    if storage := encode_storage(cluster_storage_entries(site, cluster)):
        parameters["storage"] = storage
    if volumes := encode_volumes(volume_declarations(site, cluster)):
        parameters["volumes"] = volumes
    if site.preconditions.all_volumes:
        parameters["allVolumes"] = "true"
    return parameters


def cluster_canary_json(site: SiteKeys, cluster: Cluster) -> str:
    """Return the run parameter `canary`, which holds the cluster's soak times and approvals."""
    pools: dict[str, CanaryConfig] = {entry.key: entry.pool for entry in iter_pool_entries(cluster)}
    return encode_canary(site, cluster, pools)
