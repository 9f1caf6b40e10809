"""Account for a change of `rollout.yaml` and of the files that it names, which counts only once it is exported.

The config file is compared as plain YAML, because its earlier version need not load.

Somebody may raise a version in the config file and forget to run `export`. That commit replaces no machine, but the
next export does, perhaps in an unrelated pull request. So each changed setting is compared with its exported manifest.
"""

import os
from collections.abc import Iterator
from dataclasses import replace

from workflows.plan.accounting.fields import has_same_content, walk_leaves
from workflows.plan.accounting.model import Doubt, FileClassification, FileStatus, GitRange
from workflows.plan.accounting.pool_settings import (
    find_unexported_setting,
    resolve_path,
)
from workflows.verify.findings import Severity, VerifyFinding, make_warning
from workflows.verify.generated import CONFIG_FILE, export_command, is_generated
from workflows.verify.rules.config_file import find_load_problems
from workflows.verify.tree import Tree
from workflows.yamls.located import SourceLocation, YamlNode


def classify_config_files(git_range: GitRange) -> Iterator[FileClassification | Doubt | VerifyFinding]:
    """Yield a status for each changed input of `export`, and a doubt or warning if the export is out of date."""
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

    if machine_setting := find_unexported_setting(git_range, config, old_config):
        message = (
            f"{machine_setting} has changed, but the exported manifests have not; "
            "exporting it may replace or delete machines"
        )
        finding = make_warning("unread", path, config.place, message, next=export_command(path))
        yield Doubt(
            subject_name=path,
            location=config.place,
            message=message,
            changed_files=changed_inputs,
            is_always_reported=True,
            finding=finding,
        )
    elif not has_same_content(config, old_config):  # any other setting replaces no machine, so only warn
        is_exported = any(is_generated(git_range.after.document_cache, file) for file in git_range.changed_files)
        if not is_exported:
            message = "has changed, but the exported manifests have not"
            yield make_warning("unread", path, config.place, message, next=export_command(path))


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
            yield resolve_path(config, value)
        elif hook_file.endswith(".py"):
            yield resolve_path(config, hook_file)
