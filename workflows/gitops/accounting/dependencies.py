"""Find the objects that mention a changed ConfigMap, Secret or Flux source, and decide whether they depend on it.

A custom resource can have a reference in any field, so every string outside `metadata` and `kind` counts as a mention.

A matching name is only a first sign. A MachineDeployment of the cluster `lab` mentions "lab", but does not depend on
a ConfigMap of that name. An object that uses `${VERSION}` is not affected if only another key has changed.
"""

import re
from collections.abc import Callable, Iterator
from functools import cached_property

from guards.shared.located import YamlNode
from workflows.gitops.accounting.builds import find_variable_uses
from workflows.gitops.accounting.fields import diff_leaves, has_same_content, walk_leaves
from workflows.gitops.accounting.kinds import Role, classify_resource
from workflows.gitops.accounting.model import ObjectDiff
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters.references import list_secret_names
from workflows.gitops.edits.values import FieldPath
from workflows.gitops.kustomize.generators import HASH_SUFFIX
from workflows.gitops.objects import Object
from workflows.gitops.tree import AppliedObject, Tree, may_have_unread_appliers

_VARIABLE_NAME = re.compile(r"\$\{#?(\w+)")  # captures the name in `${NAME}`, `${NAME:=default}` or `${#NAME}`
_DATA_FIELDS = ("data", "stringData", "binaryData")
_NON_DATA_REFERENCES = {"metadata", "selector", "clusterName", "serverClassRef", "serverRef", "environmentRef"}
"""The fields of machine objects that name no ConfigMap or Secret."""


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


def find_entries_by_names[T](index: dict[str, list[T]], names: set[str]) -> Iterator[T]:
    """Yield the entries of all these names, in a stable order."""
    for name in sorted(names):
        yield from index.get(name, ())


def mentioned_names(resource: Object) -> set[str]:
    """Return the strings by which an object may name another one."""
    names = set()
    for path, value in walk_leaves(resource.root):
        if isinstance(value, str) and path[0] not in ("metadata", "kind"):
            names.add(value)
    return names


def name_and_aliases(resource: Object) -> set[str]:
    """Return the object's name, those that it had before kustomize renamed it, and that of the Secret that it makes."""
    names = {resource.name, resource.name.removesuffix(HASH_SUFFIX)}
    names.update(name for _, name in resource.former_names)
    names.add(resource.root.text("spec", "target", "name"))  # of an ExternalSecret
    names.add(resource.root.text("spec", "template", "metadata", "name"))  # of a SealedSecret
    names.discard("")  # the text of a field that the object lacks
    return names


def find_variable_users(applier: Applier, changed_keys: set[str] | None, *, is_substituted: bool) -> list[Object]:
    """Return the objects in which the variables may change something that the build does not show.

    `changed_keys` are the changed variables, or None if any may have changed.
    `is_substituted` says whether the build has filled in their values.
    """
    if not is_substituted:
        uses = find_variable_uses(applier)
        return [consumer for consumer, fields in uses if uses_variables(str(fields), changed_keys)]
    if not changed_keys:
        return []
    # The build already shows the new values. That leaves the variables that it did not substitute, such as in a key.
    return [consumer for consumer in applier.objects if uses_variables(repr(consumer.root.to_python()), changed_keys)]


def changed_data_keys(difference: ObjectDiff) -> set[str] | None:
    """Return the keys whose values differ, or None if any may. SOPS keeps the ciphertext of an unchanged value."""
    if difference.blind_spot or difference.latest_object.kind not in ("ConfigMap", "Secret"):
        return None
    changed_keys: set[str] = set()
    if difference.is_edit:
        new, old = difference.object_versions
        for path in diff_leaves(new.root, old.root):
            if path[0] in _DATA_FIELDS and len(path) > 1:  # as in ("data", "VERSION")
                changed_keys.add(str(path[1]))
        return changed_keys

    # The object is added or removed, so all its keys count.
    for field in _DATA_FIELDS:
        changed_keys.update(difference.latest_object.root.entries(field))
    return changed_keys or None  # a controller may add any key to an empty ConfigMap or Secret


def uses_variables(text: str, changed_keys: set[str] | None) -> bool:
    """Return whether the text has a `${NAME}` variable for a changed key. With None, any variable counts."""
    names = _VARIABLE_NAME.findall(text)
    if changed_keys is None:
        return bool(names)
    return any(name in changed_keys for name in names)


def refers_to_source(applier: Applier, source: Object) -> bool:
    """Return whether a Flux Kustomization or HelmRelease fetches its content from this source."""
    assert applier.manifest
    for path in (("sourceRef",), ("chartRef",), ("chart", "spec", "sourceRef")):
        reference = applier.manifest.root.at("spec", *path)
        if reference and reference.text("kind") == source.kind and reference.text("name") == source.name:
            return True
    return False


def is_rendered_with(source: Object | None, changed_object: Object) -> bool:
    """Return whether `source`, from which the build took its values, is a ConfigMap with the changed object's data."""
    if source is None or source.kind != changed_object.kind:
        return False
    if source.kind != "ConfigMap":  # a build reads no Secret
        return False
    absent = YamlNode(None, changed_object.root.place)
    return has_same_content(source.root.at("data") or absent, changed_object.root.at("data") or absent)


def affects_consumer(difference: ObjectDiff, changed: AppliedObject, consumer: AppliedObject) -> bool:
    """Return whether the change affects `consumer`, an object that mentions the changed object's name."""
    _, changed_object = changed
    _, consumer_object = consumer
    role = classify_resource(consumer_object)
    if role is Role.DATA:  # an ExternalSecret depends on its SecretStore or ClusterSecretStore
        return changed_object.kind.endswith("Store")
    if role is Role.SOURCE:  # new credentials do not change the content of a Flux source
        return False
    if role is Role.MACHINE:
        return _affects_machine_object(difference, changed_object, consumer_object)
    return True


def _affects_machine_object(difference: ObjectDiff, changed_object: Object, consumer_object: Object) -> bool:
    """Return whether the change affects a Cluster API object or a host that mentions the changed object."""
    # A generated name changes with the content, and kustomize may then rewrite the consumer's reference to it.
    if changed_object.name.endswith(HASH_SUFFIX):
        return True
    if difference.before is None:  # the object is new, so no existing machine has used it
        return False
    # An edited bootstrap Secret reaches only the machines that are created later.
    if difference.after and changed_object.name in list_secret_names(consumer_object):
        return False
    return not _is_coincidental_mention(consumer_object, changed_object.name)


def _is_coincidental_mention(consumer: Object, name: str) -> bool:
    """Return whether the object has this name only as a label, or as the name of its cluster or of another kind."""
    paths = [path for path, value in walk_leaves(consumer.root) if value == name and path[0] != "metadata"]
    return bool(paths) and not any(_may_refer_to_data(consumer, path) for path in paths)


def _may_refer_to_data(consumer: Object, path: FieldPath) -> bool:
    """Return whether the field at this path may hold the name of a ConfigMap or a Secret."""
    if any(key in _NON_DATA_REFERENCES for key in path):
        return False
    parent_path = path[:-1]
    if not parent_path:  # the `kind` beside a top-level field is the object's own
        return True
    referenced_kind = consumer.root.text(*parent_path, "kind")
    return not referenced_kind or referenced_kind in ("ConfigMap", "Secret")
