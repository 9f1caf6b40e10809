"""The checks of a rendered configuration that need no talosctl. Some are for faults that talosctl does not see.

A Talos configuration has a *main document*, with the sections `machine` and `cluster`. Newer versions move settings
from there into further YAML documents, each with a `kind`. Each check is named after the fault that it reports.
A rendering's `contract` is the Talos version that the configuration is generated for.

The checks are independent of each other, and the module `rules` lists them. Each takes the same two arguments:

- `successor` has the objects that shape a pool's next machine. If they come from git, a value can be a *placeholder*
  such as `${ROLE}`, which is replaced on the way to the cluster and cannot be judged. `capabilities.live` says that the
  objects have been applied, so that every value is final.
- `rendering` is the configuration after all patches, with one of its `steps` for each patch. A patch's `part` is the
  object that contains it. If the effect of a patch could not be predicted, `is_exact` is False, and the checks that
  need the exact result report nothing.

A `node` is a YAML value with its file and line, to which the finding points.
"""

import posixpath
import re
from collections.abc import Iterator

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.merging import MAIN_DOCUMENT, UNNAMED
from guards.judge.talos.patches import find_patch_faults
from guards.judge.talos.releases import TESTED_TALOS, format_minor_version
from guards.judge.talos.rendering import (
    DATA_FIELD,
    HOSTNAME_PATCH,
    PATCH_LISTS,
    RenderedConfig,
    declared_talos_version,
    is_generated,
)
from guards.judge.talos.reporting import as_warning_unless_metal, make_finding, patch_finding, value_finding
from guards.shared.located import YamlNode
from guards.talos.versions import parse_minor_version

MACHINE_TYPES = {
    "init": "controlplane",
    "controlplane": "controlplane",
    "worker": "worker",
    "join": "worker",
    "": "worker",
}
"""The role of a machine for each value that `generateType` or `machine.type` can have."""
_HOSTNAME_SOURCES = ("", "MachineName", "InfrastructureName")
_SUPERSEDED_FIELDS = {
    ("machine", "network", "hostname"): "HostnameConfig",
    ("machine", "features", "stableHostname"): "HostnameConfig",
    ("machine", "network", "nameservers"): "ResolverConfig",
    ("machine", "kubelet"): "KubeletConfig",
    ("machine", "install"): "UnattendedInstallConfig",
}
"""Paths in the main document, each with the kind that replaces it. Talos rejects a configuration that has both."""
_RETIRED_INSTALLER = re.compile(r"ghcr\.io/siderolabs/installer:(v\d.*)")
_INSTALLER_RETIRED_SINCE = (1, 14)
_PLAUSIBLE_KIND = re.compile(r"[A-Z][A-Za-z0-9]{0,39}Config")
_FIX = "correct it in git"


