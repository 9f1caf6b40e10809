"""The text of `explain`: the worst problem in one sentence, what to do, what not to do, and the details."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import takewhile
from typing import NamedTuple

from guards.shared import sentences
from guards.shared.remedies import Purpose, Remedy, Risk, by_loss
from guards.shared.text import clauses, printable
from workflows.live.base_document import Document
from workflows.live.hook_log import HookLog, log_lines
from workflows.live.insight import Insight, Level, Remedies
from workflows.live.insights import insights
from workflows.live.situation import Situation
from workflows.status.rollout_state import activity, facts, machine_lines, to_look_at

HEADLINE = 110
LINE = 200
"""The most characters in the first line, and in a line of details. `status` shows whole messages."""
INDENT = "      "
"""The indentation of a command."""
OTHERWISE = "Otherwise:"
"""The heading of the remedies that lose nothing, if they follow one that finishes a revert."""
_SECTIONS = {
    Risk.NOTHING: "What to do:",
    Risk.SAFEGUARDS: "If you accept skipping a safeguard:",
    Risk.DATA: "Last resort, which can lose data:",
    Risk.QUORUM: "Last resort, which can lose data or etcd's quorum:",
}


class Advice(Document):
    """What `explain -o json` prints."""

    headline: str
    remedies: Remedies
    """What an operator can do: what finishes a revert, and then the least destructive first."""
    avoid: tuple[str, ...]
    details: tuple[str, ...]
    hook_log: HookLog | None = None
    """The end of the log of the hook at which the last run failed."""


class Explanation(NamedTuple):
    text: str
    commands: tuple[str, ...]
    """The commands in `text`, in order."""


def advice(
    now: Situation, storage: Sequence[Insight] = (), holders: Sequence[Insight] = (), log: HookLog | None = None
) -> Advice:
    """`storage` has the notices of `missing_copies`. Only a lost quorum comes before its warnings.

    `holders` has the notices of `holder_without_a_run` and `holding_volumes`.
    """
    found = (*insights(now), *holders)
    problems = [each for each in found if each.level is not Level.INFO]
    urgent = [each for each in problems if each.rule == "quorum" and each.level is Level.ERROR]
    headline = _headline(problems[0]) if problems else activity(now, found)
    if urgent:  # any other advice could cost a member, except stopping further removals
        brakes = [one for each in problems for one in each.remedies if one.purpose is Purpose.BRAKE]
        remedies = [*urgent[0].remedies, *brakes]
    else:
        remedies = [one for each in found for one in each.remedies if one.purpose is not Purpose.EXPLAIN]
        if not any(one.purpose is Purpose.INSPECT for one in remedies):
            remedies += to_look_at(now, problems)
    shown = [each for each in found if not (urgent and each.level is Level.INFO and each.rule == "G4")]
    details = [*(line for each in shown for line in _details_of(each)), *machine_lines(now), *facts(now)]
    details = [*(line for each in storage for line in _details_of(each)), *details]
    if not urgent and (short := [each for each in storage if each.level is not Level.INFO]):
        details = [headline, *(each for each in details if _bare(each) != _bare(headline))]
        headline, problems = _headline(short[0]), [*short, *problems]
        remedies = [*(one for each in short for one in each.remedies), *remedies]
    return Advice(
        headline=_sentence(headline),
        remedies=_distinct(remedies),
        avoid=tuple(dict.fromkeys(warning for each in urgent or problems for warning in each.avoid)),
        details=tuple(dict.fromkeys(each for each in details if _bare(each) != _bare(headline))),
        hook_log=log,
    )


def explanation(now: Situation) -> Explanation:
    return rendered(advice(now))


def rendered(found: Advice) -> Explanation:
    lines = [found.headline, *log_lines(found.hook_log)]
    leading = list(takewhile(lambda remedy: remedy.finishes_a_revert, found.remedies))
    others = found.remedies[len(leading) :]
    lines += revert_lines(leading)
    titles = _SECTIONS | {Risk.NOTHING: OTHERWISE} if leading else _SECTIONS
    for loss, title in titles.items():
        lines += section(title, remedy_lines([remedy for remedy in others if remedy.loss is loss]))
        if loss is Risk.NOTHING:
            lines += section("What not to do:", (f"  - {each}" for each in found.avoid))
    lines += section("Details:", (f"  - {printable(each.rstrip('.'), LINE)}" for each in found.details))
    return Explanation("\n".join(lines), tuple(command for each in found.remedies for command in each.commands))


def revert_lines(retries: Iterable[Remedy]) -> list[str]:
    """Return the remedies that finish a revert, each below a heading that says what it can lose."""
    lines = []
    for retry in retries:
        lines += section(f"{sentences.finishing(retry).capitalize()}:", remedy_lines([retry]))
    return lines


def _headline(worst: Insight) -> str:
    """Return as much of the first clause of the notice's headline as fits."""
    text = printable(clauses(worst.headline or worst.what)[0], 1_000)
    while len(text) > HEADLINE and (end := max(text.rfind(": "), text.rfind(" ("), text.rfind(", "))) > 0:
        text = text[:end]
        if text.count("(") > text.count(")"):
            text = text[: text.rindex("(")].rstrip()
    return printable(text, HEADLINE)


