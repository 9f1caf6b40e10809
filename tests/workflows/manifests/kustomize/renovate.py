"""A test model of Renovate's kustomize manager. It is not Renovate itself.

It is based on docs.renovatebot.com/modules/manager/kustomize and the debug message "Pick one, or use `newTag:
tag@digest`". It models which files Renovate reads by default, what it extracts from an `images:` entry, that it skips
an entry with both fields, and that an update replaces exactly the extracted text. Registries and pull requests are not
modelled. In a one-off comparison, Renovate 39.264.1 gave the same version, digest, replaced text and skip.
"""

import re
from dataclasses import dataclass

import yaml

MATCHED = re.compile(r"(^|/)kustomization\.ya?ml$")
"""The pattern of the files that Renovate's kustomize manager reads by default (its managerFilePatterns)."""


@dataclass(frozen=True)
class Dependency:
    name: str
    version: str
    digest: str | None
    replaced: str
    """The text in the file that an update replaces; empty where the entry is skipped."""


def found(path: str, text: str) -> list[Dependency]:
    """Return the images that Renovate would look up in a file, excluding skipped entries."""
    if not MATCHED.search(path):
        return []
    entries = yaml.safe_load(text).get("images", [])
    return [found for entry in entries if (found := _image(entry)) and found.replaced]


def _image(entry: dict[str, str]) -> Dependency | None:
    name, tag, digest = entry.get("newName", entry["name"]), entry.get("newTag"), entry.get("digest")
    if tag and digest:
        return Dependency(name, tag, digest, "")  # skipReason: invalid-dependency-specification
    if tag is None:
        return None
    version, _, pinned = tag.partition("@")
    return Dependency(name, version, pinned or None, tag)


def bumped(text: str, dependency: Dependency, version: str, digest: str | None) -> str:
    """Return the file's text after an update, which replaces only the extracted text."""
    assert text.count(dependency.replaced) == 1, "Renovate would have to guess which one"
    return text.replace(dependency.replaced, version + (f"@{digest}" if digest else ""))
