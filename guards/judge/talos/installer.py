"""Check the image, the kernel arguments and the disk with which Talos installs itself.

Talos installs itself only in metal mode, so these faults are mere warnings for a pool that may boot from a disk image.

The bootstrap provider generates no install disk, so a patch must set one. Under Sidero Metal, that patch can belong to
the pool, the ServerClass or each Server. A missing disk is therefore an error only if all of them could be read.
"""

import re
from collections.abc import Iterator

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.merging import MAIN_DOCUMENT, UNNAMED, Documents
from guards.judge.talos.releases import TESTED_TALOS
from guards.judge.talos.rendering import (
    RenderedConfig,
    render_config,
    render_per_server,
)
from guards.judge.talos.reporting import SIDERO_TEMPLATE, as_warning_unless_metal, make_finding, value_finding
from guards.shared.located import YamlNode
from guards.shared.versions import Version, parse_minor_version

_RETIRED_INSTALLER = re.compile(r"ghcr\.io/siderolabs/installer:(v\d.*)")
_INSTALLER_RETIRED_SINCE = Version(1, 14)

_NO_DISK = "no patch sets machine.install.disk or diskSelector"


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
    if unattended:
        image = unattended.at("installer", "image")
        if image:
            return image
    return rendering.main_document.at("machine", "install", "image")


def no_install_disk(successor: Successor) -> Iterator[RuleFinding]:
    """Report a pool, or single Servers of it, for which no patch sets an install disk."""
    config = successor.talos_config
    pool_rendering = render_config(successor)
    if config is None or not pool_rendering.is_exact:  # a patch that was not understood may set the disk
        return

    findings = list(_find_missing_disks(successor, config, pool_rendering))
    talos_version = pool_rendering.target_talos_version or TESTED_TALOS
    if findings and talos_version > TESTED_TALOS:
        text = f"the install disk, because {_NO_DISK} and Talos {talos_version.tag} may need neither"
        yield RuleFinding(RuleLevel.NOT_CHECKED, config, config.spec, text)
    else:
        yield from findings


def _find_missing_disks(
    successor: Successor, config: ConfigObject, pool_rendering: RenderedConfig
) -> Iterator[RuleFinding]:
    template = successor.infrastructure
    names_one_server = template is not None and bool(template.spec.text("serverRef", "name"))
    may_select_servers = template is None or names_one_server or template.spec.at("serverClassRef") is not None

    if successor.infrastructure_kind == SIDERO_TEMPLATE and may_select_servers:
        yield from _check_sidero_servers(successor, config, pool_rendering, names_one_server=names_one_server)
    elif not _has_disk(pool_rendering.documents) and _patches_may_drop_disk(pool_rendering):
        # It is only a warning, because a machine that boots from a disk image installs nothing.
        text = f"a patch replaces machine.install or removes its disk, and then {_NO_DISK}"
        text += "; a server that boots from the network needs one"
        yield RuleFinding(RuleLevel.WARNING, config, config.spec, text)


def _check_sidero_servers(
    successor: Successor, config: ConfigObject, pool_rendering: RenderedConfig, *, names_one_server: bool
) -> Iterator[RuleFinding]:
    """Check each of Sidero's Servers, whose own patches and ServerClass can set the disk too.

    `names_one_server` says that the machine template names one Server in `serverRef`, so that no ServerClass is needed.
    """
    known_server_count, servers_without_disk = _survey_servers(successor)
    knows_class_patches = names_one_server or successor.server_class is not None
    has_all_patches = config.is_certain and knows_class_patches and known_server_count > 0
    if not has_all_patches:
        if not _has_disk(pool_rendering.documents):
            text = f"the install disk, because {_NO_DISK} and the ServerClass or its Servers are not at hand"
            yield RuleFinding(RuleLevel.NOT_CHECKED, config, config.spec, text, unchecked_summary="the install disk")
        return

    fix = "Talos cannot be installed; set one in the pool's patches, its ServerClass or its Servers"
    if len(servers_without_disk) == known_server_count:  # one error for the pool replaces one for every Server
        yield make_finding(RuleLevel.ERROR, config, config.spec, f"{_NO_DISK}, so {fix}")
        return
    for server in servers_without_disk:
        yield make_finding(RuleLevel.ERROR, server, server.spec, f"{_NO_DISK} for it, so {fix}")


def _survey_servers(successor: Successor) -> tuple[int, list[ConfigObject]]:
    """Return the number of Servers whose patches are known, and those of them that get no disk."""
    known_server_count = 0
    servers_without_disk = []
    for rendering in render_per_server(successor):
        if not rendering.server or not rendering.server.is_certain:
            continue
        known_server_count += 1
        if rendering.is_exact and not _has_disk(rendering.documents):
            servers_without_disk.append(rendering.server)
    return known_server_count, servers_without_disk


def _has_disk(documents: Documents) -> bool:
    if ("UnattendedInstallConfig", UNNAMED) in documents:
        return True  # this document replaces machine.install from Talos 1.14 on
    if MAIN_DOCUMENT not in documents:
        return False
    install = documents[MAIN_DOCUMENT].at("machine", "install")
    if install is None:
        return False
    return bool(install.text("disk") or install.at("diskSelector"))


def _patches_may_drop_disk(rendering: RenderedConfig) -> bool:
    """Return whether a patch replaces machine.install, or whether a disk was set before some patch."""
    for patch in rendering.patches:
        for document in patch.documents:
            for operation in document.items():
                if operation.text("path") == "/machine/install" and operation.text("op") != "test":
                    return True
    return any(_has_disk(step.before) for step in rendering.patch_steps)
