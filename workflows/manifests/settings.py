"""Build the ConfigMaps that Argo's controller reads.

One is the semaphore that limits concurrent rollouts. The others hold each cluster's run parameters, and exist only for
large fleets. With few clusters, the parameters are embedded in the WorkflowTemplate, from which Argo copies them into
every Workflow and pod.
"""

import json

from guards.shared.naming import settings_name
from guards.shared.semaphore import LIMIT, SEMAPHORE
from workflows.manifests.metadata import PART_OF, Manifest, manifest, metadata
from workflows.manifests.run_defaults import ALL_CLUSTERS, site_values, values_by_cluster, values_of_all
from workflows.manifests.settings_text import as_yaml
from workflows.manifests.sizes import KIB, size
from workflows.site import Site

INLINE = 16 * KIB
"""Maximum size in bytes of the per-cluster settings (`siteValues`) that are embedded in the WorkflowTemplate.

Larger ones go into ConfigMaps.
"""
MOUNTED_SECRETS = 32
"""The maximum number of notification Secrets that are mounted into a step's pod.

If the config file names more, each pod mounts only the Secret of its own cluster.
"""
NO_SECRET = "capi-rollout-notify"  # noqa: S105 - an optional volume needs a name even if nobody is notified

_ARGO_PARAMETER_LABEL = {"workflows.argoproj.io/configmap-type": "Parameter"}


def are_separate(site: Site) -> bool:
    """Return whether the clusters' run parameters go into ConfigMaps instead of into the WorkflowTemplate."""
    if len(site.notify_secrets) > MOUNTED_SECRETS:
        return True
    # Earlier releases measured only the JSON. It still counts, so that an upgrade does not remove a site's ConfigMaps.
    return len(json.dumps(values_by_cluster(site))) > INLINE or size(site_values(site)) > INLINE


def semaphore(site: Site) -> list[Manifest]:
    """Return the semaphore's ConfigMap in a list, which is empty if `maxConcurrentClusters` is not set."""
    limit = site.max_concurrent_clusters
    data = {LIMIT: str(limit)}
    return [manifest("v1", "ConfigMap", metadata(SEMAPHORE, site.argo.namespace), data=data)] if limit else []


def config_maps(site: Site) -> list[Manifest]:
    """Return each cluster's settings ConfigMap. Empty if the settings fit into the WorkflowTemplate."""
    if not are_separate(site):
        return []

    by_cluster = values_by_cluster(site)
    manifests = []
    for cluster in site.clusters:
        values = by_cluster[ALL_CLUSTERS] | by_cluster.get(f"{cluster.namespace}/{cluster.name}", {})
        name = settings_name(cluster.namespace, cluster.name)
        object_metadata = metadata(name, site.argo.namespace, labels=PART_OF | _ARGO_PARAMETER_LABEL)
        manifests.append(manifest("v1", "ConfigMap", object_metadata, data=_as_step_inputs(values)))
    return manifests


def fallback_inputs(site: Site) -> dict[str, str]:
    """Return the step inputs to use if the ConfigMap with a cluster's run parameters is missing.

    These are the config file's defaults, but with remediation turned off, because the missing parameters may forbid it.
    """
    return _as_step_inputs(values_of_all(site) | {"maxRemediations": "0"})


def _as_step_inputs(values: dict[str, str]) -> dict[str, str]:
    return {"siteValues": as_yaml({ALL_CLUSTERS: values}), "notifySecret": values.get("notifySecret", NO_SECRET)}
