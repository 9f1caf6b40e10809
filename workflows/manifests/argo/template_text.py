"""Write a WorkflowTemplate as YAML that a person can review. It parses to exactly the manifest.

Each template has a comment, short collections take one line, and what templates have in common is written once and
then aliased. PyYAML can do none of this. There are no merge keys, which kubectl's strict parser can reject.

For example, two templates with the same image are written as:

    # Changes nothing. ...
    - name: preflight
      script:
        image: &preflight-image registry.example.org/guards:1.0.0
        command: [python, "-m", guards, preflight]
    # The exit handler ...
    - name: report
      script:
        image: *preflight-image
"""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from workflows.manifests.argo import captions
from workflows.manifests.metadata import Manifest
from workflows.yamls import plain

_MAX_LINE_WIDTH = 120
_SHORT_ITEM_WIDTH = 32  # the widest list item that shares its line with others
_ALWAYS_ALIASED_KEYS = frozenset({"image", "resources"})
"""Keys that are aliased however short they are, so that a change in the config file changes one line."""
_BLOCK_STYLE_KEYS = _ALWAYS_ALIASED_KEYS | {"description", "template", "templateRef"}
"""Keys whose mapping never shares one line: containers, the parameters of a run, and steps."""
_NEVER_ALIASED_KEYS = frozenset({"steps", "dag"})
"""Keys below which nothing is aliased, so that the order of a run can be read in place."""
_NO_ALIASES = ""  # the `anchor_prefix` of a part of the manifest that gets neither anchors nor aliases

_FRAGILE_WHITESPACE = re.compile(r"\A\s|[ \t]\n|[ \t]\Z|\n\n\Z")
"""Matches whitespace at the start of a text or at the end of a line, and a blank last line."""


@dataclass
class _Line:
    """One line of YAML. `head` is the indentation with the key or dash. `anchor` is set once an alias needs it."""

    head: str
    value: str = ""
    anchor: str = ""

    def __str__(self) -> str:
        anchor = f"&{self.anchor}" if self.anchor else ""
        return " ".join(part for part in (self.head, anchor, self.value) if part)


def format_workflow_template(manifest: Manifest) -> str:
    """Return the YAML of a WorkflowTemplate."""
    top_fields = {key: value for key, value in manifest.items() if key != "spec"}
    spec = {key: value for key, value in manifest["spec"].items() if key != "templates"}
    writer = _Writer()
    comments = captions.template_comments(manifest)

    lines = [_Line(f"# {sentence}") for sentence in captions.header_comment_lines(manifest)]
    lines += writer.write_block(top_fields, indent="", anchor_prefix=_NO_ALIASES)
    lines.append(_Line("spec:"))
    lines += writer.write_block(spec, indent="  ", anchor_prefix=_NO_ALIASES)

    lines.append(_Line("  templates:"))
    for template in manifest["spec"]["templates"]:
        lines.append(_Line(f"  # {comments[template['name']]}"))
        template_lines = writer.write_block(template, indent="    ", anchor_prefix=template["name"])
        lines += _as_list_item(template_lines, indent="  ")
    return "".join(f"{line}\n" for line in lines)


