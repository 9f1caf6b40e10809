"""Decide whether `plan` understands a difference in a Cluster API object or a host. By default it does not.

Other modules of `plan` predict rollouts, scale-downs and lost hosts. If they report nothing about an edit, it may be
harmless, or they may not know the field. This module tells those cases apart, using `edited_fields`. Any other edit
becomes a `Doubt`, so that `plan` says "cannot tell" instead of "no machine is replaced".

An `ObjectDiff` is one object that is added, edited or removed. It is *understood* if it is harmless, or if another
module predicts its effect. `MachineChanges.find_doubts` is the only entry point, and the first matching case decides:

1. Nothing applies the object: a doubt.
2. Its loss is already reported, as that of a deleted pool is: understood.
3. It may differ because of a *blind spot*, a change that `plan` cannot evaluate: a doubt.
4. It is edited: understood if it is a pool that rolls out anyway, or if no edited field is in doubt. For example,
   `replicas: 4` is understood, but `replicas: ${COUNT}` is not.
5. It is added or removed: understood if that is safe for its kind, and it does not duplicate an existing object.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from guards.kube.access import BOOTSTRAP_GROUP, CLUSTER, MACHINE_HEALTH_CHECK
from workflows.plan.accounting import topology
from workflows.plan.accounting.edited_fields import EditedFields, is_template
from workflows.plan.accounting.fields import significant_edits
from workflows.plan.accounting.model import Doubt, ObjectDiff, doubt_from_diff, namespace_of
from workflows.plan.changes import ANY_CLUSTER, ClusterKey, cluster_key_of
from workflows.plan.commit import PoolChange, PoolReduction
from workflows.verify.objects import CLUSTER_CLASS, Object, may_be_same_namespace
from workflows.verify.rules.lost_hosts import HostLoss
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import declared_cluster_name
from workflows.verify.rules.removed_objects import is_same_cluster
from workflows.verify.tree import AppliedObject, Tree, name_of

_SAFE_TO_ADD_KINDS = re.compile("(Template|Machine|Cluster|Class|Identity|Environment|Pool|Rule)$")
"""The endings of the kinds that do nothing until another object refers to them, or that only add machines."""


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
        if difference.is_edit:
            return self._doubt_about_edit(difference, cluster_key)
        if difference.after and self._existed_before(difference.after):
            return doubt_from_diff(difference, "is defined a second time, and the last one applied wins")

        resource = difference.latest_object
        is_understood = self._is_safe_to_add(resource) if difference.after else _is_safe_to_remove(resource)
        if is_understood:
            return None
        return doubt_from_diff(difference, f"{difference.change_description}, and plan does not evaluate that")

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

        may_embed_pools = new.is_kind(CLUSTER) or new.is_kind(CLUSTER_CLASS)
        edits = topology.diff_topology(new, old) if may_embed_pools else significant_edits(new, old)
        for path, values in edits.items():
            if reason := self._edited_fields.why_in_doubt(difference, path, values):
                return doubt_from_diff(difference, reason, new.place(*path))
        return None

    @cached_property
    def _edited_fields(self) -> EditedFields:
        return EditedFields(self.after)

    @cached_property
    def _lost_host_ids(self) -> set[int]:
        """The `id()` of each lost host. Losses and differences refer to the same objects of the earlier tree."""
        return {id(host) for loss in self.host_losses for host in loss.hosts}

    @cached_property
    def _new_cluster_names(self) -> set[str]:
        return _cluster_names(self.after) - _cluster_names(self.before)


def _cluster_names(tree: Tree) -> set[str]:
    return {resource.name for _, resource in tree.applied_objects if resource.is_kind(CLUSTER)}


def _is_safe_to_remove(resource: Object) -> bool:
    """Return whether removing the object is understood. The rule `missing-template` covers templates in use."""
    return is_template(resource) or resource.is_kind(MACHINE_HEALTH_CHECK) or resource.kind == "MachineDrainRule"
