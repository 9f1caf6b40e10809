"""Find the kustomization keys whose effect is extended by a `configurations` file."""

import os

from workflows.verify.kustomize.build import Build
from workflows.verify.sources import DocumentCache
from workflows.yamls.located import YamlNode

KEY_BY_CONFIG_SECTION = {
    "namePrefix": "namePrefix",
    "nameSuffix": "nameSuffix",
    "namespace": "namespace",
    "commonAnnotations": "commonAnnotations",
    "replicas": "replicas",
    "commonLabels": "labels",
    "labels": "labels",
    "templateLabels": "labels",
}
"""Maps each section of a kustomize `configurations` file to the kustomization key that it affects.

For example, a `namePrefix` section makes `namePrefix` change more fields. The sections for images and variable
references are omitted, because they cannot change a machine's fields.
"""
RENAMING_KEYS = ("namePrefix", "nameSuffix")
"""The kustomization keys that rename objects.

If kustomize's `nameReference` is configured, references to those objects are renamed too.
"""


def find_customized_keys(sources: DocumentCache, folder: str, kustomization: YamlNode, build: Build) -> list[str]:
    """Return the kustomization's keys, such as `namePrefix`, whose effect is customized by a `configurations` file.

    Such a file makes the key change additional fields. The `configurations` files of the kustomization's bases count
    too.
    """
    kustomizations = {base: sources.read_kustomization(base) for base in build.kustomize_folders}
    kustomizations[folder] = kustomization

    keys: set[str] = set()
    for base, base_kustomization in kustomizations.items():
        if base_kustomization is None:
            continue
        sections = _configured_sections(sources, base, base_kustomization)
        keys.update(KEY_BY_CONFIG_SECTION[section] for section in sections if section in KEY_BY_CONFIG_SECTION)
        if "nameReference" in sections or base_kustomization.items("crds"):  # `crds` can declare references too
            keys.update(RENAMING_KEYS)

    if "labels" in keys:
        keys.add("commonLabels")
    return [key for key in sorted(keys) if kustomization.at(key)]


def _configured_sections(sources: DocumentCache, folder: str, kustomization: YamlNode) -> set[str]:
    sections: set[str] = set()
    for entry in kustomization.items("configurations"):
        for document in sources.read_documents(os.path.normpath(f"{folder}/{entry.value}")) or []:
            sections.update(document.entries())
    return sections
