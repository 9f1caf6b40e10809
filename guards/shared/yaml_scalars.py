"""Infer the type of an unquoted YAML value from its text: `off` is False, `010` is 8, and `1.10` is 1.1."""

import re
from functools import lru_cache
from typing import Any

_CONSTANTS: dict[str, Any] = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), None),
    **dict.fromkeys(("yes", "Yes", "YES", "on", "On", "ON", "true", "True", "TRUE"), True),
    **dict.fromkeys(("no", "No", "NO", "off", "Off", "OFF", "false", "False", "FALSE"), False),
}
_OCTAL = re.compile(r"[-+]?0\d+")
_INTEGER = re.compile(r"[-+]?(?:0b[01_]+|0x[\da-fA-F_]+|0o[0-7_]+|[\d][\d_]*)")
_FLOAT = re.compile(
    r"""
    [-+]?
    (?: \d[\d_]*\.[\d_]* (?:[eE][-+]?\d+)?   # 1.5 or 1.5e3
      | \.\d[\d_]* (?:[eE][-+]?\d+)?         # .5 or .5e3
      | \d[\d_]* [eE][-+]?\d+                # 1e3
    )
    """,
    re.VERBOSE,
)
_INFINITY_OR_NAN = re.compile(r"([-+]?)\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN)")

MAX_NUMBER_CHARS = 400
"""The maximum length of a YAML number, in characters. A longer one is parsed as a string, as in Kubernetes.

The limit also avoids integers of over 4,300 digits, which Python refuses to print.
"""


@lru_cache(4096)
def parse_plain_scalar(text: str) -> Any:
    """Return the typed value of an unquoted scalar. Dates and base-60 numbers stay strings, as in Kubernetes."""
    if text in _CONSTANTS:
        return _CONSTANTS[text]
    if text[0] not in "+-.0123456789" or len(text) > MAX_NUMBER_CHARS:
        return text
    if _INTEGER.fullmatch(text):
        return _parse_integer(text)
    if _FLOAT.fullmatch(text):
        return float(text.replace("_", ""))
    if _INFINITY_OR_NAN.fullmatch(text):
        return float(text.replace(".", "", 1))  # YAML's `.inf` is Python's `inf`
    return text


def _parse_integer(text: str) -> Any:
    """Parse an integer, where a leading zero means octal. Return the text itself if it is invalid, such as `09`."""
    digits = text.replace("_", "")
    try:
        return int(digits, 8 if _OCTAL.fullmatch(digits) else 0)
    except ValueError:
        return text
