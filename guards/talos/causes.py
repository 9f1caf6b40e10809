"""Translate `talosctl` errors into messages that are safe to show. The originals can quote secrets from a patch.

A known error is replaced by a fixed text, plus its line number or the path of an unknown key, such as `machine.instal`.
In any other error, each word that might come from a value in the user's patches is masked. If a patch has the value
`hunter2`, then `invalid value "hunter2" for port` becomes `invalid value * for port`.
"""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import yaml
from yaml.constructor import SafeConstructor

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
GENERIC_CAUSE = "a setting is invalid"  # for an error that matches none of the known causes
_LINE_NUMBER = re.compile(r"unmarshal errors:\n\s*line (\d{1,7}):")

_DOCUMENT_TYPE = re.compile(r"error decoding document (?P<apiVersion>\w+)/(?P<kind>\w+)/")
"""Pattern that extracts a document's apiVersion and kind from a talosctl unknown-key error.

Both are safe to show, because talosctl checks keys only in documents of a kind that it knows.
"""
_MAX_KEY_DEPTH = 12  # of the search for an unknown key; each key on the path costs one call of talosctl

_SAFE_KEY = re.compile(r"[a-z][A-Za-z]{0,39}")
"""Pattern of the key names that are safe to show in an error message.

Other keys are masked: they may be user-defined, or contain a value that a missing space has joined to its key.
"""
_QUOTED = re.compile(r"""(?<!\w)("(?:[^"\\]|\\.)*"?|`[^`]*`?|'[^']*'?)""")
"""Text in double quotes, backticks or single quotes. The closing quote may have been cut off."""
_PLAIN_TOKEN = re.compile(r"[(.]?[A-Za-z]{1,40}(?:[-./][A-Za-z]{1,40})*[):,.]{0,2}")
"""A word or a field path that consists of letters, with the punctuation around it."""
_WORD = re.compile(r"[a-z]+")
_IGNORED_LINE = re.compile(r"^\s*$|^WARNING: | occurred:$")  # the lines that state no error
_MAX_SHOWN_WORDS = 30
_MAX_ERROR_CHARS = 2000
_SHORT_WORD_CHARS = 3  # such words are masked only on an exact match, because they occur inside many longer words


def describe_rejection(message: str, knows_all_keys: Callable[[str], bool], patches: Sequence[str] = ()) -> str:
    """Return why talosctl rejected a configuration, without quoting any value from its error `message`.

    `knows_all_keys` returns whether talosctl recognizes every key of a given document. `patches` are the patches
    that were validated. They are needed to mask an unrecognized error, which is otherwise left out entirely.
    """
    if unknown := _UNKNOWN_KEYS.match(message):
        heading, excerpt = unknown.groups()
        key_path = _first_unknown_key(heading, excerpt, knows_all_keys)
        return f"unknown key {key_path}".rstrip()

    explanation = _find_known_cause(message)
    if explanation is None:
        explanation = GENERIC_CAUSE
        if patches:
            explanation += _masked_error(message, patches)
    if line := _LINE_NUMBER.search(message):
        explanation += f" in line {line[1]}"
    return explanation


def _find_known_cause(message: str) -> str | None:
    for pattern, cause in _CAUSES.items():
        if re.search(pattern, message):
            return cause
    return None


def _first_unknown_key(heading: str, excerpt: str, knows_all_keys: Callable[[str], bool]) -> str:
    """Return the dotted path of the first unknown key in the YAML excerpt of a talosctl error, or "" if none is found.

    The excerpt also shows the keys nested under the unknown one. So the paths `a`, `a.b`, `a.b.c` are tried in turn,
    until `knows_all_keys` reports that talosctl does not recognize one.
    """
    try:
        node = yaml.compose(excerpt, yaml.SafeLoader)
    except yaml.YAMLError, RecursionError:
        return ""

    type_match = _DOCUMENT_TYPE.match(heading)
    type_fields = {}
    kind_suffix = ""
    if type_match:
        type_fields = type_match.groupdict()
        kind_suffix = f" in {type_match['kind']}"

    path: list[str | None] = []  # None stands for an item of a list
    while isinstance(node, yaml.CollectionNode) and node.value and len(path) < _MAX_KEY_DEPTH:
        if isinstance(node, yaml.SequenceNode):
            non_empty_elements = (element for element in node.value if element.value)
            node = next(non_empty_elements, node.value[0])
            path.append(None)
            continue

        key, node = node.value[0]
        path.append(str(key.value))
        trial_document = type_fields | _document_with(path)
        if not knows_all_keys(json.dumps(trial_document)):
            # In `{password: a,b}`, the rest of the value becomes a key without a value.
            if node.tag.endswith(":null"):
                path[-1] = "*"
            return _masked_path(path) + kind_suffix
    return ""


