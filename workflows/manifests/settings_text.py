"""Write the per-cluster settings as block-style YAML, for the steps' `siteValues` input. `guards.flags` parses it.

The document has one entry with the defaults, and one for each cluster that has settings of its own:

    default/homelab:
      enforce: "true"
      workerOrder: storage,gpu

Argo, kubelet and Flux would treat `{{` and `$` as variables, and PyYAML cannot escape those, so this module has its own
writer. The text is ASCII without trailing spaces, so that an exported file can hold it as a literal block.
"""

import json
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import lru_cache
from typing import Any

from pydantic.alias_generators import to_camel

from guards.shared.site_values import ALL_POOLS_KEY, DEFAULTS_KEY
from workflows.yamls.plain import is_safe_unquoted

_CANARY_COMMENT = "# canary holds the keys soak and approval of the config file.\n"

_to_camel_case = lru_cache(64)(to_camel)

_UNSAFE_CHARACTER = r"\{(?=\{)|\$|[^\x20-\x7e]"
"""Matches a character that must be escaped: the first brace of `{{`, a `$`, or one outside printable ASCII."""
_UNSAFE_IN_BLOCK = r"\{\{|\$|[^\x20-\x7e\n]"  # the same for a literal block, which may also hold line breaks
_FRAGILE_WHITESPACE = r"^\s| \n| \Z|\n\n\Z"
"""Matches whitespace at the start of a text or at the end of a line, and a blank last line."""
_ESCAPES = {'"': '\\"', "\\": "\\\\", "\n": "\\n", "\t": "\\t"}


def format_settings(values: Mapping[str, Mapping[str, str]], same_soak: Collection[str] = ()) -> str:
    """Return the run parameters of all clusters as YAML.

    `values` maps each cluster's NAMESPACE/NAME to its parameters. The key "" holds the defaults. The clusters in
    `same_soak` use the global soak time, which is written once and shared through a YAML anchor.
    """
    document = {}
    for cluster, parameters in values.items():
        if not parameters and len(values) > 1:
            continue  # an empty entry is written only if the document would otherwise have none
        settings = {name: _parse_parameter(name, text) for name, text in parameters.items()}
        document[cluster or DEFAULTS_KEY] = settings

    _share_soak_time([settings for cluster, settings in document.items() if cluster in same_soak])

    text = "".join(f"{line}\n" for line in _format_block(document))
    if any("canary" in settings for settings in document.values()):
        return _CANARY_COMMENT + text
    return text


def _share_soak_time(clusters: list[dict[str, Any]]) -> None:
    """Change `soak: 10m` to `soak: &soak 10m` in the first cluster's settings, and to `soak: *soak` in the others."""
    canary_settings = [settings["canary"][DEFAULTS_KEY] for settings in clusters if "canary" in settings]
    if len(canary_settings) > 1:
        first, *remaining = canary_settings
        first["soak"] = Verbatim(f"&soak {_format_scalar(first['soak'])}")
        for canary in remaining:
            canary["soak"] = Verbatim("*soak")


def _parse_parameter(name: str, text: str) -> Any:
    """Return the list or mapping that a parameter's text encodes, so that it can be written as readable YAML.

    In the JSON of `canary` and `hooks`, the empty key stands for all pools. It is given a readable name here.
    """
    if name == "windows":
        return text.split("; ") if text else []
    if not text:
        return text
    if name == "canary":
        return _parse_canary(text)
    if name in ("checks", "storage", "volumes"):
        return json.loads(text, object_hook=_with_camel_case_keys)
    if name == "hooks":
        return {pool or ALL_POOLS_KEY: phases for pool, phases in json.loads(text).items()}
    return text


def _parse_canary(text: str) -> dict[str, Any]:
    """Return the soak and approval settings by pool. A pool lists only the values that differ from the defaults."""
    pools = json.loads(text)
    defaults = pools.pop("")
    by_pool = {DEFAULTS_KEY: defaults}
    for pool, settings in pools.items():
        by_pool[pool] = {key: value for key, value in settings.items() if defaults.get(key) != value}
    return by_pool


def _with_camel_case_keys(mapping: dict[str, Any]) -> dict[str, Any]:
    return {_to_camel_case(key): value for key, value in mapping.items()}


class Verbatim(str):
    """A string that is written to the YAML output without quoting or escaping: an anchored scalar, or an alias."""


def _format_block(collection: dict[str, Any] | list[Any]) -> Iterator[str]:
    """Yield the lines of a mapping or a list in block style."""
    if isinstance(collection, dict):
        for key, value in collection.items():
            yield from _format_entry(f"{_format_scalar(key)}:", value)
    else:
        for value in collection:
            yield from _format_list_item(value)


def _format_list_item(value: object) -> list[str]:
    if value and isinstance(value, dict | list):
        first_line, *other_lines = _format_block(value)
        return [f"- {first_line}", *_indent(other_lines)]
    return _format_entry("-", value)


def _format_entry(prefix: str, value: object) -> list[str]:
    """Return the lines of a value that follows `KEY:` or a dash."""
    if value and isinstance(value, dict | list):
        return [prefix, *_indent(_format_block(value))]
    if isinstance(value, str) and _can_be_literal_block(value):
        indicator = "|" if value.endswith("\n") else "|-"
        return [f"{prefix} {indicator}", *_indent(value.splitlines())]
    return [f"{prefix} {_format_inline_value(value)}"]


def _indent(lines: Iterable[str]) -> list[str]:
    return [f"  {line}" if line else "" for line in lines]


def _format_inline_value(value: object) -> str:
    if isinstance(value, Verbatim):
        return value
    if type(value) is str:
        return _format_scalar(value)
    return json.dumps(value)  # a number, a boolean, null or an empty collection


def _can_be_literal_block(text: str) -> bool:
    """Return whether a text has several lines, and can be a literal block, in which nothing can be escaped."""
    if re.search(_FRAGILE_WHITESPACE, text) or re.search(_UNSAFE_IN_BLOCK, text):
        return False
    return "\n" in text


@lru_cache(4096)
def _format_scalar(text: str) -> str:
    """Return a string as a YAML scalar: plain if possible, and in double quotes if it needs escapes."""
    if is_safe_unquoted(text):
        return text
    if re.search(r'["\\]', text) and not re.search(_UNSAFE_CHARACTER, text):
        return "'" + text.replace("'", "''") + "'"
    return '"' + re.sub(rf'["\\]|{_UNSAFE_CHARACTER}', _escape, text) + '"'


def _escape(match: re.Match[str]) -> str:
    character = match[0]
    if character in _ESCAPES:
        return _ESCAPES[character]
    code = ord(character)
    return f"\\u{code:04x}" if code <= 0xFFFF else f"\\U{code:08x}"
