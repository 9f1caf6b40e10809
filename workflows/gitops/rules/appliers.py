"""Report manifests that are not applied as they are written.

A build may override their namespace, or need a file that git ignores. An object may be sent to the same cluster twice,
or never, because no kustomization lists it. A source that `verify` cannot read is reported too.
"""

import os
from collections.abc import Iterator
from typing import NamedTuple

from guards.core.wording.phrases import join_truncated
from guards.kube.access import CLUSTER
from guards.shared.groups import group_pairs
from guards.shared.located import SourceLocation
from guards.shared.messages.cli_hints import cli_hint
from workflows.gitops.appliers.discovery import is_applier
from workflows.gitops.appliers.model import Applier, ExternalSource
from workflows.gitops.clusters import topology
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.kustomize.transforms import NamespaceOverride
from workflows.gitops.objects import Object, ObjectKey, objects_in
from workflows.gitops.tree import AppliedObject, Tree, folders_above, is_component
from workflows.terminal import shell

UNSUPPORTED_APPLIER_KINDS = frozenset(
    {
        ("helm.cattle.io", "HelmChart"),
        ("fleet.cattle.io", "GitRepo"),
        ("fleet.cattle.io", "Bundle"),
        ("fluxcd.controlplane.io", "ResourceSet"),
    }
)
"""The (group, kind) of the k3s, Fleet and Flux operator resources that deploy manifests which are not read."""
TOOL_NAME = "capi-rollout"
"""The text that occurs in the name of every Kubernetes object that this tool installs, in particular its Roles."""


