"""The checks of a rendered configuration that need no talosctl. Some are for faults that talosctl does not see."""

import posixpath
import re
from collections.abc import Iterator

from guards.judge.findings import Finding, Level
from guards.judge.successor import Part, Successor
from guards.judge.talos.merging import MAIN, Documents
from guards.judge.talos.patches import faults
from guards.judge.talos.releases import TESTED, label
from guards.judge.talos.rendering import (
    DATA,
    HOSTNAME,
    PATCH_LISTS,
    Rendering,
    declared,
    is_generated,
    on_servers,
    rendered,
)
from guards.judge.talos.reporting import SIDERO_TEMPLATE, about, in_patch, on_metal, report
from guards.shared.located import Node
from guards.talos.versions import minor

MACHINE_TYPES = {
    **dict.fromkeys(("init", "controlplane"), "controlplane"),
    **dict.fromkeys(("worker", "join", ""), "worker"),
}
_HOSTNAME_SOURCES = ("", "MachineName", "InfrastructureName")
_SUPERSEDED = {
    ("machine", "network", "hostname"): "HostnameConfig",
    ("machine", "features", "stableHostname"): "HostnameConfig",
    ("machine", "network", "nameservers"): "ResolverConfig",
    ("machine", "kubelet"): "KubeletConfig",
    ("machine", "install"): "UnattendedInstallConfig",
}
"""Paths in the main document, each with the kind that replaces it. Talos rejects a configuration that has both."""
_RETIRED_INSTALLER = re.compile(r"ghcr\.io/siderolabs/installer:(v\d.*)")
_FIX = "correct it in git"
_NO_DISK = "no patch sets machine.install.disk or diskSelector"


