"""Find the Talos versions of a pool's next machine (`Successor`).

Up to four Talos versions matter for a new machine:

- The *declared* version is `talosVersion` in the TalosConfig.
- The *target* version is the one for which the bootstrap provider generates the configuration.
- The *boot* version is the one that Sidero starts from the network, and that reads the configuration first.
- The *running* version is the one that ends up on the disk.

They can all differ. With `talosVersion: v1.12` and a provider built on Talos 1.11, the target is 1.11. The host may
still boot a 1.10 initrd, and then run a 1.12 installer that a patch names.

A version is uncertain if it comes from a custom image, which may have numbers of its own, or from an object that the
machine may not get as it is written. A function returns None if the objects do not reveal the version.
"""

import re
from dataclasses import dataclass

from guards.core.gate.preconditions.images import redact_url
from guards.judge.os_images import find_image_versions
from guards.judge.required_image import RequiredImage
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.rendering import is_generated
from guards.judge.talos.reporting import is_metal_mode
from guards.judge.talos_images import find_installer_image, image_tag
from guards.judge.versions import MIN_KUBERNETES_IN_NAMES
from guards.shared.located import YamlNode
from guards.shared.releases import TALOS_RELEASES
from guards.shared.versions import Version, parse_minor_version

_TALOS_RELEASE_TAG = re.compile(r"v\d+\.\d+\.\d")
_OFFICIAL_INSTALLER = re.compile(r"/installer:|installer[\w-]*/[0-9a-f]{64}:")
"""Talos' own installers and their mirrors. Any other image may have versions of its own."""
_INITRD_VERSION = re.compile(r"(/talos/releases/download|/image/[0-9a-f]{64})?[-/_](v1\.\d\d?\.\d+)")
"""The version in the URL of an initrd. The first group matches the addresses of Talos' releases and Image Factory."""


@dataclass(frozen=True, slots=True)
class TalosVersion:
    """One of a new machine's four Talos versions, and how it is known."""

    version: Version
    description: str  # for a message, such as `the installer of Talos v1.12.3`
    is_certain: bool  # False if the version is only a guess, so that a mismatch is a warning
    release: str = ""  # such as `v1.12.3`; empty if only the minor version is known


def find_talos_version_node(successor: Successor) -> YamlNode | None:
    """Return the value of `talosVersion`, if it is set and has an effect."""
    config = successor.talos_config
    if config is None or not is_generated(config):
        return None
    node = config.spec.at("talosVersion")
    if node is None or node.value == "":
        return None
    return node


def find_declared_talos(successor: Successor) -> TalosVersion | None:
    node = find_talos_version_node(successor)
    if node is None:
        return None
    version = parse_minor_version(node.text())
    if version is None:
        return None
    description = f"talosVersion {version.tag}{_format_location(node)}"
    return TalosVersion(version, description, is_certain=True)


def find_target_talos(successor: Successor) -> TalosVersion | None:
    """Return the Talos that the provider generates the configuration for.

    This is `talosVersion`. If that is unset or too new for the provider, it is the Talos that the provider is built on.
    """
    declared = find_declared_talos(successor)
    provider_version = successor.provider_talos_version
    if provider_version is None:
        return declared
    is_unset = find_talos_version_node(successor) is None
    is_too_new = declared is not None and declared.version > provider_version
    if is_unset or is_too_new:
        description = f"the bootstrap provider's Talos {provider_version.tag}"
        return TalosVersion(provider_version, description, is_certain=True)
    return declared


def find_running_talos(successor: Successor) -> TalosVersion | None:
    """Return the Talos that ends up on the disk.

    The first source that applies decides: `imageFactory`, the OS image of a machine that runs no installer, the
    installer that a patch names, and the boot version.
    """
    config = successor.talos_config
    if config is None:
        return None
    installer = find_installer_image(successor)
    declared = find_declared_talos(successor)
    if config.spec.entries("imageFactory") and declared:
        description = f"the installer that imageFactory builds for {declared.description}"
        is_certain = config.is_certain and installer is None
        return TalosVersion(declared.version, description, is_certain, release=config.spec.text("talosVersion"))

    # Bare-metal machines run the installer, which is also assumed if the infrastructure is unknown. Other machines
    # usually boot an OS image in which Talos is already installed.
    runs_installer = is_metal_mode(successor) or not successor.infrastructure_kind
    if successor.infrastructure and not runs_installer:
        os_image_talos = _talos_of_os_image(successor.infrastructure)
        if os_image_talos:
            return os_image_talos
    if installer is None:
        return find_boot_talos(successor)  # without a named installer, the booted Talos installs its own version
    return _talos_of_installer(installer, runs_installer=runs_installer)


def name_running_talos(successor: Successor) -> str:
    """Return the release of Talos that ends up on the disk, or else its minor version. Empty if that is unknown."""
    talos = find_running_talos(successor)
    if talos is None:
        return ""
    return talos.release or talos.version.tag


def _talos_of_os_image(template: ConfigObject) -> TalosVersion | None:
    """Guess the Talos version from an OS image's name, ignoring numbers that may be a Kubernetes version."""
    for image_name in find_image_versions(template):
        for numbers in image_name.versions:
            # Both projects have versions 1.x. Accept those from the oldest known Talos to where Kubernetes' begin.
            if min(TALOS_RELEASES) <= numbers < MIN_KUBERNETES_IN_NAMES:
                version = numbers.minor
                description = f"Talos {version.tag}, after which {image_name.field_path} of {template} is named"
                return TalosVersion(version, description, is_certain=False)
    return None


def _talos_of_installer(installer: RequiredImage, *, runs_installer: bool) -> TalosVersion | None:
    """Return the Talos version in the installer's tag. It is certain only if the machine runs the installer."""
    tag = image_tag(installer.image)
    version = parse_minor_version(tag)
    if version is None or not _TALOS_RELEASE_TAG.match(tag):
        return None
    is_official = bool(_OFFICIAL_INSTALLER.search(installer.image.display_name))
    if version[0] != 1 and not is_official:
        return None  # the image has numbers of its own
    is_certain = runs_installer and installer.config_object.is_certain and is_official
    description = f"the installer of Talos {tag}{_format_location(installer.yaml_node)}"
    return TalosVersion(version, description, is_certain, release=tag)


def find_boot_talos(successor: Successor) -> TalosVersion | None:
    """Return the Talos of Sidero's Environment, which reads the configuration before any installer runs."""
    environment = successor.environments.get(successor.environment_name)
    if environment is None:
        return None
    match = _INITRD_VERSION.search(redact_url(environment.spec.text("initrd", "url")))
    if match is None:
        return None
    official_path, release = match.groups()
    version = parse_minor_version(release)
    if version is None:
        return None

    # A Sidero Server can name an Environment of its own, so the version is certain only if the Server is known.
    if successor.assumed_server:
        is_server_known = successor.assumed_server.is_certain
    else:
        is_server_known = any(server.is_certain for server in successor.candidate_servers or ())
    description = f"Talos {version.tag} of {environment}"
    return TalosVersion(version, description, is_certain=is_server_known and bool(official_path), release=release)


def _format_location(node: YamlNode) -> str:
    return f" ({node.place.path}:{node.place.line})" if node.place.path else ""
