"""The rules about `rollout.yaml`: it loads, keeps its safeguards, names the tree's clusters, and has its gate applied.

Loading reads its patch files, but does not import its hooks.

Most safeguards are on unless the file says `false`, which is the user's choice. Only those that need a declaration,
such as `storage`, end if their key is lost.

A misspelt cluster name or namespace leaves the real cluster without a gate. An *entry*, an item of `clusters`, without
a Cluster is normal, and so is a deployed Cluster without an entry, which is *uncovered*. Only both together suggest a
typo.
"""

import errno
import io
import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from guards.checks.expression import CelMissing
from guards.core.wording.phrases import join_truncated
from guards.kube.access import CLUSTER
from guards.shared.located import SourceLocation, YamlNode
from guards.shared.naming import WORKFLOW_TEMPLATE
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters.pairs import find_cluster_name
from workflows.gitops.findings import Severity, VerifyFinding, edit_command, make_error, make_warning
from workflows.gitops.inputs import may_have_unread_manifests, read_applier_inputs, read_object_inputs
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.repository.config_files import (
    CONFIG_FILE,
    ClusterEntry,
    export_command,
    find_cluster_entries,
    is_generated,
)
from workflows.gitops.repository.files import UnreadableFile
from workflows.gitops.rules.appliers import UNSUPPORTED_APPLIER_KINDS
from workflows.gitops.tree import CLUSTERCTL_VARIABLE, Tree
from workflows.manifests.admission.objects import build_gate_files
from workflows.manifests.metadata import Manifest
from workflows.site.check_levels import UNCHECKED_EXPRESSIONS, has_unchecked_expressions
from workflows.site.config_file import SiteError, error_places, read_document
from workflows.site.model import Site, load
from workflows.site.shorthand import PATCHES_KEY
from workflows.yamls.header import TEMPLATE_PATH

_CONFIG_KEY = re.compile(r"^(clusters|enforce):", re.MULTILINE)
_MANIFEST_KEY = re.compile(r"^kind:", re.MULTILINE)

_SAFEGUARD_KEYS = ("storage", "checks")
_APPROVAL_POINTS = ("afterFirstMachine", "beforeWorkers")


def check_config_loads(tree: Tree) -> Iterator[VerifyFinding]:
    for path in tree.paths:
        if _is_config(tree, path):
            yield from find_load_problems(tree, path) or find_unchecked_expressions(tree, path)


def find_load_problems(tree: Tree, path: str) -> list[VerifyFinding]:
    """Load a config file as `export` does, but from the tree, which may be a commit."""
    if not tree.document_cache.file_reader.exists(path):
        return []
    read_file = partial(_read_file, tree)
    try:
        config = read_document(Path(path), read_file)
        if problems := list(_check_patch_files(tree, config)):
            return problems
        load(path, for_export=True, read_file=read_file)
    except UnreadableFile:
        return []  # the document cache reports it, and `export` may still be able to read it
    except SiteError as error:
        return [_report_load_error(tree, path, error)]
    return []


def find_unchecked_expressions(tree: Tree, path: str) -> list[VerifyFinding]:
    """Warn if the config file may load only because this Python has no CEL to reject its expressions."""
    site = load_config(tree, path)
    if site is None or not has_unchecked_expressions(site):
        return []
    place = SourceLocation(path, 1)
    return [make_warning("unread", "config file", place, UNCHECKED_EXPRESSIONS, next=CelMissing.COMMAND)]


def _report_load_error(tree: Tree, path: str, error: SiteError) -> VerifyFinding:
    places = error_places(error) or (SourceLocation(path, 1),)
    # A mistake in the config file goes before one in a patch file, so that `verify rollout.yaml` shows it.
    place = min(places, key=lambda place: place.path != path)
    for syntax_error in tree.document_cache.findings_by_path.get(place.path, ()):
        if places == (syntax_error.place,):  # reuse that finding, because equal findings are shown once
            return replace(syntax_error, severity=Severity.ERROR)

    reasons = "; ".join(line.strip() for line in str(error).splitlines())
    return make_error("malformed", "config file", place, f"does not load: {reasons}")


