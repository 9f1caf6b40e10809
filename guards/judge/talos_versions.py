"""The rules for the Talos version: it supports the Kubernetes version, and can read the generated configuration.

Up to four Talos versions matter for a new machine:

- The *declared* version is `talosVersion` in the TalosConfig.
- The *target* version is the one for which the bootstrap provider generates the configuration.
- The *boot* version is the one that Sidero starts from the network, and that reads the configuration first.
- The *running* version is the one that ends up on the disk.

Some are only inferred from the name of an image. A mismatch is an error if the version is certain, and otherwise a
warning.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple

from guards.core.preconditions.images import redact_url
from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.os_images import RequiredImage, find_image_versions
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.releases import format_minor
from guards.judge.talos.rendering import is_generated
from guards.judge.talos.reporting import is_metal
from guards.judge.talos_images import find_installer_image, image_tag, kubernetes_images
from guards.judge.versions import MAX_QUOTED_VERSION_CHARS, MIN_KUBERNETES_IN_NAMES, version_waiver_name
from guards.shared.located import YamlNode
from guards.talos.versions import MinorVersion, parse_minor_version

KUBERNETES_RANGE_BY_TALOS: dict[MinorVersion, tuple[MinorVersion, MinorVersion]] = {
    (1, 2): ((1, 23), (1, 25)),
    (1, 3): ((1, 24), (1, 26)),
    (1, 4): ((1, 25), (1, 27)),
    (1, 5): ((1, 26), (1, 28)),
    (1, 6): ((1, 24), (1, 29)),
    (1, 7): ((1, 25), (1, 30)),
    (1, 8): ((1, 26), (1, 31)),
    (1, 9): ((1, 27), (1, 32)),
    (1, 10): ((1, 28), (1, 33)),
    (1, 11): ((1, 29), (1, 34)),
    (1, 12): ((1, 30), (1, 35)),
    (1, 13): ((1, 31), (1, 36)),
    (1, 14): ((1, 32), (1, 37)),
}
"""The oldest and newest supported Kubernetes version for each Talos minor version.

Source: talos/pkg/machinery/compatibility. A test compares this table with that source up to Talos v1.13.9.
"""
_VERSIONS_WITH_NEW_DOCUMENTS = ((1, 12), (1, 14))
"""The values of talosVersion from which a generated configuration has documents that no older Talos knows.

Source: talos/pkg/machinery/config/contract.go.
"""
_TALOS_VERSION_FORMAT = re.compile(r"v?\d{1,9}\.\d{1,9}($|\.)")
_TALOS_RELEASE_TAG = re.compile(r"v1\.\d+\.\d")
_OFFICIAL_INSTALLER = re.compile(r"/installer:|installer[\w-]*/[0-9a-f]{64}:")
"""Talos' own installers and their mirrors. Any other image may have versions of its own."""
_BOOT_FILE = re.compile(r"(/talos/releases/download|/image/[0-9a-f]{64})?[-/_]v(1\.\d\d?)\.\d")
"""The version in the URL of an initrd. The first group matches the addresses of Talos' releases and Image Factory."""


@dataclass(frozen=True, slots=True)
class _TalosVersion:
    """One of a new machine's four Talos versions, and how it is known."""

    version: MinorVersion
    source: str
    """The version and its origin for a message, such as `the installer of Talos v1.12.3`."""
    certain: bool
    """False if the version is only a guess, so that a mismatch is a warning."""


class _KubernetesVersion(NamedTuple):
    """A Kubernetes version that a new machine runs, and where it is set."""

    version: MinorVersion
    description: str
    part: ConfigObject
    node: YamlNode


def talos_version_format(successor: Successor) -> Iterator[RuleFinding]:
    """Report a `talosVersion` that the bootstrap provider cannot parse."""
    config = successor.talos_config
    node = _talos_version_node(successor)
    if config is None or node is None:
        return
    if "${" in node.text() and config.is_substituted and not successor.capabilities.live:
        return  # the variable is yet to be replaced
    if not (isinstance(node.value, str) and _TALOS_VERSION_FORMAT.match(node.value)):
        text = "talosVersion is not a version such as v1.12, so a new machine gets no configuration; correct it in git"
        yield RuleFinding(RuleLevel.ERROR, config, node, text)


