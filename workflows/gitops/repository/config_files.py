"""The config files of a tree, and the files that `export` has generated from them.

A config file is read as plain YAML, which also works for an earlier commit and for an invalid file.

A finding normally suggests opening its file in an editor. The next `export` would overwrite an edit of a generated
file, so the user has to edit rollout.yaml and export again.
"""

import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import PurePath

from guards.shared.located import YamlNode
from workflows.gitops.findings import VerifyFinding, edit_command
from workflows.gitops.repository.documents import DocumentCache
from workflows.site.migrations import migrate_header
from workflows.terminal import shell
from workflows.yamls.header import GENERATED_HEADER

CONFIG_FILE = "rollout.yaml"
GATE_FOLDER = "overlay/management/capi-rollout"  # relative to the config file


@dataclass(frozen=True, slots=True)
class ClusterEntry:
    """One item of the `clusters` list in a rollout.yaml."""

    config_document: YamlNode  # the whole document, whose top-level keys are the defaults for every cluster
    node: YamlNode

    @property
    def name(self) -> str:
        return self.node.text("name")

    @property
    def namespace(self) -> str:
        return self.node.text("namespace") or "default"

    @property
    def folder(self) -> str:
        return os.path.dirname(self.config_document.place.path) or "."

    @property
    def is_enforced(self) -> bool:
        """Whether the file asks for a gate. Only the manifests show whether a commit has one."""
        return self.find_setting("enforce") is None or self.is_setting_enabled("enforce")

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"

    def find_setting(self, *path: str) -> YamlNode | None:
        """Return the cluster's value of a key, or else the top-level one."""
        return self.node.at(*path) or self.config_document.at(*path)

    def is_setting_enabled(self, *path: str) -> bool:
        setting = self.find_setting(*path)
        return setting is not None and bool(setting.value)


def find_cluster_entries(documents: Iterable[YamlNode]) -> Iterator[ClusterEntry]:
    """Yield the named clusters of every rollout.yaml.

    A file of that name with a `kind` is a manifest, and is skipped.
    """
    for document in documents:
        if os.path.basename(document.place.path) == CONFIG_FILE and not document.at("kind"):
            for node in document.items("clusters"):
                if node.text("name"):
                    yield ClusterEntry(document, node)


def redirect_to_config_file(findings: Iterable[VerifyFinding], document_cache: DocumentCache) -> list[VerifyFinding]:
    """Return the findings. Those that would open a generated file open the config file and export it instead."""
    is_generated_file = cache(partial(is_generated, document_cache))
    redirected = []
    for finding in findings:
        if finding.next_command == edit_command(finding.place) and is_generated_file(finding.place.path):
            finding = replace(finding, next_command=edit_and_export_command(finding.place.path))
        redirected.append(finding)
    return redirected


def is_generated(document_cache: DocumentCache, path: str) -> bool:
    text = document_cache.read_text(path) or ""
    text = re.sub(r"\A---\r?\n", "", text)  # a formatter may have marked the start of the document
    return migrate_header(text).startswith(GENERATED_HEADER.rstrip())


def edit_and_export_command(path: str) -> str:
    """Return a command that edits and exports the nearest rollout.yaml above the file, or else the one in `.`."""
    parents = PurePath(os.path.abspath(path)).parents
    candidates = (os.path.relpath(folder / CONFIG_FILE) for folder in parents)
    config_file = next(filter(os.path.isfile, candidates), CONFIG_FILE)
    return f"${{EDITOR:-vi}} {shell.quote_path(config_file)} && {export_command(config_file)}"


def export_command(config_file: str) -> str:
    if config_file == CONFIG_FILE:
        return "capi-rollout export"
    return f"capi-rollout export --site {shell.quote_path(config_file)}"
