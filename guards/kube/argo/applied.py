"""Read a cluster's run parameters from the WorkflowTemplate that is installed in the management cluster."""

from collections.abc import Callable, Mapping

from guards.flags import filled_in
from guards.kube.access import Kind
from guards.kube.errors import NotFound
from guards.kube.fields import items, text
from guards.kube.ports import ManagementCluster, Object
from guards.shared.naming import settings_name

SITE_VALUES = "siteValues"
CONFIG_MAP = Kind("ConfigMap", "", "configmaps", ("v1",))

ConfigMaps = Callable[[str], Object | None]
"""A function that returns the named ConfigMap from the template's namespace, or None if it does not exist."""


def applied_values(
    template: Object, namespace: str, cluster: str, config_maps: ConfigMaps = lambda _: None
) -> Mapping[str, str]:
    """Return a cluster's run parameters, as set in the installed WorkflowTemplate.

    Values that are set for this cluster override the template's defaults. Raises BadInput or Malformed.
    """
    arguments = items(template, "spec", "arguments", "parameters")
    values = {text(argument, "name"): text(argument, "value") for argument in arguments}

    if site_input := site_values_row(template):
        values[SITE_VALUES] = text(site_input, "value")
        if text(site_input, "valueFrom", "configMapKeyRef", "name"):  # a large fleet has a ConfigMap for each cluster
            settings = config_maps(settings_name(namespace, cluster)) or {}
            values[SITE_VALUES] = text(settings, "data", SITE_VALUES) or text(site_input, "valueFrom", "default")

    non_empty = {name: value for name, value in values.items() if value}
    return filled_in(non_empty | {"clusterName": cluster, "clusterNamespace": namespace})


def site_values_row(template: Object) -> Object:
    """Return the input parameter with which the steps get the config file's values. Empty if they get none."""
    for step in items(template, "spec", "templates"):
        for parameter in items(step, "inputs", "parameters"):
            if text(parameter, "name") == SITE_VALUES:
                return parameter
    return {}


def config_maps_in(cluster: ManagementCluster, namespace: str) -> ConfigMaps:
    """Return a function that reads the namespace's ConfigMaps from the API server. It raises any error but NotFound."""

    def get(name: str) -> Object | None:
        try:
            return cluster.get(CONFIG_MAP, namespace, name)
        except NotFound:
            return None

    return get
