"""The text of `explain`: the worst problem in one sentence, what to do, what not to do, and the details.

`build_advice` merges the notices of `status` into one document, and `render_advice` lays that out as text. Remedies are
grouped by what they can lose, from nothing to etcd's quorum. Only a remedy that finishes a revert, by replacing a
machine that still has the reverted spec, comes before the harmless ones.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import takewhile
from typing import NamedTuple

from guards.shared import sentences
from guards.shared.remedies import Purpose, Remedy, Risk, sort_by_risk
from guards.shared.text import printable, split_clauses
from workflows.live.base_document import Document
from workflows.live.hook_log import HookLog, format_hook_log
from workflows.live.insight import Insight, Level, Remedies
from workflows.live.insights import collect_notices
from workflows.live.situation import Situation
from workflows.status.rollout_state import describe_rollout, inspection_remedies, machine_lines, progress_lines

MAX_HEADLINE_LENGTH = 110
"""The maximum number of characters in the first line."""
MAX_DETAIL_LENGTH = 200
"""The maximum number of characters in a line of details. `status` shows whole messages."""
COMMAND_INDENT = "      "
"""The indentation of a command."""
_MAX_SENTENCE_LENGTH = 1000
"""The maximum number of characters in a sentence before it is shortened or broken into lines."""
_RULE_TAG_WIDTH = 25
"""The characters that a line of details keeps free for a rule's ID, such as ` [budget]`."""
_UNREACHABLE_RULE = "G4"
"""The ID of the rule about a workload cluster that Cluster API cannot reach."""
OTHERWISE_HEADING = "Otherwise:"
"""The heading of the remedies that lose nothing, if they follow one that finishes a revert."""
_HEADING_BY_RISK = {
    Risk.NOTHING: "What to do:",
    Risk.SAFEGUARDS: "If you accept skipping a safeguard:",
    Risk.DATA: "Last resort, which can lose data:",
    Risk.QUORUM: "Last resort, which can lose data or etcd's quorum:",
}


class Advice(Document):
    """What `explain -o json` prints."""

    headline: str
    remedies: Remedies
    """What an operator can do, the least destructive first. A run that completes a revert precedes them all."""
    avoid: tuple[str, ...]
    details: tuple[str, ...]
    hook_log: HookLog | None = None
    """The end of the log of the hook at which the last run failed."""


class Explanation(NamedTuple):
    """The output of `explain` as text."""

    text: str
    commands: tuple[str, ...]
    """The commands in `text`, in order."""


def build_advice(
    situation: Situation, storage: Sequence[Insight] = (), holders: Sequence[Insight] = (), log: HookLog | None = None
) -> Advice:
    """Return the worst problem, what to do, what to avoid, and the details.

    The optional arguments take extra API requests, so the caller supplies them. `storage` has the notices about missing
    copies of data. `holders` has those about a mutex or a volume for which a new run would wait. `log` is the log of
    the hook at which the last run failed.
    """
    notices = [*collect_notices(situation), *holders]
    problems = _errors_and_warnings(notices)
    quorum_errors = [problem for problem in problems if _is_quorum_error(problem)]
    if problems:
        worst_problem = problems[0]
        headline = _headline(worst_problem)
    else:
        headline = describe_rollout(situation, tuple(notices))

    # Without quorum, any other remedy could destroy an etcd member. Only those that stop further removals are kept.
    if quorum_errors:
        brakes = [remedy for remedy in _remedies_of(problems) if remedy.purpose is Purpose.BRAKE]
        remedies = [*quorum_errors[0].remedies, *brakes]
        notices = [notice for notice in notices if not _is_unreachable_info(notice)]
    else:
        remedies = _usual_remedies(situation, notices)

    details = []
    for notice in (*storage, *notices):
        details += _details_of(notice)
    details += [*machine_lines(situation), *progress_lines(situation)]

    missing_copies = _errors_and_warnings(storage)
    # Missing copies of data outrank every other problem, whose headline then becomes a detail.
    if missing_copies and not quorum_errors:
        details = [headline, *_without_headline(details, headline)]
        headline = _headline(missing_copies[0])
        problems = [*missing_copies, *problems]
        remedies = [*_remedies_of(missing_copies), *remedies]

    actions_to_avoid: list[str] = []
    for problem in quorum_errors or problems:
        actions_to_avoid += problem.avoid
    return Advice(
        headline=_as_sentence(headline),
        remedies=_deduplicate_remedies(remedies),
        avoid=tuple(dict.fromkeys(actions_to_avoid)),
        details=tuple(dict.fromkeys(_without_headline(details, headline))),
        hook_log=log,
    )


