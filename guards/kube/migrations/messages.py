"""Recover the fields of a result that is stored only as a status message.

That is so in Leases and Workflows of earlier formats, and for a pod that left no outputs.
"""

import re
from dataclasses import replace
from itertools import takewhile
from typing import cast

from guards.core.verdict import Decision, Finding, Result
from guards.exits import Exit
from guards.shared.argo.hooks import Phase
from guards.shared.messages.rules import RuleId
from guards.shared.messages.text import split_clauses

_PAUSE_COMMANDS = re.compile(
    r"\.? Brake: (?:"
    r"(?P<commands>.+?) \(release with (?:.+?\)\.|.*$)"  # complete commands; the parenthesis may be truncated
    r"|.*$)"  # truncated commands
)
"""The commands that pause the rollout, in a status message: `. Brake: COMMAND; COMMAND (release with ...).`"""
FINDING_LINE = re.compile(r"\s*(?P<text>.*) \[(?P<rule>[\w-]+)\]")
"""A finding followed by the ID of its rule: `TEXT [RULE]`."""
_CAUSE_WITH_RULE = re.compile(r"(.+?) \[([\w-]+)\](?:; |\.?$)")
"""One cause with its rule, in a message of the form `CAUSE [RULE]; CAUSE [RULE].`"""
_ADVICE = re.compile(r"(?i)(next|then|check|or|if|to|unless|repair first)\b|.*\b(kubectl|capi-rollout|argo|talosctl) ")
"""A clause that gives advice: it starts like an instruction, or contains a command."""
_ADVICE_BEFORE_DETAILS = re.compile(r"; next: .+?; details: ")
"""What lies between the first cause and the others, if those are long."""
_WAIVER = re.compile(r"add ([\w-]+/\S+) to preconditions\.waive")


def split_pause_commands(message: str) -> tuple[str, tuple[str, ...]]:
    """Split a failed step's status message into the failure reason and the suggested commands for pausing the rollout.

    Truncated commands are dropped.
    """

    def closing_punctuation(match: re.Match[str]) -> str:
        another_sentence_follows = message.startswith(" ", match.end())
        return "." if another_sentence_follows else ""

    reason = _PAUSE_COMMANDS.sub(closing_punctuation, message)
    pause_match = _PAUSE_COMMANDS.search(message)
    if pause_match is None or not pause_match["commands"]:
        return reason, ()
    return reason, tuple(pause_match["commands"].split("; "))


def recover_findings(result: Result) -> Result:
    """Return a failure that was stored only as a message, with the findings that the message cites.

    For example, `refused: no host is free; next: add one [hosts].` cites the finding `no host is free`.

    The remedies are not recovered. In plain text, a command that the run suggested looks the same as one that it
    merely quoted from another program's error.
    """
    label = Decision.REFUSED.value if result.sentence.startswith("refused: ") else ""
    message = result.sentence.removeprefix("refused: ")
    message = _ADVICE_BEFORE_DETAILS.sub("; ", message, count=1)
    causes = []
    if result.exit is Exit.REFUSED:
        for text, rule in _CAUSE_WITH_RULE.findall(message):
            if rule != "override":  # that rule only warns, so it has not caused the refusal
                causes.append(_parse_finding(text, rule))
    if not causes:
        causes = [_parse_finding(message, rule="")]
    return replace(result, causes=tuple(causes), label=label)


def _parse_finding(text: str, rule: str) -> Finding:
    """Build a finding from one cause in a message, without the advice that follows the cause.

    For an unmet precondition, the finding's `key` is the waiver that the advice names. Any other finding gets the first
    clause as its short form, the `gist`.
    """
    clauses = split_clauses(text.removesuffix(".")) or [""]
    first_clause, *later_clauses = clauses
    before_advice = takewhile(lambda clause: not _ADVICE.match(clause), later_clauses)
    cause_text = "; ".join([first_clause, *before_advice])
    cause = Finding(cast("RuleId", rule), cause_text)

    if waiver := _WAIVER.search(text):
        return replace(cause, key=waiver[1])
    if rule == "hook" and " stays open" in text:  # a failed afterMachine hook leaves its replacement open
        return replace(cause, gist=first_clause, key=Phase.AFTER_MACHINE.value)
    if rule:
        return replace(cause, gist=first_clause)
    gist, _, _ = first_clause.partition(", waiting for ")
    return replace(cause, gist=gist)


def parse_cited_rule(reason: str) -> str:
    """Return the rule that the reason of a suspension cites, or ""."""
    match = FINDING_LINE.fullmatch(reason)
    return match["rule"] if match else ""
