"""Derive the MachineHealthChecks that Cluster API creates for a Cluster with a ClusterClass.

A health check in the Cluster overrides that of the class as a whole, not field by field.
"""

from collections.abc import Iterator

from guards.kube.access import MACHINE_HEALTH_CHECK
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import Object
from workflows.verify.rules.topology import (
    TOPOLOGY_PATH,
    find_cluster_class,
    find_pool_class,
    list_worker_pools,
    make_derived_object,
)
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode

HEALTH_CHECK_KEYS = ("healthCheck", "machineHealthCheck")
ENABLED_KEYS = ("enabled", "enable")
"""The key that enables a MachineHealthCheck in a Cluster's topology: `enabled` in v1beta2, `enable` in v1beta1."""


def derive_health_checks(tree: Tree, applier: Applier, cluster: Object) -> Iterator[Object]:
    """Yield the MachineHealthChecks that Cluster API would create for a Cluster that uses a ClusterClass.

    The control plane gets one only if the ClusterClass sets `machineInfrastructure`.
    """
    cluster_class = find_cluster_class(tree, applier, cluster)
    for pool in list_worker_pools(cluster):
        pool_class = find_pool_class(cluster_class, pool)
        yield from _derive_health_check(cluster, cluster_class, pool.text("name"), pool, pool_class)

    class_settings = cluster_class.root.at("spec", "controlPlane") if cluster_class else None
    if class_settings is None or class_settings.at("machineInfrastructure"):
        settings = cluster.root.at(*TOPOLOGY_PATH, "controlPlane")
        yield from _derive_health_check(cluster, cluster_class, "control-plane", settings, class_settings)


def _derive_health_check(
    cluster: Object,
    cluster_class: Object | None,
    pool_name: str,
    settings: YamlNode | None,
    class_settings: YamlNode | None,
) -> Iterator[Object]:
    """Yield one pool's MachineHealthCheck, if any, given the pool's settings in the Cluster and in the ClusterClass."""
    if override := _health_check(settings):
        if any(override.text(key) == "False" for key in ENABLED_KEYS):
            return
        content = {key: node for key, node in override.entries().items() if key not in ENABLED_KEYS}
        if content:  # any setting in the Cluster replaces the whole check of the class
            version = cluster.root.text("apiVersion")
            spec = YamlNode(content, override.place)
            yield make_derived_object(cluster, MACHINE_HEALTH_CHECK, pool_name, version, spec)
            return

    inherited = _health_check(class_settings)
    if cluster_class and inherited:
        version = cluster_class.root.text("apiVersion")
        spec = YamlNode(inherited.entries(), inherited.place)
        yield make_derived_object(cluster, MACHINE_HEALTH_CHECK, pool_name, version, spec)


def _health_check(settings: YamlNode | None) -> YamlNode | None:
    for key in HEALTH_CHECK_KEYS:
        if settings and (check := settings.at(key)):
            return check
    return None