def _distinct(remedies: Iterable[Remedy]) -> tuple[Remedy, ...]:
    """Return the remedies by loss, without those that repeat an earlier one in other words or with other flags."""
    found: dict[object, Remedy] = {}
    for each in by_loss(remedies):
        has_a_run = any(one.only_starts_a_run and not one.finishes_a_revert for one in found.values())
        if each.purpose is Purpose.RERUN and has_a_run:
            continue
        # The run and the CLI may give one `submit` different flags.
        found.setdefault((each.first, each.text) if each.ends_with_a_run else each.commands or each, each)
    return tuple(found.values())


def remedy_lines(remedies: Sequence[Remedy]) -> Iterator[str]:
    for place, remedy in enumerate(remedies):
        lead = "then " if place and remedy.purpose is Purpose.RERUN else ""
        for index, (text, commands) in enumerate(sentences.instructions(remedy)):
            said = printable(_sentence(text if index else lead + text)[:-1], 1_000)
            first, *more = _broken(f"{said}{':' if commands else ''}")
            yield f"{'    ' if index else '  - '}{first}"
            yield from (f"    {line}" for line in more)
            yield from (INDENT + printable(command, sentences.UNLIMITED) for command in commands)


def _broken(text: str) -> Iterator[str]:
    """Yield the text in lines of at most LINE characters, as far as it has commas to break after."""
    while len(text) > LINE and ", " in text[:LINE]:
        end = text.rindex(", ", 0, LINE) + 1
        yield text[:end]
        text = text[end + 1 :]
    yield text


def _details_of(insight: Insight) -> list[str]:
    """Return a notice's clauses, the first with the rule's ID, and its impact unless it has advice of its own."""
    lines = list(clauses(insight.what) if insight.details is None else insight.details)
    if lines and insight.rule and not any(each.endswith(f"[{insight.rule}]") for each in lines):
        lines[0] = f"{printable(lines[0].rstrip('.'), LINE - 25)} [{insight.rule}]"
    return lines if insight.remedies or insight.details is not None else [*lines, *clauses(insight.impact)]


def section(title: str, lines: Iterable[str]) -> list[str]:
    return ["", title, *found] if (found := list(lines)) else []


def _bare(text: str) -> str:
    return text.rstrip(".").lower()


def _sentence(text: str) -> str:
    """Add a full stop, and a capital letter unless the text begins with a name."""
    word = text.split(" ", 1)[0].rstrip(",")
    start = text[:1].upper() if word.isalpha() and word != "etcd" else text[:1]
    return f"{start}{text[1:].rstrip('.:')}."
