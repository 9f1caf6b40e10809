"""Format findings and their remedies as status messages. The wording may change, so code must never parse it.

Each `limit` argument is a size in bytes. To meet it, the cause is shortened and whole remedies are left out. A remedy
is never truncated, because an operator might run the incomplete command.

Connecting words let an operator tell alternatives from follow-ups, and see which remedies are risky:

    SUBJECT: CAUSE; next: repair the machine; then start a run: COMMAND; or as a last resort, delete it: COMMAND [RULE]
"""

import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, groupby
from typing import Protocol

from guards.shared.messages.remedies import Purpose, Remedy, Risk, sort_by_risk
from guards.shared.messages.text import printable, split_clauses, truncate_bytes
from guards.shared.naming import PAUSE_CLUSTER_PATCH, PAUSED_ANNOTATION

UNLIMITED = sys.maxsize
MAX_HEADLINE_CHARS = 140
"""Of the cause with which a message begins. A longer one is shortened there, and is whole in the details."""
_MAX_CHARS_BEFORE_ADVICE = 240
_MAX_PHONE_LINE_LENGTH = 220
_MAX_PHONE_LENGTH = 450
"""The maximum number of characters with which a notification says what has happened."""
_STEP_SEPARATOR = " · "
_MORE_DETAILS_NOTE = "`explain` has more details"
_MORE_REMEDIES_NOTE = "; `explain` lists more remedies"


class FindingLike(Protocol):
    """The attributes of a finding that are needed to format it."""

    @property
    def rule(self) -> str: ...
    @property
    def subject(self) -> str: ...
    @property
    def text(self) -> str: ...
    @property
    def gist(self) -> str: ...
    @property
    def summary(self) -> str: ...
    @property
    def remedies(self) -> tuple[Remedy, ...]: ...


def format_with_remedies(cause: str, remedies: Iterable[Remedy], limit: int = UNLIMITED) -> str:
    """Return `CAUSE; next: REMEDIES`, with the least destructive remedy first."""
    return _join_within_limit(cause, [tuple(remedies)], limit)


def format_error(cause: str, remedies: Sequence[Remedy]) -> str:
    """Return `CAUSE. Next: REMEDIES` as the text of an exception, or only the cause if there is no remedy."""
    if not remedies:
        return cause
    advice = "".join(_format_remedies([remedies])).removeprefix("; next: ")
    return f"{cause}{'' if cause.endswith(('.', '?')) else '.'} Next: {advice}"


def format_with_fix(cause: str, remedies: Iterable[Remedy]) -> str:
    """Return `CAUSE; INSTRUCTION, or INSTRUCTION`, without `next:` and without commands.

    This is for a mistake in a file, where the caller prints its own next command.
    """
    instructions = ", or ".join(remedy.text for remedy in sort_by_risk(remedies))
    return f"{cause}; {instructions}"


def format_with_rule(finding: FindingLike) -> str:
    """Return `SUBJECT: CAUSE [RULE]`, without the finding's remedies."""
    return with_subject(finding, finding.text) + rule_tag(finding)


def format_findings(findings: Sequence[FindingLike], limit: int = UNLIMITED) -> str:
    """Return the findings as one line, followed once by all their remedies."""
    if len(findings) == 1:
        finding = findings[0]
        tag = _rule_id(finding)
        cause = with_subject(finding, finding.text)
        return format_with_remedies(cause, finding.remedies, limit - len(tag)) + tag

    causes = "; ".join(map(_with_rule_id, findings))
    return _join_within_limit(causes, [finding.remedies for finding in findings], limit)


def format_failure(findings: Sequence[FindingLike], label: str = "", limit: int = UNLIMITED) -> str:
    """Return the status message of a failed step, prefixed with `label`.

    If the causes are long, the advice directly follows the first of them. The message ends with a full stop
    only if it has no remedies, because a full stop after a command could be copied with it.
    """
    prefix = f"{label}: " if label else ""
    limit -= len(prefix) + len(".")
    if not any(finding.remedies for finding in findings):
        return prefix + format_findings(findings, limit).removesuffix(".") + "."
    if len(findings) == 1 or len("; ".join(map(_with_rule_id, findings))) <= _MAX_CHARS_BEFORE_ADVICE:
        return prefix + format_findings(findings, limit)
    return prefix + _format_with_details_last(findings, limit)