class _Writer:
    """A writer of YAML lines that replaces a repeated entry with an alias of its first occurrence.

    An anchor is named PREFIX-KEY, such as `preflight-inputs`. The argument `anchor_prefix` is the `name` of the nearest
    enclosing mapping that has one.

    Whether an entry needs an anchor is known only when its repetition turns up. The methods therefore return mutable
    `_Line` objects: `_write_entry` remembers the line of each first occurrence, and adds the anchor to it later.
    """

    def __init__(self) -> None:
        # By the JSON of a key and its value: where it was written, and the name for its anchor if it is repeated.
        self._first_occurrences: dict[str, tuple[_Line, str]] = {}
        self._anchors: set[str] = set()

    def write_block(self, collection: Manifest | list[Any], indent: str, anchor_prefix: str) -> list[_Line]:
        """Return the lines of a mapping or a list in block style."""
        lines = []
        if isinstance(collection, dict):
            if anchor_prefix != _NO_ALIASES and collection.get("name"):
                anchor_prefix = str(collection["name"])
            for key, value in collection.items():
                lines += self._write_entry(key, value, indent, anchor_prefix)
        else:
            for item in collection:
                lines += self._write_item(item, indent, anchor_prefix)
        return lines

    def _write_item(self, item: Any, indent: str, anchor_prefix: str) -> list[_Line]:
        line = _Line(f"{indent}-")
        if _has_children(item) and not _try_one_line(item, line.head):
            return _as_list_item(self.write_block(item, f"{indent}  ", anchor_prefix), indent)
        return self._write_value(line, item, indent, anchor_prefix)

    def _write_entry(self, key: str, value: Any, indent: str, anchor_prefix: str) -> list[_Line]:
        """Return the lines of a key and its value, or an alias if the same entry has been written before."""
        line = _Line(f"{indent}{_format_scalar(key, in_flow=False)}:")
        if key in _NEVER_ALIASED_KEYS:
            anchor_prefix = _NO_ALIASES
        if key == "when" and isinstance(value, str):
            conditions = _fold_condition(value, line.head)
            if conditions:
                line.value = ">-"
                return [line, *_indent_lines(conditions, f"{indent}  ")]

        entry_json = json.dumps([key, value], sort_keys=True)
        if anchor_prefix != _NO_ALIASES and entry_json in self._first_occurrences:
            first_line, anchor_name = self._first_occurrences[entry_json]
            return [_Line(line.head, f"*{self._ensure_anchor(first_line, anchor_name)}")]

        lines = self._write_value(line, value, indent, anchor_prefix)
        is_worth_an_alias = len(lines) > 1 or key in _ALWAYS_ALIASED_KEYS
        if anchor_prefix != _NO_ALIASES and is_worth_an_alias:
            anchor_name = re.sub(r"[^\w-]", "-", f"{anchor_prefix}-{key}", flags=re.ASCII)
            self._first_occurrences[entry_json] = (line, anchor_name)
        return lines

    def _write_value(self, line: _Line, value: Any, indent: str, anchor_prefix: str) -> list[_Line]:
        """Put the value, or its start, on `line`. Return that line and those below it.

        A value takes the first of these styles that suits it:

        1. A literal block (`|`), for a text of several lines such as a script.
        2. The rest of the line, for a scalar, or for a collection that fits there in flow style: `[a, b]`, `{a: b}`.
        3. Flow style over several lines, for a long list of short items.
        4. Block style, in which each entry or item starts a line and is written by these same rules.
        """
        if isinstance(value, str) and _can_be_literal_block(value):
            line.value = "|" if value.endswith("\n") else "|-"
            return [line, *_indent_lines(value.splitlines(), f"{indent}  ")]

        if _has_children(value):
            line.value = _try_one_line(value, line.head)
        else:
            line.value = _format_scalar(value, in_flow=False)
        if line.value:
            return [line]

        if isinstance(value, list) and all(_is_short_item(item) for item in value):
            line.value = "["
            return [line, *_wrap_flow_items(value, f"{indent}  ")]

        child_indent = indent if isinstance(value, list) else f"{indent}  "  # a list's dashes align with its key
        return [line, *self.write_block(value, child_indent, anchor_prefix)]

    def _ensure_anchor(self, line: _Line, name: str) -> str:
        """Return the anchor of an earlier line. If it has none yet, give it `name`, with a number if that is taken."""
        if not line.anchor:
            line.anchor = name
            number = 1
            while line.anchor in self._anchors:
                number += 1
                line.anchor = f"{name}-{number}"
            self._anchors.add(line.anchor)
        return line.anchor


