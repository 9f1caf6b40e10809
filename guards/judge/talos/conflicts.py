"""Check for conflicts between the YAML documents of a Talos configuration.

The main document has the sections `machine` and `cluster`. Newer versions of Talos move settings from there into
documents of their own: `machine.network.hostname`, for example, into a HostnameConfig. Such a document can be
generated, so raising `talosVersion` can break a patch that has always worked.
"""

import re
from collections.abc import Iterator

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import Successor
from guards.judge.talos.merging import MAIN_DOCUMENT, UNNAMED
from guards.judge.talos.releases import TESTED_TALOS
from guards.judge.talos.rendering import HOSTNAME_PATCH, RenderedConfig, declared_talos_version
from guards.judge.talos.reporting import patch_finding, value_finding
from guards.shared.located import YamlNode

_SUPERSEDED_FIELDS = {
    ("machine", "network", "hostname"): "HostnameConfig",
    ("machine", "features", "stableHostname"): "HostnameConfig",
    ("machine", "network", "nameservers"): "ResolverConfig",
    ("machine", "kubelet"): "KubeletConfig",
    ("machine", "install"): "UnattendedInstallConfig",
}
"""Paths in the main document, each with the kind that replaces it. Talos rejects a configuration that has both."""
_PLAUSIBLE_KIND = re.compile(r"[A-Z][A-Za-z0-9]{0,39}Config")


def json6902_on_several_documents(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report each JSON6902 patch of a configuration with several documents, which Talos refuses.

    Talos treats an empty patch as JSON6902 too.
    """
    for patch_step in rendering.patch_steps:
        patch = patch_step.patch
        other_document_keys = [key for key in patch_step.before if key != MAIN_DOCUMENT]
        if not patch.is_json6902 or not other_document_keys:
            continue

        kind, name = other_document_keys[0]
        document_description = _describe_document(successor, rendering, kind, patch_step.before[kind, name])
        if any(document.value for document in patch.documents):
            text = (
                f"JSON6902 cannot patch a configuration of several documents, and this one has {document_description}; "
                "write it as a mapping in strategicPatches"
            )
        else:
            text = f"the patch is empty, which Talos refuses beside {document_description}; remove it"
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

        field_path = ".".join(path)
        if (kind, UNNAMED) in rendering.documents:
            yield from _report_conflict(successor, rendering, field_path, node, kind)
        elif kind == "KubeletConfig" and target_version > TESTED_TALOS:
            # The rendering has no such document, but a provider newer than the tested one may add it. So only warn.
            text = f"a bootstrap provider built on Talos 1.14 generates a {kind}, which conflicts with {field_path}"
            yield value_finding(successor, rendering, node, f"{text}; then move the setting into it", RuleLevel.WARNING)


def _report_conflict(
    successor: Successor, rendering: RenderedConfig, field_path: str, node: YamlNode, kind: str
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
            text = (
                f"a {kind} conflicts with the generated {field_path}; set that to false, or raise talosVersion to v1.12"
            )
            yield value_finding(successor, rendering, document, text)
        return

    document_description = _describe_document(successor, rendering, kind, document)
    if patch.name == HOSTNAME_PATCH:
        text = (
            f"unless talosVersion is v1.12 or newer, the bootstrap provider sets {field_path}, which conflicts with "
            f"{document_description}; set talosVersion in git"
        )
        yield patch_finding(patch, patch.node, text)
    else:
        # A HostnameConfig cannot have a hostname beside the generated `auto: stable`.
        auto_off_hint = ' with `auto: "off"`' if field_path.endswith(".hostname") else ""
        text = (
            f"{field_path} conflicts with {document_description}; move the setting into that document{auto_off_hint}, "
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


def _describe_document(successor: Successor, rendering: RenderedConfig, kind: str, document: YamlNode) -> str:
    """Name a document and where it comes from.

    The kind is quoted only if it looks like a Talos kind, because any other text from a patch could be a secret.
    """
    kind_name = kind if _PLAUSIBLE_KIND.fullmatch(kind) else "document"
    # A document that exists before the first patch was generated by the bootstrap provider.
    is_generated = bool(rendering.patch_steps) and (kind, UNNAMED) in rendering.patch_steps[0].before
    if not is_generated or rendering.target_talos_version is None:
        patch = rendering.find_source_patch(document)
        if patch is None:
            return f"a {kind_name} from a patch"
        return f"the {kind_name} from {patch.name} of {patch.config_object}"

    version = rendering.target_talos_version.tag
    if declared_talos_version(successor):
        return f"the {kind_name} that talosVersion {version} generates"
    if successor.provider_talos_version:
        return f"the {kind_name} that the bootstrap provider built on Talos {version} generates by default"
    return f"the {kind_name} that a bootstrap provider built on Talos {version} generates by default"
