"""Build the node of a YAML scalar from its tag and quoting: `1` is a number, but `"1"` and `!!str 1` are text."""

from typing import Any

from guards.shared.located import SourceLocation, YamlNode
from guards.shared.yaml_errors import syntax_error
from guards.shared.yaml_scalars import parse_plain_scalar

_CORE_TAG_PREFIX = "tag:yaml.org,2002:"
_TYPES_BY_TAG: dict[str, tuple[type, ...]] = {
    "int": (int,),
    "float": (float, int),
    "bool": (bool,),
    "null": (type(None),),
}
"""The allowed Python types for each YAML core tag."""
_MAX_QUOTED_CHARS = 40
"""How much of an invalid value an error message quotes."""


def build_scalar(event: Any, place: SourceLocation) -> YamlNode:
    value = _scalar_value(event)
    raw_text = ""
    if event.tag is None and isinstance(value, bool | int | float):
        raw_text = event.value  # the value alone loses a spelling such as `off` or `1.10`
    return YamlNode(value, place, style=event.style or "", raw_text=raw_text, tag=_tag_to_keep(event.tag))


def is_plain(event: Any) -> bool:
    """Return whether a scalar event is unquoted, so that YAML infers its type from its text."""
    return bool(event.implicit[0])


def _scalar_value(event: Any) -> Any:
    """Return the Python value of a scalar event, according to its tag and its quoting."""
    if event.tag is None:
        return parse_plain_scalar(event.value) if is_plain(event) else _scalar_text(event)
    kind = event.tag.removeprefix(_CORE_TAG_PREFIX)
    if kind not in _TYPES_BY_TAG:
        return _scalar_text(event)  # unknown tags such as `!secret` or `!vault` are plain data
    value = parse_plain_scalar(event.value)
    if type(value) not in _TYPES_BY_TAG[kind]:
        raise syntax_error(event, f"{event.value[:_MAX_QUOTED_CHARS]!r} is not a valid {kind}")
    return value


def _scalar_text(event: Any) -> Any:
    """Return a scalar's text with NUL replaced by a visible symbol, since paths and arguments cannot contain NUL."""
    return event.value.replace("\0", "\N{SYMBOL FOR NULL}")


def _tag_to_keep(full_tag: str | None) -> str:
    """Return a tag such as `!secret` or `!!binary`. Return "" for a URI, or if the value's type shows the tag."""
    if full_tag is None:
        return ""
    tag = full_tag.replace(_CORE_TAG_PREFIX, "!!")
    kind = tag.removeprefix("!!")
    if kind == "str" or kind in _TYPES_BY_TAG:
        return ""
    return tag if tag.startswith("!") else ""
