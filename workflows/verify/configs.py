"""Read the config files of a tree as plain YAML, which also works for an earlier commit and for an invalid file."""

import os
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from workflows.verify.generated import CONFIG_FILE
from workflows.yamls.located import YamlNode


@dataclass(frozen=True, slots=True)
class ClusterEntry:
    """One item of the `clusters` list in a rollout.yaml."""

    config_document: YamlNode
    """The whole document, whose top-level keys are the defaults for every cluster."""
    node: YamlNode

    @property
    def name(self) -> str:
        return self.node.text("name")

    @property
    def namespace(self) -> str:
        return self.node.text("namespace") or "default"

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
            yield from (ClusterEntry(document, node) for node in document.items("clusters") if node.text("name"))
