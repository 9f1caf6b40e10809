"""Render the config file's JSON schema as the Markdown page docs/configuration.md."""

import json
import re
from collections.abc import Iterator
from typing import Any

from guards.parameters import USER_PARAMETER_SPECS
from workflows.site.model import schema
from workflows.site.sections.run_values import CONFIGURABLE_PARAMETERS

Schema = dict[str, Any]

INTRODUCTION = """\
# Configuration reference

<!-- Generated from the schema by `python -m ci.reference`. Edit only below the end marker. -->

Every key of `rollout.yaml`. Unknown keys are errors, except those that start with `x-`; snake case is accepted too.
An exported pool must get `version`, `talosVersion` and `machineTemplate` from its own entry or from
[`defaults`](#defaults). For a complete file, see the [example](../rollout.yaml).
"""
PARAMETERS = """\
## parameters

These keys set the defaults of the [run parameters](cli.md#run-parameters) of the same names:
"""
HEADER = "| Key | Type | Default | Description |\n|---|---|---|---|"


def config_reference() -> str:
    """Return the config file's reference page in Markdown, with one table of keys for each section."""
    root = json.loads(schema())
    paths: dict[str, str] = {}
    _locate(root, "", root["$defs"], paths)
    lines = [INTRODUCTION, *_section("Top level", root, paths)]
    for name, path in sorted(paths.items(), key=lambda section: section[1]):  # a key's own keys follow it
        lines += _section(path, root["$defs"][name], paths)
    keys = ", ".join(
        f"`{parameter.name}`" for parameter in USER_PARAMETER_SPECS if parameter.name in CONFIGURABLE_PARAMETERS
    )
    return "\n".join([*lines, f"{PARAMETERS}{keys}."]) + "\n"


def with_links(text: str) -> str:
    """Turn each path under docs/ into a link that is labeled with the name of its page."""

    def link(path: re.Match[str]) -> str:
        title = path["page"].replace("-", " ").capitalize().replace("Gitops", "GitOps")
        return f"[{title}]({path[0].removeprefix('docs/')})"

    return re.sub(r"docs/(design/)?(?P<page>[\w-]+)\.md(#[\w-]+)?", link, text)


def _locate(node: Schema, path: str, definitions: dict[str, Schema], paths: dict[str, str]) -> None:
    """Record in `paths` where each JSON schema definition below `node` is used in the config file, as a dotted key
    path.

    A definition that is used in several places gets the least deeply nested one.
    """
    children = {}
    for key, value in node["properties"].items():
        for name, suffix in _references(value):
            if name not in paths and definitions[name].get("properties"):
                children[name] = paths[name] = f"{path}{key}{suffix}"
    for name, place in children.items():
        _locate(definitions[name], f"{place}.", definitions, paths)


def _references(node: Schema, suffix: str = "") -> Iterator[tuple[str, str]]:
    if "$ref" in node:
        yield node["$ref"].rpartition("/")[2], suffix
    if "items" in node:
        yield from _references(node["items"], "[]")
    for variant in node.get("anyOf", ()):
        yield from _references(variant, suffix)


def _section(title: str, node: Schema, paths: dict[str, str]) -> Iterator[str]:
    level = min(2 + title.count("."), 4)  # the table of contents omits level 4, whose titles are too long for it
    yield f"{'#' * level} {title}\n\n{HEADER}"
    for key, value in node["properties"].items():
        default = "required" if key in node.get("required", ()) else _default(value)
        text = with_links(" ".join(value["description"].split()))
        yield f"| `{key}` | {_type(value, paths)} | {default} | {text} |"
    yield ""


def _default(node: Schema) -> str:
    default = node.get("default")
    if isinstance(default, str):
        return f"`{default}`"
    if isinstance(default, int):
        return f"`{json.dumps(default)}`"  # spells a boolean as YAML does
    return ""


def _type(node: Schema, paths: dict[str, str]) -> str:
    if "$ref" in node:
        path = paths.get(node["$ref"].rpartition("/")[2])
        return f"[object](#{re.sub(r'[^a-z]', '', path.lower())})" if path else ""
    if "anyOf" in node:
        return " or ".join(filter(None, (_type(variant, paths) for variant in node["anyOf"])))
    if "items" in node:
        item = _type(node["items"], paths)
        return f"list of ({item})" if " or " in item else f"list of {item}"
    if "propertyNames" in node:
        return "[object](#parameters)"
    if "maximum" in node:
        return f"{node['type']}, {node['minimum']} to {node['maximum']}"
    return "" if node["type"] == "null" else str(node["type"])
