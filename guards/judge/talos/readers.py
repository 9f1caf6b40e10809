"""The checks that the programs which parse a patch are new enough for it: the bootstrap provider, and Talos itself.

Both reject a document kind or a key that they do not know. The provider parses with the Talos library that it was
compiled with, which is the version that it is *built on*. That version can be older than the Talos on the machines.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import Successor
from guards.judge.talos.installer import find_installer_node
from guards.judge.talos.releases import NEW_KEYS, NEW_KINDS
from guards.judge.talos.rendering import Patch, RenderedConfig, is_generated
from guards.judge.talos.reporting import as_warning_unless_metal, patch_finding, value_finding
from guards.shared.located import YamlNode
from guards.shared.versions import Version, parse_minor_version

_OFFICIAL_INSTALLER = re.compile(r".*(?:siderolabs/installer|installer[\w-]*/[0-9a-f]{64}):(v1\.\d+)\.\d.*")
"""Talos' generic installer, or one that the Image Factory names after a SHA-256. The group is the minor version."""
_PROVIDER_VERSION_TEXT = "the version of the Talos bootstrap provider"


class VersionedFeature(NamedTuple):
    """A document kind or a key in a patch that only newer versions of Talos know."""

    name: str
    min_talos_version: Version
    patch: Patch
    node: YamlNode


def too_new_for_the_provider(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report each kind or key in the pool's patches that the bootstrap provider does not know yet.

    The provider parses a pool's patches with the Talos that it is built on, and only for a new Machine.
    """
    config = successor.talos_config
    if config is None:
        return

    features: list[VersionedFeature] = []
    for patch in rendering.patches:
        if patch.config_object is config and not patch.is_set_by_provider:  # Sidero's patches never reach the provider
            features += find_new_features(patch)

    uses_default_version = is_generated(config) and not config.spec.text("talosVersion")
    if successor.provider_talos_version:
        yield from _report_unknown_features(features, successor.provider_talos_version)
    elif features:
        newest = max(features, key=lambda feature: feature.min_talos_version)
        required_version = newest.min_talos_version.tag
        text = f"{_PROVIDER_VERSION_TEXT}; for {newest.name} it must be built on {required_version}"
        yield RuleFinding(RuleLevel.NOT_CHECKED, config, newest.node, text)
    elif uses_default_version:  # the version to generate for is unknown, or only assumed
        text = f"{_PROVIDER_VERSION_TEXT}, which is the default of talosVersion"
        yield RuleFinding(
            RuleLevel.NOT_CHECKED, config, config.spec, text, unchecked_summary="the default talosVersion"
        )


def _report_unknown_features(features: list[VersionedFeature], provider: Version) -> Iterator[RuleFinding]:
    for feature in features:
        if feature.min_talos_version > provider:
            text = (
                f"{feature.name} needs Talos {feature.min_talos_version.tag}, "
                f"but the bootstrap provider is built on {provider.tag}, "
                "so a new machine gets no configuration; upgrade the provider first, or remove it"
            )
            yield patch_finding(feature.patch, feature.node, text)


def too_new_for_the_installer(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report each document that a patch adds, and that the Talos version of the installer does not know yet."""
    tag = _official_installer_tag(rendering)
    version = parse_minor_version(tag)
    if version is None or not rendering.is_exact:
        return

    # Generated documents depend on `talosVersion`, which `talos_older_than_its_configuration` checks.
    generated_documents = rendering.patch_steps[0].before
    for (kind, name), document in rendering.documents.items():
        if (kind, name) in generated_documents:
            continue
        since = NEW_KINDS.get(kind)
        if since and since > version:
            required_version = since.tag
            text = f"{kind} needs Talos {required_version}, but the installer is of {tag}; upgrade it, or remove that"
            yield as_warning_unless_metal(successor, value_finding(successor, rendering, document, text))


def _official_installer_tag(rendering: RenderedConfig) -> str:
    """Return the installer's tag up to the minor version. It is empty unless the image is one of Talos' own."""
    image = find_installer_node(rendering)
    if image is None:
        return ""
    match = _OFFICIAL_INSTALLER.fullmatch(image.text())
    return match[1] if match else ""


def find_new_features(patch: Patch) -> Iterator[VersionedFeature]:
    """Yield the document kinds and keys in a patch that older versions of Talos do not know."""
    for document in patch.documents:
        kind = document.text("kind")
        if kind in NEW_KINDS:
            yield VersionedFeature(name=kind, min_talos_version=NEW_KINDS[kind], patch=patch, node=document)
        for path, since in NEW_KEYS.items():
            if node := document.at(*path):
                yield VersionedFeature(name=".".join(path), min_talos_version=since, patch=patch, node=node)
