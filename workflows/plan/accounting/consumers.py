"""Follow a changed ConfigMap, Secret, Flux source or Namespace to what depends on it.

Such an object defines no machine, but its consumers may: a ConfigMap can hold the Kubernetes version that Flux
substitutes into a control plane. Unknown kinds can have references in any field, so an object counts as a possible
consumer if one of its strings equals the changed object's name.

A consumer that `plan` has rendered becomes a new `Difference`, which the caller follows in turn. An Application or Flux
object whose output is unknown becomes a `Doubt`.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import cached_property
from typing import TypeVar

from workflows.plan.accounting import steering
from workflows.plan.accounting.appliers import TIMING, applies_machines, unrendered
from workflows.plan.accounting.builds import variable_uses
from workflows.plan.accounting.fields import edits, is_same, is_under, leaves, meaningful
from workflows.plan.accounting.kinds import Role, names_machines, role_of
from workflows.plan.accounting.model import Blind, Difference, Doubt, doubt_about, namespace_of
from workflows.plan.accounting.readers import has_chart, supplied_to
from workflows.verify.appliers.argo_cds import SETTINGS
from workflows.verify.appliers.model import Applier, Engine
from workflows.verify.kustomize.generators import HASHED
from workflows.verify.objects import Object, same_namespace
from workflows.verify.rules.references import secrets_of
from workflows.verify.tree import Applied, Tree, brings_appliers, name_of
from workflows.yamls.located import Node

_DATA = ("data", "stringData", "binaryData")
_ARGO_CD_LABEL = "argocd.argoproj.io/secret-type"
"""The label of the Secrets that define Argo CD's clusters and repositories, and that an ApplicationSet reads."""
_NAMING_OTHERS = {"metadata", "selector", "clusterName", "serverClassRef", "serverRef", "environmentRef"}
"""The fields of machine objects that name no ConfigMap or Secret."""

Effects = Iterator[Doubt | Difference]
T = TypeVar("T")


