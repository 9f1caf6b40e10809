"""Decide whether `plan` understands the edit of one field of a Cluster API object or a host.

An edit is understood if it is harmless, or if another module predicts its effect. For example, `replicas: 4` is
understood, but `replicas: ${COUNT}` is not. A field that this module does not know is in doubt.
"""

from dataclasses import dataclass
from functools import cached_property
from typing import Literal

from guards.kube.access import BOOTSTRAP_GROUP, CLUSTER, MACHINE_HEALTH_CHECK, SIDERO_GROUP
from workflows.plan.accounting import topology
from workflows.plan.accounting.fields import is_label_or_annotation, is_path_under
from workflows.plan.accounting.model import ObjectDiff, namespace_of
from workflows.verify.edits.schema import get_spec_schema, has_field
from workflows.verify.edits.values import FieldPath, format_field_path, has_placeholder
from workflows.verify.objects import CLUSTER_CLASS, Object
from workflows.verify.rules.immutable_templates import find_forbidden_edits, find_template_edits
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import resolve_references
from workflows.verify.tree import Tree

_PROVISIONING_FIELDS = ("spec.configPatches", "spec.strategicPatches", "spec.environmentRef", "spec.bootFromDiskMethod")
_UNDERSTOOD_FIELDS = {
    ("metal3.io", "BareMetalHost"): ("spec.online", "spec.description"),
    (SIDERO_GROUP, "Server"): (*_PROVISIONING_FIELDS, "spec.cordoned"),
    (SIDERO_GROUP, "ServerClass"): (*_PROVISIONING_FIELDS, "spec.selector", "spec.qualifiers"),
    (SIDERO_GROUP, "Environment"): ("spec",),
    (CLUSTER.group, MACHINE_HEALTH_CHECK.name): ("spec.nodeStartupTimeout", "spec.checks.nodeStartupTimeoutSeconds"),
    (CLUSTER.group, "MachineDrainRule"): ("spec",),
}
"""The fields that are understood, by (group, kind). For pools, templates and Clusters, see `_is_known_field`."""
_MAX_KEYS_IN_MESSAGE = 8
"""A message names a deeply nested field by only the start of its path."""


