"""The ConfigMaps that the Argo controller reads: the semaphore, and the run parameters of a large site's clusters.

A small site has the parameters in the WorkflowTemplate, from where Argo copies them into every Workflow and pod.
"""

import json

from guards.naming import settings_name
from guards.semaphore import LIMIT, SEMAPHORE
from workflows.manifests.metadata import PART_OF, Manifest, manifest, metadata
from workflows.manifests.run_defaults import site_values, values_by_cluster
from workflows.manifests.settings_text import as_yaml
from workflows.manifests.sizes import KIB, size
from workflows.site import Site

INLINE = 16 * KIB
"""The longest `siteValues` that the WorkflowTemplate holds itself."""
MOUNTED_SECRETS = 32
"""Up to this number, steps mount the notification Secrets of all clusters; beyond it, only that of their own."""
NO_SECRET = "capi-rollout-notify"  # noqa: S105 - an optional volume needs a name even if nobody is notified

_READ_BY_ARGO = {"workflows.argoproj.io/configmap-type": "Parameter"}


def are_separate(site: Site) -> bool:
    """Return whether the site exports a ConfigMap for each cluster."""
    if len(site.notify_secrets) > MOUNTED_SECRETS:
        return True
    # The JSON is quick to measure, and keeps the ConfigMaps of a site that an earlier release exported with them.
    return len(json.dumps(values_by_cluster(site))) > INLINE or size(site_values(site)) > INLINE


def in_template(site: Site) -> str:
    """Return the `siteValues` text that every step of the WorkflowTemplate holds; empty if there is none."""
    return of_unlisted(site)["siteValues"] if are_separate(site) else site_values(site)


def semaphore(site: Site) -> list[Manifest]:
    """Return the ConfigMap of `maxConcurrentClusters`, if the site has a limit."""
    limit = site.max_concurrent_clusters
    data = {LIMIT: str(limit)}
    return [manifest("v1", "ConfigMap", metadata(SEMAPHORE, site.argo.namespace), data=data)] if limit else []


def config_maps(site: Site) -> list[Manifest]:
    """Return the ConfigMap of each cluster; none for a small site."""
    if not are_separate(site):
        return []
    known = values_by_cluster(site)
    return [
        manifest(
            "v1",
            "ConfigMap",
            metadata(settings_name(each.namespace, each.name), site.argo.namespace, labels=PART_OF | _READ_BY_ARGO),
            data=_inputs(known[""] | known.get(f"{each.namespace}/{each.name}", {})),
        )
        for each in site.clusters
    ]


def of_unlisted(site: Site) -> dict[str, str]:
    """Return the step inputs for a cluster without a ConfigMap. It may have opted out of remediation in a lost one."""
    return _inputs(values_by_cluster(site)[""] | {"maxRemediations": "0"})


def _inputs(values: dict[str, str]) -> dict[str, str]:
    return {"siteValues": as_yaml({"": values}), "notifySecret": values.get("notifySecret", NO_SECRET)}