def unusable_spec(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """The fields beside the patches are ones that the controllers accept."""
    for part in filter(None, (successor.talos, successor.server_class, rendering.server)):
        for key in PATCH_LISTS:
            if (node := part.spec.at(key)) and not isinstance(node.value, list):
                yield report(Level.ERROR, part, node, f"{key} is not a list; {_FIX}")
    if (config := successor.talos) is None:
        return
    ending = f"so a new machine gets no configuration; {_FIX}"
    for path, allowed, text in (
        (("generateType",), (*MACHINE_TYPES, "none"), "is not controlplane, worker or none"),
        (("hostname", "source"), _HOSTNAME_SOURCES, "is not MachineName or InfrastructureName"),
    ):
        node = config.spec.at(*path)
        if node and node.text() not in allowed and (successor.means.live or not config.placeholder.search(node.text())):
            yield report(Level.ERROR, config, node, f"{'.'.join(path)} {text}, {ending}")
    if not is_generated(config) and not config.spec.text(DATA):
        level = Level.ERROR if config.certain else Level.WARNING
        yield report(level, config, config.spec, f"generateType is none and data is empty, {ending}")


def malformed_patch(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """Each patch is YAML, has known keys in its first two levels, and leaves a configuration."""
    version = label(declared(successor) or TESTED)
    for patch in rendering.patches:
        if patch.name == DATA and patch.of.placeholder.match(patch.text):
            continue
        if patch.unreadable:
            yield in_patch(patch, Node(None, patch.unreadable.place), f"the patch {patch.unreadable}; {_FIX}")
        for document in patch.documents:
            yield from (in_patch(patch, node, f"{text}; {_FIX}") for node, text in faults(document, version))


def json6902_on_several_documents(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """A JSON6902 patch meets a configuration of one document. An empty patch counts as one."""
    for step in rendering.steps:
        others = [key for key in step.before if key != MAIN]
        if step.patch.is_json6902 and others:
            beside = _beside(successor, rendering, others[0][0], step.before[others[0]])
            text = (
                f"JSON6902 cannot patch a configuration of several documents, and this one has {beside}; "
                "write it as a mapping in strategicPatches"
            )
            if not any(each.value for each in step.patch.documents):
                text = f"the patch is empty, which Talos refuses beside {beside}; remove it"
            yield in_patch(step.patch, (*step.patch.documents, step.patch.at)[0], text)


def conflicting_documents(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """No setting is both in the main document and in the document that replaces it."""
    for path, kind in _SUPERSEDED.items() if rendering.exact else ():
        node, document, field = rendering.main.at(*path), rendering.documents.get((kind, "")), ".".join(path)
        if node is None or not node.value:
            continue
        patch = rendering.author(node)
        if document is None:
            if kind == "KubeletConfig" and (rendering.contract or TESTED) > TESTED:
                text = f"a bootstrap provider built on Talos 1.14 generates a {kind}, which conflicts with {field}"
                yield about(successor, rendering, node, f"{text}; then move the setting into it", Level.WARNING)
        elif patch and patch.name == HOSTNAME:
            text = (
                f"unless talosVersion is v1.12 or newer, the bootstrap provider sets {field}, which conflicts with "
                f"{_beside(successor, rendering, kind, document)}; set talosVersion in git"
            )
            yield in_patch(patch, patch.at, text)
        elif patch:
            also = ' with `auto: "off"`' if path[-1] == "hostname" else ""
            text = (
                f"{field} conflicts with {_beside(successor, rendering, kind, document)}; move the setting into that "
                f"document{also}, or remove the {kind} with `$patch: delete`"
            )
            yield in_patch(patch, node, text)
        elif rendering.contract and kind == "HostnameConfig":
            text = f"a {kind} conflicts with the generated {field}; set that to false, or raise talosVersion to v1.12"
            yield about(successor, rendering, document, text)


def hostname_beside_auto(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """A HostnameConfig has a hostname or `auto`, not both."""
    document = rendering.documents.get(("HostnameConfig", ""))
    if document and document.text("auto") == "stable" and (node := document.at("hostname")) and rendering.exact:
        text = (
            "HostnameConfig cannot have both a hostname and `auto: stable`, which is generated; "
            'add `auto: "off"` to that document'
        )
        yield about(successor, rendering, node, text)


def kernel_arguments(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """extraKernelArgs are not combined with grubUseUKICmdline."""
    install = rendering.main.entries("machine", "install")
    node, from_image = install.get("extraKernelArgs"), install.get("grubUseUKICmdline")
    if node and node.items() and from_image and from_image.value is True and rendering.exact:
        text = (
            "Talos refuses machine.install.extraKernelArgs beside grubUseUKICmdline: true, which talosVersion v1.12 "
            "generates; build the arguments into the image, or set machine.install.grubUseUKICmdline: false"
        )
        yield on_metal(successor, about(successor, rendering, node, text))


def unwritable_file(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """Talos can write `machine.files`. It finds out only at boot (WriteUserFiles), and then reboots for ever."""
    created = set()
    for file in rendering.main.items("machine", "files") if rendering.exact else ():
        verb, path = file.text("op"), file.text("path")
        author = rendering.author(file)
        placeholder = (author.of if author else successor.pool).placeholder
        if placeholder.search(verb) or placeholder.match(path.lstrip("/")):
            continue
        is_in_var = path.lstrip("/").partition("/")[0] == "var"
        is_special = path == "/etc/cri/conf.d/20-customization.part" or (
            posixpath.normpath(posixpath.dirname(path)) == "/etc/kubernetes/manifests"
        )
        if verb not in ("create", "append", "overwrite"):
            text = f"an op in machine.files is not create, append or overwrite, so Talos fails at boot; {_FIX}"
            yield about(successor, rendering, file, text)
        elif verb == "create" and not (is_in_var or is_special):
            text = "machine.files creates a file outside /var, so Talos fails at boot; move it under /var"
            yield about(successor, rendering, file, f"{text}, or use `op: overwrite` for a file that Talos ships")
        elif verb != "create" and is_in_var and path not in created:
            text = f"machine.files has `op: {verb}` under /var, where a new machine may lack the file; use `op: create`"
            yield about(successor, rendering, file, text, Level.WARNING)
        created.add(path)


def retired_installer(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """The installer is not the generic one, which ends with Talos 1.13."""
    node = installer(rendering)
    tag = _RETIRED_INSTALLER.fullmatch(node.text()) if node else None
    if node and tag and (minor(tag[1]) or (0, 0)) >= (1, 14):
        text = "ghcr.io/siderolabs/installer is not published from v1.14 on; use an installer of the Image Factory"
        yield on_metal(successor, about(successor, rendering, node, text))


def no_install_disk(successor: Successor) -> Iterator[Finding]:
    """A server that boots from the network is told where to install Talos. The provider generates no disk."""
    config, template = successor.talos, successor.infrastructure
    base = rendered(successor)
    if config is None or not base.exact:
        return
    if (base.contract or TESTED) > TESTED:  # a newer Talos may take its disk from another setting
        return
    is_pinned = bool(template and template.spec.text("serverRef", "name"))
    has_servers = template is None or is_pinned or template.spec.at("serverClassRef")
    if successor.infrastructure_kind == SIDERO_TEMPLATE and has_servers:
        yield from _no_disk_on_servers(successor, config, base, is_pinned=is_pinned)
    elif not _has_disk(base.documents) and _drops_the_disk(base):
        # It is only a warning, because a machine that boots from a disk image installs nothing.
        text = f"a patch replaces machine.install or removes its disk, and then {_NO_DISK}"
        yield Finding(Level.WARNING, config, config.spec, f"{text}; a server that boots from the network needs one")


def _no_disk_on_servers(successor: Successor, config: Part, base: Rendering, *, is_pinned: bool) -> Iterator[Finding]:
    """Check each of Sidero's Servers, whose own patches and ServerClass can set the disk too."""
    known_servers = 0
    without_disk = []
    for rendering in on_servers(successor):
        if not rendering.server or not rendering.server.certain:
            continue
        known_servers += 1
        if rendering.exact and not _has_disk(rendering.documents):
            without_disk.append(rendering.server)

    has_all_patches = known_servers > 0 and config.certain and (is_pinned or successor.server_class)
    if not has_all_patches:
        if not _has_disk(base.documents):
            text = f"the install disk, because {_NO_DISK} and the ServerClass or its Servers are not at hand"
            yield Finding(Level.NOT_CHECKED, config, config.spec, text, topic="the install disk")
        return
    fix = "Talos cannot be installed; set one in the pool's patches, its ServerClass or its Servers"
    if len(without_disk) == known_servers:  # one error for the pool replaces one for every Server
        yield report(Level.ERROR, config, config.spec, f"{_NO_DISK}, so {fix}")
        return
    for server in without_disk:
        yield report(Level.ERROR, server, server.spec, f"{_NO_DISK} for it, so {fix}")


def installer(rendering: Rendering) -> Node | None:
    unattended = rendering.documents.get(("UnattendedInstallConfig", ""))
    return (unattended and unattended.at("installer", "image")) or rendering.main.at("machine", "install", "image")


def _has_disk(documents: Documents) -> bool:
    install = documents[MAIN].at("machine", "install") if MAIN in documents else None
    has_own = bool(install and (install.text("disk") or install.at("diskSelector")))
    return has_own or ("UnattendedInstallConfig", "") in documents


def _drops_the_disk(rendering: Rendering) -> bool:
    operations = (each for patch in rendering.patches for document in patch.documents for each in document.items())
    replaces = any(each.text("path") == "/machine/install" and each.text("op") != "test" for each in operations)
    return replaces or any(_has_disk(each.before) for each in rendering.steps)


def _beside(successor: Successor, rendering: Rendering, kind: str, document: Node) -> str:
    """Name a document and where it comes from. A kind is shown only if it has the form of one."""
    shown = kind if re.fullmatch(r"[A-Z][A-Za-z0-9]{0,39}Config", kind) else "document"
    is_generated_one = rendering.steps and (kind, "") in rendering.steps[0].before
    if not (is_generated_one and rendering.contract):
        patch = rendering.author(document)
        return f"the {shown} from {patch.name} of {patch.of}" if patch else f"a {shown} from a patch"
    if declared(successor):
        return f"the {shown} that talosVersion {label(rendering.contract)} generates"
    provider = f"{'the' if successor.provider_talos else 'a'} bootstrap provider"
    return f"the {shown} that {provider} built on Talos {label(rendering.contract)} generates by default"
