"""Decide whether the rules understand a difference in a Cluster API object or a host. By default they do not.

Other modules of `plan` predict rollouts, scale-downs and lost hosts. If they report nothing about an edit, it may be
harmless, or they may not know the field. This module tells those cases apart with lists of known fields. Any other edit
becomes a `Doubt`, so that `plan` says "cannot tell" instead of "no machine is replaced".
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from guards.kube.access import BOOTSTRAP_GROUP, CLUSTER, MACHINE_HEALTH_CHECK, SIDERO_GROUP
from workflows.plan.accounting import topology
from workflows.plan.accounting.fields import is_label_or_annotation, is_under, significant_edits
from workflows.plan.accounting.model import Difference, Doubt, doubt_about, namespace_of
from workflows.plan.changes import ANY_CLUSTER, ClusterKey, cluster_key_of
from workflows.plan.commit import PoolChange, PoolReduction
from workflows.verify.edits.schema import get_spec_schema, has_field
from workflows.verify.edits.values import FieldPath, format_field_path, has_placeholder
from workflows.verify.objects import CLUSTER_CLASS, Object, may_be_same_namespace
from workflows.verify.rules.changes import find_forbidden_edits, find_template_edits
from workflows.verify.rules.hosts import HostLoss
from workflows.verify.rules.losses import is_same_cluster
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import declared_cluster_name, resolve_references
from workflows.verify.tree import AppliedObject, Tree, name_of

_PROVISIONING_FIELDS = ("spec.configPatches", "spec.strategicPatches", "spec.environmentRef", "spec.bootFromDiskMethod")
_UNDERSTOOD_FIELDS = {
    ("metal3.io", "BareMetalHost"): ("spec.online", "spec.description"),
    (SIDERO_GROUP, "Server"): (*_PROVISIONING_FIELDS, "spec.cordoned"),
    (SIDERO_GROUP, "ServerClass"): (*_PROVISIONING_FIELDS, "spec.selector", "spec.qualifiers"),
    (SIDERO_GROUP, "Environment"): ("spec",),
    (CLUSTER.group, MACHINE_HEALTH_CHECK.name): ("spec.nodeStartupTimeout", "spec.checks.nodeStartupTimeoutSeconds"),
    (CLUSTER.group, "MachineDrainRule"): ("spec",),
}
"""The fields that are understood, by (group, kind). Those of pools, templates and Clusters are found otherwise."""
_SAFE_TO_ADD_KINDS = re.compile("(Template|Machine|Cluster|Class|Identity|Environment|Pool|Rule)$")
"""The endings of the kinds that do nothing until another object refers to them, or that only add machines."""


@dataclass
class MachineChanges:
    """The rollouts, pool removals and host losses that `plan` has predicted between two trees."""

    after: Tree
    before: Tree
    rollouts: dict[ClusterKey, list[PoolChange]]
    removals: dict[ClusterKey, list[PoolReduction]]
    host_losses: Sequence[HostLoss]

    def find_doubts(self, difference: Difference) -> Iterator[Doubt]:
        """Yield a doubt if the predictions do not cover this change of a Cluster API object or a host."""
        tree = self.after if difference.after else self.before
        cluster_key = cluster_key_of(tree, difference.applied) if has_machines(difference.item) else ANY_CLUSTER
        if not any(applier.is_deployed for applier, _ in difference.applied_versions):
            # The user can silence this doubt, for example by listing a folder of examples as `unrelated`.
            text = f"{difference.verb}, but nothing in this tree applies it; applying it may replace machines"
            yield replace(doubt_about(difference, text), cluster=cluster_key)
        elif not self._is_loss_reported(difference):
            doubt = self._find_doubt(difference, cluster_key)
            if doubt:
                yield replace(doubt, cluster=cluster_key, is_always_reported=True)

    def _is_loss_reported(self, difference: Difference) -> bool:
        """Return whether a rule reports that the object is no longer applied, or is powered off."""
        if difference.before is None:
            return False
        _, old = difference.before
        if not has_machines(old):
            return id(old) in self._lost_host_ids

        removals = self.removals.get(cluster_key_of(self.before, difference.before), ())
        if old.is_a(CLUSTER):
            return any(removal.drops_cluster or removal.is_teardown for removal in removals)
        emptied_pools = {(removal.kind, removal.name) for removal in removals if not removal.remaining}
        return (old.kind, old.name) in emptied_pools

    def _find_doubt(self, difference: Difference, cluster_key: ClusterKey) -> Doubt | None:
        """Return the doubt about a deployed object that is edited, added or removed, or None if that is understood."""
        if difference.blind_spot:
            return doubt_about(difference, "")  # the blind spot supplies the text
        if difference.is_edit:
            return self._doubt_about_edit(difference, cluster_key)
        if difference.after and self._existed_before(difference.after):
            return doubt_about(difference, "is defined a second time, and the last one applied wins")

        item = difference.item
        is_understood = self._is_safe_to_add(item) if difference.after else _is_safe_to_remove(item)
        if is_understood:
            return None
        return doubt_about(difference, f"{difference.verb}, and plan does not evaluate that")

    def _existed_before(self, added: AppliedObject) -> bool:
        """Return whether the earlier commit already applied an object of this kind and name to the same namespace."""
        applier, item = added
        for namesake in self.before.index_visible_objects(applier, name_of).get(item.name, ()):
            old_applier, old = namesake
            if (old.group, old.kind) != (item.group, item.kind):
                continue
            may_share_namespace = may_be_same_namespace(namespace_of(namesake), namespace_of(added))
            if is_same_cluster(applier, old_applier) and may_share_namespace:
                return True
        return False

    def _is_safe_to_add(self, item: Object) -> bool:
        """Return whether creating this object leaves all existing machines alone."""
        if item.is_a(MACHINE_HEALTH_CHECK):  # it may find the machines of an existing cluster unhealthy
            return declared_cluster_name(item) in self._new_clusters
        if has_machines(item) or item.is_host:
            return True
        return bool(_SAFE_TO_ADD_KINDS.search(item.kind)) or item.group == BOOTSTRAP_GROUP

    def _doubt_about_edit(self, difference: Difference, cluster_key: ClusterKey) -> Doubt | None:
        """Return the doubt about the first field that is not understood."""
        item, old = difference.versions
        rolling_pools = {(change.pool.kind, change.pool.name) for change in self.rollouts.get(cluster_key, ())}
        if (item.kind, item.name) in rolling_pools:  # no other field can do more than replace its machines
            return None

        has_pools = item.is_a(CLUSTER) or item.is_a(CLUSTER_CLASS)
        edits = topology.diff_topology(item, old) if has_pools else significant_edits(item, old)
        for path, values in edits.items():
            if reason := self._why_unknown(difference, path, values):
                return doubt_about(difference, reason, item.place(*path))
        return None

    def _why_unknown(self, difference: Difference, path: FieldPath, values: tuple[object, object]) -> str:
        """Return why the effect of one edited field is unknown. Empty if it is understood."""
        item, old = difference.versions
        new_value, old_value = values
        name = str(path[-1]) if is_label_or_annotation(path) else format_field_path(path[:8])

        is_replica_count = path[-1] == "replicas"
        if is_replica_count and old_value is None and topology.is_sized_outside_git(old, path):
            return f"{name} is new, and the present number of machines is unknown"
        if is_replica_count and new_value is None and "topology" in path:
            return f"{name} is removed, and Cluster API may then scale the pool down to its default"

        # A value such as `${VERSION}` is unknown. For a template that does not matter, because only the fact that it
        # was edited decides the effect.
        if any(map(has_placeholder, values)) and not _is_template(item):
            return f"{name} has changed, and its value is filled in later"
        if path[0] == "metadata" and path[-1] == "namespace":
            reason = "may move to another namespace, which deletes it in the old one"
            return reason if _changes_namespace(difference) else ""
        if is_replica_count and not all(value is None or type(value) is int for value in values):
            return f"{name} has changed, and is not written as a whole number"
        if is_label_or_annotation(path) and not _is_for_future_machines(item, path):
            return f"{name} has changed, and plan does not evaluate that label or annotation"

        if path == ("apiVersion",) or self._is_understood(difference, path):
            return ""
        return f"{name} has changed, and plan does not evaluate that{self._unused_note(item)}"

    def _is_understood(self, difference: Difference, path: FieldPath) -> bool:
        """Return whether an edit of this field is harmless, or has an effect that another module predicts."""
        item, old = difference.versions
        if has_machines(item) and path == ("spec", "replicas"):
            return True
        if item.is_pool:
            schemas = get_spec_schema(item.kind, item.version), get_spec_schema(old.kind, old.version)
            return path[0] == "spec" and any(has_field(schema, path[1:]) for schema in schemas)
        if item.is_a(CLUSTER):
            is_reference = path[:2] in (("spec", "controlPlaneRef"), ("spec", "infrastructureRef"))
            if is_reference and _group_of(item, str(path[1])) != _group_of(old, str(path[1])):
                return False  # the same kind and name in another API group is another object
            return is_under(path, topology.KNOWN_CLUSTER_FIELDS)
        if item.is_a(CLUSTER_CLASS):
            return id(item) in self._templates_in_use and is_under(path, topology.KNOWN_CLASS_FIELDS)

        if item.is_machine_template and self._templates_in_use.get(id(item)) and find_forbidden_edits(item, old):
            return False  # a provider without a webhook admits the edit, and the ClusterClass then rolls it out
        if _is_template(item):
            # A template that nothing here uses may belong to a ClusterClass in another repository, which would roll
            # out the edit. That is ruled out only if the edit is rejected, or leaves the template's content the same.
            return (
                id(item) in self._templates_in_use
                or bool(find_forbidden_edits(item, old))
                or not find_template_edits(item, old)
            )
        return is_under(path, _UNDERSTOOD_FIELDS.get((item.group, item.kind), ()))

    def _unused_note(self, item: Object) -> str:
        is_unused = (_is_template(item) or item.is_a(CLUSTER_CLASS)) and id(item) not in self._templates_in_use
        return ", because no pool of this tree uses it" if is_unused else ""

    @cached_property
    def _templates_in_use(self) -> dict[int, bool]:
        """Map the `id` of each template and ClusterClass in use to whether a Cluster's topology uses it."""
        used_by_topology: dict[int, bool] = {}
        for applier, item in self.after.applied_objects:
            if not applier.is_deployed:
                continue
            if item.is_pool:
                for _, template in resolve_references(self.after, applier, item):
                    used_by_topology.setdefault(id(template), False)
            elif item.is_a(CLUSTER):
                for part in topology.find_class_objects(self.after, applier, item):
                    used_by_topology[id(part)] = True
        return used_by_topology

    @cached_property
    def _lost_host_ids(self) -> set[int]:
        identities: set[int] = set()
        for loss in self.host_losses:
            identities.update(map(id, loss.hosts))
        return identities

    @cached_property
    def _new_clusters(self) -> set[str]:
        return _cluster_names(self.after) - _cluster_names(self.before)


