"""Adjust the suggested command of findings in files that `export` generated.

A finding normally suggests opening its file in an editor. The next `export` would overwrite an edit of a generated
file, so the user has to edit rollout.yaml and export again.
"""

import os
from collections.abc import Iterable
from dataclasses import replace
from functools import cache, partial
from pathlib import PurePath

from workflows.verify import shell
from workflows.verify.findings import VerifyFinding, edit_command
from workflows.verify.sources import DocumentCache
from workflows.yamls.header import GENERATED_HEADER, LEGACY_GENERATED_HEADER

CONFIG_FILE = "rollout.yaml"


def redirect_to_config_file(findings: Iterable[VerifyFinding], document_cache: DocumentCache) -> list[VerifyFinding]:
    """Return the findings. Those that would open a generated file open the config file and export it instead."""
    is_generated_file = cache(partial(is_generated, document_cache))
    redirected = []
    for finding in findings:
        if finding.next_command == edit_command(finding.place) and is_generated_file(finding.place.path):
            finding = replace(finding, next_command=_edit_and_export(finding.place.path))
        redirected.append(finding)
    return redirected


def is_generated(document_cache: DocumentCache, path: str) -> bool:
    text = document_cache.read_text(path) or ""
    return text.startswith((GENERATED_HEADER.rstrip(), LEGACY_GENERATED_HEADER.rstrip()))


def _edit_and_export(generated_path: str) -> str:
    """Return a command that edits and exports the nearest rollout.yaml above the file, or else the one in `.`."""
    parents = PurePath(os.path.abspath(generated_path)).parents
    candidates = (os.path.relpath(folder / CONFIG_FILE) for folder in parents)
    config_file = next(filter(os.path.isfile, candidates), CONFIG_FILE)
    return f"${{EDITOR:-vi}} {shell.quote_path(config_file)} && {export_command(config_file)}"


def export_command(config_file: str) -> str:
    return "capi-rollout export" + ("" if config_file == CONFIG_FILE else f" --site {shell.quote_path(config_file)}")