def _format_with_details_last(findings: Sequence[FindingLike], limit: int) -> str:
    """Return `FIRST CAUSE; next: REMEDIES; details: OTHER CAUSES`."""
    lead, *details = map(_with_rule_id, findings)
    tail = "; details: " + "; ".join(details)
    # Long remedies must not crowd out the causes.
    reserved_for_details = min(_byte_length(tail), limit // 4)
    opening = _join_within_limit(lead, [finding.remedies for finding in findings], limit - reserved_for_details)
    return opening + truncate_bytes(tail, limit - _byte_length(opening))


def format_success(summaries: Iterable[str]) -> str:
    """Join the summaries of a successful run's steps into the run's status message."""
    return _STEP_SEPARATOR.join(filter(None, summaries))


def format_for_phone(texts: Iterable[str]) -> str:
    """Return the first clause as a sentence, and each other on its own line, as far as `_MAX_PHONE_LENGTH` allows.

    The first clause of each text gets its room before any further clause, so that one long text hides no other.
    The further lines get no full stop, because an error's text can end with a command.
    """
    lines: list[str] = []
    openings: list[str] = []
    for text in texts:
        clauses = []
        for part in text.split(_STEP_SEPARATOR):
            clauses += split_clauses(part)
        shortened = [printable(as_sentence(_unnest(clause))[:-1], _MAX_PHONE_LINE_LENGTH) for clause in clauses]
        lines += shortened
        openings += shortened[:1]

    room = _MAX_PHONE_LENGTH - len(_MORE_DETAILS_NOTE)
    shown = set()
    for line in dict.fromkeys([*openings, *lines]):
        room -= len(line) + len("\n")
        if room < 0:
            lines.append(_MORE_DETAILS_NOTE)
            shown.add(_MORE_DETAILS_NOTE)
            break
        shown.add(line)
    first, line_break, others = "\n".join(line for line in dict.fromkeys(lines) if line in shown).partition("\n")
    return f"{first}.{line_break}{others}" if first else ""


def as_sentence(text: str) -> str:
    """Add a full stop, and a capital letter unless the text begins with a name."""
    first_word = text.split(" ", 1)[0].rstrip(",")
    is_name = not (first_word.isalpha() and first_word.islower()) or first_word == "etcd"  # such as lab-cp-1
    start = text[:1] if is_name else text[:1].upper()
    return f"{start}{text[1:].rstrip('.:')}."


def _unnest(text: str) -> str:
    """Set off with a comma what is in parentheses within parentheses: `a (b (c))` becomes `a (b, c)`."""
    count = 1
    while count:
        text, count = re.subn(r"(\([^()]*?) ?\(([^()]*)\)", r"\1, \2", text)
    return text


def format_pause_commands(commands: Sequence[str], limit: int = UNLIMITED) -> str:
    """Return the suffix of a status message that lists the commands to pause the rollout. Empty if there are none."""
    if not commands:
        return ""

    how_to_resume = f"release with {PAUSED_ANNOTATION}- in place of {PAUSED_ANNOTATION}=true"
    if any(PAUSE_CLUSTER_PATCH in command for command in commands):
        how_to_resume += " and false in place of true"

    text = f". Brake: {'; '.join(commands)} ({how_to_resume}; while paused no replacement is created)."
    if _byte_length(text) > limit:
        # Running only some of the commands would not pause the whole rollout, so list none.
        return ". Brake: `explain` lists the commands."
    return text


def _join_within_limit(cause: str, remedies_per_finding: Sequence[Sequence[Remedy]], limit: int) -> str:
    """Join the cause and the remedies within `limit` bytes. Drop remedies from the end, and then shorten the cause."""
    parts = list(_format_remedies(remedies_per_finding))
    # Long remedies must not crowd out the cause, so it keeps up to a third of the space.
    reserved_for_cause = min(_byte_length(cause), limit // 3)
    advice_limit = limit - reserved_for_cause
    if _byte_length("".join(parts)) > advice_limit:
        while parts and _byte_length("".join(parts) + _MORE_REMEDIES_NOTE) > advice_limit:
            parts.pop()
        if parts:
            parts.append(_MORE_REMEDIES_NOTE)

    advice = "".join(parts)
    if advice:
        cause = cause.removesuffix(".")
    return truncate_bytes(cause, limit - _byte_length(advice)) + advice


def with_subject(finding: FindingLike, text: str) -> str:
    return ": ".join(filter(None, (finding.subject, text)))


def rule_tag(finding: FindingLike) -> str:
    """Return ` [RULE]`, unless the rule has only a number, such as G2. Only logs and status messages cite those."""
    return "" if finding.rule[-1:].isdigit() else _rule_id(finding)


def _rule_id(finding: FindingLike) -> str:
    return f" [{finding.rule}]" if finding.rule else ""


def _with_rule_id(finding: FindingLike) -> str:
    return with_subject(finding, finding.text) + _rule_id(finding)


def _byte_length(text: str) -> int:
    return len(text.encode())


def _format_remedies(remedies_per_finding: Sequence[Sequence[Remedy]]) -> Iterator[str]:
    """Yield the text of each remedy."""
    for words, remedy in with_connecting_words(remedies_per_finding):
        steps = []
        for text, commands in group_instructions(remedy):
            command_line = "; ".join(commands)
            steps.append(": ".join(part for part in (text, command_line) if part))
        yield f"; {words}{'; '.join(steps)}"


def group_instructions(remedy: Remedy) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield the text and the commands of each step. Consecutive steps with one text are shown as one."""
    for index, (text, steps) in enumerate(groupby(remedy.steps, key=lambda step: step.text)):
        instruction = f"then {text}" if index else text
        yield instruction, tuple(step.command for step in steps if step.command)


def as_instructions(connecting_words: str, remedy: Remedy) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each step of the remedy as a sentence, and its commands. The first begins with `connecting_words`."""
    for position, (text, commands) in enumerate(group_instructions(remedy)):
        sentence = (text if position else connecting_words + text).rstrip(".:, ")
        yield sentence[:1].upper() + sentence[1:] + (":" if commands else "."), commands


def with_connecting_words(remedies_per_finding: Sequence[Sequence[Remedy]]) -> Iterator[tuple[str, Remedy]]:
    """Yield the remedies in the order of `sort_by_risk`, each after its connecting words, such as `or ` or `then `.

    The remedies of one finding are alternatives to each other.
    """
    earlier: list[Remedy] = []
    for remedy in sort_by_risk(chain.from_iterable(remedies_per_finding)):
        conjunction = _conjunction(earlier, remedy, remedies_per_finding)
        warning = _risk_warning(earlier[-1] if earlier else None, remedy)
        yield conjunction + warning, remedy
        earlier.append(remedy)


def _conjunction(earlier: Sequence[Remedy], remedy: Remedy, remedies_per_finding: Sequence[Sequence[Remedy]]) -> str:
    """Return the word that presents a remedy as the first one, an alternative, a follow-up or an addition."""
    if not earlier:
        return "next: "
    previous = earlier[-1]
    if previous.finishes_a_revert:  # that remedy starts its own run, so it needs no follow-up
        return "or "
    if remedy.purpose is Purpose.RERUN:
        return rerun_conjunction(earlier)
    if remedy.loss is not Risk.NOTHING:  # "also" would present a risky remedy as a required one
        return "or "
    is_for_same_finding = any(previous in group and remedy in group for group in remedies_per_finding)
    return "or " if is_for_same_finding else "also "


def rerun_conjunction(earlier: Sequence[Remedy]) -> str:
    """Return the words that present a rerun as the step after a fix, but never after a remedy with a run of its own."""
    if not earlier[-1].ends_with_a_run:
        return "then "
    return "or " if all(remedy.ends_with_a_run for remedy in earlier) else "or after any other fix, "


def _risk_warning(previous: Remedy | None, remedy: Remedy) -> str:
    """Return the words that warn of a remedy's risk, or "". Consecutive last resorts share one warning."""
    if remedy.finishes_a_revert:
        return f"{revert_introduction(remedy)}, "
    if not remedy.is_last_resort:
        return ""
    if previous is not None and previous.is_last_resort and not previous.finishes_a_revert:
        return ""
    return "as a last resort, "


def revert_introduction(remedy: Remedy) -> str:
    """Return the words that introduce a remedy whose run rolls out a revert that was made in git.

    Such a remedy is listed first, where a reader expects the safest one, so the words state its risk.
    """
    risk = "can lose data" if remedy.is_last_resort else "skips a safeguard"
    return f"to finish the revert, which {risk}"
