"""Render a verify report as a table, JSON, SARIF 2.1.0 or CI annotations (GitHub, Forgejo).

Text from the tree is escaped, so that it cannot inject control characters into a terminal or lines into a CI log.
"""

import json
import os
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from guards.core.wording import plural
from workflows.verify.findings import RULES, Finding, Level
from workflows.verify.form import Form
from workflows.verify.shell import printable

if TYPE_CHECKING:
    from workflows.verify.judge import Report

SIGNS = {Level.ERROR: "✖", Level.WARNING: "⚠"}
SARIF_SCHEMA = "https://docs.oasis-open.org/sarif/sarif/v2.1.0/errata01/os/schemas/sarif-schema-2.1.0.json"


def rendered(report: "Report", form: Form, missing: str = "") -> str:
    """Return the report in the given format.

    If the comparison with the `--since` commit failed, `missing` gives the reason, which CI formats show as an error.
    """
    if form is Form.JSON:
        return json.dumps(document(report), indent=2)
    if form is Form.SARIF:
        return json.dumps(sarif(report, missing), indent=2)
    if form is Form.TABLE:
        return "\n".join(map(_block, report.findings))
    commands = [_command(finding) for finding in report.findings]
    if missing:
        commands.append(_not_compared(report, missing))
    return "\n".join(commands)


def summary(report: "Report") -> str:
    errors = report.count(Level.ERROR)
    warnings = report.count(Level.WARNING)
    parts = [f"{plural(errors, 'error')}, {plural(warnings, 'warning')} in {_checked_counts(report)}"]
    if report.unreached:
        parts.append(f"{plural(report.unreached, 'object')} not applied")
    if report.left_out:
        parts.append(f"{plural(report.left_out, 'file')} excluded")
    if report.elsewhere:
        parts.append(f"{plural(report.elsewhere, 'finding')} in other files")
    return ", ".join(parts)


def _checked_counts(report: "Report") -> str:
    return f"{plural(report.objects, 'object')} of {plural(report.files, 'file')}"


def _block(finding: Finding) -> str:
    where = f"{printable(finding.place.path)}:{finding.place.line}"
    return f"{SIGNS[finding.level]} {where}  {finding.rule}\n  {printable(finding.sentence)}\n  next: {finding.next}"


def _command(finding: Finding) -> str:
    """Format a finding as a GitHub Actions workflow command, which Forgejo and Gitea also read."""
    file = _escaped(_utf8(finding.place.path), also=":,")
    message = _escaped(f"{printable(finding.sentence)}. Next: {finding.next}")
    return f"::{finding.level} file={file},line={finding.place.line},title={finding.rule}::{message}"


def _not_compared(report: "Report", missing: str) -> str:
    fetch = f". Next: {report.fetch}" if report.fetch else ""
    return f"::error title=since::{_escaped(printable(f'changes were not verified: {missing}'))}{_escaped(fetch)}"


def _escaped(text: str, also: str = "") -> str:
    return "".join(f"%{ord(char):02X}" if char in f"%\r\n{also}" else char for char in text)


def _utf8(path: str) -> str:
    """Return the path as valid UTF-8, with a replacement character for each invalid byte."""
    return os.fsencode(path).decode(errors="replace")


def document(report: "Report") -> dict[str, Any]:
    return {
        "findings": [
            {
                "rule": finding.rule,
                "level": str(finding.level),
                "file": _utf8(finding.place.path),
                "line": finding.place.line,
                "object": finding.object,
                "text": finding.text,
                "next": finding.next,
            }
            for finding in report.findings
        ],
        "errors": report.count(Level.ERROR),
        "warnings": report.count(Level.WARNING),
        "files": report.files,
        "objects": report.objects,
        "unreached": report.unreached,
        "leftOut": report.left_out,
        "changesUnseen": report.unseen,
    }


def sarif(report: "Report", missing: str = "") -> dict[str, Any]:
    names = list(RULES)
    driver = {
        "name": "capi-rollout verify",
        "rules": [{"id": rule, "shortDescription": {"text": holds}} for rule, holds in RULES.items()],
    }
    invocation: dict[str, Any] = {"executionSuccessful": not missing}
    if missing:
        text = f"changes were not verified: {missing}. Next: {report.fetch}"
        invocation["toolExecutionNotifications"] = [{"level": "error", "message": {"text": text}}]
    results = [_result(finding, names) for finding in report.findings]
    return {
        "$schema": SARIF_SCHEMA,
        "version": "2.1.0",
        "runs": [{"tool": {"driver": driver}, "invocations": [invocation], "results": results}],
    }


def _result(finding: Finding, names: list[str]) -> dict[str, Any]:
    uri = quote(os.fsencode(finding.place.path))
    location = {"artifactLocation": {"uri": uri}, "region": {"startLine": finding.place.line}}
    return {
        "ruleId": finding.rule,
        "ruleIndex": names.index(finding.rule),
        "level": str(finding.level),
        "message": {"text": f"{finding.sentence}. Next: {finding.next}"},
        "locations": [{"physicalLocation": location}],
    }
