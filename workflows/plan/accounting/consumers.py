"""Follow a changed ConfigMap, Secret, Flux source or Namespace to what depends on it."""

import re
from collections.abc import Iterator
from dataclasses import replace
from functools import cached_property

from workflows.plan.accounting import steering
from workflows.plan.accounting.appliers import TIMING, applies_machines, unrendered
from workflows.plan.accounting.builds import variable_uses
from workflows.plan.accounting.fields import edits, is_same, is_under, leaves, meaningful
from workflows.plan.accounting.kinds import Role, names_machines, role_of
from workflows.plan.accounting.model import Blind, Difference, Doubt, doubt_about
from workflows.verify.appliers.argo_cds import SETTINGS
from workflows.verify.appliers.model import Applier, Engine
from workflows.verify.kustomize.generators import HASHED
from workflows.verify.objects import Object, grouped, same_namespace
from workflows.verify.rules.references import secrets_of
from workflows.verify.tree import Applied, Tree, brings_appliers, name_of
from workflows.yamls.located import Node

_DATA = ("data", "stringData", "binaryData")
_OF_ARGO_CD = "argocd.argoproj.io/secret-type"
"""The label of the Secrets that define Argo CD's clusters and repositories, and that an ApplicationSet reads."""
_NAMING_OTHERS = {"metadata", "selector", "clusterName", "serverClassRef", "serverRef", "environmentRef"}
"""The fields of machine objects that name no ConfigMap or Secret."""

Found = Iterator[Doubt | Difference]


