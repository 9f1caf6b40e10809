"""Read a cluster's run parameters from the WorkflowTemplate that is installed in the management cluster.

The template's arguments give the defaults. The settings of individual clusters are in the steps' input `siteValues`. A
small installation embeds that input in the template, whereas a large one has a ConfigMap for each cluster.
"""

from collections.abc import Callable, Mapping

from guards.flags import with_site_defaults
from guards.kube.access import Kind
from guards.kube.errors import NotFound
from guards.kube.fields import get_list, get_str
from guards.kube.ports import ManagementCluster, Object
from guards.shared.naming import settings_configmap_name

_SITE_VALUES = "siteValues"
CONFIG_MAP = Kind("ConfigMap", "", "configmaps", ("v1",))

ConfigMapReader = Callable[[str], Object | None]
"""A function that returns the named ConfigMap from the template's namespace, or None if it does not exist."""


def read_installed_parameters(
    template: Object, namespace: str, cluster: str, config_maps: ConfigMapReader = lambda _: None
) -> Mapping[str, str]:
    """Return a cluster's run parameters, as set in the installed WorkflowTemplate.

    Values that are set for this cluster override the template's defaults. Raises BadInput or Malformed.
    """
    arguments = get_list(template, "spec", "arguments", "parameters")
    values = {get_str(argument, "name"): get_str(argument, "value") for argument in arguments}

    if site_input := find_site_values_input(template):
        values[_SITE_VALUES] = get_str(site_input, "value")
        uses_config_map = bool(get_str(site_input, "valueFrom", "configMapKeyRef", "name"))
        if uses_config_map:
            settings = config_maps(settings_configmap_name(namespace, cluster)) or {}
            values[_SITE_VALUES] = get_str(settings, "data", _SITE_VALUES) or get_str(
                site_input, "valueFrom", "default"
            )

    non_empty = {name: value for name, value in values.items() if value}
    return with_site_defaults(non_empty | {"clusterName": cluster, "clusterNamespace": namespace})


def find_site_values_input(template: Object) -> Object:
    """Return the input parameter with which the steps get the config file's values. Empty if they get none."""
    for step in get_list(template, "spec", "templates"):
        for parameter in get_list(step, "inputs", "parameters"):
            if get_str(parameter, "name") == _SITE_VALUES:
                return parameter
    return {}


def config_map_reader(cluster: ManagementCluster, namespace: str) -> ConfigMapReader:
    """Return a function that reads the namespace's ConfigMaps from the API server. It raises any error but NotFound."""

    def get(name: str) -> Object | None:
        try:
            return cluster.get(CONFIG_MAP, namespace, name)
        except NotFound:
            return None

    return get
