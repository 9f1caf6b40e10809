"""What a Helm chart's output depends on: the values of its release, and any input from outside the repository.

`verify` renders a chart offline. If a template calls `lookup` to read the cluster, or `now` to read the clock, the
deployed objects may differ from the rendered ones. `find_external_input` detects this by searching the text of the
template *actions*, which are the parts between `{{` and `}}`. It evaluates nothing, so a call in a branch that is never
taken counts too.
"""

import json
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from workflows.verify.files import UnreadableFile, Worktree
from workflows.yamls.located import YamlNode

_CLUSTER_LOOKUP = re.compile(r"\blookup\s+[\"$.(]|\.Capabilities\b|\.Release\.(IsUpgrade|IsInstall|Revision)\b")
"""Matches the template expressions that read the cluster or the release's history."""
_VARYING_CALL = re.compile(r"(?<![\w.$])(now|ago|date|dateInZone|htmlDate|randInt|shuffle)\b")
"""Matches the template functions whose result depends on the time or on chance.

Two renderings in a row may agree, as with today's date, although the deployed chart differs. Functions that return
random text are not listed, because their output differs in every rendering.
"""
_NOT_CODE = re.compile(r'^[-\s]*/\*.*|"[^"]*"', re.DOTALL)
"""A comment or a string in a template action."""


@dataclass(frozen=True, slots=True)
class ChartRelease:
    """One Helm release of a chart. `values_texts` holds YAML texts, of which later ones take precedence."""

    name: str
    namespace: str
    values_texts: tuple[str, ...]
    node: YamlNode
    """The YAML node that declares the release."""
    set_arguments: tuple[str, ...] = ()
    """`key=value` arguments for `--set`."""
    values_files: tuple[str, ...] = ()
    """The files from which `values_texts` were read."""


def find_external_input(folder: str, release: ChartRelease | None) -> str:
    """Name what can make the chart render differently when it is deployed. Empty if nothing can.

    The result completes the sentence "the output of the chart depends on ...".
    """
    texts = list(_templates_and_values(folder))
    if release:  # `tpl` renders a value as a template
        texts += [*release.values_texts, *release.set_arguments]
    for text in texts:
        for after_braces in text.split("{{")[1:]:
            if _CLUSTER_LOOKUP.search(after_braces):
                return "the cluster"
            action = after_braces.partition("}}")[0]
            if _VARYING_CALL.search(_NOT_CODE.sub("", action)):
                return "the time or on chance"
    return ""


def _templates_and_values(folder: str) -> Iterator[str]:
    """Yield the text of the templates and default values of a chart on disk, and of its unpacked subcharts."""
    for parent, _, names in os.walk(folder):
        has_templates = "templates" in os.path.relpath(parent, folder).split(os.sep)
        for name in names:
            if has_templates or name == "values.yaml":
                with suppress(UnreadableFile):
                    yield Worktree().read_text(f"{parent}/{name}") or ""


def serialize_values(values: YamlNode) -> str:
    """Serialize Helm values as JSON, which is valid YAML."""
    return json.dumps(values.to_python())
