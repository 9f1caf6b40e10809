"""The rules that check that a pool's next machine gets a configuration which its Talos can read.

The bootstrap provider generates the configuration for a target version, normally `talosVersion`. It is read first by
the Talos that Sidero boots from the network, and then by the running Talos, which is installed on the disk.
"""

import re
from collections.abc import Iterator

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import Successor
from guards.judge.talos.generation import is_generated
from guards.judge.talos_images import find_installer_image
from guards.judge.talos_version_sources import (
    find_boot_talos,
    find_running_talos,
    find_talos_version_node,
    find_target_talos,
)
from guards.judge.versions import version_waiver_name

_VERSIONS_WITH_NEW_DOCUMENTS = ((1, 12), (1, 14))
"""The values of talosVersion from which a generated configuration has documents that no older Talos knows.

Source: talos/pkg/machinery/config/contract.go.
"""
_TALOS_VERSION_FORMAT = re.compile(r"v?\d{1,9}\.\d{1,9}($|\.)")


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
