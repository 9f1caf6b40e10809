"""Build the ConfigMaps that Argo's controller reads.

One is the semaphore that limits concurrent rollouts. The others hold each cluster's run parameters, and exist only for
large fleets. With few clusters, the parameters are embedded in the WorkflowTemplate, from which Argo copies them into
every Workflow and pod.
"""

import json

from guards.shared.naming import settings_configmap_name
from guards.shared.semaphore import SEMAPHORE_CONFIG_MAP, SEMAPHORE_KEY
from workflows.manifests.metadata import PART_OF_LABELS, Manifest, build_manifest, build_metadata
from workflows.manifests.run_defaults import ALL_CLUSTERS, format_site_values, site_wide_values, values_by_cluster
from workflows.manifests.settings_text import format_settings
from workflows.manifests.sizes import KIB, json_size
from workflows.site import Site

MAX_INLINE_BYTES = 16 * KIB
"""Maximum size in bytes of the per-cluster settings (`siteValues`) that are embedded in the WorkflowTemplate.

Larger ones go into ConfigMaps.
"""
MAX_MOUNTED_SECRETS = 32
"""The maximum number of notification Secrets that are mounted into a step's pod.

If the config file names more, each pod mounts only the Secret of its own cluster.
"""
PLACEHOLDER_SECRET = "capi-rollout-notify"  # noqa: S105 - an optional volume needs a name even if nobody is notified

_ARGO_PARAMETER_LABEL = {"workflows.argoproj.io/configmap-type": "Parameter"}


def needs_config_maps(site: Site) -> bool:
    """Return whether the clusters' run parameters go into ConfigMaps instead of into the WorkflowTemplate."""
    if len(site.notify_secrets) > MAX_MOUNTED_SECRETS:
        return True
    # Earlier releases measured only the JSON. It still counts, so that an upgrade does not remove a site's ConfigMaps.
    if len(json.dumps(values_by_cluster(site))) > MAX_INLINE_BYTES:
        return True
    return json_size(format_site_values(site)) > MAX_INLINE_BYTES


def semaphore_manifests(site: Site) -> list[Manifest]:
    """Return the semaphore's ConfigMap in a list, which is empty if `maxConcurrentClusters` is not set."""
    limit = site.max_concurrent_clusters
    if not limit:
        return []
    metadata = build_metadata(SEMAPHORE_CONFIG_MAP, site.argo.namespace)
    return [build_manifest("v1", "ConfigMap", metadata, data={SEMAPHORE_KEY: str(limit)})]


def config_maps(site: Site) -> list[Manifest]:
    """Return each cluster's settings ConfigMap. Empty if the settings fit into the WorkflowTemplate."""
    if not needs_config_maps(site):
        return []

    by_cluster = values_by_cluster(site)
    manifests = []
    for cluster in site.clusters:
        own_values = by_cluster.get(f"{cluster.namespace}/{cluster.name}", {})
        values = by_cluster[ALL_CLUSTERS] | own_values
        name = settings_configmap_name(cluster.namespace, cluster.name)
        object_metadata = build_metadata(name, site.argo.namespace, labels=PART_OF_LABELS | _ARGO_PARAMETER_LABEL)
        manifests.append(build_manifest("v1", "ConfigMap", object_metadata, data=_as_step_inputs(values)))
    return manifests


def fallback_inputs(site: Site) -> dict[str, str]:
    """Return the step inputs to use if the ConfigMap with a cluster's run parameters is missing.

    These are the config file's defaults, but with remediation turned off, because the missing parameters may forbid it.
    """
    return _as_step_inputs(site_wide_values(site) | {"maxRemediations": "0"})


def _as_step_inputs(values: dict[str, str]) -> dict[str, str]:
    return {
        "siteValues": format_settings({ALL_CLUSTERS: values}),
        "notifySecret": values.get("notifySecret", PLACEHOLDER_SECRET),
    }
