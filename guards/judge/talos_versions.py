"""The rules for the Talos version: it supports the Kubernetes version, and can read the generated configuration."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from guards.judge.findings import Finding, Level
from guards.judge.os_images import versions_in_names
from guards.judge.successor import Part, Successor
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
_WRITES_A_DISK_IMAGE = re.compile(
    "(Metal3|HetznerBareMetal|HCloud|Tinkerbell|AWS|Azure|GCP|OpenStack|VSphere|Kubevirt|Proxmox|Nutanix)MachineTemplate"
)
"""The providers whose machines usually boot an installed Talos, and then never run the installer."""


@dataclass(frozen=True, slots=True)
class _Talos:
    """The Talos version that a new machine runs, and how it is known."""

    version: Minor
    source: str
    certain: bool


def talos_version_format(successor: Successor) -> Iterator[Finding]:
    """The bootstrap provider can parse `talosVersion`."""
    config, node = successor.talos, _contract(successor)
    is_open = node is None or ("${" in node.text() and not successor.means.live)
    if config and node and not is_open and not (isinstance(node.value, str) and _CONTRACT.match(node.value)):
        text = "talosVersion is not a version such as v1.12, so a new machine gets no configuration; correct it in git"
        yield Finding(Level.ERROR, config, node, text)


def kubernetes_too_old(successor: Successor) -> Iterator[Finding]:
    """Kubernetes is not older than Talos supports. A machine runs at least the Talos of `talosVersion`."""
    running, contract = _running(successor), _of_contract(successor)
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
    """The machine's Talos is not older than `talosVersion`."""
    running, contract, node = _running(successor), _of_contract(successor), _contract(successor)
    if successor.talos and node and running and contract and running.version < contract.version:
        breaks = running.certain and any(running.version < each <= contract.version for each in _NEW_DOCUMENTS)
        text = (
            f"{contract.source} is newer than {running.source}, which {'cannot' if breaks else 'may not'} read the "
            "generated configuration; upgrade Talos, or lower talosVersion, in git"
        )
        yield _finding(successor, _Talos(running.version, "", breaks), successor.talos, node, text)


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
    installs = not _WRITES_A_DISK_IMAGE.fullmatch(successor.infrastructure_kind)
    if config.spec.at("imageFactory") and (contract := _of_contract(successor)):
        source = f"the installer that imageFactory builds for {contract.source}"
        return _Talos(contract.version, source, certain=config.certain)
    template = successor.infrastructure
    for field, _, found in versions_in_names(template) if template and not installs else ():
        if named := [(each[0], each[1]) for each in found if min(SUPPORTED) <= each < FIRST_KUBERNETES]:
            return _Talos(named[0], f"Talos {_label(named[0])}, after which {field} of {template} is named", False)
    if (installer := installer_of(successor)) and re.match(r"v1\.\d+\.\d", tag := tag_of(installer.image)):
        is_official = "installer" in installer.image.label  # any other image may have versions of its own
        version = minor(tag)
        assert version
        return _Talos(
            version,
            f"the installer of Talos {tag}{_line(installer.at)}",
            installs and is_official and installer.of.certain,
        )
    return None


def _line(node: Node) -> str:
    return f" ({node.place.path}:{node.place.line})" if node.place.path else ""


def _label(version: Minor) -> str:
    return f"v{version[0]}.{version[1]}"
