"""Turn causes and remedies into sentences. These are for people: no code may read them.

A `limit` is in bytes. To meet it, causes are shortened and whole remedies are left out, because half a command is a
different command.

A finding with two remedies reads like this:

    SUBJECT: CAUSE; next: INSTRUCTION: COMMAND; or as a last resort, INSTRUCTION: COMMAND [RULE]
"""

import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, groupby
from typing import Protocol

from guards.shared.naming import PAUSE_CLUSTER, PAUSED_ANNOTATION
from guards.shared.remedies import Purpose, Remedy, Risk, by_loss
from guards.shared.text import cut

UNLIMITED = sys.maxsize
_MORE = "; `explain` lists more remedies"


class Cause(Protocol):
    """What the sentences need of a finding."""

    @property
    def rule(self) -> str: ...
    @property
    def subject(self) -> str: ...
    @property
    def text(self) -> str: ...
    @property
    def remedies(self) -> tuple[Remedy, ...]: ...


def advised(cause: str, remedies: Iterable[Remedy], limit: int = UNLIMITED) -> str:
    """Return the cause and its remedies as one line, the least destructive remedy first."""
    return _fit(cause, [tuple(remedies)], limit)


def with_fix(cause: str, remedies: Iterable[Remedy]) -> str:
    """Return the cause and the instructions of its remedies, without `next:` and without commands.

    This is for a mistake in a file, where the caller prints its own next command.
    """
    return f"{cause}; {', or '.join(remedy.text for remedy in by_loss(remedies))}"


def cited(cause: Cause) -> str:
    """Return a finding's subject, text and rule, without its remedies."""
    return _subject_and_text(cause) + _tag(cause)


def message(causes: Sequence[Cause], limit: int = UNLIMITED) -> str:
    """Return the causes as one line, followed once by all their remedies."""
    if len(causes) == 1:
        cause = causes[0]
        tag = _tag(cause)
        return advised(_subject_and_text(cause), cause.remedies, limit - len(tag)) + tag
    return _fit("; ".join(map(cited, causes)), [cause.remedies for cause in causes], limit)


def failure(causes: Sequence[Cause], label: str = "", limit: int = UNLIMITED) -> str:
    """Return the status message of a step that fails. No full stop follows advice, which may end with a command."""
    start = f"{label}: " if label else ""
    text = message(causes, limit - len(start) - 1)
    if not any(cause.remedies for cause in causes):
        text = text.removesuffix(".") + "."
    return start + text


def success(summaries: Iterable[str]) -> str:
    """Return the status message of a run that succeeds, from those of its steps."""
    return " · ".join(filter(None, summaries))


def referring(cause: Cause) -> tuple[str, tuple[str, ...]]:
    """Return a finding's text and, separately, its commands. The text refers to them as in `command 2 below`.

    The caller can then wrap the text, and print each command on one line so that it can be copied.
    """
    all_commands = chain.from_iterable(remedy.commands for remedy in by_loss(cause.remedies))
    commands = tuple(dict.fromkeys(all_commands))

    def reference(command: str) -> str:
        return f"command {commands.index(command) + 1} below" if len(commands) > 1 else "the command below"

    return _subject_and_text(cause) + "".join(_advice([cause.remedies], reference)), commands


def instructions(remedy: Remedy) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield the text and the commands of each step. Consecutive steps with one text are shown as one."""
    for index, (text, steps) in enumerate(groupby(remedy.steps, key=lambda step: step.text)):
        instruction = f"then {text}" if index else text
        yield instruction, tuple(step.command for step in steps if step.command)


def introduced(groups: Sequence[Sequence[Remedy]]) -> Iterator[tuple[str, Remedy]]:
    """Yield the remedies in the order of `by_loss`, each after its connecting words, such as `or ` or `then `.

    Each of the `groups` holds the remedies of one finding, which are alternatives to each other.
    """
    before: Remedy | None = None
    for remedy in by_loss(chain.from_iterable(groups)):
        if before is None:
            words = "next: "
        elif before.finishes_a_revert:
            words = "or "
        elif remedy.purpose is Purpose.RERUN:
            words = "then "
        elif remedy.loss is not Risk.NOTHING or any(before in group and remedy in group for group in groups):
            words = "or "
        else:
            words = "also "  # it is for another finding
        follows_a_last_resort = before is not None and before.is_last_resort and not before.finishes_a_revert
        if remedy.finishes_a_revert:
            words += f"{finishing(remedy)}, "
        elif remedy.is_last_resort and not follows_a_last_resort:
            words += "as a last resort, "
        yield words, remedy
        before = remedy


def finishing(remedy: Remedy) -> str:
    """Return the words that introduce a remedy which finishes a revert.

    Such a remedy is listed first, where a reader expects the safest one, so the words state its risk.
    """
    return f"to finish the revert, which {'can lose data' if remedy.is_last_resort else 'skips a safeguard'}"


def brake(commands: Sequence[str], limit: int = UNLIMITED) -> str:
    """Return the end of a status message that has the commands which pause the rollout. Empty if there are none."""
    if not commands:
        return ""
    cluster = " and false in place of true" if any(PAUSE_CLUSTER in command for command in commands) else ""
    text = (
        f". Brake: {'; '.join(commands)} (release with {PAUSED_ANNOTATION}- in place of {PAUSED_ANNOTATION}=true"
        f"{cluster}; while paused no replacement is created)."
    )
    return text if _size(text) <= limit else ". Brake: `explain` lists the commands."  # a part would not be enough


def _fit(cause: str, groups: Sequence[Sequence[Remedy]], limit: int) -> str:
    """Join the cause and the remedies within `limit` bytes. Drop remedies from the end, and then shorten the cause."""
    parts = list(_advice(groups, str))
    room = limit - min(_size(cause), limit // 3)  # a third is reserved for the cause
    if _size("".join(parts)) > room:
        while parts and _size("".join(parts) + _MORE) > room:
            parts.pop()
        if parts:
            parts.append(_MORE)
    advice = "".join(parts)
    return cut(cause.removesuffix(".") if advice else cause, limit - _size(advice)) + advice


def _advice(groups: Sequence[Sequence[Remedy]], show: Callable[[str], str]) -> Iterator[str]:
    """Yield the text of each remedy. `show` returns what to print for a command."""
    for words, remedy in introduced(groups):
        steps = []
        for text, commands in instructions(remedy):
            command_line = "; ".join(show(command) for command in commands)
            steps.append(": ".join(part for part in (text, command_line) if part))
        yield f"; {words}{'; '.join(steps)}"


def _subject_and_text(cause: Cause) -> str:
    return ": ".join(filter(None, (cause.subject, cause.text)))


def _tag(cause: Cause) -> str:
    return f" [{cause.rule}]" if cause.rule else ""


def _size(text: str) -> int:
    return len(text.encode())