def _read_file(tree: Tree, path: Path) -> str:
    text = tree.document_cache.file_reader.read_text(str(path))
    if text is None:
        raise FileNotFoundError(errno.ENOENT, "not a file of this tree")
    return io.StringIO(text, newline=None).read()  # as `export` reads it, because a patch file is exported as text


def load_config(tree: Tree, path: str) -> Site | None:
    """Return the config file's content, or None if it does not load, which `check_config_loads` reports."""
    try:
        return load(path, read_file=partial(_read_file, tree))
    except SiteError, UnreadableFile:
        return None


def _is_config(tree: Tree, path: str) -> bool:
    """Return whether the file is this tool's config file, since other tools use the name `rollout.yaml` too.

    The raw text is searched, because the file may not be valid YAML. An emptied file is known only by its export.
    """
    if os.path.basename(path) != CONFIG_FILE:
        return False
    text = tree.document_cache.read_text(path) or ""
    if _MANIFEST_KEY.search(text) or tree.document_cache.read_objects(path):
        return False
    if _CONFIG_KEY.search(text):
        return True
    return is_generated(tree.document_cache, str(Path(path).parent / TEMPLATE_PATH))


def _check_patch_files(tree: Tree, config: YamlNode) -> Iterator[VerifyFinding]:
    """Yield a finding for each patch file that is missing, unreadable or outside the repository."""
    folder = Path(config.place.path).parent
    for entry in _find_patch_entries(config):
        if not entry.at("file"):
            continue
        path = str(folder / entry.text("file"))
        try:
            is_invalid_path = "\0" in path  # no file name can contain a NUL character
            if is_invalid_path or tree.document_cache.file_reader.read_text(path) is None:
                text = f"the patch {path} is not a file of this tree"
                yield make_error("malformed", "config file", entry.place, text)
        except UnreadableFile as error:
            text = f"is not verified: {path} cannot be read ({error})"
            yield make_warning("unread", "config file", entry.place, text)


def _find_patch_entries(node: YamlNode) -> Iterator[YamlNode]:
    yield from node.items(PATCHES_KEY)
    for child in (*node.entries().values(), *node.items()):
        yield from _find_patch_entries(child)