def unusable_spec(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report the fields, apart from the patches' contents, that the bootstrap provider or Sidero would reject."""
    for part in (successor.talos_config, successor.server_class, rendering.server):
        if part is None:
            continue
        for key in PATCH_LISTS:
            node = part.spec.at(key)
            if node and not isinstance(node.value, list):
                yield make_finding(RuleLevel.ERROR, part, node, f"{key} is not a list; {_FIX}")
    if successor.talos_config:
        yield from _check_talos_config(successor.talos_config, live=successor.capabilities.has_live_objects)


def _check_talos_config(config: ConfigObject, *, live: bool) -> Iterator[RuleFinding]:
    """Report an invalid `generateType` or `hostname.source`, and missing `data`."""

    def is_invalid(node: YamlNode, allowed: tuple[str, ...]) -> bool:
        if not live and config.placeholder_pattern.search(node.text()):
            return False  # the value is filled in when the object is applied
        return node.text() not in allowed

    consequence = f"so a new machine gets no configuration; {_FIX}"
    generate_type = config.spec.at("generateType")
    if generate_type and is_invalid(generate_type, (*MACHINE_TYPES, "none")):
        text = f"generateType is not controlplane, worker or none, {consequence}"
        yield make_finding(RuleLevel.ERROR, config, generate_type, text)

    source = config.spec.at("hostname", "source")
    if source and is_invalid(source, _HOSTNAME_SOURCES):
        text = f"hostname.source is not MachineName or InfrastructureName, {consequence}"
        yield make_finding(RuleLevel.ERROR, config, source, text)

    if not is_generated(config) and not config.spec.text(DATA_FIELD):
        level = RuleLevel.ERROR if config.is_certain else RuleLevel.WARNING  # a ClusterClass may add the data
        yield make_finding(level, config, config.spec, f"generateType is none and data is empty, {consequence}")


def malformed_patch(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report each patch that is not YAML, has an unknown key in its first two levels, or deletes everything."""
    version = format_minor_version(declared_talos_version(successor) or TESTED_TALOS)
    for patch in rendering.patches:
        if patch.name == DATA_FIELD and patch.config_object.placeholder_pattern.match(patch.text):
            continue  # the whole configuration is encrypted, or filled in later
        if patch.parse_error:
            error_node = YamlNode(None, patch.parse_error.place)
            yield patch_finding(patch, error_node, f"the patch {patch.parse_error}; {_FIX}")
        for document in patch.documents:
            for node, text in find_patch_faults(document, version):
                yield patch_finding(patch, node, f"{text}; {_FIX}")


def json6902_on_several_documents(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report each JSON6902 patch of a configuration with several documents, which Talos refuses.

    Talos treats an empty patch as JSON6902 too.
    """
    for step in rendering.patch_steps:
        patch = step.patch
        other_keys = [key for key in step.before if key != MAIN_DOCUMENT]
        if not patch.is_json6902 or not other_keys:
            continue

        kind, name = other_keys[0]
        other_document = _describe_document(successor, rendering, kind, step.before[kind, name])
        if any(document.value for document in patch.documents):
            text = (
                f"JSON6902 cannot patch a configuration of several documents, and this one has {other_document}; "
                "write it as a mapping in strategicPatches"
            )
        else:
            text = f"the patch is empty, which Talos refuses beside {other_document}; remove it"
        node = patch.documents[0] if patch.documents else patch.node
        yield patch_finding(patch, node, text)


def conflicting_documents(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report each setting that is both in the main document and in the newer document that replaces it."""
    if not rendering.is_exact:
        return

    target_version = rendering.target_talos_version or TESTED_TALOS
    for path, kind in _SUPERSEDED_FIELDS.items():
        node = rendering.main_document.at(*path)
        if node is None or not node.value:
            continue

        field = ".".join(path)
        if (kind, UNNAMED) in rendering.documents:
            yield from _report_conflict(successor, rendering, field, node, kind)
        elif kind == "KubeletConfig" and target_version > TESTED_TALOS:
            text = f"a bootstrap provider built on Talos 1.14 generates a {kind}, which conflicts with {field}"
            yield value_finding(successor, rendering, node, f"{text}; then move the setting into it", RuleLevel.WARNING)


def _report_conflict(
    successor: Successor, rendering: RenderedConfig, field: str, node: YamlNode, kind: str
) -> Iterator[RuleFinding]:
    """Report a field of the main document beside the document `kind`. The fix depends on what has set the field.

    The hostname shows all three cases:

    - No patch has set the field. For Talos 1.11 the provider generates `stableHostname`, and a user's patch adds a
      HostnameConfig. The finding points to that document, because the field is in none of the user's files.
    - `hostname.source` has made the provider set the field. With `talosVersion` v1.12 it uses the document instead.
    - A user's patch sets `machine.network.hostname`, and the setting has to move into the document.
    """
    document = rendering.documents[kind, UNNAMED]
    patch = rendering.find_source_patch(node)
    if patch is None:  # the bootstrap provider has generated the field
        if rendering.target_talos_version and kind == "HostnameConfig":
            text = f"a {kind} conflicts with the generated {field}; set that to false, or raise talosVersion to v1.12"
            yield value_finding(successor, rendering, document, text)
        return

    other_document = _describe_document(successor, rendering, kind, document)
    if patch.name == HOSTNAME_PATCH:
        text = (
            f"unless talosVersion is v1.12 or newer, the bootstrap provider sets {field}, which conflicts with "
            f"{other_document}; set talosVersion in git"
        )
        yield patch_finding(patch, patch.node, text)
    else:
        addition = ' with `auto: "off"`' if field.endswith(".hostname") else ""
        text = (
            f"{field} conflicts with {other_document}; move the setting into that document{addition}, "
            f"or remove the {kind} with `$patch: delete`"
        )
        yield patch_finding(patch, node, text)


def hostname_beside_auto(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report a HostnameConfig that has both a hostname and `auto: stable`."""
    document = rendering.documents.get(("HostnameConfig", UNNAMED))
    if document is None or not rendering.is_exact:
        return
    node = document.at("hostname")
    if node and document.text("auto") == "stable":
        text = (
            "HostnameConfig cannot have both a hostname and `auto: stable`, which is generated; "
            'add `auto: "off"` to that document'
        )
        yield value_finding(successor, rendering, node, text)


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


def unwritable_file(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report each entry of `machine.files` that Talos cannot write. Talos fails only at boot, and then reboots."""
    if not rendering.is_exact:
        return

    created_paths = set()
    for file in rendering.main_document.items("machine", "files"):
        verb = file.text("op")
        path = file.text("path")
        source_patch = rendering.find_source_patch(file)
        source_object = source_patch.config_object if source_patch else successor.pool
        placeholder = source_object.placeholder_pattern
        if placeholder.search(verb) or placeholder.match(path.lstrip("/")):
            continue  # the operation or the top-level folder is not known yet

        top_folder, _, _ = path.lstrip("/").partition("/")
        is_in_var = top_folder == "var"
        if verb not in ("create", "append", "overwrite"):
            text = f"an op in machine.files is not create, append or overwrite, so Talos fails at boot; {_FIX}"
            yield value_finding(successor, rendering, file, text)
        elif verb == "create" and not (is_in_var or _is_creatable_in_etc(path)):
            text = "machine.files creates a file outside /var, so Talos fails at boot; move it under /var"
            text += ", or use `op: overwrite` for a file that Talos ships"
            yield value_finding(successor, rendering, file, text)
        elif verb != "create" and is_in_var and path not in created_paths:
            text = f"machine.files has `op: {verb}` under /var, where a new machine may lack the file; use `op: create`"
            yield value_finding(successor, rendering, file, text, RuleLevel.WARNING)
        created_paths.add(path)


def _is_creatable_in_etc(path: str) -> bool:
    """Return whether the path is one of Talos' two exceptions: a static pod, or the container runtime's settings."""
    folder = posixpath.normpath(posixpath.dirname(path))
    return folder == "/etc/kubernetes/manifests" or path == "/etc/cri/conf.d/20-customization.part"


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


def _describe_document(successor: Successor, rendering: RenderedConfig, kind: str, document: YamlNode) -> str:
    """Name a document and where it comes from.

    The kind is quoted only if it looks like a Talos kind, because any other text from a patch could be a secret.
    """
    kind_name = kind if _PLAUSIBLE_KIND.fullmatch(kind) else "document"
    precedes_all_patches = bool(rendering.patch_steps) and (kind, UNNAMED) in rendering.patch_steps[0].before
    if not (precedes_all_patches and rendering.target_talos_version):
        return _describe_patched_document(rendering, kind_name, document)

    if declared_talos_version(successor):
        return f"the {kind_name} that talosVersion {format_minor_version(rendering.target_talos_version)} generates"
    provider = "the bootstrap provider" if successor.provider_talos_version else "a bootstrap provider"
    return f"the {kind_name} that {provider} built on Talos {format_minor_version(rendering.target_talos_version)} generates by default"


def _describe_patched_document(rendering: RenderedConfig, kind_name: str, document: YamlNode) -> str:
    patch = rendering.find_source_patch(document)
    if patch is None:
        return f"a {kind_name} from a patch"
    return f"the {kind_name} from {patch.name} of {patch.config_object}"
