"""Decide whether `plan` understands a difference in a Cluster API object or a host. By default it does not.

Other modules of `plan` predict rollouts, scale-downs and lost hosts. If they report nothing about an edit, it may be
harmless, or they may not know the field. This module tells those cases apart, using `_EditedFields`. Any other edit
becomes a `Doubt`, so that `plan` says "cannot tell" instead of "no machine is replaced".

An `ObjectDiff` is one object that is added, edited or removed. It is *understood* if it is harmless, or if another
module predicts its effect. `MachineChanges.find_doubts` is the only entry point, and the first matching case decides:

1. Nothing applies the object: a doubt.
2. Its loss is already reported, as that of a deleted pool is: understood.
3. It may differ because of a *blind spot*, a change that `plan` cannot evaluate: a doubt.
4. Its API version is newer than the known ones, or it is a template that such an object may use: a doubt.
5. It is edited: understood if it is a pool that rolls out anyway, or if no edited field is in doubt. For example,
   `replicas: 4` is understood, but `replicas: ${COUNT}` is not.
6. It is added or removed: understood if that is safe for its kind, and it does not duplicate an existing object.

Whether a controller replaces machines for an edit, or a webhook rejects it, can also depend on the live cluster, for
example on its release of Cluster API. `find_controller_doubts` reports those edits.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Literal

from guards.kube.access import BOOTSTRAP_GROUP, CLUSTER, MACHINE_HEALTH_CHECK, SIDERO_GROUP
from workflows.gitops.accounting import topology
from workflows.gitops.accounting.fields import is_label_or_annotation, is_path_under, significant_edits
from workflows.gitops.accounting.model import Doubt, ObjectDiff, doubt_from_diff, namespace_of
from workflows.gitops.changes.model import ANY_CLUSTER, PoolChange, PoolReduction
from workflows.gitops.clusters.comparison import pair_with_base_objects
from workflows.gitops.clusters.pairs import ClusterKey, cluster_key_of
from workflows.gitops.clusters.references import declared_cluster_name, resolve_references
from workflows.gitops.edits.effect import Effect, find_resume_effects
from workflows.gitops.edits.schema import get_spec_schema, has_field
from workflows.gitops.edits.values import FieldPath, format_field_path, has_placeholder
from workflows.gitops.objects import CLUSTER_CLASS, Object, may_be_same_namespace
from workflows.gitops.rules.hosts import HostLoss
from workflows.gitops.rules.pruned import has_machines, is_same_cluster
from workflows.gitops.rules.rejected import (
    find_forbidden_edits,
    find_template_edits,
    find_violations,
    report_admission_violation,
)
from workflows.gitops.rules.spelling import check_moved_fields
from workflows.gitops.tree import AppliedObject, ObjectChange, Tree, name_of

_SAFE_TO_ADD_KINDS = re.compile("(Template|Machine|Cluster|Class|Identity|Environment|Pool|Rule)$")
"""The endings of the kinds that do nothing until another object refers to them, or that only add machines."""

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
_MAX_KEYS_IN_MESSAGE = 8  # a message names a deeply nested field by only the start of its path


@dataclass
class _EditedFields:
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
        if any(map(has_placeholder, values)) and not _is_template(new):
            return f"{field_name} has changed, and its value is filled in later"
        if path[0] == "metadata" and path[-1] == "namespace":
            if not _changes_namespace(difference):
                return None
            return "may move to another namespace, which deletes it in the old one"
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
        if _is_template(new):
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
        is_template_or_class = _is_template(resource) or resource.is_kind(CLUSTER_CLASS)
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


@dataclass
class MachineChanges:
    """The rollouts, pool reductions and host losses that `plan` has predicted between two trees."""

    after: Tree
    before: Tree
    rollouts_by_cluster: dict[ClusterKey, list[PoolChange]]
    reductions_by_cluster: dict[ClusterKey, list[PoolReduction]]
    host_losses: Sequence[HostLoss]

    def find_doubts(self, difference: ObjectDiff) -> Iterator[Doubt]:
        """Yield a doubt if the predictions do not cover this change of a Cluster API object or a host."""
        tree = self.after if difference.after else self.before
        cluster_key = ANY_CLUSTER
        if has_machines(difference.latest_object):
            cluster_key = cluster_key_of(tree, difference.latest_applied_object)
        if not any(applier.is_deployed for applier, _ in difference.applied_versions):
            # The user can silence this doubt, for example by listing a folder of examples as `unrelated`.
            change = difference.change_description
            message = f"{change}, but nothing in this tree applies it; applying it may replace machines"
            yield replace(doubt_from_diff(difference, message), cluster_key=cluster_key)
        elif not self._is_loss_reported(difference):
            doubt = self._find_doubt(difference, cluster_key)
            if doubt:  # the object is deployed, so no setting may silence this one
                yield replace(doubt, cluster_key=cluster_key, is_always_reported=True)

    def _is_loss_reported(self, difference: ObjectDiff) -> bool:
        """Return whether a rule reports that the object is no longer applied, or is powered off."""
        if difference.before is None:
            return False
        _, old = difference.before
        if not has_machines(old):  # neither a Cluster nor a pool, but it may be a host
            return id(old) in self._lost_host_ids

        reductions = self.reductions_by_cluster.get(cluster_key_of(self.before, difference.before), ())
        if old.is_kind(CLUSTER):
            return any(reduction.drops_cluster or reduction.is_teardown for reduction in reductions)
        emptied_pools = {(reduction.kind, reduction.name) for reduction in reductions if not reduction.remaining_count}
        return (old.kind, old.name) in emptied_pools

    def _find_doubt(self, difference: ObjectDiff, cluster_key: ClusterKey) -> Doubt | None:
        """Return the doubt about a deployed object that is edited, added or removed, or None if that is understood."""
        if difference.blind_spot:
            return doubt_from_diff(difference, "")  # the blind spot supplies the text
        if reason := self._why_version_is_in_doubt(difference):
            return doubt_from_diff(difference, f"{difference.change_description}, and {reason}")
        if difference.is_edit:
            return self._doubt_about_edit(difference, cluster_key)
        if difference.after and self._existed_before(difference.after):
            return doubt_from_diff(difference, "is defined a second time, and the last one applied wins")

        if difference.after:
            is_understood = self._is_safe_to_add(difference.latest_object)
        else:
            is_understood = _is_safe_to_remove(difference.latest_object)
        if is_understood:
            return None
        return doubt_from_diff(difference, f"{difference.change_description}, and plan does not evaluate that")

    def _why_version_is_in_doubt(self, difference: ObjectDiff) -> str:
        """Return why an unknown API version hides the effect: the object's own, or that of one that may use it."""
        for resource in difference.object_versions:
            if resource.unknown_version_reason:
                return resource.unknown_version_reason

        resource = difference.latest_object
        if difference.before and (_is_template(resource) or resource.is_kind(CLUSTER_CLASS)):
            for applier, user in self._unknown_template_users:
                if is_same_cluster(applier, difference.applier):
                    return f"{user} may use it, whose {user.unknown_version_reason}"
        return ""

    @cached_property
    def _unknown_template_users(self) -> list[AppliedObject]:
        return [
            (applier, resource)
            for applier, resource in self.after.checked_objects
            if resource.unknown_version_reason and (has_machines(resource) or resource.is_kind(CLUSTER_CLASS))
        ]

    def _existed_before(self, added: AppliedObject) -> bool:
        """Return whether the earlier commit already applied an object of this kind and name to the same namespace."""
        applier, new = added
        for namesake in self.before.index_visible_objects(applier, name_of).get(new.name, ()):
            old_applier, old = namesake
            if (old.group, old.kind) != (new.group, new.kind):
                continue
            may_share_namespace = may_be_same_namespace(namespace_of(namesake), namespace_of(added))
            if is_same_cluster(applier, old_applier) and may_share_namespace:
                return True
        return False

    def _is_safe_to_add(self, resource: Object) -> bool:
        """Return whether creating this object leaves all existing machines alone."""
        if resource.is_kind(MACHINE_HEALTH_CHECK):  # it may find the machines of an existing cluster unhealthy
            return declared_cluster_name(resource) in self._new_cluster_names
        if has_machines(resource) or resource.is_host:
            return True
        return bool(_SAFE_TO_ADD_KINDS.search(resource.kind)) or resource.group == BOOTSTRAP_GROUP

    def _doubt_about_edit(self, difference: ObjectDiff, cluster_key: ClusterKey) -> Doubt | None:
        """Return the doubt about the first field that is not understood."""
        new, old = difference.object_versions
        rollouts = self.rollouts_by_cluster.get(cluster_key, ())
        rolling_pools = {(rollout.pool.kind, rollout.pool.name) for rollout in rollouts}
        if (new.kind, new.name) in rolling_pools:  # no other field can do more than replace its machines
            return None

        if new.is_kind(CLUSTER) or new.is_kind(CLUSTER_CLASS):  # both may embed pools
            edits = topology.diff_topology(new, old)
        else:
            edits = significant_edits(new, old)
        for path, values in edits.items():
            if reason := self._edited_fields.why_in_doubt(difference, path, values):
                return doubt_from_diff(difference, reason, new.place(*path))
        return None

    @cached_property
    def _edited_fields(self) -> _EditedFields:
        return _EditedFields(self.after)

    @cached_property
    def _lost_host_ids(self) -> set[int]:
        """The `id()` of each lost host. Losses and differences refer to the same objects of the earlier tree."""
        host_ids = set()
        for loss in self.host_losses:
            for host in loss.hosts:
                host_ids.add(id(host))
        return host_ids

    @cached_property
    def _new_cluster_names(self) -> set[str]:
        return _cluster_names(self.after) - _cluster_names(self.before)


