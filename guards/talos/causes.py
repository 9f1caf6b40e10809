"""Translate `talosctl` errors into messages that are safe to show. The originals can quote secrets from a patch.

A known error is replaced by a fixed text, plus its line number or the path of an unknown key. In any other error, each
word that might come from a value in the user's patches is masked.
"""

import re
from collections.abc import Callable, Sequence

from guards.talos.masking import masked_error
from guards.talos.unknown_keys import first_unknown_key

WRONG_TYPE = "a value has the wrong type"
FAILED_TEST = "a JSON6902 test operation fails"
_UNKNOWN_KEYS = re.compile(r"([^\n]*)unknown keys found during decoding:\n(.*)", re.DOTALL)
_CAUSES = {
    "not supported for multi-document": (
        "JSON6902 cannot patch a configuration of several documents, which talosVersion v1.12 and newer generate "
        "(use a strategic merge patch)"
    ),
    "rfc6902 patches to talos machine config: test": FAILED_TEST,
    "rfc6902 patches": "a JSON6902 operation is malformed, or its path does not exist",
    "not registered": "a document has an unknown kind or apiVersion",
    "missing kind|missing apiVersion": "a document lacks kind or apiVersion",
    "cannot unmarshal|cannot construct": WRONG_TYPE,
    "already defined": "a key occurs twice",
    "duplicate document": "a document occurs twice",
    "decode error: yaml": "it is not valid YAML",
    "failed to delete path|patch delete": "`$patch: delete` names something that does not exist",
    "illegal base64": "a certificate or key is not valid base64",
    "'auto' and 'hostname' cannot|either 'auto' or 'hostname'": "HostnameConfig needs either a hostname or `auto`",
    "disk selector is (required|invalid)": "a disk selector is missing or invalid",
    "min size or max size is required": "a volume needs minSize or maxSize",
    "hostname is already set": "machine.network.hostname or stableHostname conflicts with the HostnameConfig document",
    "already set in v1alpha1|conflicting documents": "a setting is in two documents",
    "(only allowed|only be enabled) on control plane|not allowed on non-controlplane": (
        "a worker has a setting that only a control plane may have"
    ),
    "grubUseUKICmdline": "machine.install.extraKernelArgs needs machine.install.grubUseUKICmdline: false",
    "nodeIP subnet is not valid": "machine.kubelet.nodeIP.validSubnets is invalid",
    "etcd (advertised|listen) subnet is not valid": "a subnet in cluster.etcd is invalid",
    "kubelet configuration field": "machine.kubelet.extraConfig overrides a protected field",
    r"\[networking\.os\.device": "machine.network.interfaces is invalid",
    "invalid machine node labels": "machine.nodeLabels is invalid",
    "invalid machine node annotations": "machine.nodeAnnotations is invalid",
    "invalid machine node taints": "machine.nodeTaints is invalid",
    "unknown machine type": "machine.type is invalid",
    "cni name should be|unsupported CNI": "cluster.network.cni is invalid",
    "controlplane endpoint": "cluster.controlPlane.endpoint is invalid",
    "inline manifest name": "a name in cluster.inlineManifests is empty or occurs twice",
    "image is not valid": "an image reference is invalid",
}
"""Maps a regular expression for a talosctl error to a message that contains no secrets. The first match is used."""
GENERIC_CAUSE = "a setting is invalid"
"""The message for an error that matches none of the known causes."""
_LINE_NUMBER = re.compile(r"unmarshal errors:\n\s*line (\d{1,7}):")


def describe_rejection(message: str, knows_all_keys: Callable[[str], bool], patches: Sequence[str] = ()) -> str:
    """Return why talosctl rejected a configuration, without quoting any value from its error `message`.

    `knows_all_keys` returns whether talosctl recognizes every key of a given document. `patches` are the patches
    that were validated. They are needed to mask an unrecognized error, which is otherwise left out entirely.
    """
    if unknown := _UNKNOWN_KEYS.match(message):
        heading, excerpt = unknown.groups()
        key_path = first_unknown_key(heading, excerpt, knows_all_keys)
        return f"unknown key {key_path}".rstrip()

    explanation = _find_known_cause(message)
    if explanation is None:
        explanation = GENERIC_CAUSE
        if patches:
            explanation += masked_error(message, patches)
    if line := _LINE_NUMBER.search(message):
        explanation += f" in line {line[1]}"
    return explanation


def _find_known_cause(message: str) -> str | None:
    for pattern, cause in _CAUSES.items():
        if re.search(pattern, message):
            return cause
    return None
