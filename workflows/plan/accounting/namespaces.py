"""Find what may be deleted together with a Namespace that a commit removes."""

from collections.abc import Iterator
from dataclasses import replace

from workflows.plan.accounting.appliers import applies_machines
from workflows.plan.accounting.kinds import Role, classify_resource
from workflows.plan.accounting.model import Doubt, ObjectDiff, doubt_from_diff, namespace_of
from workflows.plan.accounting.unrendered import unrendered_reason
from workflows.verify.tree import Tree


def find_namespace_doubts(tree: Tree, difference: ObjectDiff) -> Iterator[Doubt]:
    """Yield doubts about the hosts, unknown objects and appliers that a removed Namespace may delete.

    The rule `teardown` judges the Clusters and pools of a Namespace that is removed.
    """
    namespace = difference.latest_object.name
    doubt = doubt_from_diff(difference, "is removed, and may take its objects along")
    for applier, resource in tree.applied_objects:
        if namespace_of((applier, resource)) != namespace:
            continue
        if resource.is_host or classify_resource(resource) is Role.UNKNOWN:
            yield replace(doubt, affected_object=resource, is_always_reported=resource.is_host)

    for applier in tree.appliers:
        if applier.manifest is None:
            continue
        # An applier that is deleted may prune its objects in any namespace.
        loses_machines = applier.manifest.namespace == namespace and applies_machines(applier)
        is_inside = namespace in (applier.default_namespace, applier.manifest.namespace)
        if loses_machines or (is_inside and unrendered_reason(tree, applier)):
            yield replace(
                doubt,
                affected_object=applier.manifest,
                is_always_reported=loses_machines,
                unrendered_appliers=[(tree, applier)],
            )
