"""The text of `explain`: the worst problem in one sentence, what to do, what not to do, and the details."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from guards.shared.text import printable
from workflows.live.advice import clauses
from workflows.live.insight import Insight, Level, Step
from workflows.live.insights import insights
from workflows.live.situation import Situation
from workflows.status.rollout_state import activity, facts, machine_lines, to_look_at

HEADLINE = 110
LINE = 200
"""The most characters in the first line, and in any other that is not a command. `status` shows whole messages."""
INDENT = "      "
"""The indentation of a command."""
_AND_THEN = ", and then"
"""The end of a remedy whose command starts a run."""
_BRAKE = re.compile(r"/paused=true| gate close ")


class Explanation(NamedTuple):
    text: str
    commands: tuple[str, ...]
    """The commands in `text`, in order."""


def explanation(now: Situation) -> Explanation:
    found = insights(now)
    problems = [each for each in found if each.level is not Level.INFO]
    urgent = [each for each in problems if each.rule == "quorum" and each.level is Level.ERROR]
    headline = _headline(problems[0]) if problems else activity(now, found)
    if urgent:  # any other advice could cost a member, except stopping further removals
        brakes = [step for each in problems for step in each.steps if _BRAKE.search(" ".join(step.commands))]
        steps = _in_order([*urgent[0].steps, *brakes])
    else:
        steps = _in_order([step for each in found for step in each.steps], to_look_at(now, problems))
    advised, last = ([step for step in steps if step.last_resort is kind] for kind in (False, True))
    avoid = (clause for each in urgent or problems for clause in clauses(each.avoid))
    shown = [each for each in found if not (urgent and each.level is Level.INFO and each.rule == "G4")]
    details = [line for each in shown for line in _details_of(each)]
    details = [each for each in (*details, *machine_lines(now), *facts(now)) if _bare(each) != _bare(headline)]
    lines = [
        _sentence(headline),
        *_section("What to do:", _step_lines(advised)),
        *_section("What not to do:", (_item(_sentence(each)) for each in dict.fromkeys(avoid))),
        *_section("Last resort, which can lose data:", _step_lines(last)),
        *_section("Details:", map(_item, dict.fromkeys(details))),
    ]
    return Explanation("\n".join(lines), tuple(command for step in (*advised, *last) for command in step.commands))


def _headline(worst: Insight) -> str:
    """Return as much of the first clause of the notice's headline as fits."""
    text = printable(clauses(worst.headline or worst.what)[0], 1_000)
    text = re.sub(r"^Machine (\S+): ", r"\1 ", text)
    while len(text) > HEADLINE and (end := max(text.rfind(": "), text.rfind(" ("), text.rfind(", "))) > 0:
        text = text[:end]
    return printable(text, HEADLINE)


def _in_order(steps: Sequence[Step], inspection: Iterable[Step] = ()) -> list[Step]:
    """Return the steps without repetitions. `inspection` is added unless a step already describes an object."""
    if not any(" describe " in command for step in steps for command in step.commands):
        steps = [*steps, *inspection]
    if any(map(_starts_a_run, steps)):
        steps = [Step(s.text.removesuffix(_AND_THEN)) if s.text.endswith(_AND_THEN) else s for s in steps]
    found: list[Step] = []
    for step in dict.fromkeys(sorted(steps, key=_starts_a_run)):
        known = {command for each in found for command in each.commands}
        if not (step.commands and known.issuperset(step.commands)) or step.text.endswith(_AND_THEN):
            then = _starts_a_run(step) and any(not each.last_resort for each in found)
            found.append(replace(step, text=f"Then {step.text[0].lower()}{step.text[1:]}") if then else step)
    return found


def _starts_a_run(step: Step) -> bool:
    return step.text.lower().endswith("start a run")


def _step_lines(steps: Iterable[Step]) -> Iterator[str]:
    for step in steps:
        text = _sentence(step.text)
        yield _item(f"{text[:-1]}:" if step.commands else text)
        yield from (INDENT + command for command in step.commands)


def _details_of(insight: Insight) -> list[str]:
    """Return a notice's clauses, the first with the rule's ID, and its impact unless it has advice of its own."""
    lines = list(clauses(insight.what) if insight.details is None else insight.details)
    if lines and insight.rule and not any(each.endswith(f"[{insight.rule}]") for each in lines):
        lines[0] = f"{printable(lines[0].rstrip('.'), LINE - 25)} [{insight.rule}]"
    return lines if insight.steps or insight.details is not None else [*lines, *clauses(insight.impact)]


def _section(title: str, lines: Iterable[str]) -> list[str]:
    return ["", title, *found] if (found := list(lines)) else []


def _item(text: str) -> str:
    return f"  - {printable(text if text.endswith(':') or text.startswith('Do not') else text.rstrip('.'), LINE)}"


def _bare(text: str) -> str:
    return text.rstrip(".").lower()


def _sentence(text: str) -> str:
    """Add a full stop, and a capital letter unless the text begins with a name."""
    word = text.split(" ", 1)[0].rstrip(",")
    start = text[:1].upper() if word.isalpha() and word != "etcd" else text[:1]
    return f"{start}{text[1:].rstrip('.:')}."