def _group_of(cluster: Object, reference: str) -> str:
    group = cluster.root.text("spec", reference, "apiGroup")
    return group or cluster.root.text("spec", reference, "apiVersion").partition("/")[0]


def _cluster_names(tree: Tree) -> set[str]:
    return {item.name for _, item in tree.applied_objects if item.is_a(CLUSTER)}


def _changes_namespace(difference: Difference) -> bool:
    """Return whether adding or removing `metadata.namespace` changes the namespace that the object ends up in."""
    return len({namespace_of(applied) or "default" for applied in difference.applied_versions}) > 1


def _is_template(item: Object) -> bool:
    """Return whether this is a template of machines, whose edits the rules `immutable` and `no-effect` judge."""
    configures_machines = item.group == BOOTSTRAP_GROUP or item.kind.endswith(("ControlPlaneTemplate", "DataTemplate"))
    return item.is_machine_template or (configures_machines and item.kind.endswith("Template"))


def _is_for_future_machines(item: Object, path: FieldPath) -> bool:
    """Return whether a label or annotation is meant for future machines, or is judged by `find_controller_doubts`."""
    if path[0] != "spec":
        return False
    requests_remediation = item.is_pool and str(path[-1]).endswith("/remediate-machine")
    return _is_template(item) or requests_remediation


def _is_safe_to_remove(item: Object) -> bool:
    """Return whether removing the object is understood. The rule `missing-template` covers templates in use."""
    return _is_template(item) or item.is_a(MACHINE_HEALTH_CHECK) or item.kind == "MachineDrainRule"
