"""The lines with which a failure ends: in a step's log, and in `watch`, `submit` and `rehearse`."""

from collections.abc import Iterable

from guards.core.verdict import Result, collect_remedies
from guards.shared.messages.layout import lay_out_findings
from guards.shared.messages.sentences import MAX_HEADLINE_CHARS
from guards.shared.messages.text import printable


def format_ending(
    result: Result, outcome: str = "", *, quoted: Iterable[str] = (), explain_command: str = ""
) -> list[str]:
    """Return the lines of a failed result. They begin with `outcome`, or else with the exit code.

    `lay_out_findings` describes the other arguments.
    """
    outcome = outcome or f"exit {int(result.exit)}"
    if len(result.text) <= MAX_HEADLINE_CHARS and not (result.commands or collect_remedies(result.findings)):
        return [f"{outcome}: {printable(result.text, MAX_HEADLINE_CHARS)}", *quoted]
    prefix = f"{outcome}: {result.label}: " if result.label else f"{outcome}: "
    return lay_out_findings(
        result.findings, prefix, pause_commands=result.commands, quoted=quoted, explain_command=explain_command
    )
