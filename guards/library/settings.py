"""Find the settings with which a run would judge a cluster.

The public guards must reach the same verdict as a run, so they read the run parameters from the installed
WorkflowTemplate. If the orchestrator is not installed, they use the defaults, and infer the mode and the control-plane
provider from the cluster's objects.
"""

from collections.abc import Mapping
from contextlib import suppress

from guards.exits import Exit
from guards.flags import read_parameters
from guards.kube.access import ANY_LABELS, CLUSTER, LEASE, ROLLOUT_PERMIT, WORKFLOW_TEMPLATE_KIND, Kind
from guards.kube.argo.applied import config_map_reader, find_site_values_input, read_installed_parameters
from guards.kube.capi.clusters import parse_cluster
from guards.kube.capi.control_planes import registry
from guards.kube.capi.listings import read_api_version
from guards.kube.errors import NotFound, NotServed
from guards.kube.fields import get_str
from guards.kube.ports import ManagementCluster, Object
from guards.library.results import GuardError
from guards.parameters import KNOBS
from guards.shared.naming import WORKFLOW_TEMPLATE, lease_name, permit_name
from guards.shared.site_values import read_site_values


def get_installed_template(api: ManagementCluster, workflow_namespace: str) -> Object | None:
    """Return the orchestrator's WorkflowTemplate, or None if it or Argo Workflows is not installed."""
    try:
        return api.get(WORKFLOW_TEMPLATE_KIND, workflow_namespace, WORKFLOW_TEMPLATE)
    except (NotFound, NotServed):
        return None


def find_cluster_namespace(name: str, template: Object | None) -> str:
    """Return the namespace in which the WorkflowTemplate lists a Cluster of this name, or else `default`."""
    if template is None:
        return "default"

    # The input `siteValues` holds the settings from rollout.yaml, keyed by NAMESPACE/NAME.
    site_input = find_site_values_input(template)
    if "valueFrom" in site_input:  # a large fleet has its settings in ConfigMaps
        raise GuardError(f'the namespace of {name} is unknown. Next: pass "NAMESPACE/{name}"')
    site_values = get_str(site_input, "value")
    if not site_values:
        return "default"

    namespaces = []
    for key in read_site_values(site_values):
        namespace, _, cluster = key.partition("/")
        if cluster == name:
            namespaces.append(namespace)
    if len(namespaces) > 1:
        raise GuardError(f'{name} exists in namespaces {", ".join(namespaces)}. Next: pass "{namespaces[0]}/{name}"')
    return namespaces[0] if namespaces else "default"


def read_template_parameters(api: ManagementCluster, template: Object, namespace: str, name: str) -> dict[str, str]:
    """Return the parameters that a run of the installed WorkflowTemplate would have."""
    read_config_map = config_map_reader(api, get_str(template, "metadata", "namespace"))
    values = read_installed_parameters(template, namespace, name, read_config_map)

    # A template of a later release may have parameters that this one does not know.
    known_keys = [parameter.name for parameter in KNOBS if parameter.name != "siteValues"]
    return {key: values[key] for key in known_keys if key in values}


def infer_parameters(api: ManagementCluster, namespace: str, name: str) -> dict[str, str]:
    """Return the default parameters, with the mode and the control-plane provider that the objects show."""
    values = {"clusterName": name, "clusterNamespace": namespace}
    read_parameters(values)  # validates the names before a request uses them
    has_permit = _exists(api, ROLLOUT_PERMIT, namespace, permit_name(name))
    values["enforce"] = "true" if has_permit else "false"
    values["controlPlaneProvider"] = _detect_provider(api, namespace, name)
    return values


def require_not_installed(api: ManagementCluster, workflow_namespace: str, values: Mapping[str, str]) -> None:
    """Raise GuardError if runs supervise the cluster from another namespace, whose settings would be ignored."""
    namespace = values["clusterNamespace"]
    name = values["clusterName"]
    if values["enforce"] == "true" or _exists(api, LEASE, namespace, lease_name(name)):
        raise GuardError(
            f"Cluster {namespace}/{name} has a RolloutPermit or a Lease, but its settings are unknown: there is no "
            f"WorkflowTemplate {WORKFLOW_TEMPLATE} in namespace {workflow_namespace}. Next: pass workflow_namespace",
            Exit.CONTRACT,
        )


def _detect_provider(api: ManagementCluster, namespace: str, name: str) -> str:
    """Return the `controlPlaneProvider` that matches the Cluster's control plane."""
    cluster = api.get(CLUSTER, namespace, name)
    reference = parse_cluster(cluster, read_api_version(cluster, CLUSTER)).control_plane_ref
    if reference is None:
        return registry.OTHER_PROVIDER

    # Two providers implement TalosControlPlane, at different API versions. A list request shows which is served.
    for adapter in registry.adapters_for_kind(reference.kind):
        with suppress(NotServed):
            api.list(adapter.kind, namespace, ANY_LABELS, lambda _: None)
            return adapter.provider
    return registry.OTHER_PROVIDER


def _exists(api: ManagementCluster, kind: Kind, namespace: str, name: str) -> bool:
    try:
        api.get(kind, namespace, name)
    except (NotFound, NotServed):
        return False
    return True
