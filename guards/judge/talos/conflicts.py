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
from guards.judge.talos.releases import MOVED_ETCD, MOVED_FIELDS, MovedField
from guards.judge.talos.rendering import HOSTNAME_PATCH, NETWORK_PATCH, RenderedConfig, declared_talos_version
from guards.judge.talos.reporting import patch_finding, value_finding
from guards.shared.located import YamlNode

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

    for field in MOVED_FIELDS:
        node = rendering.main_document.at(*field.path.split("."))
        if node is None or node.value in (None, {}, []):
            continue

        patch = rendering.find_source_patch(node)
        if patch and patch.name == NETWORK_PATCH:
            continue  # the provider writes the subnets where the Talos version expects them
        if (field.kind, UNNAMED) in rendering.documents:
            if node.value:
                yield from _report_conflict(successor, rendering, field.path, node, field.kind)
        elif patch and _is_generated(successor, rendering, field):
            yield _report_generated_conflict(successor, rendering, field, node)


def _is_generated(successor: Successor, rendering: RenderedConfig, field: MovedField) -> bool:
    """Return whether the provider generates the document that replaces the field, and no patch deletes it."""
    target = rendering.target_talos_version
    if target is None or field.generated_since is None or target < field.generated_since:
        return False
    if field.is_for_control_plane and not successor.is_control_plane:
        return False
    if field is MOVED_ETCD:
        return True  # it also conflicts with the EtcdCAConfig, which a control plane cannot do without
    documents = (document for patch in rendering.patches for document in patch.documents)
    return not any(document.text("kind") == field.kind and document.text("$patch") for document in documents)


def _report_generated_conflict(
    successor: Successor, rendering: RenderedConfig, field: MovedField, node: YamlNode
) -> RuleFinding:
    """Report a field beside a generated document. It is a warning if the provider may be too old to generate that."""
    assert field.generated_since
    since = field.generated_since
    if successor.provider_talos_version:
        level, generator = RuleLevel.ERROR, "the bootstrap provider"
    else:
        level, generator = RuleLevel.WARNING, f"a bootstrap provider built on Talos {since} or newer"
    exception = f" ({field.exception})" if field.exception else ""
    text = (
        f"{field.path} conflicts with the {field.kind} that {generator} generates from talosVersion {since.tag} on, "
        f"so Talos rejects the configuration; set talosVersion to the one with which the cluster was created, "
        f"if that is older, or move the setting into that document{exception}"
    )
    return value_finding(successor, rendering, node, text, level)


def etcd_document_too_early(successor: Successor, rendering: RenderedConfig) -> Iterator[RuleFinding]:
    """Report an EtcdMemberConfig beside the `cluster.etcd` that an older `talosVersion` generates for the etcd CA."""
    document = rendering.documents.get((MOVED_ETCD.kind, UNNAMED))
    target = rendering.target_talos_version
    since = MOVED_ETCD.generated_since
    is_assumed = not (declared_talos_version(successor) or successor.provider_talos_version)
    if document is None or target is None or since is None or is_assumed or not rendering.is_exact:
        return
    if successor.is_control_plane and target < since and ("EtcdCAConfig", UNNAMED) not in rendering.documents:
        text = (
            f"an {MOVED_ETCD.kind} conflicts with the {MOVED_ETCD.path} that is generated for Talos {target.tag}; "
            f"move its settings to {MOVED_ETCD.path}"
        )
        yield value_finding(successor, rendering, document, text)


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
        text = f"{field_path} conflicts with {document_description}; move the setting into that document{auto_off_hint}"
        if kind != MOVED_ETCD.kind:  # without that one, the machine runs no etcd
            text += f", or remove the {kind} with `$patch: delete`"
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
