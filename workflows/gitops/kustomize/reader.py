"""Read and validate the files that a kustomization refers to.

`verify` builds kustomizations without kustomize, so it must also reject the files that kustomize would reject. The
methods share three arguments: the kustomization's `folder`, the `entry` in it that names a file or holds a patch, and
the `build` in progress.

A bad entry raises nothing. Its problem is added to `build`, so that one pass finds all problems. An *error* is
something on which kustomize would fail, such as a missing patch. Something *unsupported*, such as a URL, may be valid
but cannot be followed offline.
"""

import json
import os
import re

from guards.shared.located import SourceLocation, YamlNode
from workflows.gitops.findings import Severity
from workflows.gitops.kustomize.build import Build
from workflows.gitops.kustomize.transforms import stringify_metadata
from workflows.gitops.objects import Object
from workflows.gitops.repository.documents import DocumentCache

_REMOTE_PREFIXES = ("github.com", "git@", "gitlab.com", "bitbucket.org", "ssh.")
_MANIFEST_SUFFIXES = (".yaml", ".yml", ".json")
_SEPARATOR_WITH_CONTENT = re.compile(r"^---[ \t]+[^#\s]", re.MULTILINE)


class KustomizationReader:
    """A reader of the files that a kustomization refers to.

    If `restricted` is true, the files must be in or below the kustomization's folder, as kustomize requires by default.
    """

    def __init__(self, sources: DocumentCache, *, restricted: bool) -> None:
        self.document_cache = sources
        self._restricted = restricted

    def resolve_path(self, folder: str, entry: YamlNode, build: Build) -> str | None:
        """Return the local path that an entry names. If it is empty or remote, record a problem and return None."""
        text = str(entry.value or "")
        if not text:
            build.add_error(entry.place, "an entry is empty, expected a path")
            return None
        if is_remote(text):
            build.has_remote_source = True
            build.add_unsupported_feature(
                entry.place, f"{text} is not on this disk; its objects are not verified", Severity.WARNING
            )
            return None
        if text.startswith("/"):
            return text
        return os.path.normpath(f"{folder}/{text}")

    def read_resource(self, folder: str, path: str, entry: YamlNode, build: Build) -> list[Object] | None:
        """Return the objects in a resource file: an empty list if it may not be loaded, and None if it is missing."""
        if path.endswith(_MANIFEST_SUFFIXES) and not self.check_load_allowed(folder, path, entry, build):
            return []
        documents = self.document_cache.read_documents(path)
        if documents is None:
            return None

        self._record_input(path, entry, build)
        _check_resources(documents, entry, build)

        text = self.document_cache.read_text(path) or ""
        if text.startswith("%"):
            build.add_error(SourceLocation(path, 1), "begins with a directive of YAML, which kustomize does not take")
        if separator := _SEPARATOR_WITH_CONTENT.search(text):
            line = text[: separator.start()].count("\n") + 1
            build.add_error(SourceLocation(path, line), "`---` is not alone on its line")
        resources = self.document_cache.read_objects(path)
        return [Object(stringify_metadata(resource.root, "annotations")) for resource in resources]

    def check_load_allowed(self, folder: str, path: str, entry: YamlNode, build: Build) -> bool:
        """Return whether kustomize may load the file, and record a build error if not.

        Unless its load restrictions are off, kustomize loads only files in or below the kustomization's folder.
        """
        if self._restricted and not folder_contains(os.path.realpath(folder), os.path.realpath(path)):
            build.add_error(
                entry.place, f"{path} is not in or below {folder}, as kustomize wants files (folders may be)"
            )
            return False
        return True

    def require_file(self, folder: str, file: str, entry: YamlNode, build: Build) -> None:
        """Record a file as an input of the build, or record why it cannot be loaded."""
        path = os.path.normpath(f"{folder}/{file}")
        if _report_if_url(file, entry, build, Severity.WARNING):
            return
        if not self.check_load_allowed(folder, path, entry, build):
            return
        if self.document_cache.read_text(path) is None:
            build.add_error(entry.place, f"{file} does not exist")
        else:
            build.file_paths.add(path)

    def read_text(self, folder: str, file: str) -> str:
        return self.document_cache.read_text(os.path.normpath(f"{folder}/{file}")) or ""

    def _record_input(self, path: str, entry: YamlNode, build: Build) -> None:
        """Record a file as an input of the build, and turn its parse warnings into build errors."""
        build.file_paths.add(path)
        for problem in self.document_cache.findings_by_path.get(path, []):
            # A parse error at a placeholder is only a warning, since the file may be a template. kustomize fails on it.
            if problem.severity is Severity.WARNING:
                build.add_error(entry.place, f"{entry.value} {problem.description}")

    def read_patch(self, folder: str, entry: YamlNode, build: Build) -> list[YamlNode]:
        """Return the documents of a patch entry, inline or from its file. Record an error if the entry is invalid."""
        if _is_bare_patch_entry(entry):
            if is_inline(entry):
                return self._read_inline_patch(entry, build)
            return self._read_patch_file(folder, entry, path_node=entry, build=build)

        inline = entry.at("patch")
        path = entry.at("path")
        if inline and path:
            build.add_error(entry.place, "a patch has `patch` and `path`, must have one of both")
            return []
        if inline:
            return self._read_inline_patch(inline, build)
        if path:
            return self._read_patch_file(folder, entry, path, build)
        build.add_error(entry.place, "a patch has neither `patch` nor `path`")
        return []

    def _read_inline_patch(self, patch: YamlNode, build: Build) -> list[YamlNode]:
        if isinstance(patch.value, dict | list):
            return [patch]  # the format of older Flux Kustomizations
        _check_json_patch(str(patch.value).lstrip(), patch.place, build)
        return self.document_cache.parse_inline(patch)

    def _read_patch_file(self, folder: str, entry: YamlNode, path_node: YamlNode, build: Build) -> list[YamlNode]:
        path = os.path.normpath(f"{folder}/{path_node.value}")
        # A patch at a URL is not read. That is an error only if it could change an object that `verify` checks.
        severity = Severity.ERROR if build.has_checked_objects else Severity.WARNING
        if _report_if_url(str(path_node.value), path_node, build, severity):
            return []
        if not self.check_load_allowed(folder, path, path_node, build):
            return []

        documents = self.document_cache.read_documents(path)
        if documents is None:
            build.add_error(entry.place, f"patch {path_node.value} does not exist")
            return []

        self._record_input(path, path_node, build)
        _check_json_patch(self.document_cache.read_text(path) or "", SourceLocation(path, 1), build)
        if not documents and _is_bare_patch_entry(entry):
            build.add_error(entry.place, f"patch {path_node.value} is empty")
        return documents


