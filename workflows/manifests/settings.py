"""The settings that a run gets from the config file: the defaults of its parameters, and where they are stored.

A value in the cluster's entry in rollout.yaml comes first, then a value at the top level of that file, then the
built-in default.

With few clusters, the values are embedded in the WorkflowTemplate, from which Argo copies them into every Workflow and
pod. A large fleet gets a ConfigMap for each cluster instead. The limit on concurrent rollouts is always in a ConfigMap,
which Argo's controller reads as a semaphore.
"""

import json

from guards.parameters import USER_PARAMETER_SPECS
from guards.shared.argo.step_names import SEMAPHORE_CONFIG_MAP, SEMAPHORE_KEY
from guards.shared.naming import settings_configmap_name
from guards.shared.parameter_specs import ParameterSpec
from workflows.manifests.metadata import PART_OF_LABELS, Manifest, build_manifest, build_metadata
from workflows.manifests.settings_text import format_settings
from workflows.manifests.sizes import KIB, json_size
from workflows.site import Site
from workflows.site.cluster_parameters import derive_site_parameters
from workflows.site.sections.run_values import CONFIGURABLE_PARAMETERS

_ALL_CLUSTERS = ""  # the key of the defaults, in a mapping whose other keys are NAMESPACE/NAME

_MAX_INLINE_BYTES = 16 * KIB  # larger settings (`siteValues`) go into ConfigMaps instead of the WorkflowTemplate
MAX_MOUNTED_SECRETS = 32  # with more notification Secrets, each pod mounts only that of its own cluster
_PLACEHOLDER_SECRET = "capi-rollout-notify"  # noqa: S105 - an optional volume needs a name even if nobody is notified

_ARGO_PARAMETER_LABEL = {"workflows.argoproj.io/configmap-type": "Parameter"}


def parameter_default(site: Site, spec: ParameterSpec) -> str | None:
    """Return the parameter's default for clusters without their own value, or None if each run must supply it."""
    return derive_site_parameters(site).get(spec.name, spec.default)


def varies_by_cluster(site: Site, spec: ParameterSpec) -> bool:
    """Return whether any cluster in rollout.yaml has its own value for this run parameter.

    If so, the WorkflowTemplate leaves the parameter empty and the steps look up the cluster's value at run time.
    """
    return spec.name in _varying_parameter_names(site)


def _varying_parameter_names(site: Site) -> set[str]:
    return {name for cluster in site.clusters for name in site.asked_parameters(cluster)}


def format_site_values(site: Site) -> str:
    """Return the run parameters that the config file sets, as YAML for the step input `siteValues`.

    The steps use these values for the parameters that a run leaves unset. The text is empty if there are none.
    """
    return _format_values(site, values_by_cluster(site))


def _format_values(site: Site, values: dict[str, dict[str, str]]) -> str:
    if not any(values.values()):
        return ""

    clusters_with_site_soak = set()
    for cluster in site.clusters:
        if site.soak and not cluster.soak:
            clusters_with_site_soak.add(f"{cluster.namespace}/{cluster.name}")
    return format_settings(values, clusters_with_site_soak)


def _site_wide_values(site: Site) -> dict[str, str]:
    """Return the run parameter values that apply unless a cluster has its own."""
    defaults: dict[str, str] = {}
    varying_names = _varying_parameter_names(site)
    for spec in USER_PARAMETER_SPECS:
        if spec.name in varying_names:  # the WorkflowTemplate has no default for such a parameter
            defaults[spec.name] = parameter_default(site, spec) or ""

    for name, value in derive_site_parameters(site).items():
        if name not in CONFIGURABLE_PARAMETERS:  # those are arguments of the WorkflowTemplate
            defaults[name] = value
    return defaults


def values_by_cluster(site: Site) -> dict[str, dict[str, str]]:
    """Return the default run parameter values, and those of each cluster that has its own."""
    by_cluster = {_ALL_CLUSTERS: _site_wide_values(site)}
    for cluster in site.clusters:
        if values := site.own_parameters(cluster):
            by_cluster[f"{cluster.namespace}/{cluster.name}"] = values
    return by_cluster


def needs_config_maps(site: Site) -> bool:
    """Return whether the clusters' run parameters go into ConfigMaps instead of into the WorkflowTemplate."""
    if len(site.notify_secrets) > MAX_MOUNTED_SECRETS:
        return True
    # The size as JSON counts too, so that an existing site keeps its ConfigMaps.
    values = values_by_cluster(site)
    return len(json.dumps(values)) > _MAX_INLINE_BYTES or json_size(_format_values(site, values)) > _MAX_INLINE_BYTES


def config_maps(site: Site) -> list[Manifest]:
    """Return each cluster's settings ConfigMap. Empty if the settings fit into the WorkflowTemplate."""
    if not needs_config_maps(site):
        return []

    by_cluster = values_by_cluster(site)
    manifests = []
    for cluster in site.clusters:
        own_values = by_cluster.get(f"{cluster.namespace}/{cluster.name}", {})
        values = by_cluster[_ALL_CLUSTERS] | own_values
        name = settings_configmap_name(cluster.namespace, cluster.name)
        object_metadata = build_metadata(name, site.argo.namespace, labels=PART_OF_LABELS | _ARGO_PARAMETER_LABEL)
        manifests.append(build_manifest("v1", "ConfigMap", object_metadata, data=_as_step_inputs(values)))
    return manifests


def fallback_inputs(site: Site) -> dict[str, str]:
    """Return the step inputs to use if the ConfigMap with a cluster's run parameters is missing.

    These are the config file's defaults, but with remediation turned off, because the missing parameters may forbid it.
    """
    return _as_step_inputs(_site_wide_values(site) | {"maxRemediations": "0"})


def _as_step_inputs(values: dict[str, str]) -> dict[str, str]:
    return {
        "siteValues": format_settings({_ALL_CLUSTERS: values}),
        "notifySecret": values.get("notifySecret", _PLACEHOLDER_SECRET),
    }


def semaphore_manifests(site: Site) -> list[Manifest]:
    """Return the semaphore's ConfigMap in a list, which is empty if `maxConcurrentClusters` is not set."""
    limit = site.max_concurrent_clusters
    if not limit:
        return []
    metadata = build_metadata(SEMAPHORE_CONFIG_MAP, site.argo.namespace)
    return [build_manifest("v1", "ConfigMap", metadata, data={SEMAPHORE_KEY: str(limit)})]
