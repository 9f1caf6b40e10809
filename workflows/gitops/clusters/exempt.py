"""Find the pools that the repository's WorkflowTemplate lists as `exempt`. They may have any strategy and size."""

from collections.abc import Mapping
from contextlib import suppress

from guards.flags import BadInput
from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, WORKFLOW_TEMPLATE_KIND, Kind
from guards.kube.argo.applied import CONFIG_MAP, read_installed_parameters
from guards.kube.errors import Malformed
from guards.parameters import Scope
from guards.shared.canary import pool_key
from guards.shared.naming import WORKFLOW_TEMPLATE
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters.pairs import find_cluster_name
from workflows.gitops.objects import Object
from workflows.gitops.tree import Tree, name_of


def find_run_parameters(tree: Tree, applier: Applier, namespace: str, cluster: str) -> Mapping[str, str]:
    """Return the Workflow parameters that runs for a cluster would get from the WorkflowTemplate in the repository.

    Empty if no WorkflowTemplate is applied to that cluster's management cluster.
    """

    def find(kind: Kind, name: str) -> dict[str, object] | None:
        candidates = tree.index_visible_objects(applier, name_of).get(name, [])
        for owner, item in candidates:
            if owner.destination_cluster_id == applier.destination_cluster_id and item.is_kind(kind):
                manifest: dict[str, object] = item.plain_data
                return manifest
        return None

    with suppress(BadInput, Malformed):
        if template := find(WORKFLOW_TEMPLATE_KIND, WORKFLOW_TEMPLATE):
            return read_installed_parameters(
                template, namespace or "default", cluster, lambda name: find(CONFIG_MAP, name)
            )
    return {}


def is_exempt(tree: Tree, applier: Applier, item: Object, pool: Object) -> bool:
    """Return whether the pool is listed in its cluster's `exempt` run parameter.

    `item` is the manifest that defines the pool: the pool's own, or a Cluster with a `spec.topology`.
    """
    cluster = find_cluster_name(tree, (applier, item))
    parameters = find_run_parameters(tree, applier, item.namespace or applier.default_namespace, cluster)
    exempt_keys = parameters.get("exempt", "").split(",")
    if item.is_kind(CLUSTER):  # the topology controller appends a random suffix to the name
        exempt_keys += [key.rpartition("-")[0] for key in exempt_keys]

    scope = Scope.WORKERS if pool.is_kind(MACHINE_DEPLOYMENT) else Scope.CONTROL_PLANE
    return pool_key(scope, pool.name) in exempt_keys