def check_gate_is_applied(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a finding for each file of a config's gate that has objects which nothing applies."""
    enforced = [entry for entry in find_cluster_entries(tree.documents) if entry.is_enforced]
    entry_by_path = {entry.node.place.path: entry for entry in reversed(enforced)}
    for path, entry in entry_by_path.items():
        site = load_config(tree, path)
        if site is None:
            continue

        # The gate may be applied by hand, unless the tree shows that the WorkflowTemplate is deployed.
        needs_deployment = any(applier.is_deployed for applier, _ in tree.find_by_name(WORKFLOW_TEMPLATE))
        for file_name, manifests in build_gate_files(site).items():
            missing = [manifest for manifest in manifests if not _is_applied(tree, manifest, needs_deployment)]
            if missing:
                yield _report_unapplied_gate(tree, entry, file_name, missing)


def _is_applied(tree: Tree, manifest: Manifest, needs_deployment: bool) -> bool:
    for applier, item in tree.find_by_name(manifest["metadata"]["name"]):
        if _is_same_object(item, manifest) and (applier.is_deployed or not needs_deployment):
            return True
    return False


def _is_same_object(item: Object, manifest: Manifest) -> bool:
    metadata = manifest["metadata"]
    is_same_namespace = may_be_same_namespace(item.namespace, metadata.get("namespace", ""))
    return (item.kind, item.name) == (manifest["kind"], metadata["name"]) and is_same_namespace


def _report_unapplied_gate(tree: Tree, entry: ClusterEntry, file_name: str, missing: list[Manifest]) -> VerifyFinding:
    """Report the objects at the kustomization beside their file, or at the config file if they were never exported."""
    config_path = entry.node.place.path
    names = join_truncated([f"{manifest['kind']} {manifest['metadata']['name']}" for manifest in missing])
    text = f"nothing applies {names}, so the gate that {config_path} asks for is incomplete"

    written = next((item for item in tree.raw_objects if _is_same_object(item, missing[0])), None)
    if written:
        folder = os.path.dirname(written.file_path) or "."
        place = (tree.document_cache.read_kustomization(folder) or written.root).place
        text += "; list this file in a kustomization that is applied"
        return make_error("gate", written.file_path, place, text, next=edit_command(place))

    place = (entry.find_setting("enforce") or entry.node).place
    if _may_be_in_unread_source(tree, missing[0]["metadata"]["name"]):
        text += ", unless it comes from a source that is not read"
        return make_warning("gate", file_name, place, text, next=export_command(config_path))
    return make_error("gate", file_name, place, text, next=export_command(config_path))


def check_dropped_safeguards(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Warn about each cluster that loses a safeguard which it had declared before the change."""
    earlier = {(entry.node.place.path, str(entry)): entry for entry in find_cluster_entries(before.documents)}
    for entry in find_cluster_entries(tree.documents):
        old = earlier.get((entry.node.place.path, str(entry)))
        if old is None:
            continue

        keys = [key for key in _SAFEGUARD_KEYS if old.is_setting_enabled(key) and entry.find_setting(key) is None]
        lost = [*(keys if entry.is_enforced else ()), *_find_lost_waits(entry, old)]
        if lost:
            text = f"has lost {', '.join(lost)} since {since}; restore what you did not mean to turn off"
            yield make_warning("safeguard", f"Cluster {entry}", entry.node.place, text)


def _find_lost_waits(entry: ClusterEntry, old: ClusterEntry) -> Iterator[str]:
    """Yield the lost settings by which a person decides when machines go. One window less only leaves less time."""
    if old.is_setting_enabled("windows") and not entry.is_setting_enabled("windows"):
        yield "windows"
    if old.node.text("trigger") == "False" and entry.node.text("trigger") != "False":
        yield "trigger: false"

    pools, old_pools = _pool_entries(entry), _pool_entries(old)
    for point in _APPROVAL_POINTS:
        for name in {*pools, *old_pools}:
            if _has_approval(old, old_pools.get(name), point) and not _has_approval(entry, pools.get(name), point):
                yield f"approval.{point}"
                break


def _pool_entries(entry: ClusterEntry) -> dict[str, YamlNode | None]:
    """Return the entries of a cluster's pools by name. The empty name stands for the pools that have none."""
    workers = {f"workers/{pool.text('name')}": pool for pool in entry.node.items("workers")}
    return {"": None, "control-plane": entry.node.at("controlPlane"), **workers}


def _has_approval(entry: ClusterEntry, pool: YamlNode | None, point: str) -> bool:
    own = pool.at("approval", point) if pool else None
    return bool(own.value) if own else entry.is_setting_enabled("approval", point)


class _ClusterName(NamedTuple):
    """The namespace and name of a cluster. An empty namespace matches any."""

    namespace: str
    name: str

    def __str__(self) -> str:
        return "/".join(filter(None, self))

    def matches(self, other: _ClusterName) -> bool:
        return self.name == other.name and may_be_same_namespace(self.namespace, other.namespace)

    def is_among(self, others: Iterable[_ClusterName]) -> bool:
        return any(self.matches(other) for other in others)


def check_cluster_names(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a finding for each entry whose cluster the tree lacks, if the tree applies a cluster that has no entry."""
    entries = {_ClusterName(entry.namespace, entry.name): entry.node for entry in find_cluster_entries(tree.documents)}
    if not entries:
        return

    known_clusters = set()
    deployed_clusters = set()
    for cluster, is_deployed in _find_clusters(tree):
        known_clusters.add(cluster)
        if is_deployed:
            deployed_clusters.add(cluster)
    uncovered = [cluster for cluster in sorted(deployed_clusters) if not cluster.is_among(entries)]
    if not uncovered:
        return

    for configured, entry in entries.items():
        if not configured.is_among(known_clusters):
            yield _report_missing_cluster(tree, configured, entry, uncovered)


def _report_missing_cluster(
    tree: Tree, configured: _ClusterName, entry: YamlNode, uncovered: list[_ClusterName]
) -> VerifyFinding:
    is_name_right = any(cluster.name == configured.name for cluster in uncovered)
    key = "namespace" if is_name_right else "name"
    node, _ = entry.find_nearest(key)
    place = node.place
    uncovered_names = join_truncated([str(cluster) for cluster in uncovered])
    text = (
        f"is not in this tree, and no entry names {uncovered_names}, which therefore has no gate; "
        f"correct the {key}, or add an entry"
    )

    # The entry may be right if a variable expands to its name, or if a source that is not read defines its cluster.
    has_variable = any(CLUSTERCTL_VARIABLE in name or "{{" in name for name in map(str, uncovered))
    is_unsure = has_variable or _may_be_in_unread_source(tree, configured.name)
    if is_unsure:
        text += ", unless it comes from a source that is not read"

    command = f"{edit_command(place)} && {export_command(place.path)}"
    make_finding = make_warning if is_unsure else make_error
    return make_finding("cluster-name", f"Cluster {configured}", place, text, next=command)


def _find_clusters(tree: Tree) -> Iterator[tuple[_ClusterName, bool]]:
    """Yield each cluster that has a Cluster or a pool here, and whether it is deployed.

    An exported pool does not count, because it has its cluster's name from the config file.
    """
    for applier, item in tree.applied_objects:
        is_handwritten_pool = item.is_pool and not is_generated(tree.document_cache, item.file_path)
        if item.is_kind(CLUSTER) or is_handwritten_pool:
            name = find_cluster_name(tree, (applier, item))
            if name:
                yield _ClusterName(item.namespace or applier.default_namespace, name), applier.is_deployed


def _may_be_in_unread_source(tree: Tree, cluster_name: str) -> bool:
    """Return whether the cluster may be defined in something that `verify` did not read.

    A chart counts only if its files, values or release mention the cluster's name. They have no known schema, so they
    are searched as text.
    """
    if tree.excluded_paths or any(not source.is_chart for source in tree.external_sources):
        return True

    for broken_file in tree.document_cache.findings_by_path:
        text = tree.document_cache.read_text(broken_file)
        if not text or cluster_name in text:
            return True

    for _, manifest in tree.applied_objects:
        if (manifest.group, manifest.kind) not in UNSUPPORTED_APPLIER_KINDS:
            continue
        if manifest.kind == "GitRepo":  # Fleet applies a repository, which may define anything
            return True
        inputs_text = repr((manifest.name, read_object_inputs(tree, manifest)))
        if cluster_name in inputs_text:
            return True

    return any(_may_create_cluster(tree, applier, cluster_name) for applier in tree.appliers)


def _may_create_cluster(tree: Tree, applier: Applier, cluster_name: str) -> bool:
    """Return whether the part of an Application or Kustomization that was not rendered may define this cluster."""
    has_error = any(problem.severity is Severity.ERROR for problem in applier.findings)
    if has_error or any(build.has_remote_source for build in applier.builds):
        return True
    if not may_have_unread_manifests(applier):
        return False
    if applier.manifest and applier.manifest.name in cluster_name:
        return True
    inputs_text = repr(read_applier_inputs(tree, applier))
    return cluster_name in inputs_text