def check_forced_namespaces(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for each `namespace:` that moves a checked object, or one of this tool, to another namespace."""
    overrides_by_place: dict[SourceLocation, list[NamespaceOverride]] = {}
    for applier in tree.checked_appliers:
        for build in applier.builds:
            for override in build.namespace_overrides:
                if override.manifest.is_checked_kind or TOOL_NAME in override.manifest.name:
                    overrides_by_place.setdefault(override.namespace_node.place, []).append(override)

    for overrides in overrides_by_place.values():
        namespace = overrides[0].namespace_node
        names = dict.fromkeys(str(override.manifest) for override in overrides)
        text = (
            f"`{namespace.value}` is forced on {join_truncated(list(names))}, must not be: permissions and references "
            "would point to another namespace; write metadata.namespace into each object instead"
        )
        yield make_error("namespace", namespace.place.path, namespace.place, text)


def check_cluster_classes(tree: Tree) -> Iterator[VerifyFinding]:
    """Warn about each Cluster whose pools cannot be fully derived from its ClusterClass."""
    for applier, manifest in tree.readable_objects:
        if manifest.is_kind(CLUSTER) and manifest.root.at(*topology.TOPOLOGY_PATH):
            for reason in topology.explain_unverified(tree, applier, manifest):
                text = f"its control plane and MachineDeployments are made from a ClusterClass, and {reason}"
                command = cli_hint("plan", shell.name_or_placeholder(manifest.name, "CLUSTER"))
                yield make_warning("unread", manifest, manifest.place(*topology.TOPOLOGY_PATH), text, next=command)


def check_external_sources(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield warnings about manifests that Argo CD or Flux applies from outside this repository.

    To avoid hundreds of warnings, they are grouped by kind: for example, one warning covers all HelmReleases.
    """
    unread_sources = list(tree.external_sources)
    for manifest in tree.raw_objects:
        if (manifest.group, manifest.kind) in UNSUPPORTED_APPLIER_KINDS:
            unread_sources.append(ExternalSource(referrer=manifest, description="what it makes", node=manifest.root))

    sources_by_kind = group_pairs((source.referrer.kind, source) for source in unread_sources)
    for kind, sources in sources_by_kind.items():
        first_source = sources[0]
        examples = join_truncated([f"{source.referrer.name}: {source.description}" for source in sources])
        text = f"{kind} applies what is not in this tree ({examples}), and verify does not read it"
        yield make_warning(
            "unread", first_source.referrer, first_source.node.place, text, next=first_source.next_command
        )


def check_git_ignored_files(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for each build that needs a git-ignored file, because the build would fail in any other clone.

    Two kinds of file may be git-ignored: Helm charts, which are fetched, and the secret inputs of a build that a user
    applies by hand.
    """
    if not tree.is_trackable(tree.folder):
        return  # git ignores the whole folder

    for applier in tree.checked_appliers:
        for build in applier.builds:
            needed_paths = build.file_paths
            if not applier.manifest:
                # A plain folder is applied by hand, so only the files of its objects must be in git.
                needed_paths = {manifest.file_path for manifest in build.objects}
            ignored_paths = sorted(path for path in needed_paths if _is_missing_in_other_clones(tree, path))
            if ignored_paths:
                yield _ignored_files_finding(tree, applier, build.folder, ignored_paths)


def _is_missing_in_other_clones(tree: Tree, path: str) -> bool:
    return not tree.is_trackable(path) and not tree.charts.find_chart_folder(path)


def _ignored_files_finding(tree: Tree, applier: Applier, folder: str, ignored_paths: list[str]) -> VerifyFinding:
    kustomization = tree.document_cache.read_kustomization(folder)
    place = kustomization.place if kustomization else SourceLocation(ignored_paths[0], 1)
    text = f"needs {join_truncated(ignored_paths)}, which git ignores, must be in git: no other clone can build it"
    command = f"git check-ignore -v {shell.quote_path(ignored_paths[0])}"
    return make_error("build", applier.display_name, place, text, next=command)


class _Clash(NamedTuple):
    """An object that two appliers send to the same cluster."""

    first: Applier
    second: Applier
    item: Object


def check_applied_twice(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for objects that are applied twice, because two appliers would overwrite each other forever."""
    clashes_by_pair: dict[tuple[str, str], list[_Clash]] = {}
    for (first_applier, first_copy), (applier, item) in _find_repeats(tree):
        if first_applier is not applier:
            pair = first_applier.identity, applier.identity
            clashes_by_pair.setdefault(pair, []).append(_Clash(first_applier, applier, item))
        elif first_copy is not item and applier.is_plain_folder:
            # Only a plain folder needs this finding. In a kustomization, a duplicate is a build error.
            place = first_copy.root.place
            text = f"is also in {place.path}:{place.line}, must be defined once: the last one applied wins"
            yield make_error("twice", item, item.root.place, text)

    for clashes in clashes_by_pair.values():
        yield _clash_finding(clashes)


def _find_repeats(tree: Tree) -> Iterator[tuple[AppliedObject, AppliedObject]]:
    """Yield (first, repeat) whenever an object is sent to a cluster that already gets it."""
    seen: dict[tuple[str, ObjectKey], AppliedObject] = {}
    for applier, item in tree.checked_objects:
        if not item.is_checked_kind or applier.is_suspended:
            continue
        key = _destination(applier), applier.object_key(item)
        if key in seen:
            yield seen[key], (applier, item)
        else:
            seen[key] = applier, item


def _destination(applier: Applier) -> str:
    """Return a key for the applier's cluster. A folder that nothing refers to may be meant for a cluster of its own."""
    if applier.manifest is None:
        return applier.display_name
    return applier.destination_cluster_id + applier.guessed_app_id


def _clash_finding(clashes: list[_Clash]) -> VerifyFinding:
    first, second, _ = clashes[0]
    assert second.manifest is not None
    names = join_truncated([str(clash.item) for clash in clashes])
    text = f"applies {names}, which {first.display_name} applies too, must be applied by one of them"
    return make_error("twice", second.manifest, second.manifest.root.place, text)


def check_unlisted_manifests(tree: Tree) -> Iterator[VerifyFinding]:
    """Warn about each relevant manifest that lies below a kustomization, but that no kustomization lists."""
    orphan_paths = set()  # the paths of the pools that no Argo CD or Flux object applies
    for applier, item in tree.applied_objects:
        if item.is_pool and not applier.manifest:
            orphan_paths |= {item.file_path, applier.folder}

    for document in tree.documents:
        path = document.place.path
        if not _is_unlisted(tree, path):
            continue

        nearest_folder = next(folder for folder in folders_above(path, tree.folder) if folder in tree.kustomize_folders)
        for item in objects_in(document):
            # An unlisted Application matters too, if it would have applied a pool that nothing else applies.
            is_relevant = item.is_checked_kind or _would_apply_any(item, orphan_paths)
            if is_relevant and not is_component(tree.document_cache, nearest_folder):
                text = f"is in no kustomization, expected in `resources` of {nearest_folder}: it is never applied"
                yield make_warning("unlisted", item, item.root.place, text)


def _is_unlisted(tree: Tree, path: str) -> bool:
    if path in tree.used_files:
        return False
    return tree.is_under_kustomization(path) and os.path.realpath(path) not in tree.used_real_paths


def _would_apply_any(manifest: Object, paths: set[str]) -> bool:
    """Return whether the manifest is an applier whose source folder is part of one of the paths."""
    flux_path = manifest.root.text("spec", "path")
    argo_cd_path = manifest.root.text("spec", "source", "path")
    folder = (flux_path or argo_cd_path).strip("./")
    return is_applier(manifest) and any(f"/{folder}/" in f"/{path}/" for path in paths)
