"""Work out the default value of each run parameter.

A value in the cluster's entry in rollout.yaml comes first, then a value at the top level of that file, then the
built-in default.
"""

from guards.parameters import ASKED, DEFAULT_REMEDIATIONS, ParameterSpec
from workflows.manifests.settings_text import as_yaml
from workflows.site import Notification, Site


def default_of(site: Site, spec: ParameterSpec) -> str | None:
    """Return the parameter's default for clusters without their own value, or None if each run must supply it."""
    value = DEFAULT_REMEDIATIONS if spec.name == "maxRemediations" and site.remediation.enabled else spec.default
    return site.parameters.get(spec.name, value)


def varies_by_cluster(site: Site, spec: ParameterSpec) -> bool:
    """Return whether any cluster in rollout.yaml has its own value for this run parameter.

    If so, the WorkflowTemplate leaves the parameter empty and the steps look up the cluster's value at run time.
    """
    return any(spec.name in site.asked_parameters(cluster) for cluster in site.clusters)


def site_values(site: Site) -> str:
    """Return the run parameters that the config file sets, as YAML for the step input `siteValues`. Empty if it sets
    none.

    The steps use these values for the parameters that a run leaves unset.
    """
    values = values_by_cluster(site)
    same_soak = {f"{cluster.namespace}/{cluster.name}" for cluster in site.clusters if site.soak and not cluster.soak}
    return as_yaml(values, same_soak) if any(values.values()) else ""


def values_of_all(site: Site) -> dict[str, str]:
    """Return the run parameter values that apply unless a cluster has its own."""
    differing = {spec.name: default_of(site, spec) or "" for spec in ASKED if varies_by_cluster(site, spec)}
    defaults = differing | _notify_parameters(site.notify) | site.windows_of_runs
    if site.waits:
        defaults["deadline"] = site.argo.deadline
    return defaults


def values_by_cluster(site: Site) -> dict[str, dict[str, str]]:
    """Return the run parameter values of each cluster that has its own, keyed by NAMESPACE/NAME.

    The key "" holds the defaults for all clusters.
    """
    by_cluster = {"": values_of_all(site)}
    for cluster in site.clusters:
        if values := site.own_parameters(cluster) | _notify_parameters(cluster.notify):
            by_cluster[f"{cluster.namespace}/{cluster.name}"] = values
    return by_cluster


def _notify_parameters(notify: Notification | None) -> dict[str, str]:
    return {"notify": notify.receiver, "notifySecret": notify.secret} if notify else {}