def _is_quorum_error(notice: Insight) -> bool:
    return notice.rule == "quorum" and notice.level is Level.ERROR


def _is_unreachable_info(notice: Insight) -> bool:
    return notice.level is Level.INFO and notice.rule == _UNREACHABLE_RULE


def _errors_and_warnings(notices: Iterable[Insight]) -> list[Insight]:
    return [notice for notice in notices if notice.level is not Level.INFO]


def _remedies_of(notices: Iterable[Insight]) -> Iterator[Remedy]:
    for notice in notices:
        yield from notice.remedies


def _usual_remedies(situation: Situation, notices: Sequence[Insight]) -> list[Remedy]:
    """Return the notices' remedies, except running `explain` itself. Add something to inspect if they have nothing."""
    remedies = [remedy for remedy in _remedies_of(notices) if remedy.purpose is not Purpose.EXPLAIN]
    if not any(remedy.purpose is Purpose.INSPECT for remedy in remedies):
        remedies += inspection_remedies(situation, _errors_and_warnings(notices))
    return remedies


def _without_headline(details: Iterable[str], headline: str) -> list[str]:
    return [line for line in details if _normalize(line) != _normalize(headline)]


def explain_situation(situation: Situation) -> Explanation:
    return render_advice(build_advice(situation))


def render_advice(document: Advice) -> Explanation:
    """Lay the advice out as text, with one section for each level of risk."""
    lines = [document.headline, *format_hook_log(document.hook_log)]
    revert_remedies = list(takewhile(lambda remedy: remedy.finishes_a_revert, document.remedies))
    other_remedies = document.remedies[len(revert_remedies) :]
    lines += revert_lines(revert_remedies)

    headings = dict(_HEADING_BY_RISK)
    if revert_remedies:
        headings[Risk.NOTHING] = OTHERWISE_HEADING
    for risk, heading in headings.items():
        remedies = [remedy for remedy in other_remedies if remedy.loss is risk]
        lines += format_section(heading, remedy_lines(remedies))
        if risk is Risk.NOTHING:
            lines += format_section("What not to do:", (f"  - {line}" for line in document.avoid))
    detail_lines = [f"  - {printable(line.rstrip('.'), MAX_DETAIL_LENGTH)}" for line in document.details]
    lines += format_section("Details:", detail_lines)

    commands: list[str] = []
    for remedy in document.remedies:
        commands += remedy.commands
    return Explanation("\n".join(lines), tuple(commands))


def revert_lines(remedies: Iterable[Remedy]) -> list[str]:
    """Return the remedies that finish a revert, each below a heading that says what it can lose."""
    lines = []
    for remedy in remedies:
        heading = sentences.revert_introduction(remedy).capitalize()
        lines += format_section(f"{heading}:", remedy_lines([remedy]))
    return lines


def _headline(worst: Insight) -> str:
    """Return as much of the first clause of the notice's headline as fits."""
    clauses = split_clauses(worst.headline or worst.what)
    text = printable(clauses[0], _MAX_SENTENCE_LENGTH)

    # Drop one trailing phrase at a time, and never leave a parenthesis open.
    while len(text) > MAX_HEADLINE_LENGTH:
        end = max(text.rfind(": "), text.rfind(" ("), text.rfind(", "))
        if end <= 0:
            break
        text = text[:end]
        if text.count("(") > text.count(")"):
            text = text[: text.rindex("(")].rstrip()
    return printable(text, MAX_HEADLINE_LENGTH)