def _cluster_names(tree: Tree) -> set[str]:
    return {resource.name for _, resource in tree.applied_objects if resource.is_kind(CLUSTER)}


def _is_safe_to_remove(resource: Object) -> bool:
    """Return whether removing the object is understood. The rule `missing-template` covers templates in use."""
    return _is_template(resource) or resource.is_kind(MACHINE_HEALTH_CHECK) or resource.kind == "MachineDrainRule"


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
    group = cluster.root.text("spec", reference, "apiGroup")
    return group or cluster.root.text("spec", reference, "apiVersion").partition("/")[0]


def _changes_namespace(difference: ObjectDiff) -> bool:
    """Return whether adding or removing `metadata.namespace` changes the namespace that the object ends up in."""
    namespaces = {namespace_of(applied) or "default" for applied in difference.applied_versions}
    return len(namespaces) > 1


def _is_template(resource: Object) -> bool:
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
    return _is_template(resource) or requests_remediation


def find_controller_doubts(after: Tree, before: Tree) -> Iterator[tuple[Doubt, list[Object]]]:
    """Yield each doubt with the objects that it concerns. The caller adds the changed files of those objects."""
    for pair in pair_with_base_objects(after, before):
        (_, new), (_, old) = pair
        if (old.is_pool or old.is_kind(CLUSTER)) and new.plain_data != old.plain_data:
            for doubt in (*_possible_rollouts(pair), *_possible_rejections(after, pair)):
                yield replace(doubt, cluster_key=cluster_key_of(after, pair.after), is_always_reported=True), [new]


def _possible_rollouts(pair: ObjectChange) -> Iterator[Doubt]:
    """Yield a doubt for each edited field that may replace machines, unless another field certainly does."""
    if pair.field_paths_with_effect(Effect.REPLACES):  # the rollout is certain
        return
    (_, new), (_, old) = pair
    consequences = pair.consequences if new.is_pool else find_resume_effects(new, old)
    for consequence in consequences:
        if consequence.effect is Effect.MAY_REPLACE:
            location = new.place(*consequence.field_path)
            yield Doubt(
                subject_name=str(new), location=location, message=consequence.description, changed_files=frozenset()
            )


def _possible_rejections(after: Tree, pair: ObjectChange) -> Iterator[Doubt]:
    """Yield a doubt for each edit that a webhook may reject."""
    (applier, new), (_, old) = pair
    if any(check_moved_fields(new)):  # a rule reports the fields of another API version
        return
    for violation in find_violations(after, applier, new, old):
        if not violation.is_certain:
            finding = report_admission_violation(new, violation)
            yield Doubt(
                subject_name=str(new),
                location=finding.place,
                message=finding.description,
                changed_files=frozenset(),
                finding=finding,
            )
