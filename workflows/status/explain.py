"""Decide what `explain` says: the worst problem in one sentence, what to do, what not to do, and the details.

`build_advice` merges the notices of `status` into one document, which `advice_text` lays out. A notice is an
`Insight`, and a *problem* is a notice that is an error or a warning.

The first case that applies shapes the advice:

1. There is an error about etcd's quorum. Only its remedies are offered, and *brakes*, which stop further removals.
2. Copies of some data are missing. That becomes the headline, and its remedies join those of the other notices.
3. Otherwise the headline is the worst problem or, if there is none, the state of the rollout.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from guards.core.advice.diagnoses.new_machines import may_come_up
from guards.core.advice.remedies.overdue import remedies_for_wait, undo_hook_remedies
from guards.core.gate.machines.health import is_down
from guards.core.gate.replacements.checks import is_failing_check
from guards.core.model import Machine
from guards.core.poll import Poll, find_unavailable_machines
from guards.core.rollout.tracking.attention import may_need_operator
from guards.core.wording.commands import describe_machines
from guards.core.wording.phrases import join_truncated
from guards.shared.messages.remedies import (
    Purpose,
    Remedy,
    inspection_remedy,
    safe_remedy,
    sort_by_risk,
)
from guards.shared.messages.sentences import as_sentence
from guards.shared.messages.text import as_headline, printable, split_clauses
from workflows.live.base_document import Document
from workflows.live.hook_log import HookLog
from workflows.live.insight import Insight, Level, Remedies
from workflows.live.last_failure import earlier_failure
from workflows.live.notices.collect import collect_notices
from workflows.live.notices.failures import failure_details
from workflows.live.progress import Phase, machine_phase
from workflows.live.situation import Situation
from workflows.status.rollout_state import (
    current_waits,
    describe_rollout,
    machine_lines,
    machines_in_transition,
    progress_lines,
)

MAX_DETAIL_LENGTH = 200  # `status` shows whole messages
_RULE_TAG_WIDTH = 25  # kept free in a line of details for a rule's ID, such as ` [budget]`
_MAX_MACHINES_TO_INSPECT = 3


class Advice(Document):
    """What `explain -o json` prints."""

    headline: str
    remedies: Remedies
    """What an operator can do, the least destructive first. A run that completes a revert precedes them all."""
    avoid: tuple[str, ...]
    details: tuple[str, ...]
    hook_log: HookLog | None = None
    """The end of the log of the hook at which the last run failed."""


class _Draft(NamedTuple):
    """The parts of the advice, before repetitions are removed."""

    headline: str
    remedies: list[Remedy]
    problems: list[Insight]  # they supply the actions to avoid
    details: list[str]


def build_advice(
    situation: Situation, storage: Sequence[Insight] = (), holders: Sequence[Insight] = (), log: HookLog | None = None
) -> Advice:
    """Return the worst problem, what to do, what to avoid, and the details.

    The optional arguments take extra API requests, so the caller supplies them. `storage` has the notices about missing
    copies of data. `holders` has those about a mutex or a volume for which a new run would wait. `log` is the log of
    the hook at which the last run failed.
    """
    notices = [*collect_notices(situation), *holders]
    if any(_is_quorum_error(notice) for notice in notices):
        draft = _draft_for_quorum_error(situation, notices, storage)
    elif missing_copies := _errors_and_warnings(storage):
        draft = _lead_with_missing_copies(_usual_draft(situation, notices, storage), missing_copies)
    else:
        draft = _usual_draft(situation, notices, storage)

    actions_to_avoid: list[str] = []
    for problem in draft.problems:
        actions_to_avoid += problem.avoid
    return Advice(
        headline=as_sentence(draft.headline),
        remedies=_deduplicate_remedies(draft.remedies),
        avoid=tuple(dict.fromkeys(actions_to_avoid)),
        details=tuple(dict.fromkeys(_without_headline(draft.details, draft.headline))),
        hook_log=log,
    )


def _draft_for_quorum_error(
    situation: Situation, notices: Sequence[Insight], storage_notices: Sequence[Insight]
) -> _Draft:
    """Offer only the quorum's remedies and the brakes, because any other remedy could destroy an etcd member."""
    problems = _errors_and_warnings(notices)
    quorum_errors = [problem for problem in problems if _is_quorum_error(problem)]
    brakes = [remedy for remedy in _remedies_of(problems) if remedy.purpose is Purpose.BRAKE]
    # G4 says that Cluster API cannot reach the workload cluster.
    relevant_notices = [notice for notice in notices if notice.level is not Level.INFO or notice.rule != "G4"]
    return _Draft(
        headline=_headline(problems[0]),
        remedies=[*quorum_errors[0].remedies, *brakes],
        problems=quorum_errors,
        details=_collect_details(situation, [*storage_notices, *relevant_notices]),
    )


def _usual_draft(situation: Situation, notices: Sequence[Insight], storage_notices: Sequence[Insight]) -> _Draft:
    problems = _errors_and_warnings(notices)
    return _Draft(
        headline=_headline(problems[0]) if problems else describe_rollout(situation, tuple(notices)),
        remedies=_usual_remedies(situation, notices),
        problems=problems,
        details=_collect_details(situation, [*storage_notices, *notices]),
    )


