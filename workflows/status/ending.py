"""The text with which `watch` and `submit --watch` end after a failure, in the layout of `explain`."""

from dataclasses import replace

from guards.core.rollout.rules.pause_commands import pausing
from guards.core.verdict import Result, remedies_in
from guards.shared import sentences
from guards.shared.remedies import Purpose, Risk
from guards.shared.text import clauses, printable
from workflows.live.hook_log import HookLog, log_lines
from workflows.status.explain import OTHERWISE, remedy_lines, revert_lines, section

CLAUSE = 2_000
"""The most characters of one line about a cause."""


def ending(result: Result, log: HookLog | None, explain: str) -> list[str]:
    """Return the first cause, the hook's log, the remedies that lose nothing, and the other causes.

    The remedies that can lose something are left to the command `explain`, which checks whether they still apply.
    The exception is one that finishes a revert.
    """
    causes = []
    for finding in result.findings:
        first, *more = clauses(finding.text) or [""]
        causes += [sentences.cited(replace(finding, text=first)), *more]
    headline, *details = (printable(each, CLAUSE) for each in dict.fromkeys(causes))
    remedies = remedies_in(result.findings)
    safe = [each for each in remedies if each.loss is Risk.NOTHING]
    advice = list(remedy_lines([pausing(result.commands), *safe] if result.commands else safe))
    leading = [] if result.commands else [remedy for remedy in remedies if remedy.finishes_a_revert]
    if len(leading) + len(safe) < len(remedies) and not any(each.purpose is Purpose.EXPLAIN for each in safe):
        advice.append(f"  - For remedies that skip a safeguard or can lose data: {explain}")
    return [
        ": ".join(filter(None, (f"exit {int(result.exit)}", result.label, headline))),
        *log_lines(log),
        *revert_lines(leading),
        *section(OTHERWISE if leading else "What to do:", advice),
        *section("Details:", (f"  - {each}" for each in details)),
    ]