def kubernetes_too_old(successor: Successor) -> Iterator[RuleFinding]:
    """Report a Kubernetes version that is older than the running or the declared Talos supports."""
    running = _running_talos(successor)
    declared = _declared_talos(successor)
    if running and declared and running.version < declared.version:
        # The machine runs an older Talos than declared, which may still support this Kubernetes.
        declared = replace(declared, certain=False)
    candidates = [talos for talos in (running, declared) if talos]
    candidates.sort(key=lambda talos: not talos.certain)  # only one is reported, so an error goes before a warning

    for kubernetes in _kubernetes_versions(successor):
        for talos in candidates:
            oldest = _oldest_kubernetes(talos.version)
            if oldest and kubernetes.version < oldest:
                text = f"{kubernetes.description}, must be {format_minor(oldest)} or newer for {talos.source}"
                text += "; correct either in git"
                yield _make_finding(successor, talos, kubernetes.part, kubernetes.node, text)
                break


def kubernetes_too_new(successor: Successor) -> Iterator[RuleFinding]:
    """Report a Kubernetes version that is newer than Talos supports.

    talosctl does not check this. The new machine does, but by then the old one has been wiped.
    """
    talos = _running_talos(successor)
    declared = _declared_talos(successor)
    if talos is None and declared:
        talos = replace(declared, certain=False)  # the machine may run a newer one
    if talos is None or talos.version not in KUBERNETES_RANGE_BY_TALOS:
        return

    _, newest = KUBERNETES_RANGE_BY_TALOS[talos.version]
    advice = "upgrade Talos too, in git"
    if not talos.certain:
        advice = "fine where the machines run a newer Talos than that"

    for kubernetes in _kubernetes_versions(successor):
        if kubernetes.version > newest:
            text = f"{kubernetes.description}, at most {format_minor(newest)} is supported by {talos.source}; {advice}"
            yield _make_finding(successor, talos, kubernetes.part, kubernetes.node, text)


def talos_older_than_its_configuration(successor: Successor) -> Iterator[RuleFinding]:
    """Report a boot or running Talos that is older than the target version, and may not read the configuration."""
    config = successor.talos_config
    if config is None or not is_generated(config):
        return
    target = _target_talos(successor)
    if target is None:
        return

    node = _talos_version_node(successor) or config.spec
    running = _running_talos(successor)
    boot = _boot_talos(successor)
    candidates = [running]
    if boot != running:  # they are the same if no patch names an installer
        candidates.append(boot)

    for talos in candidates:
        if talos is None or talos.version >= target.version:
            continue
        has_unknown_documents = any(talos.version < since <= target.version for since in _VERSIONS_WITH_NEW_DOCUMENTS)
        if talos.certain and has_unknown_documents:
            level, verb = RuleLevel.ERROR, "cannot"
        else:
            level, verb = RuleLevel.WARNING, "may not"
        text = (
            f"{target.source} is newer than {talos.source}, which {verb} read the "
            "generated configuration; upgrade Talos, or lower talosVersion, in git"
        )
        yield RuleFinding(level, config, node, text, name=version_waiver_name(successor))


def installer_beside_the_factory(successor: Successor) -> Iterator[RuleFinding]:
    """Warn if both a patch and `imageFactory` set the installer. The machine may start without its extensions."""
    if successor.talos_config is None or not successor.talos_config.spec.entries("imageFactory"):
        return
    if installer := find_installer_image(successor):
        text = "imageFactory and a patch both set the installer, and only one can apply; remove it from the patch"
        yield RuleFinding(RuleLevel.WARNING, installer.part, installer.node, text)


def _make_finding(
    successor: Successor, talos: _TalosVersion, part: ConfigObject, node: YamlNode, text: str
) -> RuleFinding:
    level = RuleLevel.ERROR if talos.certain else RuleLevel.WARNING
    return RuleFinding(level, part, node, text, name=version_waiver_name(successor))


def _oldest_kubernetes(talos: MinorVersion) -> MinorVersion | None:
    """Return the oldest Kubernetes that a Talos supports, or None if that Talos predates the table."""
    # The minimum of the newest known Talos also applies to all later ones.
    newest_known_talos = max(KUBERNETES_RANGE_BY_TALOS)
    talos = min(talos, newest_known_talos)
    if talos not in KUBERNETES_RANGE_BY_TALOS:
        return None
    oldest, _ = KUBERNETES_RANGE_BY_TALOS[talos]
    return oldest


def _kubernetes_versions(successor: Successor) -> Iterator[_KubernetesVersion]:
    """Yield the Kubernetes versions that Talos compares with its own: those in the tags of the component images."""
    images = kubernetes_images(successor)
    pinned = [image for image in images if image.is_explicit]
    all_pinned = bool(images) and len(pinned) == len(images)
    version = parse_minor_version(successor.version.text())
    if version and not all_pinned:
        yield _KubernetesVersion(
            version=version,
            description=f"version is {successor.version.text()[:MAX_QUOTED_VERSION_CHARS]}",
            part=successor.pool,
            node=successor.version,
        )
    for required in pinned:
        tag = image_tag(required.image)
        if version := parse_minor_version(tag):
            yield _KubernetesVersion(
                version=version,
                description=f"the {required.role} has the tag {tag}",
                part=required.part,
                node=required.node,
            )


