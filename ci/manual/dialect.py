"""Translate a page from the forge's Markdown, which is CommonMark, into the dialect of Python-Markdown."""

import re
from collections import Counter
from collections.abc import Iterator

from markdown_it import MarkdownIt
from markdown_it.token import Token

FORGE = MarkdownIt("commonmark").enable("table")
LISTS = ("bullet_list_open", "ordered_list_open")
MARKER = re.compile(r" *([-*+]|\d+[.)]) *")
NESTED_KEY = re.compile(r"### [a-z]\w*(?:\[\])?\.([\w\[\]]+)")
"""A heading such as `checks[].objects`. The table of contents has room only for its last part."""


def translated(text: str) -> str:
    """Return the page with the forge's anchors, and with its lists laid out as Python-Markdown needs them."""
    tokens = FORGE.parse(text)
    lines = text.split("\n")
    for number, anchor in anchors(tokens):
        key = NESTED_KEY.fullmatch(lines[number])
        label = f' data-toc-label="{key[1]}"' if key else ""
        lines[number] += f" {{#{anchor}{label}}}"
    _unescape_bars(tokens, lines)
    _indent_lists(tokens, lines)
    for token in tokens:
        # On a forge these blocks may interrupt a paragraph. Here they would become a part of it.
        if token.map and token.level == 0 and token.type in (*LISTS, "table_open"):
            lines[token.map[0]] = "\n" + lines[token.map[0]]
    return "\n".join(lines)


def anchors(tokens: list[Token]) -> Iterator[tuple[int, str]]:
    """Yield the line of each heading, and its anchor as GitHub builds it. A repeated one ends in -1, -2 and so on."""
    seen: Counter[str] = Counter()
    for index, token in enumerate(tokens):
        if token.type != "heading_open" or not token.map:
            continue
        parts = tokens[index + 1].children or []
        title = "".join(part.content for part in parts if part.type in ("text", "code_inline"))
        anchor = re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
        yield token.map[0], f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor
        seen[anchor] += 1


def _unescape_bars(tokens: list[Token], lines: list[str]) -> None:
    """A forge needs a backslash before a bar in a table's code. Python-Markdown would show that backslash."""
    for token in tokens:
        if token.type == "tr_open" and token.map:
            row = token.map[0]
            lines[row] = re.sub("`[^`]*`", lambda code: code[0].replace("\\|", "|"), lines[row])


def _indent_lists(tokens: list[Token], lines: list[str]) -> None:
    """Indent the content of each list item by four spaces. On a forge, it is as far in as the marker is wide."""
    written = list(lines)
    depth = 0
    for token in tokens:  # an inner item comes later, and so overwrites what the outer one has made of its lines
        if token.type == "list_item_close":
            depth -= 1
        if token.type != "list_item_open" or not token.map:
            continue
        depth += 1
        first, end = token.map
        marker = MARKER.match(written[first])
        if not marker:  # the list is in a quote
            continue
        lines[first] = "    " * (depth - 1) + written[first].lstrip()
        for number in range(first + 1, end):
            content = re.sub(f"^ {{0,{marker.end()}}}", "", written[number])
            lines[number] = "    " * depth + content if content else ""
