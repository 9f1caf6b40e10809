"""Format the summary that `watch` and `submit --watch` print when the run has failed.

It has the layout of `explain`: a line with the exit code and the cause, then "What to do:", then "Details:". It is
built from the run's result and not from a new poll, so it leaves out most of the risky remedies.
"""

from dataclasses import replace

from guards.core.advice.remedies.pause_commands import pause_remedy
from guards.core.verdict import Result, collect_remedies
from guards.shared.messages import sentences
from guards.shared.messages.remedies import Purpose, Risk
from guards.shared.messages.text import printable, split_clauses
from workflows.live.hook_log import HookLog, format_hook_log
from workflows.status.advice_text import OTHERWISE_HEADING, format_section, remedy_lines, revert_lines

MAX_LINE_LENGTH = 2_000


def format_run_failure(result: Result, log: HookLog | None, explain_command: str) -> list[str]:
    """Return the first cause, the hook's log, the remedies that lose nothing, and the other causes.

    The remedies that can lose something are left to `explain_command`, which checks whether they still apply.
    The exception is one that finishes a revert.
    """
    headline, *details = _cause_lines(result)
    remedies = collect_remedies(result.findings)
    safe_remedies = [remedy for remedy in remedies if remedy.loss is Risk.NOTHING]

    if result.commands:  # these pause the rollout, which is more urgent than any other remedy
        revert_remedies = []
        advice = list(remedy_lines([pause_remedy(result.commands), *safe_remedies]))
    else:
        revert_remedies = [remedy for remedy in remedies if remedy.finishes_a_revert]
        advice = list(remedy_lines(safe_remedies))

    omits_a_remedy = len(revert_remedies) + len(safe_remedies) < len(remedies)
    if omits_a_remedy and not any(remedy.purpose is Purpose.EXPLAIN for remedy in safe_remedies):
        advice.append(f"  - For remedies that skip a safeguard or can lose data: {explain_command}")
    return [
        _exit_line(result, headline),
        *format_hook_log(log),
        *revert_lines(revert_remedies),
        *format_section(OTHERWISE_HEADING if revert_remedies else "What to do:", advice),
        *format_section("Details:", (f"  - {detail}" for detail in details)),
    ]


def _exit_line(result: Result, cause: str) -> str:
    parts = (f"exit {int(result.exit)}", result.label, cause)
    return ": ".join(part for part in parts if part)


def _cause_lines(result: Result) -> list[str]:
    """Return each distinct clause of the findings. The first of a finding cites its rule."""
    lines = []
    for finding in result.findings:
        first, *rest = split_clauses(finding.text) or [""]
        lines += [sentences.format_with_rule(replace(finding, text=first)), *rest]
    return [printable(line, MAX_LINE_LENGTH) for line in dict.fromkeys(lines)]