def _masked_path(path: list[str | None]) -> str:
    keys = [key for key in path if key is not None]
    return ".".join(key if _SAFE_KEY.fullmatch(key) else "*" for key in keys)


def _document_with(path: list[str | None]) -> Any:
    """Return the smallest document that has this path: `["a", None, "b"]` gives `{"a": [{"b": None}]}`."""
    value: Any = None
    for key in reversed(path):
        value = [value] if key is None else {key: value}
    return value


def _masked_error(message: str, patches: Sequence[str]) -> str:
    """Return talosctl's first error as a suffix like ` (invalid value * for port)`, or "" if nothing is safe to show.

    A word becomes `*` if it is quoted, is not a plain word, or occurs in a value of a patch.
    """
    try:
        secret_words = _SecretWords(patches)
    except yaml.YAMLError, RecursionError:
        return ""  # the values are unknown, so no word is safe

    output_tokens = []
    for token in _split_first_error(message):
        words = _WORD.findall(token.lower())
        if _PLAIN_TOKEN.fullmatch(token) and not any(secret_words.includes(word) for word in words):
            output_tokens.append(token)
        elif not output_tokens or output_tokens[-1] != "*":  # masked neighbors share one `*`
            output_tokens.append("*")

    if output_tokens in ([], ["*"]):
        return ""
    return f" ({' '.join(output_tokens)})"


def _split_first_error(message: str) -> list[str]:
    """Return the first words of talosctl's first error, with each quoted text replaced by `*`."""
    for line in message.splitlines():
        if _IGNORED_LINE.search(line):
            continue
        without_quotes = _QUOTED.sub("*", line[:_MAX_ERROR_CHARS])
        without_bullet = without_quotes.strip("\t* ")
        return without_bullet.split()[:_MAX_SHOWN_WORDS]
    return []


class _SecretWords:
    """The words that may come from a value in one of the patches."""

    def __init__(self, patches: Sequence[str]) -> None:
        texts: list[str] = []
        for patch in patches:
            for document in yaml.compose_all(patch, yaml.SafeLoader):
                texts += _secret_texts(document, visited_ids=set())
        self._text = " ".join(texts).lower()
        self._words = set(_WORD.findall(self._text))
        self._long_words = [word for word in self._words if len(word) > _SHORT_WORD_CHARS]

    def includes(self, word: str) -> bool:
        """Return whether a lowercase word of the error may reveal part of a value."""
        if len(word) <= _SHORT_WORD_CHARS:
            return word in self._words
        # talosctl may cut a value short, or join it to a word of its own.
        return word in self._text or any(long_word in word for long_word in self._long_words)


def _secret_texts(node: yaml.Node, visited_ids: set[int]) -> Iterator[str]:
    """Yield the texts in a patch that may be secret: all values, and keys that a typo may have split off a value."""
    if isinstance(node, yaml.ScalarNode):
        yield node.value
        if node.tag.endswith(":binary"):  # the decoded form of a base64 value is secret too
            yield SafeConstructor().construct_yaml_binary(node).decode(errors="replace")
        return

    if id(node) in visited_ids:  # a YAML alias is the same node object again, and can form a cycle
        return
    visited_ids.add(id(node))
    if isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            is_field_name = isinstance(key.value, str) and _SAFE_KEY.fullmatch(key.value)
            # A key without a value can be the rest of a secret: `{password: abc,def}` has the key `def`.
            if value.tag.endswith(":null") or not is_field_name:
                yield from _secret_texts(key, visited_ids)
            yield from _secret_texts(value, visited_ids)
    else:
        for element in node.value:
            yield from _secret_texts(element, visited_ids)
