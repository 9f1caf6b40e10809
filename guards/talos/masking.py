"""Mask the words of a `talosctl` error that may come from a secret in a patch.

If a patch has the value `hunter2`, then `invalid value "hunter2" for port` becomes `invalid value * for port`.
"""

import re
from collections.abc import Iterator, Sequence

import yaml
from yaml.constructor import SafeConstructor

SAFE_KEY = re.compile(r"[a-z][A-Za-z]{0,39}")
"""Pattern of the key names that are safe to show in an error message.

Other keys are masked: they may be user-defined, or contain a value that a missing space has joined to its key.
"""
_QUOTED = re.compile(r"""(?<!\w)("(?:[^"\\]|\\.)*"?|`[^`]*`?|'[^']*'?)""")
"""Text in double quotes, backticks or single quotes. The closing quote may have been cut off."""
_PLAIN_TOKEN = re.compile(r"[(.]?[A-Za-z]{1,40}(?:[-./][A-Za-z]{1,40})*[):,.]{0,2}")
"""A word or a field path that consists of letters, with the punctuation around it."""
_WORD = re.compile(r"[a-z]+")
_IGNORED_LINE = re.compile(r"^\s*$|^WARNING: | occurred:$")
"""The lines of talosctl's output that state no error: blank lines, warnings and headings."""
_MAX_SHOWN_WORDS = 30
_MAX_ERROR_CHARS = 2000
_SHORT_WORD_CHARS = 3
"""Words up to this length are masked only on an exact match, because they occur inside many longer words."""


def masked_error(message: str, patches: Sequence[str]) -> str:
    """Return talosctl's first error as a suffix like ` (invalid value * for port)`, or "" if nothing is safe to show.

    A word becomes `*` if it is quoted, is not a plain word, or occurs in a value of a patch.
    """
    try:
        secret_words = _SecretWords(patches)
    except (yaml.YAMLError, RecursionError):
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
            is_field_name = isinstance(key.value, str) and SAFE_KEY.fullmatch(key.value)
            # A key without a value can be the rest of a secret: `{password: abc,def}` has the key `def`.
            if value.tag.endswith(":null") or not is_field_name:
                yield from _secret_texts(key, visited_ids)
            yield from _secret_texts(value, visited_ids)
    else:
        for element in node.value:
            yield from _secret_texts(element, visited_ids)
