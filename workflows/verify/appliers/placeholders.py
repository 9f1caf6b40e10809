"""Fill the placeholders of an ApplicationSet's template with a generator's parameters.

With the parameters `{site: {name: lab}}`, both `{{site.name}}` and `{{ .site.name }}` become `lab`. Only lookups are
evaluated. Any other Go template expression stays as it is.
"""

import re
from typing import Any

from workflows.yamls.located import YamlNode

TemplateValues = dict[str, Any]
"""The nested parameters of one generated Application."""
PLACEHOLDER_PATTERN = re.compile(r"\{\{.*?\}\}", re.DOTALL)
_FIELD = re.compile(r"\{\{-?\s*\.?([\w.\[\]-]+)\s*-?\}\}")
"""Matches a plain placeholder such as `{{name}}` or `{{ .path.basename }}`."""
_INDEXED = re.compile(r"\{\{-?\s*index \.([\w.]+) (\d+)\s*-?\}\}")
"""Matches a Go template lookup such as `{{ index .path.segments 1 }}`."""
OWN_VALUE_KEY = ""
"""The key for the value of a parameter that also has fields: `{{path}}` exists beside `{{path.basename}}`."""


def fill_placeholders(node: YamlNode, values: TemplateValues) -> YamlNode:
    """Replace the `{{ }}` placeholders in a scalar with their values. Unknown placeholders stay as they are."""
    if not isinstance(node.value, str) or "{{" not in node.value:
        return node
    text = _INDEXED.sub(lambda match: _resolve_placeholder(match, values, f"{match[1]}[{match[2]}]"), node.value)
    text = _FIELD.sub(lambda match: _resolve_placeholder(match, values, match[1]), text)
    return YamlNode(text, node.place, node.style)


def _resolve_placeholder(match: re.Match[str], values: TemplateValues, path: str) -> str:
    value = look_up(values, path)
    if isinstance(value, dict):
        value = value.get(OWN_VALUE_KEY)
    if value is None or isinstance(value, list):
        return match[0]  # the placeholder stays
    return format_value(value)


def look_up(values: Any, path: str) -> Any:
    """Look up a path such as `a.b` or `a[0]`, or a literal key with dots. Return None if it is absent."""
    if isinstance(values, dict) and path in values:
        return values[path]

    # A git generator's `{{path[1]}}` is short for the second segment of its path.
    full_path = path.replace("path[", "path.segments[")
    current = values
    for part in re.findall(r"[^.\[\]]+", full_path):
        if isinstance(current, list) and part.isdecimal() and int(part) < len(current):
            current = current[int(part)]
        elif isinstance(current, dict) and part in current:
            current = current[part]
        else:
            return None
    return current


def format_value(value: Any) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