def _deduplicate_remedies(remedies: Iterable[Remedy]) -> tuple[Remedy, ...]:
    """Sort the remedies by risk, and drop each that repeats an earlier one in other words or with other flags."""
    distinct: dict[object, Remedy] = {}
    for remedy in sort_by_risk(remedies):
        is_run_advised = any(
            earlier.only_starts_a_run and not earlier.finishes_a_revert for earlier in distinct.values()
        )
        if remedy.purpose is Purpose.RERUN and is_run_advised:
            continue
        distinct.setdefault(_remedy_key(remedy), remedy)
    return tuple(distinct.values())


def _remedy_key(remedy: Remedy) -> object:
    """Return a value that is equal for two remedies that ask the operator to do the same."""
    if remedy.ends_with_a_run:
        # The run and the CLI may give the same `submit` different flags, so the last command is ignored.
        earlier_steps = remedy.first
        return earlier_steps, remedy.text
    if remedy.commands:
        return remedy.commands
    return remedy


def remedy_lines(remedies: Sequence[Remedy]) -> Iterator[str]:
    """Yield a bullet for each remedy, with its further steps and its commands indented below."""
    for position, remedy in enumerate(remedies):
        bullet = "  - "
        prefix = "then " if position > 0 and remedy.purpose is Purpose.RERUN else ""
        for text, commands in sentences.group_instructions(remedy):
            yield from _instruction_lines(bullet, prefix + text, commands)
            bullet = "    "
            prefix = ""


def _instruction_lines(bullet: str, text: str, commands: Sequence[str]) -> Iterator[str]:
    instruction = printable(_as_sentence(text).removesuffix("."), _MAX_SENTENCE_LENGTH)
    if commands:
        instruction += ":"
    first, *rest = _break_at_commas(instruction)
    yield bullet + first
    for line in rest:
        yield f"    {line}"
    for command in commands:
        yield COMMAND_INDENT + printable(command, sentences.UNLIMITED)


def _break_at_commas(text: str) -> Iterator[str]:
    """Yield the text in lines of at most `MAX_DETAIL_LENGTH` characters, as far as it has commas to break after."""
    while len(text) > MAX_DETAIL_LENGTH and ", " in text[:MAX_DETAIL_LENGTH]:
        end = text.rindex(", ", 0, MAX_DETAIL_LENGTH) + 1
        yield text[:end]
        text = text[end + 1 :]
    yield text


def _details_of(notice: Insight) -> list[str]:
    """Return a notice's lines for the "Details" section, tagged once with its rule, as in `[budget]`.

    If the notice has no details of its own, each clause of its message becomes a line.
    """
    details: Iterable[str] | None = notice.details
    if details is None:
        details = split_clauses(notice.what)
    lines = list(details)

    tag = f"[{notice.rule}]"
    is_tagged = any(line.endswith(tag) for line in lines)
    if lines and notice.rule and not is_tagged:
        first_line = printable(lines[0].rstrip("."), MAX_DETAIL_LENGTH - _RULE_TAG_WIDTH)
        lines[0] = f"{first_line} {tag}"

    if not notice.remedies and notice.details is None:
        lines += split_clauses(notice.impact)
    return lines


def format_section(title: str, lines: Iterable[str]) -> list[str]:
    """Return the lines below a blank line and a title, or nothing if there are no lines."""
    body = list(lines)
    return ["", title, *body] if body else []


def _normalize(text: str) -> str:
    return text.rstrip(".").lower()


def _as_sentence(text: str) -> str:
    """Add a full stop, and a capital letter unless the text begins with a name."""
    first_word = text.split(" ", 1)[0].rstrip(",")
    is_name = not first_word.isalpha() or first_word == "etcd"  # such as lab-cp-1
    start = text[:1] if is_name else text[:1].upper()
    return f"{start}{text[1:].rstrip('.:')}."
