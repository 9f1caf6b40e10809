"""The rules for the Talos version: it supports the Kubernetes version, and can read the generated configuration."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace

from guards.core.preconditions.images import public
from guards.judge.findings import Finding, Level
from guards.judge.os_images import versions_in_names
from guards.judge.successor import Part, Successor
from guards.judge.talos.rendering import is_generated
from guards.judge.talos.reporting import is_metal
from guards.judge.talos_images import installer_of, kubernetes_images, tag_of
from guards.judge.versions import FIRST_KUBERNETES, version_name
from guards.shared.located import Node
from guards.talos.versions import Minor, minor

SUPPORTED: dict[Minor, tuple[Minor, Minor]] = {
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
_NEW_DOCUMENTS = ((1, 12), (1, 14))
"""The values of talosVersion from which a generated configuration has documents that no older Talos knows.

Source: talos/pkg/machinery/config/contract.go.
"""
_CONTRACT = re.compile(r"v?\d{1,9}\.\d{1,9}($|\.)")
_OFFICIAL_INSTALLER = re.compile(r"/installer:|installer[\w-]*/[0-9a-f]{64}:")
"""Talos' own installers and their mirrors. Any other image may have versions of its own."""
_BOOT_FILE = re.compile(r"(/talos/releases/download|/image/[0-9a-f]{64})?[-/_]v(1\.\d\d?)\.\d")
"""The version in the URL of an initrd. The first group matches the addresses of Talos' releases and Image Factory."""


@dataclass(frozen=True, slots=True)
class _Talos:
    """The Talos version that a new machine runs, and how it is known."""

    version: Minor
    source: str
    certain: bool


def talos_version_format(successor: Successor) -> Iterator[Finding]:
    """The bootstrap provider can parse `talosVersion`."""
    config, node = successor.talos, _contract(successor)
    if config is None or node is None:
        return
    is_open = "${" in node.text() and config.is_substituted and not successor.means.live
    if not is_open and not (isinstance(node.value, str) and _CONTRACT.match(node.value)):
        text = "talosVersion is not a version such as v1.12, so a new machine gets no configuration; correct it in git"
        yield Finding(Level.ERROR, config, node, text)


def kubernetes_too_old(successor: Successor) -> Iterator[Finding]:
    """Kubernetes is not older than Talos supports. A machine should run at least the Talos of `talosVersion`."""
    running, contract = _running(successor), _of_contract(successor)
    if running and contract and running.version < contract.version:
        contract = replace(contract, certain=False)
    for what, of, at, version in _components(successor):
        for talos in sorted(filter(None, (running, contract)), key=lambda each: not each.certain):
            # A Talos that is newer than the table has at least its last minimum.
            if (known := SUPPORTED.get(min(talos.version, max(SUPPORTED)))) and version < known[0]:
                text = f"{what}, must be {_label(known[0])} or newer for {talos.source}; correct either in git"
                yield _finding(successor, talos, of, at, text)
                break


def kubernetes_too_new(successor: Successor) -> Iterator[Finding]:
    """Kubernetes is not newer than Talos supports. talosctl omits this rule, and the node applies it after the wipe."""
    contract = _of_contract(successor)
    talos = _running(successor) or (contract and _Talos(contract.version, contract.source, certain=False))
    if talos is None or (known := SUPPORTED.get(talos.version)) is None:
        return
    for what, of, at, version in _components(successor):
        if version > known[1]:
            text = f"{what}, at most {_label(known[1])} is supported by {talos.source}; "
            text += (
                "upgrade Talos too, in git" if talos.certain else "fine where the machines run a newer Talos than that"
            )
            yield _finding(successor, talos, of, at, text)


def talos_older_than_its_configuration(successor: Successor) -> Iterator[Finding]:
    """No Talos that reads the configuration is older than the one that it is generated for."""
    config, contract, provider = successor.talos, _of_contract(successor), successor.provider_talos
    if config is None or not is_generated(config):
        return
    if provider and (provider < contract.version if contract else _contract(successor) is None):
        contract = _Talos(provider, f"the bootstrap provider's Talos {_label(provider)}", certain=True)
    for talos in dict.fromkeys(filter(None, (_running(successor), _booted(successor)))):
        if contract and talos.version < contract.version:
            breaks = talos.certain and any(talos.version < each <= contract.version for each in _NEW_DOCUMENTS)
            text = (
                f"{contract.source} is newer than {talos.source}, which {'cannot' if breaks else 'may not'} read the "
                "generated configuration; upgrade Talos, or lower talosVersion, in git"
            )
            yield _finding(successor, replace(talos, certain=breaks), config, _contract(successor) or config.spec, text)


