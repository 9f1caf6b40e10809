"""Lay out a cause and its remedies for a person. Every terminal and log uses this one shape:

    CAUSE, in one short line [RULE]

    What to do:
      - The safest step:
          COMMAND

    Last resort, which can lose data:
      - Another way out:
          COMMAND

    Details:
      - The rest of the cause, and the other causes

Remedies are grouped by what they can lose, from nothing to etcd's quorum. Only a remedy that finishes a revert comes
before the harmless ones. A command is alone on its line, and is never wrapped or shortened.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, takewhile

from guards.shared.messages import sentences
from guards.shared.messages.remedies import Purpose, Remedy, Risk, inspection_remedy, pause_remedy, sort_by_risk
from guards.shared.messages.sentences import FindingLike, as_sentence
from guards.shared.messages.text import as_headline, printable, split_clauses

COMMAND_INDENT = "      "
"""No other line is indented as far."""
_MAX_INSTRUCTION_LINE_CHARS = 200
_MAX_TEXT_CHARS = 2_000
_HEADING_BY_RISK = {
    Risk.NOTHING: "What to do:",
    Risk.SAFEGUARDS: "If you accept skipping a safeguard:",
    Risk.DATA: "Last resort, which can lose data:",
    Risk.QUORUM: "Last resort, which can lose data or etcd's quorum:",
}


def lay_out(
    headline: str,
    remedies: Sequence[Remedy],
    *,
    quoted: Iterable[str] = (),
    avoid: Iterable[str] = (),
    details: Iterable[str] = (),
) -> list[str]:
    """Return the lines of a message. `remedies` are in the order of `sort_by_risk`.

    `quoted` are finished lines that follow the headline, such as a hook's log. `avoid` says what not to do.
    """
    lines = [printable(headline, _MAX_TEXT_CHARS), *quoted, *_advice_lines(remedies, avoid)]
    return lines + _section("Details:", map(_bullet, details))


def _advice_lines(remedies: Sequence[Remedy], avoid: Iterable[str] = ()) -> Iterator[str]:
    """Yield the sections with the remedies, whose headings say what they can lose."""
    reverts = list(takewhile(lambda remedy: remedy.finishes_a_revert, remedies))
    for remedy in reverts:
        yield from _section(f"{sentences.revert_introduction(remedy).capitalize()}:", remedy_lines([remedy]))

    for risk, heading in _HEADING_BY_RISK.items():
        group = [remedy for remedy in remedies[len(reverts) :] if remedy.loss is risk]
        yield from _section("Otherwise:" if reverts and risk is Risk.NOTHING else heading, remedy_lines(group))
        if risk is Risk.NOTHING:
            yield from _section("What not to do:", map(_bullet, avoid))


def lay_out_findings(
    findings: Sequence[FindingLike],
    prefix: str = "",
    *,
    pause_commands: Sequence[str] = (),
    quoted: Iterable[str] = (),
    explain_command: str = "",
) -> list[str]:
    """Return the lines of a message about one or more findings. The first finding gives the headline, after `prefix`.

    `pause_commands` precede all remedies. With an `explain_command`, the remedies that can lose something are left to
    that command, which checks whether they still apply. The exception is one that finishes a revert.
    """
    headline, details = describe_causes(findings)
    brake = []
    if pause_commands:
        brake.append(pause_remedy(pause_commands))
        details.append("while paused, no replacement is created, until `capi-rollout release` ends the pause")
    remedies = sort_by_risk(chain(brake, *(finding.remedies for finding in findings)))
    if explain_command:
        remedies = leave_risks_to_explain(remedies, explain_command)
    return lay_out(prefix + headline, remedies, quoted=quoted, details=details)


def lay_out_error(cause: str, remedies: Sequence[Remedy]) -> list[str]:
    """Return the lines of a command's error: the cause, and below it each step, without headings.

    Advice that has no command may be part of the cause, after `Next:`. It gets a line of its own too.
    """
    lines = cause.replace(". Next: ", "\nNext: ").replace("? Next: ", "?\nNext: ").split("\n")
    return [*lines, *step_lines(remedies)]


def step_lines(remedies: Sequence[Remedy]) -> Iterator[str]:
    """Yield each instruction and each command on a line of its own, the safest remedy first, without headings."""
    for introduction, remedy in sentences.with_connecting_words([remedies]):
        for text, commands in sentences.as_instructions(introduction, remedy):
            yield from _instruction_lines("", text, commands)


def describe_causes(findings: Sequence[FindingLike]) -> tuple[str, list[str]]:
    """Return the first cause as a short headline, and each further clause of all causes. Both cite their rules."""
    first = findings[0]
    headline, *details = dict.fromkeys(chain.from_iterable(map(_clauses, findings)))
    if len(headline) > sentences.MAX_HEADLINE_CHARS:
        details.insert(0, headline)
        headline = as_headline(first.summary or sentences.with_subject(first, first.gist or first.text))
        headline += sentences.rule_tag(first)
    return headline, details


def _clauses(finding: FindingLike) -> list[str]:
    first, *rest = split_clauses(finding.summary or sentences.with_subject(finding, finding.text)) or [""]
    return [first + sentences.rule_tag(finding), *rest]


def leave_risks_to_explain(remedies: Sequence[Remedy], explain_command: str) -> tuple[Remedy, ...]:
    """Return the remedies that lose nothing or lead as the end of a revert, and `explain` in place of the others."""
    reverts = takewhile(lambda remedy: remedy.finishes_a_revert, remedies)
    kept = tuple(dict.fromkeys([*reverts, *(remedy for remedy in remedies if remedy.loss is Risk.NOTHING)]))
    if len(kept) == len(remedies) or any(remedy.purpose is Purpose.EXPLAIN for remedy in kept):
        return kept
    return (*kept, inspection_remedy("for remedies that skip a safeguard or can lose data", explain_command))


def remedy_lines(remedies: Sequence[Remedy]) -> Iterator[str]:
    """Yield a bullet for each remedy, with its further steps and its commands indented below."""
    for position, remedy in enumerate(remedies):
        for step, (text, commands) in enumerate(sentences.group_instructions(remedy)):
            if step > 0:
                yield from _instruction_lines("    ", text, commands)
            elif position > 0 and remedy.purpose is Purpose.RERUN:
                yield from _instruction_lines("  - ", sentences.rerun_conjunction(remedies[:position]) + text, commands)
            else:
                yield from _instruction_lines("  - ", text, commands)


def is_command_line(line: str) -> bool:
    """Return whether a line of this layout is a command, which its printer must not wrap."""
    return line.startswith(COMMAND_INDENT)


def _instruction_lines(bullet: str, text: str, commands: Sequence[str]) -> Iterator[str]:
    instruction = printable(as_sentence(text).removesuffix("."), _MAX_TEXT_CHARS).strip()
    if commands:
        instruction += ":"
    first, *rest = _break_at_commas(instruction)
    yield bullet + first
    for line in rest:
        yield f"    {line.strip()}"
    for command in commands:
        yield COMMAND_INDENT + printable(command, sentences.UNLIMITED)


def _break_at_commas(text: str) -> Iterator[str]:
    """Yield the text in lines of limited length, as far as it has commas to break after."""
    while len(text) > _MAX_INSTRUCTION_LINE_CHARS and ", " in text[:_MAX_INSTRUCTION_LINE_CHARS]:
        end = text.rindex(", ", 0, _MAX_INSTRUCTION_LINE_CHARS) + 1
        yield text[:end]
        text = text[end + 1 :]
    yield text


def _bullet(text: str) -> str:
    return f"  - {printable(text, _MAX_TEXT_CHARS)}"


def _section(title: str, lines: Iterable[str]) -> list[str]:
    """Return the lines below a blank line and a title, or nothing if there are no lines."""
    body = list(lines)
    return ["", title, *body] if body else []
