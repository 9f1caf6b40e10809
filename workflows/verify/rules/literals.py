"""Extract the literal values of Secrets from Helm templates. Templated values are ignored: their source is unknown.

A template is not valid YAML until it is rendered, yet it can still commit a password to git. Of the two lines
`password: hunter2` and `token: {{ .Values.token }}`, this module keeps the first, so that it can be reported.
"""

import re
from collections.abc import Iterator
from contextlib import suppress

from workflows.verify.objects import Object, objects_in
from workflows.yamls.located import SourceLocation, YamlNode
from workflows.yamls.reading import InvalidYaml, parse_documents

SECRET_KIND_LINE = re.compile(r"""^kind: *["']?Secret\b""", re.MULTILINE)
TEMPLATE_COMMENT = re.compile(r"\{\{-? ?/\*.*?(\*/ ?-?\}\}|\Z)", re.DOTALL)
CONTROL_LINE = re.compile(r"^\{\{.*|^ *\{\{-? *(if|else|end|range|with|\$\w+ *:?=)(?!\w).*", re.MULTILINE)
"""Matches the Helm template lines to ignore.

A statement such as `if` or `end` is ignored because it prints nothing. A line that starts with `{{` is ignored because
its indentation is known only after rendering.
"""
STRING_CONSTANT = re.compile(r'\{\{-? *("[^"\n]*")( *\| *(b64enc|quote))* *-?\}\}')
"""Matches an action that only prints a string, such as `{{ "hunter2" | b64enc }}`."""
MAPPING_ENTRY = re.compile(r"^( *)[^\s#].*\n(?:\1 .*\n| *\n| *#.*\n)*", re.MULTILINE)
"""Matches a line together with all lines indented below it."""


def find_literal_secrets(template: str, path: str) -> Iterator[Object]:
    """Yield each Secret in the text of a Helm template, with only the values that are written literally."""
    text = template.replace("\r\n", "\n")
    # A comment is replaced by its line breaks, so that the line numbers stay correct.
    text = TEMPLATE_COMMENT.sub(lambda comment: "\n" * comment[0].count("\n"), text)
    text = CONTROL_LINE.sub("", text)
    text = STRING_CONSTANT.sub(r"\1", text)

    line_offset = 0
    for document in re.split(r"^---.*", text, flags=re.MULTILINE):
        if SECRET_KIND_LINE.search(document):
            yield from objects_in(_literal_fields(f"{document}\n", path, line_offset))
        line_offset += document.count("\n")


def _literal_fields(text: str, path: str, line_offset: int) -> YamlNode:
    """Parse a YAML mapping from a Helm template, omitting values that contain `{{ }}`.

    Entries are parsed one by one, because the whole template is rarely valid YAML.
    """
    fields: dict[str, YamlNode] = {}
    for entry in MAPPING_ENTRY.finditer(text):
        line = line_offset + text.count("\n", 0, entry.start())
        first_line, _, nested_lines = entry[0].partition("\n")
        key = first_line.partition(" #")[0].strip()
        if key in ("metadata:", "labels:", "data:", "stringData:"):
            fields[key.removesuffix(":")] = _literal_fields(nested_lines, path, line + 1)
        elif "{{" not in entry[0]:
            with suppress(InvalidYaml):
                for document in parse_documents(entry[0], path, line):
                    fields |= document.entries()
    return YamlNode(fields, SourceLocation(path, line_offset + 1))