def _is_bare_patch_entry(entry: YamlNode) -> bool:
    """Return whether the entry is itself the patch's text or path, as in `patchesStrategicMerge`."""
    return not entry.entries()


def is_remote(entry: str) -> bool:
    return "://" in entry or "?ref=" in entry or entry.startswith(_REMOTE_PREFIXES)


def _report_if_url(file: str, entry: YamlNode, build: Build, severity: Severity) -> bool:
    """Return whether the file is a URL, and if so record that it was not read. kustomize would download it."""
    if not file.startswith(("http://", "https://")):
        return False
    build.add_unsupported_feature(entry.place, f"{file} is not on this disk, and is not read", severity)
    return True


def is_inline(entry: YamlNode) -> bool:
    """Return whether the entry holds YAML text instead of a path."""
    return entry.is_block or "\n" in str(entry.value)


def _check_json_patch(patch: str, place: SourceLocation, build: Build) -> None:
    """Record a build error if a patch starts with `[` but is not JSON, such as `[{op: add}]`.

    kustomize parses such a patch as JSON. A patch file that starts with an empty line is parsed as YAML.
    """
    if patch.startswith("["):
        try:
            json.loads(patch)
        except ValueError, RecursionError:
            build.add_error(place, "the patch begins with `[` and is not JSON; write each operation behind a `- `")


def folder_contains(folder: str, path: str) -> bool:
    if folder == "." and not path.startswith(("..", "/")):
        return True
    folder_with_slash = os.path.join(folder, "")
    return path == folder or path.startswith(folder_with_slash)


def _check_resources(documents: list[YamlNode], entry: YamlNode, build: Build) -> None:
    """Record a build error for each resource document that is not an object with a kind and a name."""
    for document in documents:
        for resource in _unpack_list(document):
            reason = _why_invalid(resource)
            if reason and resource.value:
                build.add_error(
                    resource.place, f"{reason}, and is in `resources` at {entry.place.path}:{entry.place.line}"
                )


def _unpack_list(document: YamlNode) -> list[YamlNode]:
    """Return the items of a List, or else the document itself."""
    items, _ = document.find_nearest("items")
    if document.text("kind").endswith("List") and isinstance(items.value, list):
        return document.items("items")
    return [document]


def _why_invalid(document: YamlNode) -> str | None:
    if not isinstance(document.value, dict):
        return "is not an object"
    if not document.text("kind"):
        return "has no kind"
    if not document.text("metadata", "name") and not document.text("kind").endswith("List"):
        return "has no metadata.name"
    return None
