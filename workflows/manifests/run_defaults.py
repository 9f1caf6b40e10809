"""Work out the default value of each run parameter.

A value in the cluster's entry in rollout.yaml comes first, then a value at the top level of that file, then the
built-in default.
"""

from guards.parameters import DEFAULT_REMEDIATIONS, USER_PARAMETER_SPECS
from guards.shared.parameter_specs import ParameterSpec
from workflows.manifests.settings_text import format_settings
from workflows.site import Notification, Site

ALL_CLUSTERS = ""
"""The key of the values that apply to every cluster, in a mapping whose other keys are NAMESPACE/NAME."""


def parameter_default(site: Site, spec: ParameterSpec) -> str | None:
    """Return the parameter's default for clusters without their own value, or None if each run must supply it."""
    builtin_default = spec.default
    if spec.name == "maxRemediations" and site.remediation.enabled:
        builtin_default = DEFAULT_REMEDIATIONS
    return site.parameters.get(spec.name, builtin_default)


def varies_by_cluster(site: Site, spec: ParameterSpec) -> bool:
    """Return whether any cluster in rollout.yaml has its own value for this run parameter.

    If so, the WorkflowTemplate leaves the parameter empty and the steps look up the cluster's value at run time.
    """
    return any(spec.name in site.asked_parameters(cluster) for cluster in site.clusters)


def format_site_values(site: Site) -> str:
    """Return the run parameters that the config file sets, as YAML for the step input `siteValues`.

    The steps use these values for the parameters that a run leaves unset. The text is empty if there are none.
    """
    values = values_by_cluster(site)
    if not any(values.values()):
        return ""

    clusters_with_site_soak = set()
    for cluster in site.clusters:
        if site.soak and not cluster.soak:
            clusters_with_site_soak.add(f"{cluster.namespace}/{cluster.name}")
    return format_settings(values, clusters_with_site_soak)


def site_wide_values(site: Site) -> dict[str, str]:
    """Return the run parameter values that apply unless a cluster has its own."""
    defaults: dict[str, str] = {}
    for spec in USER_PARAMETER_SPECS:
        if varies_by_cluster(site, spec):  # the WorkflowTemplate has no default for such a parameter
            defaults[spec.name] = parameter_default(site, spec) or ""

    defaults |= _notify_parameters(site.notify)
    defaults |= site.windows_of_runs
    if site.waits:  # the steps then apply the deadline, because Argo would also count deliberate waits
        defaults["deadline"] = site.argo.deadline
    return defaults


def values_by_cluster(site: Site) -> dict[str, dict[str, str]]:
    """Return the run parameter values of each cluster that has its own, keyed by NAMESPACE/NAME.

    The key ALL_CLUSTERS holds the defaults for all clusters.
    """
    by_cluster = {ALL_CLUSTERS: site_wide_values(site)}
    for cluster in site.clusters:
        values = site.own_parameters(cluster) | _notify_parameters(cluster.notify)
        if values:
            by_cluster[f"{cluster.namespace}/{cluster.name}"] = values
    return by_cluster


def _notify_parameters(notify: Notification | None) -> dict[str, str]:
    return {"notify": notify.receiver, "notifySecret": notify.secret} if notify else {}
