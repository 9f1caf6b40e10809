"""Read an Argo CD source that is a folder of plain files, which Argo CD calls a directory source.

For example, `directory: {recurse: true, exclude: 'test/*'}` applies every manifest in or below the source's folder,
except those in `test`. `build_directory` reads the selected files, once for all Applications that select the same. It
then reports Jsonnet, which `verify` does not evaluate, and the files on which Argo CD would fail.
"""

import os
import re
from collections.abc import Iterator
from dataclasses import replace
from fnmatch import fnmatchcase
from itertools import product
from math import prod
from typing import NamedTuple

from workflows.manifests.kustomize import FILE_NAMES
from workflows.verify.appliers.argocd_unread import format_verify_command, unsupported_feature_errors
from workflows.verify.appliers.context import RenderContext
from workflows.verify.appliers.model import ExternalSource
from workflows.verify.files import paths_below
from workflows.verify.findings import Severity, VerifyFinding, make_error
from workflows.verify.kustomize.build import Build
from workflows.verify.kustomize.generators import add_unique_objects
from workflows.verify.kustomize.transforms import Identity
from workflows.verify.objects import Object
from workflows.yamls.located import YamlNode
from workflows.yamls.reading import YamlLimitExceeded

SKIP_FILE_MARKER = "+argocd:skip-file-rendering"
"""The comment marker that makes Argo CD skip a file."""
MAX_GLOB_EXPANSIONS = 1_000
"""The maximum number of patterns that the braces in one pattern may expand to."""
BRACED_LIST = re.compile(r"(\{[^{}]*\})")


class _FileSelection(NamedTuple):
    """The settings with which a directory source selects its files."""

    folder: str
    recurse: bool
    include: str
    exclude: str


def build_directory(app: Object, source: YamlNode, folder: str, context: RenderContext) -> Build:
    """Build a directory source from plain files. For a duplicate object, Argo CD applies the last one and warns."""
    selection = _FileSelection(
        folder,
        recurse=source.text("directory", "recurse") == "True",
        include=source.text("directory", "include"),
        exclude=source.text("directory", "exclude"),
    )
    if selection not in context.directory_builds:
        context.directory_builds[selection] = _read_files(selection, context)
    cached = context.directory_builds[selection]
    build = replace(cached, findings=list(cached.findings))  # a copy, as the findings below are for this app only

    if jsonnet := source.at("directory", "jsonnet"):
        build.is_partial = True
        message = f"what the Jsonnet files of {folder} make is not known here"
        build.findings += unsupported_feature_errors(build, app, jsonnet, message)
    for path in _selected_files(selection, context.jsonnet_files):
        context.external_sources.append(ExternalSource(app, f"what {path} makes", source, format_verify_command(app)))

    if not source.at("plugin"):  # a plugin may turn invalid files into valid manifests
        for path in sorted(build.file_paths):
            build.findings += _invalid_manifest_errors(path, context)
    return build


def _invalid_manifest_errors(path: str, context: RenderContext) -> Iterator[VerifyFinding]:
    """Yield errors for a file that looks like a manifest but is invalid.

    Argo CD fails on such a file. That includes a file with template syntax, because Argo CD does not render plain
    files.
    """
    errors = [
        replace(finding, severity=Severity.ERROR) for finding in context.document_cache.findings_by_path.get(path, [])
    ]
    for document in context.document_cache.read_documents(path) or []:
        missing_keys = [key for key in ("apiVersion", "kind") if not document.text(key)]
        if missing_keys and document.at("metadata"):
            message = f"has no {missing_keys[0]}, must have one: Argo CD applies this file"
            errors.append(make_error("build", path, document.place, message))
    # Argo CD ignores invalid files that do not look like manifests. FILE_NAMES are the names of kustomization files.
    if errors and (context.document_cache.is_manifest(path) or os.path.basename(path) in FILE_NAMES):
        yield from errors


def _selected_files(selection: _FileSelection, paths: list[str]) -> Iterator[str]:
    """Yield the paths that a directory source selects with its folder, `recurse`, `include` and `exclude`."""
    folder, recurse, include, exclude = selection
    for path in paths_below(folder, paths):
        relative_path = os.path.relpath(path, folder)
        if "/" in relative_path and not recurse:
            continue
        if _matches_glob(include or "*", relative_path) and not _matches_glob(exclude, relative_path):
            yield path


def _read_files(selection: _FileSelection, context: RenderContext) -> Build:
    """Read the objects of a directory source, and report those that are defined twice."""
    folder = selection.folder
    paths = set()
    objects = []
    for path in _selected_files(selection, context.list_manifest_paths(folder)):
        if SKIP_FILE_MARKER not in str(context.document_cache.read_text(path)):
            paths.add(path)
            objects += context.document_cache.read_objects(path)

    by_identity: dict[Identity, Object] = {}
    findings = []
    for duplicate, message in add_unique_objects(by_identity, objects):
        findings.append(make_error("twice", duplicate, duplicate.root.place, f"is in {folder} twice: {message}"))
    return Build(folder, list(by_identity.values()), findings=findings, file_paths=paths)


def _matches_glob(pattern: str, path: str) -> bool:
    """Return whether the path matches an Argo CD glob, in which `*` also matches `/` and `{a,b}` matches either."""
    # "*.{yaml,yml}" gives [["*."], ["yaml", "yml"], [""]].
    alternatives_by_part = []
    for part in BRACED_LIST.split(pattern):
        alternatives = part[1:-1].split(",") if part.startswith("{") else [part]
        alternatives_by_part.append(alternatives)

    if prod(map(len, alternatives_by_part)) > MAX_GLOB_EXPANSIONS:
        raise YamlLimitExceeded(f"{MAX_GLOB_EXPANSIONS:,} choices in one pattern")
    return any(fnmatchcase(path, "".join(choice)) for choice in product(*alternatives_by_part))
