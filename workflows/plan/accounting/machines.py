"""Decide whether the rules understand a difference in a Cluster API object or a host. By default they do not."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from guards.kube.access import BOOTSTRAP, CLUSTER, MACHINE_HEALTH_CHECK, SIDERO
from workflows.plan.accounting import topology
from workflows.plan.accounting.fields import is_mark, is_under, meaningful
from workflows.plan.accounting.model import Difference, Doubt, doubt_about
from workflows.plan.changes import ANYWHERE, Place, place_of
from workflows.plan.commit import Change, Removal
from workflows.verify.edits.effect import Effect, of_a_release
from workflows.verify.edits.schema import is_field, schema_of
from workflows.verify.edits.values import Path, dotted, is_open
from workflows.verify.edits.webhooks import objections
from workflows.verify.objects import CLUSTER_CLASS, Object, same_namespace
from workflows.verify.rules.changes import both, edited, refused
from workflows.verify.rules.groups import old_shapes
from workflows.verify.rules.hosts import Loss
from workflows.verify.rules.losses import is_same_cluster
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import cluster_of, referred
from workflows.verify.rules.rejected import reported
from workflows.verify.tree import Applied, Tree, name_of

_FOR_NEW_MACHINES = ("spec.configPatches", "spec.strategicPatches", "spec.environmentRef", "spec.bootFromDiskMethod")
_FIELDS = {
    ("metal3.io", "BareMetalHost"): ("spec.online", "spec.description"),
    (SIDERO, "Server"): (*_FOR_NEW_MACHINES, "spec.cordoned"),
    (SIDERO, "ServerClass"): (*_FOR_NEW_MACHINES, "spec.selector", "spec.qualifiers"),
    (SIDERO, "Environment"): ("spec",),
    (CLUSTER.group, MACHINE_HEALTH_CHECK.name): ("spec.nodeStartupTimeout", "spec.checks.nodeStartupTimeoutSeconds"),
    (CLUSTER.group, "MachineDrainRule"): ("spec",),
}
"""The fields that are understood, by (group, kind). Those of pools, templates and Clusters are found otherwise."""
_MAY_BE_ADDED = re.compile("(Template|Machine|Cluster|Class|Identity|Environment|Pool|Rule)$")
"""The endings of the kinds that do nothing until another object refers to them, or that only add machines."""


@dataclass
class Machines:
    """The judge of the differences in Cluster API objects and hosts, given what the rules have found."""

    after: Tree
    before: Tree
    rolled: Mapping[Place, Sequence[Change]]
    removed: Mapping[Place, Sequence[Removal]]
    losses: Sequence[Loss]

    def doubts(self, difference: Difference) -> Iterator[Doubt]:
        item, tree = difference.item, self.after if difference.now else self.before
        place = place_of(tree, difference.applied) if has_machines(item) else ANYWHERE
        is_applied = any(each[0].reached for each in (difference.now, difference.was) if each)
        if not is_applied:
            text = f"{difference.verb}, but nothing in this tree applies it; applying it may replace machines"
            yield replace(doubt_about(difference, text), cluster=place)
        elif not self._is_reported(difference):
            yield from (replace(each, cluster=place, is_firm=True) for each in self._doubts(difference, place))

    def _is_reported(self, difference: Difference) -> bool:
        """Return whether a rule reports that the object is no longer applied, or is powered off."""
        if difference.was is None:
            return False
        old = difference.was[1]
        if not has_machines(old):
            return id(old) in self._lost_hosts
        removals = self.removed.get(place_of(self.before, difference.was), ())
        if old.is_a(CLUSTER):
            return any(each.with_cluster or each.torn_down for each in removals)
        return any((each.kind, each.name) == (old.kind, old.name) and not each.remaining for each in removals)

    def _doubts(self, difference: Difference, place: Place) -> Iterator[Doubt]:
        item = difference.item
        if difference.blind:
            yield doubt_about(difference, "")
        elif difference.now and difference.was:
            pools = {(each.pool.kind, each.pool.name) for each in self.rolled.get(place, ())}
            is_replaced = (item.kind, item.name) in pools  # no other field can do more
            for path, text in [] if is_replaced else list(self._unknown_fields(difference))[:1]:
                yield doubt_about(difference, text, item.place(*path))
        elif difference.now and self._exists(difference.now):
            yield doubt_about(difference, "is defined a second time, and the last one applied wins")
        elif not (self._may_be_added(item) if difference.now else _may_be_removed(item)):
            yield doubt_about(difference, f"{difference.verb}, and plan does not evaluate that")

    def _exists(self, added: Applied) -> bool:
        applier, item = added
        for by, each in self.before.around(applier, name_of).get(item.name, ()):
            is_there = is_same_cluster(applier, by) and same_namespace(by.key(each)[2], applier.key(item)[2])
            if is_there and each.key[:2] == item.key[:2]:
                return True
        return False

    def _may_be_added(self, item: Object) -> bool:
        if item.is_a(MACHINE_HEALTH_CHECK):  # it may find the machines of an existing cluster unhealthy
            return cluster_of(item) in self._new_clusters
        return has_machines(item) or item.is_host or bool(_MAY_BE_ADDED.search(item.kind)) or item.group == BOOTSTRAP

    def _unknown_fields(self, difference: Difference) -> Iterator[tuple[Path, str]]:
        item, old = difference.versions
        edits = topology.edits(item, old) if item.is_a(CLUSTER) or item.is_a(CLUSTER_CLASS) else meaningful(item, old)
        for path, values in edits.items():
            name = dotted(path[:8]) if not is_mark(path) else str(path[-1])
            if path[-1] == "replicas" and values[1] is None and topology.size_is_live(old, path):
                yield path, f"{name} is new, and the present number of machines is unknown"
            elif path[-1] == "replicas" and values[0] is None and "topology" in path:
                yield path, f"{name} is removed, and Cluster API may then scale the pool down to its default"
            elif any(map(is_open, values)) and not _is_template(item):
                yield path, f"{name} has changed, and its value is filled in later"
            elif path[0] == "metadata" and path[-1] == "namespace":
                if _has_moved(difference):
                    yield path, "may move to another namespace, which deletes it in the old one"
            elif path[-1] == "replicas" and not all(each is None or type(each) is int for each in values):
                yield path, f"{name} has changed, and is not written as a whole number"
            elif is_mark(path) and not _is_passed_on(item, path):
                yield path, f"{name} has changed, and plan does not evaluate that label or annotation"
            elif path != ("apiVersion",) and not self._is_understood(difference, path):
                yield path, f"{name} has changed, and plan does not evaluate that{self._about(item)}"

    def _is_understood(self, difference: Difference, path: Path) -> bool:
        item, old = difference.versions
        if has_machines(item) and path == ("spec", "replicas"):
            return True
        if item.is_pool:
            schemas = (schema_of(each.kind, each.version) for each in (item, old))
            return path[0] == "spec" and any(is_field(each, path[1:]) for each in schemas)
        if item.is_a(CLUSTER):
            is_reference = path[:2] in (("spec", "controlPlaneRef"), ("spec", "infrastructureRef"))
            if is_reference and _group_of(item, str(path[1])) != _group_of(old, str(path[1])):
                return False  # the same kind and name in another API group is another object
            return is_under(path, topology.OF_A_CLUSTER)
        if item.is_a(CLUSTER_CLASS):
            return id(item) in self._used and is_under(path, topology.OF_A_CLASS)
        if item.is_machine_template and self._used.get(id(item)) and refused(item, old):
            return False  # a provider without a webhook admits the edit, and the ClusterClass then rolls it out
        if _is_template(item):  # a ClusterClass elsewhere would roll out an edit that is not rejected
            return id(item) in self._used or bool(refused(item, old)) or not edited(item, old)
        return is_under(path, _FIELDS.get((item.group, item.kind), ()))

    def _about(self, item: Object) -> str:
        is_unused = (_is_template(item) or item.is_a(CLUSTER_CLASS)) and id(item) not in self._used
        return ", because no pool of this tree uses it" if is_unused else ""

    @cached_property
    def _used(self) -> dict[int, bool]:
        """Return the identity of each template and ClusterClass that makes a supported pool, and if a topology does."""
        found: dict[int, bool] = {}
        for applier, item in (each for each in self.after.applied if each[0].reached):
            if item.is_pool:
                for _, each in referred(self.after, applier, item):
                    found.setdefault(id(each), False)
            elif item.is_a(CLUSTER):
                found |= {id(each): True for each in topology.made_from(self.after, applier, item)}
        return found

    @cached_property
    def _lost_hosts(self) -> set[int]:
        return {id(host) for each in self.losses for host in each.hosts}

    @cached_property
    def _new_clusters(self) -> set[str]:
        now, was = ({item.name for _, item in tree.applied if item.is_a(CLUSTER)} for tree in (self.after, self.before))
        return now - was


def _group_of(cluster: Object, reference: str) -> str:
    group = cluster.root.text("spec", reference, "apiGroup")
    return group or cluster.root.text("spec", reference, "apiVersion").partition("/")[0]


def _has_moved(difference: Difference) -> bool:
    """Return whether a namespace that is written out, or no longer is, may not be the one that applied without it."""
    sides = filter(None, (difference.now, difference.was))
    return len({applier.key(item)[2] or "default" for applier, item in sides}) > 1


def _is_template(item: Object) -> bool:
    """Return whether this is a template of machines, whose edits the rules `immutable` and `no-effect` judge."""
    is_of_machines = item.group == BOOTSTRAP or item.kind.endswith(("ControlPlaneTemplate", "DataTemplate"))
    return item.is_machine_template or (is_of_machines and item.kind.endswith("Template"))


def _is_passed_on(item: Object, path: Path) -> bool:
    """Return whether the mark is one for future machines, or one that `of_controllers` judges."""
    return path[0] == "spec" and (_is_template(item) or (item.is_pool and str(path[-1]).endswith("/remediate-machine")))


def _may_be_removed(item: Object) -> bool:
    """Of a missing template, the rule `missing-template` reports what follows."""
    return _is_template(item) or item.is_a(MACHINE_HEALTH_CHECK) or item.kind == "MachineDrainRule"


def of_controllers(after: Tree, before: Tree) -> Iterator[tuple[Doubt, list[Object]]]:
    """Yield the edits of pools and Clusters whose effect depends on the cluster. The doubts have no files yet."""
    for pair in (each for each in both(after, before) if each.was[1].is_pool or each.was[1].is_a(CLUSTER)):
        (_, item), (_, old) = pair
        found = pair.consequences if item.is_pool else list(of_a_release(item, old))
        unknown = [] if pair.paths(Effect.REPLACES) else [each for each in found if each.effect is Effect.MAY_REPLACE]
        doubts = [Doubt(str(item), item.place(*each.path), each.text, frozenset()) for each in unknown]
        for objection in () if any(old_shapes(item)) else objections(item, old):
            if not objection.is_certain:
                finding = reported(item, objection)
                doubts.append(Doubt(str(item), finding.place, finding.text, frozenset(), finding=finding))
        yield from ((replace(each, cluster=place_of(after, pair.now), is_firm=True), [item]) for each in doubts)