@dataclass
class EditedFields:
    """Judges edited fields. The tree of the later commit, `after`, shows which templates are in use."""

    after: Tree

    def why_in_doubt(self, difference: ObjectDiff, path: FieldPath, values: tuple[object, object]) -> str | None:
        """Return why the effect of one edited field is unknown, or None if it is understood."""
        new, old = difference.object_versions
        new_value, old_value = values
        field_name = _format_field_name(path)

        is_replica_count = path[-1] == "replicas"
        if is_replica_count and old_value is None and topology.is_sized_outside_git(old, path):
            return f"{field_name} is new, and the present number of machines is unknown"
        if is_replica_count and new_value is None and "topology" in path:
            return f"{field_name} is removed, and Cluster API may then scale the pool down to its default"

        # A value such as `${VERSION}` is unknown. For a template that does not matter, because only the fact that it
        # was edited decides the effect.
        if any(map(has_placeholder, values)) and not is_template(new):
            return f"{field_name} has changed, and its value is filled in later"
        if path[0] == "metadata" and path[-1] == "namespace":
            reason = "may move to another namespace, which deletes it in the old one"
            return reason if _changes_namespace(difference) else None
        if is_replica_count and not all(_is_absent_or_integer(value) for value in values):
            return f"{field_name} has changed, and is not written as a whole number"
        if is_label_or_annotation(path) and not _is_metadata_understood(new, path):
            return f"{field_name} has changed, and plan does not evaluate that label or annotation"

        if path == ("apiVersion",) or self._is_known_field(difference, path):
            return None
        if self._is_unused_template_or_class(new):
            return f"{field_name} has changed, and plan does not evaluate that, because no pool of this tree uses it"
        return f"{field_name} has changed, and plan does not evaluate that"

    def _is_known_field(self, difference: ObjectDiff, path: FieldPath) -> bool:
        """Return whether an edit of this field is harmless, or has an effect that another module predicts."""
        new, old = difference.object_versions
        if has_machines(new) and path == ("spec", "replicas"):
            return True
        if new.is_pool:
            schemas = get_spec_schema(new.kind, new.version), get_spec_schema(old.kind, old.version)
            return path[0] == "spec" and any(has_field(schema, path[1:]) for schema in schemas)
        if new.is_kind(CLUSTER):
            return _is_cluster_edit_understood(new, old, path)
        if new.is_kind(CLUSTER_CLASS):
            return self._is_in_use(new) and is_path_under(path, topology.KNOWN_CLASS_FIELDS)
        if is_template(new):
            return self._is_template_edit_understood(new, old)
        return is_path_under(path, _UNDERSTOOD_FIELDS.get((new.group, new.kind), ()))

    def _is_template_edit_understood(self, new: Object, old: Object) -> bool:
        if new.is_machine_template and self._is_used_by_topology(new):
            # A provider without a webhook admits a forbidden edit, and the ClusterClass then rolls it out.
            return not find_forbidden_edits(new, old)
        if self._is_in_use(new):
            return True

        # A template that nothing here uses may belong to a ClusterClass in another repository, which would roll
        # out the edit. That is ruled out only if the edit is rejected, or leaves the template's content the same.
        if find_forbidden_edits(new, old):
            return True
        return not find_template_edits(new, old)

    def _is_unused_template_or_class(self, resource: Object) -> bool:
        is_template_or_class = is_template(resource) or resource.is_kind(CLUSTER_CLASS)
        return is_template_or_class and not self._is_in_use(resource)

    def _is_in_use(self, template_or_class: Object) -> bool:
        return id(template_or_class) in self._template_users

    def _is_used_by_topology(self, template: Object) -> bool:
        return self._template_users.get(id(template)) == "topology"

    @cached_property
    def _template_users(self) -> dict[int, Literal["pool", "topology"]]:
        """Map the `id` of each template and ClusterClass in use to its user. A Cluster's topology outranks a pool."""
        users: dict[int, Literal["pool", "topology"]] = {}
        for applier, resource in self.after.applied_objects:
            if not applier.is_deployed:
                continue
            if resource.is_pool:
                for _, template in resolve_references(self.after, applier, resource):
                    users.setdefault(id(template), "pool")
            elif resource.is_kind(CLUSTER):
                for part in topology.find_class_objects(self.after, applier, resource):
                    users[id(part)] = "topology"
        return users


def _format_field_name(path: FieldPath) -> str:
    if is_label_or_annotation(path):
        return str(path[-1])
    return format_field_path(path[:_MAX_KEYS_IN_MESSAGE])


def _is_absent_or_integer(value: object) -> bool:
    return value is None or type(value) is int  # `isinstance` would accept a boolean


def _is_cluster_edit_understood(new: Object, old: Object, path: FieldPath) -> bool:
    for reference in ("controlPlaneRef", "infrastructureRef"):
        is_edited = path[:2] == ("spec", reference)
        if is_edited and _referenced_group(new, reference) != _referenced_group(old, reference):
            return False  # the same kind and name in another API group is another object
    return is_path_under(path, topology.KNOWN_CLUSTER_FIELDS)


def _referenced_group(cluster: Object, reference: str) -> str:
    """Return a reference's API group, which v1beta2 gives as `apiGroup` and v1beta1 in `apiVersion`."""
    if group := cluster.root.text("spec", reference, "apiGroup"):
        return group
    return cluster.root.text("spec", reference, "apiVersion").partition("/")[0]


def _changes_namespace(difference: ObjectDiff) -> bool:
    """Return whether adding or removing `metadata.namespace` changes the namespace that the object ends up in."""
    namespaces = {namespace_of(applied) or "default" for applied in difference.applied_versions}
    return len(namespaces) > 1


def is_template(resource: Object) -> bool:
    """Return whether this is a template of machines, whose edits the rules `immutable` and `no-effect` judge."""
    if resource.is_machine_template:
        return True
    if resource.group == BOOTSTRAP_GROUP:
        return resource.kind.endswith("Template")
    return resource.kind.endswith(("ControlPlaneTemplate", "DataTemplate"))


def _is_metadata_understood(resource: Object, path: FieldPath) -> bool:
    """Return whether a label or annotation is meant for future machines, or is judged by `find_controller_doubts`."""
    if path[0] != "spec":
        return False
    requests_remediation = resource.is_pool and str(path[-1]).endswith("/remediate-machine")
    return is_template(resource) or requests_remediation
