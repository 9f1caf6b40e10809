"""Parse and cache the YAML and JSON files of the repository being verified. A parse error becomes a finding."""

import os
import re
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

from guards.shared.located import SourceLocation, YamlNode
from guards.shared.yaml_reading import MAX_YAML_DEPTH, InvalidYaml, ValueQuota, parse_documents
from workflows.gitops.findings import Severity, VerifyFinding, make_error
from workflows.gitops.objects import FLUX_KUSTOMIZE_GROUP, Object, objects_in
from workflows.gitops.repository import kustomization_form
from workflows.gitops.repository.files import JSON_SUFFIX, JSONNET_SUFFIX, FileReader, UnreadableFile
from workflows.manifests.kustomize import FILE_NAMES

_MANIFEST_KEYS = ("apiVersion", "kind", "metadata")
_TEMPLATE_PLACEHOLDER = re.compile(r"\{\{|\{%|\$\{|@\w+@")
"""Matches a template placeholder of Jinja, Go, clusterctl or make, which is replaced before the file is applied."""


class ParseFailure(NamedTuple):
    place: SourceLocation
    message: str
    severity: Severity = Severity.ERROR


class DocumentCache:
    """A cache of parsed YAML documents by file, with the findings from reading them."""

    def __init__(
        self,
        files: FileReader,
        known: DocumentCache | None = None,
        is_same: Callable[[str], bool] = lambda path: False,
    ) -> None:
        # When two commits are compared, most files are identical. A file for which `is_same` returns True is not
        # parsed again, but taken from `known`, the cache of the other commit.
        self.file_reader = files
        self.findings_by_path: dict[str, list[VerifyFinding]] = {}  # read and parse errors, by file
        self._other_cache = known
        self._is_same_in_other_cache = is_same
        self._value_quota = ValueQuota()  # limits the number of YAML values in all files together
        self._documents: dict[str, list[YamlNode] | None] = {}
        self._kustomizations: dict[str, YamlNode | None] = {}

    def read_documents(self, path: str) -> list[YamlNode] | None:
        """Return a file's documents, or None if it does not exist. Unreadable parts are reported once and omitted."""
        if path not in self._documents:
            self._documents[path] = self._parse_file(path)
        return self._documents[path]

    def read_objects(self, path: str) -> list[Object]:
        objects = []
        for document in self.read_documents(path) or []:
            objects += objects_in(document)
        return objects

    def read_text(self, path: str) -> str | None:
        """Return the raw text of any file: "" if it is unreadable, None if it does not exist."""
        if self._other_cache is not None and self._is_same_in_other_cache(path):
            return self._other_cache.read_text(path)
        try:
            return self.file_reader.read_text(path)
        except UnreadableFile:
            return ""

    def select_manifest_paths(self, files: list[str]) -> list[str]:
        """Return the files that may contain plain manifests: no Jsonnet, and only JSON that looks like a manifest."""
        manifests = []
        for path in files:
            if path.endswith(JSONNET_SUFFIX):
                continue
            if path.endswith(JSON_SUFFIX) and not self.is_manifest(path):
                continue
            manifests.append(path)
        return manifests

    def is_manifest(self, path: str) -> bool:
        """Return whether a file looks like a manifest. An unreadable one counts, so that it gets reported."""
        if self._other_cache is not None and self._is_same_in_other_cache(path):
            return self._other_cache.is_manifest(path)
        try:
            text = self.file_reader.read_text(path) or ""
        except UnreadableFile:
            return True
        return all(key in text for key in _MANIFEST_KEYS)

    def parse_inline(self, scalar: YamlNode) -> list[YamlNode]:
        """Parse the YAML documents embedded in a scalar, and record any parse error as a finding."""
        documents, failure = self.try_parse_inline(scalar)
        self._record_failure(failure)
        return documents

    def try_parse_inline(self, scalar: YamlNode) -> tuple[list[YamlNode], ParseFailure | None]:
        """Parse the YAML documents embedded in a scalar, and return them with any error for the caller to report."""
        # A block scalar's text starts on the line after its `|`. Any other starts on the scalar's own line.
        line_offset = scalar.place.line if scalar.is_block else scalar.place.line - 1
        return self._parse_text(str(scalar.value), scalar.place.path, line_offset)

    def read_kustomization(self, folder: str) -> YamlNode | None:
        """Return a folder's kustomization with its keys in canonical case, or None."""
        if folder not in self._kustomizations:
            self._kustomizations[folder] = next(iter(self.read_kustomizations(folder).values()), None)
        return self._kustomizations[folder]

    def read_kustomizations(self, folder: str) -> dict[str, YamlNode]:
        """Return the parsed kustomization files of a folder, by path.

        kustomize itself fails if there are several, or if the content is not a mapping.
        """
        by_path = {}
        for name in FILE_NAMES:
            path = os.path.normpath(f"{folder}/{name}")
            documents = self.read_documents(path)
            if documents is None or path in self.findings_by_path:
                continue
            content = documents[0] if documents else YamlNode({}, SourceLocation(path, 1))
            # A Flux Kustomization may have the same file name, but is an ordinary manifest.
            if not content.text("apiVersion").startswith(FLUX_KUSTOMIZE_GROUP):
                by_path[path] = kustomization_form.normalize_keys(content)
        return by_path

    def _parse_file(self, path: str) -> list[YamlNode] | None:
        if self._other_cache is not None and self._is_same_in_other_cache(path):
            documents = self._other_cache.read_documents(path)
            if path in self._other_cache.findings_by_path:
                self.findings_by_path[path] = self._other_cache.findings_by_path[path]
            return documents

        try:
            text = self.file_reader.read_text(path)
        except UnreadableFile as error:
            self._record_failure(ParseFailure(SourceLocation(path, 1), f"cannot be read ({error})"))
            return []
        if text is None:
            return None

        if path.endswith(JSON_SUFFIX):
            text = text.replace("\t", " ")  # apart from tabs, JSON is valid YAML
        documents, failure = self._parse_text(text, path, line_offset=0)
        self._record_failure(failure)
        return documents

    def _parse_text(self, text: str, path: str, line_offset: int) -> tuple[list[YamlNode], ParseFailure | None]:
        """Return the documents up to the first error, and that error.

        `line_offset` is the number of lines that precede the text in its file.
        """
        documents: list[YamlNode] = []
        try:
            # The parser is lazy, so `extend` keeps the documents that it yields before it raises.
            documents.extend(parse_documents(text, path, line_offset, self._value_quota))
        except InvalidYaml as error:
            line_index = error.place.line - line_offset - 1
            failing_line = "".join(text.split("\n")[line_index : line_index + 1])  # empty if past the end
            # A template may become valid YAML once its placeholders are filled.
            is_template = _TEMPLATE_PLACEHOLDER.search(failing_line) is not None
            severity = Severity.WARNING if is_template else Severity.ERROR
            return documents, ParseFailure(error.place, f"is not YAML: {error}", severity)
        except RecursionError:
            message = f"is nested too deeply, at most {MAX_YAML_DEPTH} levels are read"
            return documents, ParseFailure(SourceLocation(path, line_offset + 1), message)
        return documents, None

    def _record_failure(self, failure: ParseFailure | None) -> None:
        if failure:
            place, message, severity = failure
            not_yaml = make_error("not-yaml", place.path, place, f"{message}; nothing after it is verified")
            self.findings_by_path.setdefault(place.path, []).append(replace(not_yaml, severity=severity))
