"""The rules for the Talos of a pool's next machine: it must support its Kubernetes, and read its configuration.

The bootstrap provider generates the configuration for a target version, normally the declared one, `talosVersion`. It
is read first by the Talos that Sidero boots from the network, and then by the running Talos, which ends up on the disk.
A mismatch is only a warning if the Talos version is a guess, for example from the name of an image.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.releases import describe_unknown_provider, talos_of_provider
from guards.judge.talos.rendering import declared_talos_version, is_generated, resolve_talos_version, talosctl_version
from guards.judge.talos_images import find_installer_image, image_tag, kubernetes_images
from guards.judge.talos_version_sources import (
    TalosVersion,
    find_boot_talos,
    find_declared_talos,
    find_running_talos,
    find_talos_version_node,
    find_target_talos,
)
from guards.judge.versions import MAX_QUOTED_VERSION_CHARS, version_waiver_name
from guards.shared.located import YamlNode
from guards.shared.releases import KUBERNETES, TALOS, TALOS_RELEASES
from guards.shared.versions import Version, parse_minor_version

_VERSIONS_WITH_NEW_DOCUMENTS = (Version(1, 12), Version(1, 14), Version(1, 15))
"""The values of talosVersion from which a generated configuration has documents that no older Talos knows.

Source: talos/pkg/machinery/config/contract.go.
"""
_FIRST_VERSION_WITH_SECRETBOX = Version(1, 3)
"""From this talosVersion on, a generated configuration has a secretbox key in place of the AES-CBC key."""
_TALOS_VERSION_FORMAT = re.compile(r"v?\d{1,9}\.\d{1,9}($|\.)")


class _KubernetesVersion(NamedTuple):
    """A Kubernetes version that a new machine runs, and where it is set."""

    version: Version
    description: str
    config_object: ConfigObject
    yaml_node: YamlNode


def kubernetes_too_old(successor: Successor) -> Iterator[RuleFinding]:
    """Report a Kubernetes version that is older than the running or the declared Talos supports."""
    running = find_running_talos(successor)
    declared = find_declared_talos(successor)
    if running and declared and running.version < declared.version:
        # The machine runs an older Talos than declared, which may still support this Kubernetes.
        declared = replace(declared, is_certain=False)
    candidates = [talos for talos in (running, declared) if talos and talos.version in TALOS_RELEASES]
    candidates.sort(key=lambda talos: not talos.is_certain)  # only one is reported, so an error goes before a warning

    for kubernetes in _kubernetes_versions(successor):
        for talos in candidates:
            oldest = TALOS_RELEASES[talos.version].oldest_kubernetes
            if kubernetes.version < oldest:
                text = (
                    f"{kubernetes.description}, must be {oldest.tag} or newer "
                    f"for {talos.description}; correct either in git"
                )
                yield _make_finding(successor, talos, kubernetes, text)
                break


def kubernetes_too_new(successor: Successor) -> Iterator[RuleFinding]:
    """Report a Kubernetes version that is newer than Talos supports.

    talosctl does not check this. The new machine does, but by then the old one has been wiped.
    """
    talos = find_running_talos(successor)
    declared = find_declared_talos(successor)
    if talos is None and declared:
        talos = replace(declared, is_certain=False)  # the machine may run a newer one
    if talos is None or talos.version not in TALOS_RELEASES:
        return

    newest = TALOS_RELEASES[talos.version].newest_kubernetes
    for kubernetes in _kubernetes_versions(successor):
        if kubernetes.version > newest:
            if KUBERNETES.is_newer(kubernetes.version):
                advice = f"{KUBERNETES.describe_unknown(kubernetes.version)}, and no known Talos runs a later one"
            elif talos.is_certain:
                advice = "upgrade Talos too, in git"
            else:
                advice = "fine where the machines run a newer Talos than that"
            text = f"{kubernetes.description}, at most {newest.tag} is supported by {talos.description}; {advice}"
            yield _make_finding(successor, talos, kubernetes, text)


def _kubernetes_versions(successor: Successor) -> Iterator[_KubernetesVersion]:
    """Yield the Kubernetes versions that Talos compares with its own: those in the tags of the component images."""
    images = kubernetes_images(successor)
    pinned = [image for image in images if image.is_explicit]
    all_pinned = bool(images) and len(pinned) == len(images)
    version = parse_minor_version(successor.version.text())
    if version and not all_pinned:
        description = f"version is {successor.version.text()[:MAX_QUOTED_VERSION_CHARS]}"
        yield _KubernetesVersion(version, description, successor.pool, successor.version)
    for required in pinned:
        tag = image_tag(required.image)
        if version := parse_minor_version(tag):
            description = f"the {required.role} has the tag {tag}"
            yield _KubernetesVersion(version, description, required.config_object, required.yaml_node)


def _make_finding(successor: Successor, talos: TalosVersion, kubernetes: _KubernetesVersion, text: str) -> RuleFinding:
    level = RuleLevel.ERROR if talos.is_certain else RuleLevel.WARNING
    waiver_name = version_waiver_name(successor)
    return RuleFinding(level, kubernetes.config_object, kubernetes.yaml_node, text, explicit_waiver_name=waiver_name)


def talos_version_format(successor: Successor) -> Iterator[RuleFinding]:
    """Report a `talosVersion` that the bootstrap provider cannot parse."""
    config = successor.talos_config
    yaml_node = find_talos_version_node(successor)
    if config is None or yaml_node is None:
        return
    is_already_applied = successor.capabilities.has_live_objects
    if "${" in yaml_node.text() and config.is_substituted and not is_already_applied:
        return  # a variable in git, such as ${TALOS_VERSION}, may be replaced when the object is applied
    if not (isinstance(yaml_node.value, str) and _TALOS_VERSION_FORMAT.match(yaml_node.value)):
        text = "talosVersion is not a version such as v1.12, so a new machine gets no configuration; correct it in git"
        yield RuleFinding(RuleLevel.ERROR, config, yaml_node, text)


def talos_version_changed(successor: Successor) -> Iterator[RuleFinding]:
    """Warn of a new `talosVersion`, with which the provider generates other defaults for a running cluster."""
    config = successor.talos_config
    if config is None or not is_generated(config):
        return
    declared = declared_talos_version(successor)
    earlier_configs = filter(is_generated, successor.earlier_talos_configs)
    earlier_versions = [declared_talos_version(replace(successor, bootstrap=earlier)) for earlier in earlier_configs]
    for earlier in dict.fromkeys(earlier_versions):
        if earlier == declared:
            continue
        old, new = (version.tag if version else "its default" for version in (earlier, declared))
        text = f"talosVersion changes from {old} to {new}, so new machines get other defaults than the running ones"
        if successor.is_control_plane and _encrypts_with_aes_cbc(earlier) != _encrypts_with_aes_cbc(declared):
            text += ", including another encryption key, with which they cannot read the cluster's Secrets"
        remedy = "keep the value with which the cluster was created, or compare both with talosctl gen config"
        node = find_talos_version_node(successor) or config.spec
        yield RuleFinding(RuleLevel.WARNING, config, node, text, remedy=remedy)


def _encrypts_with_aes_cbc(version: Version | None) -> bool:
    return version is not None and version < _FIRST_VERSION_WITH_SECRETBOX


def talos_older_than_its_configuration(successor: Successor) -> Iterator[RuleFinding]:
    """Report a boot or running Talos that is older than the target version, and may not read the configuration."""
    config = successor.talos_config
    if config is None or not is_generated(config):
        return
    target = find_target_talos(successor)
    if target is None:
        return

    yaml_node = find_talos_version_node(successor) or config.spec
    running = find_running_talos(successor)
    boot = find_boot_talos(successor)
    candidates = [running]
    if boot != running:  # they are the same if no patch names an installer
        candidates.append(boot)

    for talos in candidates:
        if talos is None or talos.version >= target.version:
            continue
        has_unknown_documents = any(talos.version < since <= target.version for since in _VERSIONS_WITH_NEW_DOCUMENTS)
        if talos.is_certain and has_unknown_documents:
            level, verb = RuleLevel.ERROR, "cannot"
        else:
            level, verb = RuleLevel.WARNING, "may not"
        text = (
            f"{target.description} is newer than {talos.description}, which {verb} read the "
            "generated configuration; upgrade Talos, or lower talosVersion, in git"
        )
        yield RuleFinding(level, config, yaml_node, text, explicit_waiver_name=version_waiver_name(successor))


def installer_beside_the_factory(successor: Successor) -> Iterator[RuleFinding]:
    """Warn if both a patch and `imageFactory` set the installer. The machine may start without its extensions."""
    if successor.talos_config is None or not successor.talos_config.spec.entries("imageFactory"):
        return
    if installer := find_installer_image(successor):
        text = "imageFactory and a patch both set the installer, and only one can apply; remove it from the patch"
        yield RuleFinding(RuleLevel.WARNING, installer.config_object, installer.yaml_node, text)


def unknown_talos(successor: Successor) -> Iterator[RuleFinding]:
    """Report as not checked each version of Talos or its bootstrap provider that the other rules' tables lack."""
    config = successor.talos_config
    if config is None:
        return

    subjects = []
    for release in sorted(successor.talos_provider_releases):
        if talos_of_provider(release) is None:
            subjects.append(
                "whether the machines can read what the bootstrap provider generates, because "
                f"{describe_unknown_provider(release)}; read its release notes"
            )

    talos = find_running_talos(successor) or find_declared_talos(successor)
    if talos and talos.version not in TALOS_RELEASES:
        subjects.append(
            f"which Kubernetes versions Talos {talos.version.tag} supports, because "
            f"{TALOS.describe_unknown(talos.version)}; read its support matrix"
        )

    target = declared_talos_version(successor) or resolve_talos_version(successor, config)
    if target and target > max(TALOS.newest, talosctl_version(successor) or TALOS.newest):
        subjects.append(
            f"the keys and generated documents of a configuration for Talos {target.tag}, because "
            f"{TALOS.describe_unknown(target)}; validate it with talosctl {target.tag}"
        )

    for subject in subjects:
        yield RuleFinding(RuleLevel.NOT_CHECKED, config, config.spec, subject)