def installer_beside_the_factory(successor: Successor) -> Iterator[Finding]:
    """No patch names an installer beside `imageFactory`. The machine would start, but maybe without its extensions."""
    if successor.talos and successor.talos.spec.entries("imageFactory") and (installer := installer_of(successor)):
        text = "imageFactory and a patch both set the installer, and only one can apply; remove it from the patch"
        yield Finding(Level.WARNING, installer.of, installer.at, text)


def _finding(successor: Successor, talos: _Talos, of: Part, at: Node, text: str) -> Finding:
    return Finding(Level.ERROR if talos.certain else Level.WARNING, of, at, text, version_name(successor))


def _components(successor: Successor) -> Iterator[tuple[str, Part, Node, Minor]]:
    """Yield the Kubernetes versions that Talos compares with its own: those in the tags of the component images."""
    images = kubernetes_images(successor)
    version = minor(successor.version.text())
    if version and not (images and all(each.named for each in images)):
        yield f"version is {successor.version.text()[:40]}", successor.pool, successor.version, version
    for each in images:
        if each.named and (pinned := minor(tag_of(each.image))):
            yield f"the {each.what} has the tag {tag_of(each.image)}", each.of, each.at, pinned


def _contract(successor: Successor) -> Node | None:
    config = successor.talos
    node = config.spec.at("talosVersion") if config and config.spec.text("generateType") != "none" else None
    return node if node and node.value != "" else None


def _of_contract(successor: Successor) -> _Talos | None:
    node = _contract(successor)
    version = minor(node.text()) if node else None
    return _Talos(version, f"talosVersion {_label(version)}{_line(node)}", certain=True) if node and version else None


def _running(successor: Successor) -> _Talos | None:
    """Return the Talos version that the installer or the OS image is named after."""
    if (config := successor.talos) is None:
        return None
    # The machines of other providers usually boot an installed Talos, and then never run the installer.
    installs, installer = is_metal(successor) or not successor.infrastructure_kind, installer_of(successor)
    if config.spec.entries("imageFactory") and (contract := _of_contract(successor)):
        source = f"the installer that imageFactory builds for {contract.source}"
        return _Talos(contract.version, source, certain=config.certain and installer is None)
    template = successor.infrastructure
    for field, _, found in versions_in_names(template) if template and not installs else ():
        if named := [(each[0], each[1]) for each in found if min(SUPPORTED) <= each < FIRST_KUBERNETES]:
            return _Talos(named[0], f"Talos {_label(named[0])}, after which {field} of {template} is named", False)
    if installer is None:
        return _booted(successor)  # it installs its own version
    if not (re.match(r"v1\.\d+\.\d", tag := tag_of(installer.image)) and (version := minor(tag))):
        return None
    certain = installs and installer.of.certain and bool(_OFFICIAL_INSTALLER.search(installer.image.label))
    return _Talos(version, f"the installer of Talos {tag}{_line(installer.at)}", certain)


def _booted(successor: Successor) -> _Talos | None:
    """Return the Talos of Sidero's Environment, which reads the configuration before any installer runs."""
    environment = successor.environments.get(successor.environment_name)
    found = _BOOT_FILE.search(public(environment.spec.text("initrd", "url"))) if environment else None
    if not (found and (version := minor(found[2]))):
        return None
    # A Server that is not at hand may name another Environment.
    is_sure = successor.server.certain if successor.server else any(each.certain for each in successor.servers or ())
    return _Talos(version, f"Talos {_label(version)} of {environment}", certain=is_sure and bool(found[1]))


def _line(node: Node) -> str:
    return f" ({node.place.path}:{node.place.line})" if node.place.path else ""


def _label(version: Minor) -> str:
    return f"v{version[0]}.{version[1]}"
