"""Format a step's findings and its final result as log lines, events and Argo output parameters."""

import math
import re
from datetime import datetime

from guards.core.history import Ended, FindingReported
from guards.core.verdict import Finding, Result, shrink_findings
from guards.exits import RETRIED_EXIT_CODES, Exit
from guards.output import event_log
from guards.shared import sentences, suspension
from guards.shared.stages import display_name
from guards.shared.text import printable

LINE_LIMIT = 2_000


def finding_event(now: datetime, finding: Finding) -> FindingReported:
    limit = event_log.TEXT_LIMITS[FindingReported.type]
    message = sentences.format_with_remedies(finding.text, finding.remedies, limit)
    return FindingReported(now, finding.rule, message, finding.subject)


def finding_line(finding: Finding) -> str:
    indent = "  "
    return indent + sentences.format_findings([finding], LINE_LIMIT - len(indent))


def result_line(result: Result) -> str:
    prefix = "ok: " if result.exit == Exit.DONE else f"exit {int(result.exit)}: "
    return prefix + result.text_within(LINE_LIMIT - len(prefix))


def end_event(now: datetime, result: Result, replaced_count: int | None, updated_count: int | None) -> Ended:
    """Return the `end` event for a result, with its message and causes cut to their size limits."""
    message = result.reason_within(event_log.TEXT_LIMITS[Ended.type])
    causes = result.findings
    if result.exit in RETRIED_EXIT_CODES:
        causes = shrink_findings(causes, event_log.MAX_RETRIED_CAUSES_BYTES)

    return Ended(
        at=now,
        exit=int(result.exit),
        message=message,
        commands=result.commands,
        rule=_find_refusing_rule(result),
        replaced=replaced_count,
        updated=updated_count,
        causes=causes,
        label=result.label,
    )


def _find_refusing_rule(result: Result) -> str:
    """Return the ID of the last rule among the causes of a refusal. Empty if there is none."""
    # Only a refusal is caused by a rule. A timeout mentions rules merely to show what the step was waiting for.
    if result.exit is Exit.REFUSED:
        for cause in reversed(result.causes):
            if cause.rule:
                return cause.rule
    return ""


def suspension_outputs(result: Result) -> dict[str, str]:
    """Return the output parameters that make the Workflow suspend. Empty if the result does not ask for that."""
    wait = result.suspension
    if wait is None:
        return {}
    duration = suspension.INDEFINITE
    if result.resume_in:
        duration = f"{math.ceil(result.resume_in.total_seconds())}s"

    waiting_subject = wait.delayed_machines_text or "rollout"
    reason = printable(sentences.format_findings([wait.finding], LINE_LIMIT), LINE_LIMIT)
    return {
        suspension.SUSPEND_OUTPUT: duration,
        suspension.REASON_OUTPUT: _escape_tags(reason),
        suspension.KEY_OUTPUT: _escape_tags(wait.suspension_key),
        suspension.TITLE_OUTPUT: display_name(f"{waiting_subject}-waits-for-{wait.rule}"),
    }


def _escape_tags(text: str) -> str:
    """Change `{{` to `{ {`, because Argo would treat it as the start of a template tag."""
    return re.sub(r"\{(?=\{)", "{ ", text)
