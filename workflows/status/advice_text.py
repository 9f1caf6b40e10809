"""Lay out the advice of `explain` as text: the headline, the remedies with their commands, and the details.

Remedies are grouped by what they can lose, from nothing to etcd's quorum. "What not to do" follows the harmless ones.
Only a remedy that finishes a revert, by replacing a machine that still has the reverted spec, comes before those.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import takewhile
from typing import NamedTuple

from guards.shared.messages import sentences
from guards.shared.messages.remedies import Purpose, Remedy, Risk
from guards.shared.messages.sentences import as_sentence
from guards.shared.messages.text import printable
from workflows.live.hook_log import format_hook_log
from workflows.live.situation import Situation
from workflows.status.explain import MAX_DETAIL_LENGTH, MAX_SENTENCE_LENGTH, Advice, build_advice

_COMMAND_INDENT = "      "
OTHERWISE_HEADING = "Otherwise:"  # for the remedies that lose nothing, after one that finishes a revert
_HEADING_BY_RISK = {
    Risk.NOTHING: "What to do:",
    Risk.SAFEGUARDS: "If you accept skipping a safeguard:",
    Risk.DATA: "Last resort, which can lose data:",
    Risk.QUORUM: "Last resort, which can lose data or etcd's quorum:",
}


class Explanation(NamedTuple):
    text: str
    commands: tuple[str, ...]  # those in `text`, in order


def explain_situation(situation: Situation) -> Explanation:
    return render_advice(build_advice(situation))


def render_advice(advice: Advice) -> Explanation:
    lines = [advice.headline, *format_hook_log(advice.hook_log)]
    revert_remedies = list(takewhile(lambda remedy: remedy.finishes_a_revert, advice.remedies))
    other_remedies = advice.remedies[len(revert_remedies) :]
    lines += revert_lines(revert_remedies)

    headings = dict(_HEADING_BY_RISK)
    if revert_remedies:
        headings[Risk.NOTHING] = OTHERWISE_HEADING
    for risk, heading in headings.items():
        remedies = [remedy for remedy in other_remedies if remedy.loss is risk]
        lines += format_section(heading, remedy_lines(remedies))
        if risk is Risk.NOTHING:
            lines += format_section("What not to do:", (f"  - {line}" for line in advice.avoid))
    detail_lines = [f"  - {printable(line.rstrip('.'), MAX_DETAIL_LENGTH)}" for line in advice.details]
    lines += format_section("Details:", detail_lines)

    commands: list[str] = []
    for remedy in advice.remedies:
        commands += remedy.commands
    return Explanation("\n".join(lines), tuple(commands))


def revert_lines(remedies: Iterable[Remedy]) -> list[str]:
    """Return the remedies that finish a revert, each below a heading that says what it can lose."""
    lines = []
    for remedy in remedies:
        heading = sentences.revert_introduction(remedy).capitalize()
        lines += format_section(f"{heading}:", remedy_lines([remedy]))
    return lines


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


def _instruction_lines(bullet: str, text: str, commands: Sequence[str]) -> Iterator[str]:
    instruction = printable(as_sentence(text).removesuffix("."), MAX_SENTENCE_LENGTH)
    if commands:
        instruction += ":"
    first, *rest = _break_at_commas(instruction)
    yield bullet + first
    for line in rest:
        yield f"    {line}"
    for command in commands:
        yield _COMMAND_INDENT + printable(command, sentences.UNLIMITED)


def _break_at_commas(text: str) -> Iterator[str]:
    """Yield the text in lines of at most `MAX_DETAIL_LENGTH` characters, as far as it has commas to break after."""
    while len(text) > MAX_DETAIL_LENGTH and ", " in text[:MAX_DETAIL_LENGTH]:
        end = text.rindex(", ", 0, MAX_DETAIL_LENGTH) + 1
        yield text[:end]
        text = text[end + 1 :]
    yield text


def format_section(title: str, lines: Iterable[str]) -> list[str]:
    """Return the lines below a blank line and a title, or nothing if there are no lines."""
    body = list(lines)
    return ["", title, *body] if body else []
