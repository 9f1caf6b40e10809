"""Account for a change of `rollout.yaml` and of the files that it names, which counts only once it is exported.

The config file is compared as plain YAML, because its earlier version need not load.

Somebody may raise a version in the config file and forget to run `export`. That commit replaces no machine, but the
next export does, perhaps in an unrelated pull request. So each changed setting is compared with its exported manifest.

Each side is compared only with its own earlier version, so the two need not have the same format. For example, if a
commit changes a pool's `replicas` in `rollout.yaml` but not in its manifest, the pool's size was not exported.
"""

import os
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from guards.shared.located import SourceLocation, YamlNode
from workflows.gitops.accounting.fields import locate_first_edit, plain_value_at, walk_leaves
from workflows.gitops.accounting.model import Doubt, FileClassification, FileStatus, GitRange
from workflows.gitops.clusters.references import BOOTSTRAP_REF_PATH, list_references
from workflows.gitops.findings import Severity, VerifyFinding, make_warning
from workflows.gitops.objects import Object
from workflows.gitops.repository.config_files import CONFIG_FILE, export_command, is_generated
from workflows.gitops.rules.config_file import find_load_problems, find_unchecked_expressions
from workflows.gitops.rules.exported import are_pools_exported
from workflows.gitops.tree import Tree


def classify_config_files(git_range: GitRange) -> Iterator[FileClassification | Doubt | VerifyFinding]:
    """Yield a status for each changed input of `export`, and a doubt if a change of machines is not exported."""
    documents = *git_range.after.documents, *git_range.before.documents
    config_paths = {document.place.path for document in documents if _is_config(document)}
    for path in sorted(config_paths):
        yield from _classify_config_file(git_range, path)


def _classify_config_file(git_range: GitRange, path: str) -> Iterator[FileClassification | Doubt | VerifyFinding]:
    config = _read_config(git_range.after, path)
    old_config = _read_config(git_range.before, path)
    changed_inputs = git_range.filter_changed_paths([path, *_referenced_files(config), *_referenced_files(old_config)])
    if not changed_inputs:
        return

    if load_problems := find_load_problems(git_range.after, path):
        for file in changed_inputs:
            yield FileClassification(file, FileStatus.UNREAD, "an input of `export`")
        for problem in load_problems:
            yield Doubt(
                subject_name=path,
                location=problem.place,
                message=problem.description,
                changed_files=changed_inputs,
                is_always_reported=True,
                finding=replace(problem, severity=Severity.WARNING),
            )
        return
    # If either version cannot be parsed, the file gets no status here, so the caller reports it as unread.
    if any(path in tree.document_cache.findings_by_path for tree in git_range.trees):
        return

    for file in changed_inputs:
        yield FileClassification(file, FileStatus.UNDERSTOOD, "an input of `export`")
    yield from find_unchecked_expressions(git_range.after, path)

    # A new config file has no earlier version to compare with, and may well describe pools that were exported before.
    is_new_and_exported = not old_config.items("clusters") and are_pools_exported(git_range.after, path)
    if not is_new_and_exported and (unexported := _find_unexported_setting(git_range, config, old_config)):
        change, place = unexported
        message = f"{change}, but the exported manifests have not; exporting it may replace or delete machines"
        finding = make_warning("unread", path, place, message, next=export_command(path))
        yield Doubt(
            subject_name=path,
            location=place,
            message=message,
            changed_files=changed_inputs,
            is_always_reported=True,
            finding=finding,
        )


def _read_config(tree: Tree, path: str) -> YamlNode:
    """Return the parsed config file, or an empty mapping if this commit does not have it."""
    documents = tree.document_cache.read_documents(path)
    return documents[0] if documents else YamlNode({}, SourceLocation(path, 1))


def _is_config(document: YamlNode) -> bool:
    """Return whether a YAML document is a config file of this tool.

    A chart's values can have a `clusters` list too. So a file that is not named `rollout.yaml` counts only if one of
    its clusters has `infrastructure.machines`.
    """
    if document.at("kind"):  # a Kubernetes manifest
        return False
    clusters = document.items("clusters")
    if os.path.basename(document.place.path) == CONFIG_FILE:
        return bool(clusters)
    return any(cluster.at("infrastructure", "machines") for cluster in clusters)


def _referenced_files(config: YamlNode) -> Iterator[str]:
    """Yield the files of its patches and of its Python hooks."""
    for field_path, value in walk_leaves(config):
        if not field_path or not isinstance(value, str):
            continue
        hook_file, _, _function = value.partition(":")  # a hook is written as `hooks.py:drain`
        if field_path[-1] == "file":
            yield _resolve_path(config, value)
        elif hook_file.endswith(".py"):
            yield _resolve_path(config, hook_file)


class _SettingKey(NamedTuple):
    namespace: str
    pool: str
    setting: str  # the name that a message gives the setting, such as "version" or "machine template"


@dataclass(frozen=True, slots=True)
class _ConfiguredSetting:
    """A setting that shapes the machines of a pool."""

    value: object
    source: YamlNode = field(compare=False)  # the keys of the config file from which the value comes


