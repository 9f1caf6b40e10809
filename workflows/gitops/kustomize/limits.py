"""Report kustomize features that `verify` cannot evaluate.

Such a feature is an error if it could change a *checked* object: one of a kind that the rules of `verify` read.
"""

import os

from guards.core.wording.phrases import join_truncated
from guards.shared.located import YamlNode
from workflows.gitops.findings import Severity
from workflows.gitops.kustomize.build import Build
from workflows.gitops.kustomize.merge import KustomizeError
from workflows.gitops.kustomize.selectors import matches_target
from workflows.gitops.objects import Object
from workflows.gitops.repository.documents import DocumentCache

UNSUPPORTED_KEYS = ("vars", "transformers")  # these may change any field of any object
HELM_CHART_KEYS = ("helmCharts", "helmChartInflationGenerator")
"""The kustomization keys that add objects from Helm charts, whose manifests are not in the repository's files."""

_KEY_BY_CONFIG_SECTION = {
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
_RENAMING_KEYS = ("namePrefix", "nameSuffix")
"""The keys that rename objects. If kustomize's `nameReference` is configured, references are renamed too."""


def report_unsupported_features(sources: DocumentCache, folder: str, kustomization: YamlNode, build: Build) -> None:
    """Add a finding to `build` for each feature in use that `verify` cannot evaluate and that may affect objects."""
    checked = [item for item in build.objects if item.is_checked_kind]
    _report_replacements(sources, folder, kustomization, build, checked)
    _report_unsupported_keys(kustomization, build, checked)
    _report_charts(kustomization, build)
    if checked:
        _report_custom_fields(sources, folder, kustomization, build, checked)


def _report_replacements(
    sources: DocumentCache, folder: str, kustomization: YamlNode, build: Build, checked: list[Object]
) -> None:
    targets = []
    for entry in kustomization.items("replacements"):
        targets += _replacement_targets(sources, folder, entry)

    replaced = [str(item) for item in checked if _is_any_target(targets, item)]
    if replaced:
        place = kustomization.value["replacements"].place
        message = f"replacements may change {join_truncated(replaced)}: their values are not known here"
        build.add_unsupported_feature(place, message)


def _report_unsupported_keys(kustomization: YamlNode, build: Build, checked: list[Object]) -> None:
    for key in UNSUPPORTED_KEYS:
        node = kustomization.at(key)
        if checked and node and node.value:
            names = join_truncated(list(map(str, checked)))
            build.add_unsupported_feature(node.place, f"{key} may change {names}: their values are not known here")


def _report_charts(kustomization: YamlNode, build: Build) -> None:
    for key in HELM_CHART_KEYS:
        node = kustomization.at(key)
        if node and node.value:  # only a warning, because a chart changes none of the other objects
            build.add_unsupported_feature(node.place, f"{key}: what the charts hold is not verified", Severity.WARNING)


def _report_custom_fields(
    sources: DocumentCache, folder: str, kustomization: YamlNode, build: Build, checked: list[Object]
) -> None:
    """Report the settings that make a known feature write other fields than usual."""
    names = join_truncated(list(map(str, checked)))
    for key in find_customized_keys(sources, folder, kustomization, build):
        build.add_unsupported_feature(
            kustomization.value[key].place, f"with `configurations`, {key} may change any field of {names}"
        )
    for entry in kustomization.items("labels"):
        if fields := entry.at("fields"):
            build.add_unsupported_feature(fields.place, f"labels are put into fields that may be those of {names}")
    has_patches = kustomization.at("patches") or kustomization.at("patchesStrategicMerge")
    if has_patches and kustomization.at("openapi", "path"):
        message = f"with a schema of their own, patches may merge lists of {names}"
        build.add_unsupported_feature(kustomization.value["openapi"].place, message)


def may_rewrite(sources: DocumentCache, build: Build, item: Object) -> bool:
    """Return whether an unsupported feature in any kustomization of the build may change `item`."""
    if build.is_from_kustomize_binary:
        return False
    for folder in build.kustomize_folders:
        kustomization = sources.read_kustomization(folder)
        if kustomization is None:
            continue
        if any(map(kustomization.items, UNSUPPORTED_KEYS)):
            return True
        for entry in kustomization.items("replacements"):
            if _is_any_target(_replacement_targets(sources, folder, entry), item):
                return True
    return False


def _replacement_targets(sources: DocumentCache, folder: str, entry: YamlNode) -> list[YamlNode]:
    """Return the `targets` of a kustomize `replacements` entry, which may be inline or in a file.

    If it has none, return one target that matches every object.
    """
    documents = [entry]
    if path := entry.text("path"):
        documents = sources.read_documents(os.path.normpath(f"{folder}/{path}")) or [entry]

    targets = []
    for document in documents:
        for replacement in document.items() or [document]:  # a file holds a list of them, or just one
            targets += replacement.items("targets")
    return targets or [entry]  # the entry has no `select`, so as a target it matches every object


def _is_any_target(targets: list[YamlNode], item: Object) -> bool:
    return any(_is_target(target, item) for target in targets)


def _is_target(target: YamlNode, item: Object) -> bool:
    """Return whether a replacement's target selects the object. An invalid selector is assumed to select it."""
    try:
        selected = matches_target(target.at("select") or YamlNode({}, target.place), item)
        return selected and not any(matches_target(rejected, item) for rejected in target.items("reject"))
    except KustomizeError:
        return True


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
        keys.update(_KEY_BY_CONFIG_SECTION[section] for section in sections if section in _KEY_BY_CONFIG_SECTION)
        if "nameReference" in sections or base_kustomization.items("crds"):  # `crds` can declare references too
            keys.update(_RENAMING_KEYS)

    if "labels" in keys:
        keys.add("commonLabels")
    return [key for key in sorted(keys) if kustomization.at(key)]


def _configured_sections(sources: DocumentCache, folder: str, kustomization: YamlNode) -> set[str]:
    sections: set[str] = set()
    for entry in kustomization.items("configurations"):
        for document in sources.read_documents(os.path.normpath(f"{folder}/{entry.value}")) or []:
            sections.update(document.entries())
    return sections