class Consumers:
    """The objects and appliers of one commit, by the names that they mention. Nothing is indexed until it is needed."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree

    def of(self, difference: Difference, applied: Applied) -> Effects:
        """Yield a doubt for each unrendered consumer, and a difference for each object that may now differ unseen.

        `applied` is the version of the changed object in this commit.
        """
        item = applied[1]
        if item.kind == "Namespace":
            yield from self._follow_namespace(difference)
        elif item.group == steering.IMAGE_AUTOMATION:
            yield from (
                _possible_difference(difference, target) for target in steering.by_image_automation(self._tree, item)
            )
        elif role_of(item) is Role.SOURCE:
            yield from self._follow_source(difference, item)
        else:
            yield from self._follow_data(difference, applied)

    def of_workloads(self, difference: Difference, applied: Applied) -> Effects:
        """Follow an object that is, or configures, a workload: to what that steers, and to its other parts.

        A Job may have its script in one ConfigMap, and its parameters in its own manifest or in another.
        """
        item = applied[1]
        workloads = []
        if role_of(item) is Role.DATA:
            workloads = _neighbours(applied, _look_up(self._workloads, _names(item)))
        elif _is_workload(item):
            workloads = [applied]
        for workload in workloads:
            for target in steering.by_workload(self._tree, workload):
                yield _possible_difference(difference, target)
            if workload is applied and names_machines(item):  # that is a doubt already
                continue
            part = self._part_that_names_machines(workload)
            if part:
                text = f"{difference.verb}, and is used with {part}, which names Cluster API or a host"
                yield replace(doubt_about(difference, text.replace(HASHED, "")), affects=workload[1])

    def _part_that_names_machines(self, workload: Applied) -> Object | None:
        data = _neighbours(workload, _look_up(self._data, _strings(workload[1])))
        for _, part in (workload, *data):
            # This tool and Argo CD's health checks name Cluster API, but replace no machine for a commit.
            if role_of(part) is not Role.ORCHESTRATOR and part.name != SETTINGS and names_machines(part):
                return part
        return None

    def _follow_namespace(self, difference: Difference) -> Effects:
        """Yield doubts about the hosts, unknown objects and appliers that a removed Namespace may delete.

        The rule `teardown` judges the Clusters and pools of a Namespace that is removed.
        """
        name = difference.item.name
        doubt = doubt_about(difference, "is removed, and may take its objects along")
        for applier, item in self._tree.applied:
            if namespace_of((applier, item)) == name and (item.is_host or role_of(item) is Role.UNKNOWN):
                yield replace(doubt, affects=item, is_firm=item.is_host)
        for applier in self._tree.appliers:
            if applier.by is None:
                continue
            # An applier that is deleted may prune its objects in any namespace.
            loses_machines = applier.by.namespace == name and applies_machines(applier)
            is_inside = name in (applier.namespace, applier.by.namespace)
            if loses_machines or (is_inside and unrendered(self._tree, applier)):
                yield replace(doubt, affects=applier.by, is_firm=loses_machines, sides=[(self._tree, applier)])

    def _follow_source(self, difference: Difference, source: Object) -> Effects:
        is_seen_edit = difference.is_edit and not difference.blind
        if is_seen_edit and all(is_under(path, (*TIMING, "apiVersion")) for path in meaningful(*difference.versions)):
            return
        is_used = False
        for applier in self._appliers.get(source.name, ()):
            if _refers(applier, source):
                is_used = True
                doubt = self._doubt(difference, applier, "and plan does not fetch it")
                yield replace(doubt, is_firm=applies_machines(applier))
        for owner, item in self._mentions.get(source.name, ()):
            if role_of(item) in (Role.SOURCE, Role.UNKNOWN):  # such as a HelmChart, which passes the change on
                is_used = True
                if item.key != source.key:
                    yield _possible_difference(difference, (owner, item))
        if is_seen_edit and not is_used:
            yield doubt_about(difference, "has changed, and nothing in this tree shows what uses it")

    def _follow_data(self, difference: Difference, applied: Applied) -> Effects:
        item = applied[1]
        keys = _changed_keys(difference)
        if item.label(_ARGO_CD_LABEL) or (item.name == SETTINGS and not _are_health_checks(keys)):
            doubt = doubt_about(difference, f"{difference.verb}, and may change what Argo CD applies")
            sides = [(self._tree, applier) for applier in self._tree.appliers if applier.engine is Engine.ARGO_CD]
            yield replace(doubt, sides=sides)
        if keys == set():  # no value differs, whereas None means that any may
            return
        names = _names(item)
        for applier in dict.fromkeys(_look_up(self._appliers, names)):
            yield from self._follow_into_applier(difference, applied, applier, keys)
        for consumer in _look_up(self._mentions, names):
            if consumer[1] is not item and _depends(difference, applied, consumer):
                yield _possible_difference(difference, consumer)
        if keys:  # Flux may substitute them through a Kustomization that is not in this tree
            for consumer, text in self._unfilled:
                if _uses_variables(text, keys):
                    yield _possible_difference(difference, consumer)
        if self._has_foreign_manifests and names.isdisjoint(self._mentioned_at_all):
            yield doubt_about(difference, f"{difference.verb}, and manifests that are not rendered may use it")

    def _follow_into_applier(
        self, difference: Difference, applied: Applied, applier: Applier, keys: set[str] | None
    ) -> Effects:
        owner, item = applied
        if self._has_local_namesake(applier, applied):
            return
        if why := unrendered(self._tree, applier):
            yield self._doubt(difference, applier, f"and {why}")
            return
        is_of_another_home = bool(owner.home and applier.home) and owner.home != applier.home
        for entry, source in supplied_to(applier):
            if entry.text("name") not in _names(item):
                continue
            if source and is_of_another_home:  # the applier's management cluster has its own object of that name
                continue
            is_rendered = not difference.blind and _is_rendered_with(source, item)
            if not has_chart(applier):
                for user in _users_of_variables(applier, keys, is_substituted=is_rendered):
                    yield _possible_difference(difference, (applier, user))
            elif not is_rendered:
                yield self._doubt(difference, applier, "and the chart was not rendered with it")

    def _doubt(self, difference: Difference, applier: Applier, why: str) -> Doubt:
        assert applier.by
        text = f"its {_cause(difference)}, {why}"
        return Doubt(applier.label, applier.by.place(), text, difference.files, sides=[(self._tree, applier)])

    def _has_local_namesake(self, applier: Applier, applied: Applied) -> bool:
        """Return whether the changed object is in another namespace, and the applier's has one of the same name.

        If the applier's namespace has none, a controller may copy the changed object there.
        """
        assert applier.by
        item = applied[1]
        if same_namespace(namespace_of(applied), applier.by.namespace):
            return False
        for namesake in self._tree.around(applier, name_of).get(item.name, ()):
            if namesake[1].kind == item.kind and namespace_of(namesake) == applier.by.namespace:
                return True
        return False

    def _index(
        self, is_wanted: Callable[[Object], bool], names_of: Callable[[Object], set[str]]
    ) -> dict[str, list[Applied]]:
        index: dict[str, list[Applied]] = {}
        for applier, item in self._tree.applied:
            if is_wanted(item):
                for name in names_of(item):
                    index.setdefault(name, []).append((applier, item))
        return index

    @cached_property
    def _mentions(self) -> dict[str, list[Applied]]:
        return self._index(_passes_changes_on, _strings)

    @cached_property
    def _workloads(self) -> dict[str, list[Applied]]:
        return self._index(_is_workload, _strings)

    @cached_property
    def _data(self) -> dict[str, list[Applied]]:
        return self._index(lambda item: role_of(item) is Role.DATA, _names)

    @cached_property
    def _appliers(self) -> dict[str, list[Applier]]:
        index: dict[str, list[Applier]] = {}
        for applier in self._tree.appliers:
            if applier.by:
                for name in _strings(applier.by):
                    index.setdefault(name, []).append(applier)
        return index

    @cached_property
    def _mentioned_at_all(self) -> set[str]:
        names = set()
        for _, item in self._tree.applied:
            names |= _strings(item)
        return names

    @cached_property
    def _unfilled(self) -> list[tuple[Applied, str]]:
        """Return the objects that have a variable but no known Flux Kustomization, each with its text."""
        unfilled = []
        for applier, item in self._tree.applied:
            if applier.by_flux or role_of(item) is Role.APPLICATION:
                continue
            text = repr(item.root.plain())
            if "${" in text:
                unfilled.append(((applier, item), text))
        return unfilled

    @cached_property
    def _has_foreign_manifests(self) -> bool:
        """Whether the tree applies manifests that were not read, and that may therefore refer to any object.

        A remote chart does not count as such, because it takes its input from its values.
        """
        for applier in self._tree.appliers:
            if any(build.remote for build in applier.builds):
                return True
        return any(not part.is_chart for part in self._tree.elsewhere) or brings_appliers(self._tree)


def _is_workload(item: Object) -> bool:
    return (item.group in ("apps", "batch") or item.kind == "Pod") and role_of(item) is Role.APPLICATION


def _passes_changes_on(item: Object) -> bool:
    if item.kind in ("ConfigMap", "Secret"):  # they refer to nothing
        return False
    # Other appliers have their own index. An ApplicationSet may read a ConfigMap that its Applications do not name.
    return role_of(item) in (Role.MACHINE, Role.SOURCE, Role.DATA, Role.UNKNOWN) or item.kind == "ApplicationSet"


def _look_up(index: dict[str, list[T]], names: set[str]) -> Iterator[T]:
    for name in sorted(names):
        yield from index.get(name, ())


def _neighbours(applied: Applied, candidates: Iterable[Applied]) -> list[Applied]:
    return [other for other in candidates if same_namespace(namespace_of(applied), namespace_of(other))]


def _users_of_variables(applier: Applier, keys: set[str] | None, *, is_substituted: bool) -> list[Object]:
    """Return the objects in which the variables may change something that the build does not show."""
    if not is_substituted:
        return [item for item, fields in variable_uses(applier) if _uses_variables(str(fields), keys)]
    # Only what the substitution has left is unseen, such as a variable in a key.
    return [item for item in applier.objects if keys and _uses_variables(repr(item.root.plain()), keys)]


def _strings(item: Object) -> set[str]:
    """Return the strings by which an object may name another one."""
    return {
        value for path, value in leaves(item.root) if isinstance(value, str) and path[0] not in ("metadata", "kind")
    }


def _names(item: Object) -> set[str]:
    """Return the object's name, those that it had before kustomize renamed it, and that of the Secret that it makes."""
    names = {item.name, item.name.removesuffix(HASHED)}
    names.update(name for _, name in item.names)
    names.add(item.root.text("spec", "target", "name"))  # of an ExternalSecret
    names.add(item.root.text("spec", "template", "metadata", "name"))  # of a SealedSecret
    return names - {""}


