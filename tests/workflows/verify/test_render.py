"""Tests of the exact output of `verify` in each format: table, GitHub annotations, JSON and SARIF."""

import json
from dataclasses import replace
from typing import Any

import pytest

from guards.shared.located import SourceLocation
from workflows.gitops.findings import RULES, Severity, VerifyFinding, make_error, make_warning
from workflows.gitops.verification import VerifyReport
from workflows.verify.form import ReportFormat
from workflows.verify.render import SARIF_SCHEMA, format_summary, render_report

WRONG = make_error(
    "lock",
    "Sensor s",
    SourceLocation("50%, a:b\udcff.yaml", 3),
    "takes\nno lock",
    next="kubectl get sensors.argoproj.io",
)
ODD = make_warning("unread", "lab/X.yaml", SourceLocation("lab/X.yaml", 1), "lab/X.yaml is not read")
REPORT = VerifyReport(
    (WRONG, ODD),
    file_count=1,
    checked_object_count=2,
    comparison_error="no git",
    fetch_command="git fetch",
    undeployed_object_count=1,
    excluded_file_count=3,
)


@pytest.mark.parametrize("command", [{}, {"next": "kubectl get sensors.argoproj.io"}])
def test_warning_and_error_findings_have_the_same_fields_except_for_the_level(command: dict[str, str]) -> None:
    about = ("lock", "Sensor s", SourceLocation("x.yaml", 3), "takes no lock")
    assert make_warning(*about, **command) == replace(make_error(*about, **command), severity=Severity.WARNING)


def test_finding_without_its_own_fix_command_suggests_opening_the_file_at_its_line_in_an_editor() -> None:
    found = make_error("lock", "Sensor s", SourceLocation("-x.yaml", 3), "takes no lock")
    assert found == VerifyFinding(
        "lock", Severity.ERROR, found.place, "Sensor s", found.description, "${EDITOR:-vi} +3 ./-x.yaml"
    )
    assert (
        make_error("lock", "Sensor s", found.place, "", next="kubectl get sensors.argoproj.io").next_command
        == "kubectl get sensors.argoproj.io"
    )
    assert (ODD.message, WRONG.message) == ("lab/X.yaml is not read", "Sensor s: takes\nno lock")


def test_table_output_prints_three_lines_for_each_finding() -> None:
    assert render_report(REPORT, ReportFormat.TABLE).splitlines() == [
        r"✖ 50%, a:b\udcff.yaml:3  lock",
        r"  Sensor s: takes\nno lock",
        "  next: kubectl get sensors.argoproj.io",
        "⚠ lab/X.yaml:1  unread",
        "  lab/X.yaml is not read",
        "  next: ${EDITOR:-vi} +1 lab/X.yaml",
    ]


COMMANDS = [
    r"::error file=50%25%2C a%3Ab�.yaml,line=3,title=lock::Sensor s: takes\nno lock. Next: kubectl get sensors.argoproj.io",
    "::warning file=lab/X.yaml,line=1,title=unread::lab/X.yaml is not read. Next: ${EDITOR:-vi} +1 lab/X.yaml",
]


def test_github_output_has_one_annotation_for_each_finding() -> None:
    assert render_report(REPORT, ReportFormat.GITHUB).split("\n") == COMMANDS
    missing = "::error title=since::changes were not verified: 100%25 gone"
    assert render_report(REPORT, ReportFormat.GITHUB, "100% gone").split("\n") == [
        *COMMANDS,
        f"{missing}. Next: git fetch",
    ]
    assert render_report(VerifyReport((), 0, 0), ReportFormat.GITHUB, "100% gone") == missing


def test_json_format_has_every_field_of_the_report() -> None:
    keys = ("rule", "level", "file", "line", "object", "text", "next")
    expected = {
        "findings": [
            dict(
                zip(
                    keys,
                    ("lock", "error", "50%, a:b�.yaml", 3, "Sensor s", WRONG.description, WRONG.next_command),
                    strict=True,
                )
            ),
            dict(
                zip(
                    keys,
                    ("unread", "warning", "lab/X.yaml", 1, "lab/X.yaml", ODD.description, ODD.next_command),
                    strict=True,
                )
            ),
        ],
        **{"errors": 1, "warnings": 1, "files": 1, "objects": 2, "unreached": 1, "leftOut": 3},
        "changesUnseen": "no git",
    }
    assert render_report(REPORT, ReportFormat.JSON) == json.dumps(expected, indent=2)


def result(rule: str, level: str, text: str, uri: str, line: int) -> dict[str, Any]:
    place = {"artifactLocation": {"uri": uri}, "region": {"startLine": line}}
    return {
        **{"ruleId": rule, "ruleIndex": list(RULES).index(rule), "level": level},
        "message": {"text": text},
        "locations": [{"physicalLocation": place}],
    }


@pytest.mark.parametrize("missing", ["", "gone"])
def test_sarif_has_every_rule_and_every_finding(missing: str) -> None:
    text = "changes were not verified: gone. Next: git fetch"
    said = {"toolExecutionNotifications": [{"level": "error", "message": {"text": text}}]}
    rules = [{"id": rule, "shortDescription": {"text": holds}} for rule, holds in RULES.items()]
    run = {
        "tool": {"driver": {"name": "capi-rollout verify", "rules": rules}},
        "invocations": [{"executionSuccessful": False, **said} if missing else {"executionSuccessful": True}],
        "results": [
            result("lock", "error", f"{WRONG.message}. Next: {WRONG.next_command}", "50%25%2C%20a%3Ab%FF.yaml", 3),
            result("unread", "warning", f"{ODD.message}. Next: {ODD.next_command}", "lab/X.yaml", 1),
        ],
    }
    expected = {"$schema": SARIF_SCHEMA, "version": "2.1.0", "runs": [run]}
    assert render_report(REPORT, ReportFormat.SARIF, missing) == json.dumps(expected, indent=2)


def test_summary_line_counts_findings_unapplied_objects_and_excluded_files() -> None:
    more = "1 object not applied, 3 files excluded"
    assert format_summary(REPORT) == f"1 error, 1 warning in 2 objects of 1 file, {more}"
    assert (
        format_summary(VerifyReport((), 0, 1, omitted_finding_count=2))
        == "0 errors, 0 warnings in 1 object of 0 files, 2 findings in other files"
    )