def _lead_with_missing_copies(usual: _Draft, missing_copies: Sequence[Insight]) -> _Draft:
    """Put the missing copies first, and move the usual headline into the details."""
    return _Draft(
        headline=_headline(missing_copies[0]),
        remedies=[*_remedies_of(missing_copies), *usual.remedies],
        problems=[*missing_copies, *usual.problems],
        details=[usual.headline, *_without_headline(usual.details, usual.headline)],
    )


def _collect_details(situation: Situation, notices: Iterable[Insight]) -> list[str]:
    notice_lines = []
    for notice in notices:
        notice_lines += _details_of(notice)
    return [*notice_lines, *_earlier_failure_lines(situation), *machine_lines(situation), *progress_lines(situation)]


def _earlier_failure_lines(situation: Situation) -> list[str]:
    """Return when and why the rollout has failed, if no notice says so. Each cause is marked as a past one."""
    failure = earlier_failure(situation)
    if failure is None:
        return []
    when, *causes = failure_details(failure)
    return [when, *(f"At that time: {cause}" for cause in causes)]


def _is_quorum_error(notice: Insight) -> bool:
    return notice.rule == "quorum" and notice.level is Level.ERROR


def _errors_and_warnings(notices: Iterable[Insight]) -> list[Insight]:
    return [notice for notice in notices if notice.level is not Level.INFO]


def _remedies_of(notices: Iterable[Insight]) -> Iterator[Remedy]:
    for notice in notices:
        yield from notice.remedies


def _without_headline(details: Iterable[str], headline: str) -> list[str]:
    return [line for line in details if _normalize(line) != _normalize(headline)]


def _normalize(text: str) -> str:
    return text.rstrip(".").lower()


def _headline(worst: Insight) -> str:
    return as_headline(worst.headline or worst.what)


def _deduplicate_remedies(remedies: Iterable[Remedy]) -> tuple[Remedy, ...]:
    """Sort the remedies by risk, and drop each that repeats an earlier one in other words or with other flags."""
    distinct: dict[object, Remedy] = {}
    for remedy in sort_by_risk(remedies):
        is_run_advised = any(_is_ordinary_run(earlier) for earlier in distinct.values())
        is_repeated = any(earlier.start and earlier.action == remedy.action for earlier in distinct.values())
        if is_run_advised and (remedy.purpose is Purpose.RERUN or (is_repeated and _is_ordinary_run(remedy))):
            continue
        distinct.setdefault(_remedy_key(remedy), remedy)
    return tuple(distinct.values())


def _is_ordinary_run(remedy: Remedy) -> bool:
    """Return whether the remedy just starts a run, other than the run that completes a revert."""
    return remedy.only_starts_a_run and not remedy.finishes_a_revert


def _remedy_key(remedy: Remedy) -> object:
    """Return a value that is equal for two remedies that ask the operator to do the same."""
    if remedy.ends_with_a_run:
        # The run and the CLI may give the same `submit` different flags, so the run itself is ignored.
        return remedy.first, remedy.text, remedy.released_pools_text
    return remedy.actions or remedy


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


def _usual_remedies(situation: Situation, notices: Sequence[Insight]) -> list[Remedy]:
    """Return the notices' remedies, except running `explain` itself. Add something to inspect if they have nothing."""
    remedies = [remedy for remedy in _remedies_of(notices) if remedy.purpose is not Purpose.EXPLAIN]
    if not any(remedy.purpose is Purpose.INSPECT for remedy in remedies):
        remedies += _inspection_remedies(situation, _errors_and_warnings(notices))
    poll = situation.poll
    if any(is_down(machine, poll) for machine in find_unavailable_machines(poll.snapshot)):
        remedies.sort(key=lambda remedy: remedy.purpose is Purpose.CONTINUE)  # the machine comes first
    return remedies


def _inspection_remedies(situation: Situation, problems: Sequence[Insight]) -> Iterator[Remedy]:
    """Yield the step that inspects the machines in transition, unless they only distract from another problem."""
    poll = situation.poll
    machines = machines_in_transition(poll)
    if problems:
        machines = _select_suspects(poll, machines, problems)

    if machines:
        shown = machines[:_MAX_MACHINES_TO_INSPECT]
        names = join_truncated(machine.name for machine in shown)
        text = f"check {names}" if problems else f"Wait. To look at {names}"
        yield inspection_remedy(text, describe_machines(poll, *shown))
    elif situation.active_run and not problems:
        yield from _advice_during_a_wait(situation)


def _select_suspects(poll: Poll, machines: list[Machine], problems: Sequence[Insight]) -> list[Machine]:
    # After a failed run, any machine in transition may be the cause. Otherwise only one that is not Ready matters.
    if not any(problem.rule == "last-run" for problem in problems):
        machines = [machine for machine in machines if machine_phase(machine) is Phase.NOT_READY]
    # A machine that may still be booting needs no inspection yet.
    return [machine for machine in machines if not may_come_up(poll, machine)]


def _advice_during_a_wait(situation: Situation) -> Iterator[Remedy]:
    """Yield what the operator can do about the run's current wait, which may be nothing."""
    wait = next(current_waits(situation), None)
    if wait is None:
        return
    if steps := undo_hook_remedies(situation.poll, wait):
        yield from steps
    elif wait.rule in ("workload", "baseline") and wait.remedies:
        yield from remedies_for_wait(situation.poll, wait)
    elif is_failing_check(wait):
        yield safe_remedy("wait if the check will recover by itself, or else repair what it reports")
    elif not may_need_operator(wait):
        yield safe_remedy("Nothing: the run continues by itself")