def _changed_keys(difference: Difference) -> set[str] | None:
    """Return the keys whose values differ, or None if any may. SOPS keeps the ciphertext of an unchanged value."""
    if difference.blind or difference.item.kind not in ("ConfigMap", "Secret"):
        return None
    if difference.is_edit:
        new, old = difference.versions
        return {str(path[1]) for path in edits(new.root, old.root) if path[0] in _DATA and len(path) > 1}
    keys: set[str] = set()
    for field in _DATA:
        keys.update(difference.item.root.entries(field))
    return keys or None  # a controller may fill an empty one


def _are_health_checks(keys: set[str] | None) -> bool:
    return keys is not None and all(key.startswith("resource.customizations.health.") for key in keys)


def _uses_variables(text: str, keys: set[str] | None) -> bool:
    return any(keys is None or name in keys for name in re.findall(r"\$\{#?(\w+)", text))


def _refers(applier: Applier, source: Object) -> bool:
    assert applier.by
    for path in (("sourceRef",), ("chartRef",), ("chart", "spec", "sourceRef")):
        reference = applier.by.root.at("spec", *path)
        if reference and reference.text("kind") == source.kind and reference.text("name") == source.name:
            return True
    return False


def _is_rendered_with(source: Object | None, item: Object) -> bool:
    if source is None or source.kind != item.kind or item.kind != "ConfigMap":  # a build reads no Secret
        return False
    absent = Node(None, item.root.place)
    return is_same(source.root.at("data") or absent, item.root.at("data") or absent)


