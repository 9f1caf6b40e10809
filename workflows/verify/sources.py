"""Parse and cache the YAML and JSON files of the repository being verified. A parse error becomes a finding."""

import os
import re
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

from workflows.manifests.kustomize import FILE_NAMES
from workflows.verify import kustomization_form
from workflows.verify.files import JSON, JSONNET, Files, Unreadable
from workflows.verify.findings import Finding, Level, finding
from workflows.verify.objects import FLUX, Object, objects_in
from workflows.yamls.located import Node, Place
from workflows.yamls.reading import LEVELS, Budget, NotYaml, documents

IsSame = Callable[[str], bool]
OF_A_MANIFEST = ("apiVersion", "kind", "metadata")
"""Keys that every manifest contains."""
TO_FILL_IN = re.compile(r"\{\{|\{%|\$\{|@\w+@")
"""Matches a template placeholder of Jinja, Go, clusterctl or make, which is replaced before the file is applied."""


class Broken(NamedTuple):
    """The location and reason of a read or parse error."""

    place: Place
    text: str
    level: Level = Level.ERROR


class Sources:
    """A cache of parsed YAML documents by file, with the findings from reading them."""

    def __init__(self, files: Files, known: "Sources | None" = None, is_same: IsSame = lambda path: False) -> None:
        """Set up the cache.

        When two commits are compared, most files are identical. A file for which `is_same` returns True is not parsed
        again, but taken from `known`, the cache of the other commit.
        """
        self.files = files
        self.problems: dict[str, list[Finding]] = {}
        """Read and parse errors, by file."""
        self._other_cache = known
        self._is_same = is_same
        self._budget = Budget()
        self._documents: dict[str, list[Node] | None] = {}
        self._kustomizations: dict[str, Node | None] = {}

    def documents(self, path: str) -> list[Node] | None:
        """Return a file's documents, or None if it does not exist. Unreadable parts are reported once and omitted."""
        if path not in self._documents:
            self._documents[path] = self._parse_file(path)
        return self._documents[path]

    def objects(self, path: str) -> list[Object]:
        objects = []
        for document in self.documents(path) or []:
            objects += objects_in(document)
        return objects

    def text(self, path: str) -> str | None:
        """Return the raw text of any file: "" if it is unreadable, None if it does not exist."""
        if self._other_cache is not None and self._is_same(path):
            return self._other_cache.text(path)
        try:
            return self.files.text(path)
        except Unreadable:
            return ""

    def manifests(self, files: list[str]) -> list[str]:
        """Return the files that may contain plain manifests: no Jsonnet, and only JSON that looks like a manifest."""
        data = (path for path in files if not path.endswith(JSONNET))
        return [path for path in data if not path.endswith(JSON) or self.is_manifest(path)]

    def is_manifest(self, path: str) -> bool:
        """Return whether a file looks like a manifest. True if it is unreadable."""
        if self._other_cache is not None and self._is_same(path):
            return self._other_cache.is_manifest(path)
        try:
            text = self.files.text(path) or ""
        except Unreadable:
            return True
        return all(word in text for word in OF_A_MANIFEST)

    def inline(self, scalar: Node) -> list[Node]:
        """Parse the YAML documents embedded in a scalar, and record any parse error as a finding."""
        return self._record_error(*self.try_inline(scalar))

    def try_inline(self, scalar: Node) -> tuple[list[Node], Broken | None]:
        """Parse the YAML documents embedded in a scalar, and return them with any error for the caller to report."""
        # A block scalar's text starts on the line after its `|`. Any other starts on the scalar's own line.
        line_offset = scalar.place.line if scalar.block else scalar.place.line - 1
        return self._parse_text(str(scalar.value), scalar.place.path, line_offset)

    def kustomization(self, folder: str) -> Node | None:
        """Return a folder's kustomization with its keys in canonical case, or None."""
        if folder not in self._kustomizations:
            self._kustomizations[folder] = next(iter(self.kustomizations(folder).values()), None)
        return self._kustomizations[folder]

    def kustomizations(self, folder: str) -> dict[str, Node]:
        """Return the parsed kustomization files of a folder, by file name.

        kustomize itself fails if there are several, or if the content is not a mapping.
        """
        by_path = {}
        for path in (os.path.normpath(f"{folder}/{name}") for name in FILE_NAMES):
            parsed = self.documents(path)
            if parsed is None or path in self.problems:
                continue
            content = parsed[0] if parsed else Node({}, Place(path, 1))
            if not content.text("apiVersion").startswith(FLUX):
                by_path[path] = kustomization_form.normal(content)
        return by_path

    def _parse_file(self, path: str) -> list[Node] | None:
        if self._other_cache is not None and self._is_same(path):
            parsed = self._other_cache.documents(path)
            if path in self._other_cache.problems:
                self.problems[path] = self._other_cache.problems[path]
            return parsed

        try:
            text = self.files.text(path)
        except Unreadable as error:
            return self._record_error([], Broken(Place(path, 1), f"cannot be read ({error})"))
        if text is None:
            return None

        if path.endswith(JSON):
            text = text.replace("\t", " ")  # apart from tabs, JSON is valid YAML
        return self._record_error(*self._parse_text(text, path, line_offset=0))

    def _parse_text(self, text: str, path: str, line_offset: int) -> tuple[list[Node], Broken | None]:
        """Return the documents up to the first error, and that error.

        `line_offset` is the number of lines that precede the text in its file.
        """
        parsed: list[Node] = []
        try:
            parsed.extend(documents(text, path, line_offset, self._budget))
        except NotYaml as error:
            index = error.place.line - line_offset - 1
            is_template = any(map(TO_FILL_IN.search, text.split("\n")[index : index + 1]))
            level = Level.WARNING if is_template else Level.ERROR
            return parsed, Broken(error.place, f"is not YAML: {error}", level)
        except RecursionError:
            return parsed, Broken(
                Place(path, line_offset + 1), f"is nested too deeply, at most {LEVELS} levels are read"
            )
        return parsed, None

    def _record_error(self, parsed: list[Node], failure: Broken | None) -> list[Node]:
        if failure:
            place, text, level = failure
            not_yaml = finding("not-yaml", place.path, place, f"{text}; nothing after it is verified")
            self.problems.setdefault(place.path, []).append(replace(not_yaml, level=level))
        return parsed
