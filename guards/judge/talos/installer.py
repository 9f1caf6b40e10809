"""Check the image and the kernel arguments with which Talos installs itself.

Talos installs itself only in metal mode, so these faults are mere warnings for a pool that may boot from a disk image.
"""

import re
from collections.abc import Iterator

from guards.judge.findings import RuleFinding
from guards.judge.successor import Successor
from guards.judge.talos.merging import UNNAMED
from guards.judge.talos.rendering import RenderedConfig
from guards.judge.talos.reporting import as_warning_unless_metal, value_finding
from guards.shared.located import YamlNode
from guards.talos.versions import parse_minor_version

_RETIRED_INSTALLER = re.compile(r"ghcr\.io/siderolabs/installer:(v\d.*)")
_INSTALLER_RETIRED_SINCE = (1, 14)


def kernel_arguments(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report `extraKernelArgs` that are combined with `grubUseUKICmdline: true`."""
    install = rendering.main_document.entries("machine", "install")
    node = install.get("extraKernelArgs")
    if node is None or not node.items():
        return

    cmdline_setting = install.get("grubUseUKICmdline")
    uses_image_cmdline = cmdline_setting is not None and cmdline_setting.value is True
    if uses_image_cmdline and rendering.is_exact:
        text = (
            "Talos refuses machine.install.extraKernelArgs beside grubUseUKICmdline: true, which talosVersion v1.12 "
            "generates; build the arguments into the image, or set machine.install.grubUseUKICmdline: false"
        )
        yield as_warning_unless_metal(successor, value_finding(successor, rendering, node, text))


def retired_installer(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report the generic installer image in a version after Talos 1.13, for which it is not published."""
    node = find_installer_node(rendering)
    if node is None:
        return
    match = _RETIRED_INSTALLER.fullmatch(node.text())
    if match is None:
        return
    version = parse_minor_version(match[1])
    if version and version >= _INSTALLER_RETIRED_SINCE:
        text = "ghcr.io/siderolabs/installer is not published from v1.14 on; use an installer of the Image Factory"
        yield as_warning_unless_metal(successor, value_finding(successor, rendering, node, text))


def find_installer_node(rendering: RenderedConfig) -> YamlNode | None:
    """Return the configuration's installer image, or None if no patch sets one."""
    unattended = rendering.documents.get(("UnattendedInstallConfig", UNNAMED))
    if unattended and (image := unattended.at("installer", "image")):
        return image
    return rendering.main_document.at("machine", "install", "image")
