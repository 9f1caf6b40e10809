"""Index the objects of one commit by the names that they mention.

To follow a change of the ConfigMap `versions`, `plan` must find everything that refers to that ConfigMap. A custom
resource can have a reference in any field, so every string outside `metadata` and `kind` counts as a mention. An
applier is an Argo CD Application, a Flux object or a folder that applies manifests.
"""

from collections.abc import Callable, Iterator
from functools import cached_property
from typing import TypeVar

from workflows.plan.accounting.fields import walk_leaves
from workflows.plan.accounting.kinds import Role, classify_resource
from workflows.verify.appliers.model import Applier
from workflows.verify.kustomize.generators import HASH_SUFFIX
from workflows.verify.objects import Object
from workflows.verify.tree import AppliedObject, Tree, may_have_unread_appliers

T = TypeVar("T")


class MentionIndex:
    """Lookup tables for the objects and appliers of one commit. Each table is built on first use."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree

    @cached_property
    def objects_by_mention(self) -> dict[str, list[AppliedObject]]:
        """The objects through which a change could reach a machine, by each name that they mention."""
        return self._index_objects(_can_propagate_change, mentioned_names)

    @cached_property
    def workloads_by_mention(self) -> dict[str, list[AppliedObject]]:
        """The Deployments, Jobs and other workloads, by each name that they mention."""
        return self._index_objects(is_workload, mentioned_names)

    @cached_property
    def config_objects_by_name(self) -> dict[str, list[AppliedObject]]:
        """The ConfigMaps, the Secrets and the objects that generate Secrets, by each of their own names."""
        return self._index_objects(lambda resource: classify_resource(resource) is Role.DATA, name_and_aliases)

    @cached_property
    def appliers_by_mention(self) -> dict[str, list[Applier]]:
        """The appliers, by each name that their own manifest mentions."""
        index: dict[str, list[Applier]] = {}
        for applier in self._tree.appliers:
            if applier.manifest:
                for name in mentioned_names(applier.manifest):
                    index.setdefault(name, []).append(applier)
        return index

    @cached_property
    def all_mentioned_names(self) -> set[str]:
        """Every name that any applied object mentions."""
        names = set()
        for _, resource in self._tree.applied_objects:
            names |= mentioned_names(resource)
        return names

    @cached_property
    def objects_with_variables(self) -> list[tuple[AppliedObject, str]]:
        """The objects with a `${VARIABLE}` that a Flux Kustomization outside this tree may fill, each with its text.

        Parts of ordinary applications are left out, because they affect no machine.
        """
        unsubstituted = []
        for applier, resource in self._tree.applied_objects:
            if applier.flux_manifest or classify_resource(resource) is Role.APPLICATION:
                continue
            text = repr(resource.root.to_python())
            if "${" in text:
                unsubstituted.append(((applier, resource), text))
        return unsubstituted

    @cached_property
    def has_unrendered_manifests(self) -> bool:
        """Whether the tree applies manifests that were not read, and that may therefore refer to any object.

        A remote chart does not count as such, because it takes its input from its values.
        """
        for applier in self._tree.appliers:
            if any(build.has_remote_source for build in applier.builds):
                return True
        if any(not source.is_chart for source in self._tree.external_sources):
            return True
        return may_have_unread_appliers(self._tree)

    def _index_objects(
        self, is_wanted: Callable[[Object], bool], names_of: Callable[[Object], set[str]]
    ) -> dict[str, list[AppliedObject]]:
        """List each object that passes `is_wanted` under every name that `names_of` returns for it."""
        index: dict[str, list[AppliedObject]] = {}
        for applier, resource in self._tree.applied_objects:
            if is_wanted(resource):
                for name in names_of(resource):
                    index.setdefault(name, []).append((applier, resource))
        return index


def is_workload(resource: Object) -> bool:
    """Return whether the object runs the pods of an application, as a Deployment or a Job does."""
    runs_pods = resource.group in ("apps", "batch") or resource.kind == "Pod"
    return runs_pods and classify_resource(resource) is Role.APPLICATION


def _can_propagate_change(resource: Object) -> bool:
    """Return whether a change of something that the object refers to could affect machines through the object."""
    if resource.kind in ("ConfigMap", "Secret"):  # they refer to nothing
        return False
    # Appliers are in `appliers_by_mention`, but that does not cover ApplicationSets.
    # An ApplicationSet may read a ConfigMap that its Applications do not name.
    if resource.kind == "ApplicationSet":
        return True
    return classify_resource(resource) in (Role.MACHINE, Role.SOURCE, Role.DATA, Role.UNKNOWN)


def find_entries_by_names(index: dict[str, list[T]], names: set[str]) -> Iterator[T]:
    """Yield the entries of all these names, in a stable order."""
    for name in sorted(names):
        yield from index.get(name, ())


def mentioned_names(resource: Object) -> set[str]:
    """Return the strings by which an object may name another one."""
    return {
        value
        for path, value in walk_leaves(resource.root)
        if isinstance(value, str) and path[0] not in ("metadata", "kind")
    }


def name_and_aliases(resource: Object) -> set[str]:
    """Return the object's name, those that it had before kustomize renamed it, and that of the Secret that it makes."""
    names = {resource.name, resource.name.removesuffix(HASH_SUFFIX)}
    names.update(name for _, name in resource.former_names)
    names.add(resource.root.text("spec", "target", "name"))  # of an ExternalSecret
    names.add(resource.root.text("spec", "template", "metadata", "name"))  # of a SealedSecret
    names.discard("")  # the text of a field that the object lacks
    return names
