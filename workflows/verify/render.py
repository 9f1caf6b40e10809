"""Render a verify report as a table, JSON, SARIF 2.1.0 or CI annotations (GitHub, Forgejo).

Text from the tree is escaped, so that it cannot inject control characters into a terminal or lines into a CI log.
"""

import json
import os
from typing import Any
from urllib.parse import quote

from guards.core.wording.phrases import format_count
from workflows.gitops.verification import RULES, Severity, VerifyFinding, VerifyReport
from workflows.terminal.shell import escape_unprintable
from workflows.verify.form import ReportFormat

_LEVEL_SYMBOLS = {Severity.ERROR: "✖", Severity.WARNING: "⚠"}
SARIF_SCHEMA = "https://docs.oasis-open.org/sarif/sarif/v2.1.0/errata01/os/schemas/sarif-schema-2.1.0.json"


def render_report(report: VerifyReport, form: ReportFormat, comparison_error: str = "") -> str:
    """Return the report in the given format.

    `comparison_error` says why the comparison with the `--since` commit failed. The CI formats show it as an error.
    """
    if form is ReportFormat.JSON:
        return json.dumps(_to_json_document(report), indent=2)
    if form is ReportFormat.SARIF:
        return json.dumps(_to_sarif(report, comparison_error), indent=2)
    if form is ReportFormat.TABLE:
        return "\n".join(map(_format_table_entry, report.findings))

    commands = [_format_annotation(finding) for finding in report.findings]
    if comparison_error:
        commands.append(_format_comparison_error(report, comparison_error))
    return "\n".join(commands)


def format_summary(report: VerifyReport) -> str:
    errors = format_count(report.count_findings(Severity.ERROR), "error")
    warnings = format_count(report.count_findings(Severity.WARNING), "warning")
    objects = format_count(report.checked_object_count, "object")
    parts = [f"{errors}, {warnings} in {objects} of {format_count(report.file_count, 'file')}"]
    if report.undeployed_object_count:
        parts.append(f"{format_count(report.undeployed_object_count, 'object')} not applied")
    if report.excluded_file_count:
        parts.append(f"{format_count(report.excluded_file_count, 'file')} excluded")
    if report.omitted_finding_count:
        parts.append(f"{format_count(report.omitted_finding_count, 'finding')} in other files")
    return ", ".join(parts)


def _with_impact(finding: VerifyFinding, text: str) -> str:
    return f"{text}. {finding.impact.removesuffix('.')}" if finding.impact else text


def _explain(finding: VerifyFinding, text: str) -> str:
    """Add the impact and the override, which is never the next command, because it wipes machines."""
    text = _with_impact(finding, text)
    return f"{text}. To {finding.override.text}: {finding.override.command}" if finding.override else text


def _format_table_entry(finding: VerifyFinding) -> str:
    where = f"{escape_unprintable(finding.place.path)}:{finding.place.line}"
    lines = [
        f"{_LEVEL_SYMBOLS[finding.severity]} {where}  {finding.rule}",
        escape_unprintable(_with_impact(finding, finding.message)),
        f"next: {finding.next_command}",
    ]
    if finding.override:
        lines += [f"or as a last resort, {finding.override.text}:", f"  {escape_unprintable(finding.override.command)}"]
    return "\n  ".join(lines)


def _format_annotation(finding: VerifyFinding) -> str:
    """Format a finding as a GitHub Actions workflow command, which Forgejo and Gitea also read."""
    file = _percent_encode(_to_valid_utf8(finding.place.path), separators=":,")
    message = _percent_encode(f"{escape_unprintable(_explain(finding, finding.message))}. Next: {finding.next_command}")
    return f"::{finding.severity} file={file},line={finding.place.line},title={finding.rule}::{message}"


def _format_comparison_error(report: VerifyReport, comparison_error: str) -> str:
    fetch = f". Next: {report.fetch_command}" if report.fetch_command else ""
    message = escape_unprintable(f"changes were not verified: {comparison_error}")
    return f"::error title=since::{_percent_encode(message)}{_percent_encode(fetch)}"


def _percent_encode(text: str, separators: str = "") -> str:
    """Escape `%`, line breaks and the given separators, which have a meaning in a workflow command."""
    for char in f"%\r\n{separators}":  # `%` comes first, so that no escape is escaped again
        text = text.replace(char, f"%{ord(char):02X}")
    return text


def _to_valid_utf8(path: str) -> str:
    """Return the path as valid UTF-8, with a replacement character for each invalid byte."""
    return os.fsencode(path).decode(errors="replace")


def _to_json_document(report: VerifyReport) -> dict[str, Any]:
    return {
        "findings": [
            {
                "rule": finding.rule,
                "level": str(finding.severity),
                "file": _to_valid_utf8(finding.place.path),
                "line": finding.place.line,
                "object": finding.subject,
                "text": _explain(finding, finding.description),
                "next": finding.next_command,
            }
            for finding in report.findings
        ],
        "errors": report.count_findings(Severity.ERROR),
        "warnings": report.count_findings(Severity.WARNING),
        "files": report.file_count,
        "objects": report.checked_object_count,
        "unreached": report.undeployed_object_count,
        "leftOut": report.excluded_file_count,
        "changesUnseen": report.comparison_error,
    }


def _to_sarif(report: VerifyReport, comparison_error: str = "") -> dict[str, Any]:
    rule_ids = list(RULES)
    driver = {
        "name": "capi-rollout verify",
        "rules": [{"id": rule, "shortDescription": {"text": requirement}} for rule, requirement in RULES.items()],
    }

    invocation: dict[str, Any] = {"executionSuccessful": not comparison_error}
    if comparison_error:
        text = f"changes were not verified: {comparison_error}. Next: {report.fetch_command}"
        invocation["toolExecutionNotifications"] = [{"level": "error", "message": {"text": text}}]

    results = [_sarif_result(finding, rule_ids) for finding in report.findings]
    return {
        "$schema": SARIF_SCHEMA,
        "version": "2.1.0",
        "runs": [{"tool": {"driver": driver}, "invocations": [invocation], "results": results}],
    }


def _sarif_result(finding: VerifyFinding, rule_ids: list[str]) -> dict[str, Any]:
    uri = quote(os.fsencode(finding.place.path))
    location = {"artifactLocation": {"uri": uri}, "region": {"startLine": finding.place.line}}
    return {
        "ruleId": finding.rule,
        "ruleIndex": rule_ids.index(finding.rule),
        "level": str(finding.severity),
        "message": {"text": f"{_explain(finding, finding.message)}. Next: {finding.next_command}"},
        "locations": [{"physicalLocation": location}],
    }
