"""Send the reader of a finding in an exported file to the config file, because `export` would undo an edit."""

import os
from collections.abc import Iterable
from dataclasses import replace
from functools import cache, partial
from pathlib import PurePath

from workflows.verify import shell
from workflows.verify.findings import Finding, edit
from workflows.verify.sources import Sources
from workflows.yamls.header import EARLIER_HEADER, HEADER

CONFIG_FILE = "rollout.yaml"


def at_the_source(findings: Iterable[Finding], sources: Sources) -> list[Finding]:
    """Return the findings. Those that would open a generated file open the config file and export it instead."""
    generated = cache(partial(is_generated, sources))
    redirected = []
    for finding in findings:
        if finding.next == edit(finding.place) and generated(finding.place.path):
            finding = replace(finding, next=_edit_and_export(finding.place.path))
        redirected.append(finding)
    return redirected


def is_generated(sources: Sources, path: str) -> bool:
    return (sources.text(path) or "").startswith((HEADER.rstrip(), EARLIER_HEADER.rstrip()))


def _edit_and_export(generated: str) -> str:
    """Use the nearest config file above the generated one, or else that of the current folder."""
    above = (os.path.relpath(folder / CONFIG_FILE) for folder in PurePath(os.path.abspath(generated)).parents)
    file = next(filter(os.path.isfile, above), CONFIG_FILE)
    return f"${{EDITOR:-vi}} {shell.path(file)} && {export_of(file)}"


def export_of(config_file: str) -> str:
    return "capi-rollout export" + ("" if config_file == CONFIG_FILE else f" --site {shell.path(config_file)}")
