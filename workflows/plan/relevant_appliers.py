"""Find the appliers of a repository that can affect machines.

An *object* is relevant if it belongs to Cluster API or to this tool. An *applier* is relevant in one of three ways:

1. It applies a relevant object, or has a broken or unrendered file that seems to hold one. It is then *direct*.
2. It applies hosts, or a Secret that a relevant object names.
3. It is a *supplier* of a relevant applier: that applier lists it in `dependsOn`, or gets its own manifest or one of
   its inputs from it.

For example, the Kustomization `cluster` applies a control plane, and substitutes the version from a ConfigMap that
`settings` applies. Then `cluster` is direct, and `settings` is its supplier.

Both ends of the git range, `before` and `after`, are searched, because a build that a commit breaks may no longer show
its objects. Appliers are matched between the two by their *label*: the `display_name`, such as
"Application homelab".
"""

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass

from guards.kube.access import CLUSTER, SIDERO_GROUP
from workflows.verify.appliers.model import Applier
from workflows.verify.inputs import find_referenced_objects, may_have_unread_manifests, read_applier_inputs
from workflows.verify.objects import Object
from workflows.verify.rules.appliers import TOOL_NAME
from workflows.verify.rules.references import list_secret_names
from workflows.verify.tree import Tree, folders_above

_ADD_ON_GROUPS = ("addons.", "operator.", "clusterctl.")
"""The API groups of Cluster API that install software and define no machine."""
_CLUSTER_API_MANIFEST = re.compile(rf"apiVersion\W+(?!{'|'.join(_ADD_ON_GROUPS)})[\w.]*{re.escape(CLUSTER.group)}")
"""Matches a line such as `apiVersion: cluster.x-k8s.io/v1beta2`, for any Cluster API group but the add-ons."""
_HOST_GROUPS = (SIDERO_GROUP, "metal3.io", "tinkerbell.org")
"""The API groups of the hosts on which machines run."""


@dataclass(frozen=True, slots=True)
class RelevantAppliers:
    """The labels of the appliers that can affect a Cluster API object, before or after the commits."""

    direct_labels: set[str]
    """The appliers that apply a Cluster API object or a part of the gate."""
    all_labels: set[str]
    """Those appliers, the appliers of hosts and of machines' Secrets, and the suppliers of all of them."""


def find_relevant_appliers(after: Tree, before: Tree, unlisted_files: Collection[str]) -> RelevantAppliers:
    """Find the appliers that can affect machines.

    `unlisted_files` are changed manifests that nothing applies. A broken kustomization above them may be the reason.
    """
    direct = set()
    indirect = _secret_and_unlisted_appliers(after, unlisted_files)
    for tree in (after, before):
        for applier in tree.checked_appliers:
            if _may_apply_relevant_objects(tree, applier):
                direct.add(applier.display_name)
            elif any(is_host_inventory(resource) for resource in applier.objects):
                indirect.add(applier.display_name)

    labels = direct | indirect
    all_labels = _with_suppliers(after, labels) | _with_suppliers(before, labels)
    return RelevantAppliers(direct_labels=direct, all_labels=all_labels)


def _secret_and_unlisted_appliers(after: Tree, unlisted_files: Collection[str]) -> set[str]:
    """Return the labels of the appliers that apply a machine's Secret, or build a folder above an unlisted file."""
    secret_files = _secret_files(after)
    unlisted_secret_files = secret_files - after.used_files
    parent_folders: set[str] = set()
    for path in (*unlisted_files, *unlisted_secret_files):
        parent_folders.update(folders_above(path, after.folder))

    labels = set()
    for applier in after.checked_appliers:
        applies_secret = bool(applier.file_paths & secret_files)
        is_above_unlisted_file = any(build.kustomize_folders & parent_folders for build in applier.builds)
        if applies_secret or is_above_unlisted_file:
            labels.add(applier.display_name)
    return labels


def _secret_files(tree: Tree) -> set[str]:
    """Return the files of the Secrets that a relevant object names."""
    names: set[str] = set()
    for _, resource in tree.checked_objects:
        if is_relevant_object(resource):
            names.update(list_secret_names(resource))
    return {resource.file_path for resource in tree.raw_objects if resource.kind == "Secret" and resource.name in names}


def _may_apply_relevant_objects(tree: Tree, applier: Applier) -> bool:
    """Return whether the applier has a relevant object, or an unrendered or broken file that seems to have one."""
    unparsed_files = tree.document_cache.findings_by_path.keys() & applier.file_paths
    if may_have_unread_manifests(applier):
        _, texts = read_applier_inputs(tree, applier)
        if any(_CLUSTER_API_MANIFEST.search(text or "") for text in texts.values()):
            return True
    if any(is_relevant_object(resource) for resource in applier.objects):
        return True
    return any(may_be_relevant_file(tree, path) for path in unparsed_files)


def is_relevant_object(resource: Object) -> bool:
    """Return whether the object belongs to Cluster API (except for its add-ons) or to this tool."""
    is_cluster_api = resource.group.endswith(CLUSTER.group) and not resource.group.startswith(_ADD_ON_GROUPS)
    return is_cluster_api or TOOL_NAME in resource.name


def is_host_inventory(resource: Object) -> bool:
    return resource.group.endswith(_HOST_GROUPS)


def may_be_relevant_file(tree: Tree, path: str) -> bool:
    """Return whether a file that does not parse may have a Cluster API object. True if it is unreadable."""
    text = tree.document_cache.read_text(path)
    if text is None:  # the file does not exist
        return False
    is_unreadable = not text
    return is_unreadable or bool(_CLUSTER_API_MANIFEST.search(text))


def _with_suppliers(tree: Tree, labels: set[str]) -> set[str]:
    """Return the labels, and those of their direct and indirect suppliers."""
    all_labels = set(labels)
    new_labels = labels
    while new_labels:
        new_labels = set(_suppliers(tree, new_labels)) - all_labels
        all_labels |= new_labels
    return all_labels


def _suppliers(tree: Tree, labels: set[str]) -> Iterator[str]:
    """Yield the labels of the immediate suppliers of these appliers."""
    consumers = [applier for applier in tree.checked_appliers if applier.display_name in labels]
    manifests = [applier.manifest for applier in consumers if applier.manifest]
    input_files = set()
    dependencies = set()
    for manifest in manifests:
        input_files.add(manifest.file_path)
        input_files.update(resource.file_path for resource in find_referenced_objects(tree, manifest))
        for dependency in manifest.root.items("spec", "dependsOn"):
            dependencies.add((manifest.kind, dependency.text("name")))

    for applier in tree.checked_appliers:
        is_dependency = False
        if applier.manifest:
            is_dependency = (applier.manifest.kind, applier.manifest.name) in dependencies
        if is_dependency or applier.file_paths & input_files:
            yield applier.display_name