class Consumers:
    """The objects and appliers of one commit, by the names that they mention. Nothing is indexed until it is needed."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree

    def of(self, difference: Difference, applied: Applied) -> Found:
        """Yield a doubt for each unrendered consumer, and a difference for each object that may now differ unseen.

        `applied` is the version of the changed object in this commit.
        """
        item = applied[1]
        if item.kind == "Namespace":
            yield from self._of_namespace(difference)
        elif item.group == steering.IMAGE_AUTOMATION:
            yield from (_unseen(difference, target) for target in steering.by_image_automation(self._tree, item))
        elif role_of(item) is Role.SOURCE:
            yield from self._of_source(difference, item)
        else:
            yield from self._of_data(difference, applied)

    def of_workloads(self, difference: Difference, applied: Applied) -> Found:
        """Yield a doubt if the object is, or configures, a workload of which another part names machines.

        A Job may have its script in one ConfigMap, and its parameters in its own manifest or in another.
        """
        item = applied[1]
        if role_of(item) is Role.DATA:
            users = (each for name in sorted(_names(item)) for each in self._workloads.get(name, ()))
            workloads = [each for each in users if _are_neighbours(applied, each)]
        else:
            workloads = [applied] if _is_workload(item) else []
        for workload in workloads:
            yield from (_unseen(difference, target) for target in steering.by_workload(self._tree, workload))
            if workload is applied and names_machines(item):  # that is a doubt already
                continue
            data = (each for name in sorted(_strings(workload[1])) for each in self._data.get(name, ()))
            for _, part in (workload, *(each for each in data if _are_neighbours(workload, each))):
                if role_of(part) is not Role.ORCHESTRATOR and part.name != SETTINGS and names_machines(part):
                    text = f"{difference.verb}, and is used with {part}, which names Cluster API or a host"
                    yield replace(doubt_about(difference, text.replace(HASHED, "")), affects=workload[1])
                    break

    def _of_namespace(self, difference: Difference) -> Found:
        """The rule `teardown` judges the Clusters and pools of a Namespace that is removed."""
        name = difference.item.name
        doubt = doubt_about(difference, "is removed, and may take its objects along")
        for applier, item in self._tree.applied:
            if applier.key(item)[2] == name and (item.is_host or role_of(item) is Role.UNKNOWN):
                yield replace(doubt, affects=item, is_firm=item.is_host)
        for applier in self._tree.appliers:
            if applier.by is None:
                continue
            # An applier that is deleted may prune its objects in any namespace.
            loses_machines = applier.by.namespace == name and applies_machines(applier)
            is_inside = name in (applier.namespace, applier.by.namespace)
            if loses_machines or (is_inside and unrendered(self._tree, applier)):
                yield replace(doubt, affects=applier.by, is_firm=loses_machines, sides=[(self._tree, applier)])

    def _of_source(self, difference: Difference, item: Object) -> Found:
        is_edit = difference.now and difference.was and not difference.blind
        if is_edit and all(is_under(path, (*TIMING, "apiVersion")) for path in meaningful(*difference.versions)):
            return
        appliers = [each for each in self._appliers.get(item.name, ()) if _refers(each, item)]
        for applier in appliers:
            yield replace(
                self._doubt(difference, applier, "and plan does not fetch it"), is_firm=applies_machines(applier)
            )
        others = [each for each in self._mentions.get(item.name, ()) if role_of(each[1]) in (Role.SOURCE, Role.UNKNOWN)]
        yield from (_unseen(difference, each) for each in others if each[1].key != item.key)
        if is_edit and not appliers and not others:
            yield doubt_about(difference, "has changed, and nothing in this tree shows what uses it")

    def _of_data(self, difference: Difference, applied: Applied) -> Found:
        item, keys = applied[1], _changed_keys(difference)
        if item.label(_OF_ARGO_CD) or (item.name == SETTINGS and not _are_health_checks(keys)):
            doubt = doubt_about(difference, f"{difference.verb}, and may change what Argo CD applies")
            sides = [(self._tree, applier) for applier in self._tree.appliers if applier.engine is Engine.ARGO_CD]
            yield replace(doubt, sides=sides)
        if keys == set():
            return
        names = _names(item)
        for applier in dict.fromkeys(each for name in names for each in self._appliers.get(name, ())):
            yield from self._for_applier(difference, applied, applier, keys)
        for consumer in (each for name in names for each in self._mentions.get(name, ()) if each[1] is not item):
            if _depends(difference, applied, consumer):
                yield _unseen(difference, consumer)
        if keys:  # Flux may substitute them through a Kustomization that is not in this tree
            yield from (_unseen(difference, each) for each, text in self._unfilled if _uses(text, keys))
        if self._has_foreign_manifests and not any(name in self._mentioned_at_all for name in names):
            yield doubt_about(difference, f"{difference.verb}, and manifests that are not rendered may use it")

    def _for_applier(self, difference: Difference, applied: Applied, applier: Applier, keys: set[str] | None) -> Found:
        owner, item = applied
        assert applier.by
        if self._has_its_own(applier, applied):
            return
        if why := unrendered(self._tree, applier):
            yield self._doubt(difference, applier, f"and {why}")
            return
        for entry, found in (each for build in applier.builds for each in build.supplied):
            if entry.text("name") not in _names(item) or (found and "" != owner.home != applier.home != ""):
                continue  # another management cluster has an object of that name
            if any(build.is_chart for build in applier.builds):
                if difference.blind or not _is_rendered_with(found, item):
                    yield self._doubt(difference, applier, "and the chart was not rendered with it")
            elif difference.blind or not _is_rendered_with(found, item):
                uses = variable_uses(applier)
                yield from (_unseen(difference, (applier, each)) for each, texts in uses if _uses(str(texts), keys))
            else:  # what is left after the substitution, such as a variable in a key
                left = (each for each in applier.objects if keys and _uses(repr(each.root.plain()), keys))
                yield from (_unseen(difference, (applier, each)) for each in left)

    def _doubt(self, difference: Difference, applier: Applier, why: str) -> Doubt:
        assert applier.by
        text = f"its {_cause(difference)}, {why}"
        return Doubt(applier.label, applier.by.place(), text, difference.files, sides=[(self._tree, applier)])

    def _has_its_own(self, applier: Applier, applied: Applied) -> bool:
        """Return whether the applier's namespace has a namesake of an object of another. Else it may get a copy."""
        (owner, item), own = applied, applier.by.namespace if applier.by else ""
        if same_namespace(owner.key(item)[2], own):
            return False
        namesakes = self._tree.around(applier, name_of).get(item.name, ())
        return any(each.kind == item.kind and by.key(each)[2] == own for by, each in namesakes)

    @cached_property
    def _others(self) -> list[Applied]:
        """Return the objects that can pass a change on, except the appliers."""
        passing = (each for each in self._tree.applied if each[1].kind not in ("ConfigMap", "Secret"))
        roles = Role.MACHINE, Role.SOURCE, Role.DATA, Role.UNKNOWN
        return [each for each in passing if role_of(each[1]) in roles or each[1].kind == "ApplicationSet"]

    @cached_property
    def _mentions(self) -> dict[str, list[Applied]]:
        return grouped((name, each) for each in self._others for name in _strings(each[1]))

    @cached_property
    def _workloads(self) -> dict[str, list[Applied]]:
        workloads = (each for each in self._tree.applied if _is_workload(each[1]))
        return grouped((name, each) for each in workloads for name in _strings(each[1]))

    @cached_property
    def _data(self) -> dict[str, list[Applied]]:
        data = (each for each in self._tree.applied if role_of(each[1]) is Role.DATA)
        return grouped((name, each) for each in data for name in _names(each[1]))

    @cached_property
    def _appliers(self) -> dict[str, list[Applier]]:
        return grouped((name, each) for each in self._tree.appliers if each.by for name in _strings(each.by))

    @cached_property
    def _mentioned_at_all(self) -> set[str]:
        return {name for _, item in self._tree.applied for name in _strings(item)}

    @cached_property
    def _unfilled(self) -> list[tuple[Applied, str]]:
        unowned = (each for each in self._tree.applied if not each[0].by_flux)
        texts = ((each, repr(each[1].root.plain())) for each in unowned if role_of(each[1]) is not Role.APPLICATION)
        return [(each, text) for each, text in texts if "${" in text]

    @cached_property
    def _has_foreign_manifests(self) -> bool:
        """A chart takes its input from its values. Manifests from elsewhere may name any object."""
        tree = self._tree
        is_remote = any(build.remote for applier in tree.appliers for build in applier.builds)
        return is_remote or any(not each.is_chart for each in tree.elsewhere) or brings_appliers(tree)