def _talos_version_node(successor: Successor) -> YamlNode | None:
    """Return the value of `talosVersion`, if it is set and has an effect."""
    config = successor.talos_config
    if config is None or not is_generated(config):
        return None
    node = config.spec.at("talosVersion")
    if node is None or node.value == "":
        return None
    return node


def _declared_talos(successor: Successor) -> _TalosVersion | None:
    node = _talos_version_node(successor)
    if node is None:
        return None
    version = parse_minor_version(node.text())
    if version is None:
        return None
    return _TalosVersion(version, f"talosVersion {format_minor(version)}{_format_location(node)}", certain=True)


def _target_talos(successor: Successor) -> _TalosVersion | None:
    """Return the Talos that the provider generates the configuration for.

    This is `talosVersion`. If that is unset or too new for the provider, it is the Talos that the provider is built on.
    """
    declared = _declared_talos(successor)
    provider = successor.provider_talos
    if provider is None:
        return declared
    is_unset = _talos_version_node(successor) is None
    is_too_new = declared is not None and declared.version > provider
    if is_unset or is_too_new:
        return _TalosVersion(provider, f"the bootstrap provider's Talos {format_minor(provider)}", certain=True)
    return declared


def _running_talos(successor: Successor) -> _TalosVersion | None:
    """Return the Talos version that the installer or the OS image is named after."""
    config = successor.talos_config
    if config is None:
        return None
    installer = find_installer_image(successor)
    declared = _declared_talos(successor)
    if config.spec.entries("imageFactory") and declared:
        source = f"the installer that imageFactory builds for {declared.source}"
        return _TalosVersion(declared.version, source, certain=config.certain and installer is None)

    # The machines of other providers usually boot an installed Talos, and then never run the installer.
    runs_installer = is_metal(successor) or not successor.infrastructure_kind
    if successor.infrastructure and not runs_installer:
        talos = _talos_of_os_image(successor.infrastructure)
        if talos:
            return talos
    if installer is None:
        return _boot_talos(successor)  # it installs its own version
    return _talos_of_installer(installer, runs_installer=runs_installer)


def _talos_of_os_image(template: ConfigObject) -> _TalosVersion | None:
    """Guess the Talos version from an OS image's name, ignoring numbers that may be a Kubernetes version."""
    for name in find_image_versions(template):
        for numbers in name.versions:
            if min(KUBERNETES_RANGE_BY_TALOS) <= numbers < MIN_KUBERNETES_IN_NAMES:
                version = (numbers[0], numbers[1])
                source = f"Talos {format_minor(version)}, after which {name.field} of {template} is named"
                return _TalosVersion(version, source, certain=False)
    return None


def _talos_of_installer(installer: RequiredImage, *, runs_installer: bool) -> _TalosVersion | None:
    """Return the Talos version in the installer's tag. It is certain only if the machine runs the installer."""
    tag = image_tag(installer.image)
    version = parse_minor_version(tag)
    if version is None or not _TALOS_RELEASE_TAG.match(tag):
        return None
    is_official = bool(_OFFICIAL_INSTALLER.search(installer.image.label))
    certain = runs_installer and installer.part.certain and is_official
    return _TalosVersion(version, f"the installer of Talos {tag}{_format_location(installer.node)}", certain)


def _boot_talos(successor: Successor) -> _TalosVersion | None:
    """Return the Talos of Sidero's Environment, which reads the configuration before any installer runs."""
    environment = successor.environments.get(successor.environment_name)
    if environment is None:
        return None
    match = _BOOT_FILE.search(redact_url(environment.spec.text("initrd", "url")))
    if match is None:
        return None
    official_path, number = match.groups()
    version = parse_minor_version(number)
    if version is None:
        return None

    # A Server that is not at hand may name another Environment.
    if successor.server:
        is_server_known = successor.server.certain
    else:
        is_server_known = any(server.certain for server in successor.servers or ())
    source = f"Talos {format_minor(version)} of {environment}"
    return _TalosVersion(version, source, certain=is_server_known and bool(official_path))


def _format_location(node: YamlNode) -> str:
    return f" ({node.place.path}:{node.place.line})" if node.place.path else ""
