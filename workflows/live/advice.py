"""Separate a rule's message into its cause, and the instructions and commands for an operator."""

import re
from collections.abc import Iterator
from dataclasses import replace

from guards.core.explain.remedies import remedies
from guards.core.gate.conditions.preconditions import NEEDS_COMMIT
from guards.core.gate.plan import FINAL
from guards.core.poll import Poll
from guards.core.verdict import Finding
from workflows.live.insight import Step, whole
from workflows.terminal.program import OWN_COMMAND

NEEDS_OPERATOR = FINAL | {"scope", "delete-machine", "manual-delete", "override", "unused-permit"}
HEADLINES = {
    "cycle": "The control plane and the workers wait for each other",
    "hold": "An operator has put the rollout on hold",
    "no-window": "No maintenance window is long enough for a replacement",
    "scale-down": "A scale-down would remove too many machines at once",
    "unused-permit": "A controller does not use its permit",
    **dict.fromkeys(("new-run", "scope"), "The rollout needs another run"),
    **dict.fromkeys(NEEDS_COMMIT, "The new Kubernetes version cannot be rolled out"),
    "talos-config": "The Talos configuration is invalid",
    "hook": "A hook holds the rollout",
    "check": "A health check holds the rollout",
    "heartbeat": "A missing heartbeat holds the rollout",
}
"""Rule -> the problem in one short sentence."""
_WITH_COMMANDS = NEEDS_OPERATOR - {"talos-config"} | {"back-off", "approval", "quorum-hold", "unserved-hook"}
"""The rules whose messages may offer commands. Others quote foreign text, such as the output of a health check."""
_PATCH = r"-p '[\[{][^']*'"
_COMMAND = re.compile(
    rf"(?:(?:kubectl|talosctl) |{OWN_COMMAND})(?:{_PATCH}|[^;'\"])+?"
    rf"(?=(?:(?:;|, |\. | \()(?:{_PATCH}|(?<=\w)'(?=\w)|[^'\"])*+)?$)"
)
"""Matches a suggested command only if no quotation ends after it, so that a quoted annotation cannot offer one."""
_PIECE = re.compile(r"""(?<!\w)'[^']*'|"[^"]*"|[()]|; |\. (?=[A-Z])""")
_INSTRUCTION = re.compile(
    r"(?i)(next|then|or|if|unless|to|set|add|revert|correct|repair|resume|lengthen|change|submit)\b"
)
_DESTRUCTIVE = re.compile(r" gate open | patch rolloutpermit | delete machine ")
_SLOT = "\0"


def clauses(text: str) -> list[str]:
    """Split a message at its semicolons and full stops, except inside quotations and parentheses."""
    found, start, depth = [], 0, 0
    for piece in _PIECE.finditer(text):
        depth = max(0, depth + (piece[0] == "(") - (piece[0] == ")"))
        if piece[0] in ("; ", ". ") and not depth:
            found.append(text[start : piece.start()])
            start = piece.end()
    return [each for each in (*found, text[start:]) if each]


def split_commands(finding: Finding) -> tuple[str, tuple[str, ...]]:
    """Return a finding's text and its commands separately, so that wrapping the text does not break them."""
    what = whole(finding)
    commands = tuple(_COMMAND.findall(what)) if finding.rule in _WITH_COMMANDS else ()
    for number, command in enumerate(commands, 1):
        what = what.replace(command, f"command {number} below" if len(commands) > 1 else "the command below", 1)
    return what, commands


def cause_and_steps(finding: Finding) -> tuple[tuple[str, ...], tuple[Step, ...]]:
    """Return the clauses of a finding that describe its cause, and the steps that it advises."""
    cause, steps = _parse(whole(finding), with_commands=finding.rule in _WITH_COMMANDS)
    if steps and finding.subject.startswith("Machine "):
        name, first = finding.subject.removeprefix("Machine "), steps[0]
        steps = (replace(first, text=f"{name}: {first.text[:1].lower()}{first.text[1:]}"), *steps[1:])
    return cause, steps


def remedy_steps(poll: Poll) -> tuple[Step, ...]:
    """Return the remedies that a run prints for a rollout that does not move, least destructive first."""
    return tuple(step for each in remedies(poll) for step in _parse(str(each), with_commands=True, has_cause=False)[1])


def _parse(text: str, *, with_commands: bool, has_cause: bool = True) -> tuple[tuple[str, ...], tuple[Step, ...]]:
    commands = iter(_COMMAND.findall(text))
    parts = clauses(_COMMAND.sub(_SLOT, text.replace(_SLOT, " ")) if with_commands else text.replace(_SLOT, " "))
    advised = (index for index, each in enumerate(parts) if _SLOT in each or (index and _INSTRUCTION.match(each)))
    first = next(advised, len(parts)) if has_cause else 0
    steps = [step for each in parts[first:] for step in _steps(each, commands)]
    destructive = [bool(_DESTRUCTIVE.search(" ".join(step.commands))) for step in steps]
    if any(" etcd status" in command for step in steps for command in step.commands):  # checks before a deletion
        destructive = [True] * len(steps)
    return tuple(parts[:first]), tuple(replace(s, last_resort=d) for s, d in zip(steps, destructive, strict=True))


def _steps(clause: str, commands: Iterator[str]) -> Iterator[Step]:
    *leads, rest = clause.split(_SLOT)
    for lead in leads:
        text = lead.strip(",: ")
        yield Step({"": "then", "next": "to continue"}.get(text, text.removeprefix("next: ")), (next(commands),))
    if rest := rest.strip(",. "):
        yield Step(rest.removeprefix("next: "))