def _is_workload(item: Object) -> bool:
    return (item.group in ("apps", "batch") or item.kind == "Pod") and role_of(item) is Role.APPLICATION


def _are_neighbours(one: Applied, other: Applied) -> bool:
    return same_namespace(one[0].key(one[1])[2], other[0].key(other[1])[2])


def _strings(item: Object) -> set[str]:
    """Return the strings by which an object may name another one."""
    return {
        value for path, value in leaves(item.root) if isinstance(value, str) and path[0] not in ("metadata", "kind")
    }


def _names(item: Object) -> set[str]:
    """Return the object's name, those that it had before kustomize renamed it, and that of the Secret that it makes."""
    made = item.root.text("spec", "target", "name"), item.root.text("spec", "template", "metadata", "name")
    return {item.name, item.name.removesuffix(HASHED), *made, *(name for _, name in item.names)} - {""}


def _changed_keys(difference: Difference) -> set[str] | None:
    """Return the keys whose values differ, or None if any may. SOPS keeps the ciphertext of an unchanged value."""
    if difference.blind or difference.item.kind not in ("ConfigMap", "Secret"):
        return None
    if not (difference.now and difference.was):
        return {key for field in _DATA for key in difference.item.root.entries(field)} or None
    return {
        str(path[1]) for path in edits(*(each.root for each in difference.versions)) if path[0] in _DATA and path[1:]
    }


def _are_health_checks(keys: set[str] | None) -> bool:
    return keys is not None and all(key.startswith("resource.customizations.health.") for key in keys)


def _uses(text: str, keys: set[str] | None) -> bool:
    return any(keys is None or name in keys for name in re.findall(r"\$\{#?(\w+)", text))


def _refers(applier: Applier, source: Object) -> bool:
    assert applier.by
    paths = ("sourceRef",), ("chartRef",), ("chart", "spec", "sourceRef")
    references = filter(None, (applier.by.root.at("spec", *path) for path in paths))
    return any((each.text("kind"), each.text("name")) == (source.kind, source.name) for each in references)


def _is_rendered_with(found: Object | None, item: Object) -> bool:
    if found is None or found.kind != item.kind or item.kind != "ConfigMap":
        return False
    return is_same(*(each.root.at("data") or Node(None, each.root.place) for each in (found, item)))


def _depends(difference: Difference, applied: Applied, consumer: Applied) -> bool:
    item, role = applied[1], role_of(consumer[1])
    if role is Role.MACHINE:
        is_generated = item.name.endswith(HASHED)  # its name follows its content, and kustomize may rewrite references
        is_for_new_machines = difference.now is not None and item.name in secrets_of(consumer[1])
        is_reference = item.name not in _of_other_kinds(consumer[1])
        return is_generated or (difference.was is not None and is_reference and not is_for_new_machines)
    if role is Role.DATA:
        return item.kind.endswith("Store")
    return role is not Role.SOURCE  # credentials do not change what a source has


def _of_other_kinds(item: Object) -> set[str]:
    """Return the strings that an object has only as a label, or as the name of its cluster or of another kind."""
    known, unknown = set[str](), set[str]()
    for path, value in leaves(item.root):
        if isinstance(value, str) and path[0] != "metadata":
            kind = item.root.text(*path[:-1], "kind") if len(path) > 1 else ""
            is_known = kind not in ("", "ConfigMap", "Secret") or not _NAMING_OTHERS.isdisjoint(path)
            (known if is_known else unknown).add(value)
    return known - unknown


def _cause(difference: Difference) -> str:
    return f"{difference.item} {'may have changed' if difference.blind else difference.verb}".replace(HASHED, "")


def _unseen(difference: Difference, consumer: Applied) -> Difference:
    name = str(difference.item).replace(HASHED, "")
    text = f"{difference.verb}, and plan does not evaluate what that does to its users"
    blind = difference.blind or Blind(name, difference.item.place(), text, difference.files)
    return Difference(consumer, consumer, difference.files, blind)