def _find_unexported_setting(
    git_range: GitRange, config: YamlNode, old_config: YamlNode
) -> tuple[str, SourceLocation] | None:
    """Describe the first change of machines that its manifest lacks, and return that with the line of the edit."""
    configured = _configured_settings(git_range.after, config)
    configured_before = _configured_settings(git_range.before, old_config)
    exported = _exported_settings(git_range.after)
    exported_before = _exported_settings(git_range.before)

    for key in configured | configured_before:
        is_setting_changed = configured.get(key) != configured_before.get(key)
        is_manifest_changed = exported.get(key) != exported_before.get(key)
        if is_setting_changed and not is_manifest_changed:
            if key not in configured:
                return f"the pools have changed ({key.pool} is removed)", config.find_nearest("clusters")[0].place
            source = configured[key].source
            if key not in configured_before:
                return f"the pools have changed ({key.pool} is new)", source.place
            place = locate_first_edit(source, configured_before[key].source)
            return f"the {key.setting} of {key.pool} has changed", place
    return None


def _configured_settings(tree: Tree, config: YamlNode) -> dict[_SettingKey, _ConfiguredSetting]:
    """Return the settings of each exported pool according to the config file."""
    settings = {}
    for cluster in config.items("clusters"):
        if not cluster.at("overlay"):  # its pools are not exported
            continue
        namespace = cluster.text("namespace") or "default"
        pools = [cluster.at("controlPlane"), *cluster.items("workers")]
        for pool in filter(None, pools):
            for setting, value in _configured_pool_settings(tree, config, cluster, pool).items():
                settings[_SettingKey(namespace, pool.text("name"), setting)] = value
    return settings


def _configured_pool_settings(
    tree: Tree, config: YamlNode, cluster: YamlNode, pool: YamlNode
) -> dict[str, _ConfiguredSetting]:
    """Return one pool's settings with the defaults filled in, under the same keys as `_exported_pool_settings`."""
    nodes = config.entries("defaults") | pool.entries()
    settings = {key: node.to_python() for key, node in nodes.items()}

    patch_entries = *config.items("defaults", "strategicPatches"), *pool.items("strategicPatches")
    patches = [_comparable_patch(tree, config, entry) for entry in patch_entries]

    def configured(*keys: str, also: object = None, also_from: Iterable[YamlNode | None] = ()) -> _ConfiguredSetting:
        source = {key: nodes[key] for key in keys if key in nodes}
        source |= {str(index): node for index, node in enumerate(also_from) if node}
        return _ConfiguredSetting((*map(settings.get, keys), also), YamlNode(source, pool.place))

    template_kind = "infrastructure", "templates"
    return {
        "cluster": configured(also=cluster.text("name"), also_from=[cluster.at("name")]),
        "version": configured("version"),
        "size": configured("replicas"),
        "machine template": configured(
            "machineTemplate", also=cluster.text(*template_kind), also_from=[cluster.at(*template_kind)]
        ),
        "Talos configuration": configured("talosVersion", "imageFactory", also=patches, also_from=patch_entries),
    }


def _comparable_patch(tree: Tree, config: YamlNode, entry: YamlNode) -> object:
    """Return a value that changes with a patch's content, but not if its file is only renamed."""
    if entry.at("file"):
        text = tree.document_cache.read_text(_resolve_path(config, entry.text("file")))
        if text is not None:
            return text, entry.text("keepBom")  # whether a byte order mark is part of the patch
    return repr(entry.to_python())


def _resolve_path(config: YamlNode, name: str) -> str:
    """Return the path of a file that the config file names relative to its own folder."""
    return os.path.normpath(os.path.join(os.path.dirname(config.place.path), name))


def _exported_settings(tree: Tree) -> dict[_SettingKey, object]:
    """Return the settings of each pool according to the manifests that `export` has generated."""
    settings = {}
    for manifest in tree.raw_objects:
        if manifest.is_pool and is_generated(tree.document_cache, manifest.file_path):
            for setting, value in _exported_pool_settings(manifest).items():
                settings[_SettingKey(manifest.namespace, manifest.name, setting)] = value
    return settings


def _exported_pool_settings(pool: Object) -> dict[str, object]:
    """Return, for each setting, the fields of the pool's manifest that `export` derives from it."""
    clusters = []
    templates = []
    for reference in list_references(pool):
        if reference.kind == "Cluster":
            clusters.append(reference.name)
        elif reference.kind.endswith("MachineTemplate"):
            templates.append(str(reference))

    adapter = pool.control_plane_adapter
    config_path = adapter.config_path if adapter else BOOTSTRAP_REF_PATH
    return {
        "cluster": clusters,
        "version": pool.root.text("spec", "version") or pool.root.text("spec", "template", "spec", "version"),
        "size": pool.root.text("spec", "replicas"),
        "machine template": templates,
        "Talos configuration": plain_value_at(pool.root, *config_path),
    }