def _indent_lines(texts: list[str], indent: str) -> Iterator[_Line]:
    """Yield each text as an indented line. A blank line stays empty."""
    for text in texts:
        yield _Line(indent + text if text else "")


def _as_list_item(lines: list[_Line], indent: str) -> list[_Line]:
    """Turn the lines of a block into a list item, by putting a dash on the first line."""
    lines[0].head = f"{indent}- {lines[0].head.lstrip()}"
    return lines


def _is_short_item(item: object) -> bool:
    """Return whether a list item can share a line with others."""
    return 0 < len(_try_flow_style(item)) <= _SHORT_ITEM_WIDTH


def _wrap_flow_items(items: list[object], indent: str) -> Iterator[_Line]:
    """Yield the rest of a flow sequence, with as many items on each line as fit."""
    row = ""
    for text in map(_try_flow_style, items):
        if len(f"{indent}{row}{text},") > _MAX_LINE_WIDTH and row:
            yield _Line(f"{indent}{row.rstrip()}")
            row = ""
        row += f"{text}, "
    yield _Line(f"{indent}{row.removesuffix(', ')}]")


def _fold_condition(when: str, head: str) -> list[str]:
    """Return a long condition as the lines of a folded scalar, or nothing if it stays on one line."""
    is_foldable = when.isprintable() and when == " ".join(when.split())
    is_too_long = len(f"{head} {when}") > _MAX_LINE_WIDTH
    if is_foldable and is_too_long and " && " in when:
        return re.split(r" (?=&& )", when)
    return []


def _has_children(value: object) -> bool:
    return bool(value) and isinstance(value, dict | list)


def _try_one_line(value: object, head: str) -> str:
    """Return a collection in flow style, or "" if it does not fit. A name and its value always stay together."""
    text = _try_flow_style(value)
    is_pair = isinstance(value, dict) and value.keys() == {"name", "value"}
    fits = len(f"{head} {text}") <= _MAX_LINE_WIDTH
    if is_pair or fits:
        return text
    return ""


def _try_flow_style(value: Any) -> str:
    """Return a value in flow style, or "" if it has a part that needs lines of its own."""
    if isinstance(value, str) and _can_be_literal_block(value):
        return ""
    if not _has_children(value):
        return _format_scalar(value, in_flow=True)
    if isinstance(value, list):
        items = [_try_flow_style(item) for item in value]
        return f"[{', '.join(items)}]" if all(items) else ""

    entries = {_format_scalar(key, in_flow=True): _try_flow_style(item) for key, item in value.items()}
    if value.keys() & _BLOCK_STYLE_KEYS or not all(entries.values()):
        return ""
    return "{" + ", ".join(f"{key}: {item}" for key, item in entries.items()) + "}"


def _can_be_literal_block(text: str) -> bool:
    """Return whether a text of several lines survives as a literal block, also if an editor trims trailing spaces."""
    is_printable = re.sub(r"[\n\t]", "", text).isprintable()
    return "\n" in text and is_printable and not _FRAGILE_WHITESPACE.search(text)


def _format_scalar(value: object, *, in_flow: bool) -> str:
    """Return a scalar as YAML. `in_flow` says that it stands inside `[...]` or `{...}`."""
    if isinstance(value, str):
        return _format_string(value, in_flow)
    return _dump_scalar(value)


@lru_cache(4096)
def _format_string(text: str, in_flow: bool) -> str:
    has_flow_separator = in_flow and re.search("[,:]", text) is not None
    if plain.is_safe_unquoted(text) and not has_flow_separator:
        return text
    if '"' in text and text.isprintable():
        return "'" + text.replace("'", "''") + "'"
    if re.fullmatch(r"[ -~\n]*", text):  # printable ASCII and line breaks, which JSON quotes as YAML does
        return json.dumps(text)
    return _dump_scalar(text)


def _dump_scalar(value: object) -> str:
    """Return a scalar as PyYAML writes it in a list, without the leading dash and the line break."""
    return plain.dump([value])[len("- ") : -1]