def _depends(difference: Difference, applied: Applied, consumer: Applied) -> bool:
    """Return whether the change affects `consumer`, an object that mentions the changed object's name."""
    item, user = applied[1], consumer[1]
    role = role_of(user)
    if role is Role.DATA:  # an ExternalSecret depends on its store
        return item.kind.endswith("Store")
    if role is not Role.MACHINE:
        return role is not Role.SOURCE  # credentials do not change what a source has
    if item.name.endswith(HASHED):  # its name follows its content, and kustomize may rewrite references
        return True
    if difference.before is None:  # no machine was made with it
        return False
    if difference.after and item.name in secrets_of(user):  # only new machines get the content of a bootstrap Secret
        return False
    return item.name not in _names_of_other_kinds(user)


def _names_of_other_kinds(item: Object) -> set[str]:
    """Return the strings that an object has only as a label, or as the name of its cluster or of another kind."""
    other_names = set()
    possible_references = set()
    for path, value in leaves(item.root):
        if not isinstance(value, str) or path[0] == "metadata":
            continue
        kind = item.root.text(*path[:-1], "kind") if len(path) > 1 else ""
        if kind in ("", "ConfigMap", "Secret") and _NAMING_OTHERS.isdisjoint(path):
            possible_references.add(value)
        else:
            other_names.add(value)
    return other_names - possible_references


def _cause(difference: Difference) -> str:
    return f"{difference.item} {'may have changed' if difference.blind else difference.verb}".replace(HASHED, "")


def _possible_difference(difference: Difference, consumer: Applied) -> Difference:
    """Return a difference that says that `consumer` may change although its manifest does not."""
    name = str(difference.item).replace(HASHED, "")
    text = f"{difference.verb}, and plan does not evaluate what that does to its users"
    blind = difference.blind or Blind(name, difference.item.place(), text, difference.files)
    return Difference(consumer, consumer, difference.files, blind)
