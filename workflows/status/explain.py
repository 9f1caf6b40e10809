"""Decide what `explain` says: the worst cause, what to do, what not to do, and the details.

It is the diagnosis of `status` at full length, with the remedies that can lose something. A *problem* is a finding that
is an error or a warning. If there is none, the state of the rollout is the headline.
"""

from collections.abc import Iterator, Sequence

from guards.core.advice.diagnoses.new_machines import may_come_up
from guards.core.advice.remedies.overdue import remedies_for_wait, undo_hook_remedies
from guards.core.gate.replacements.checks import is_failing_check
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.rollout.tracking.attention import may_need_operator
from guards.core.verdict import Finding
from guards.core.wording.commands import describe_machines
from guards.core.wording.phrases import join_truncated
from guards.shared.messages.remedies import (
    Purpose,
    Remedy,
    inspection_remedy,
    safe_remedy,
)
from guards.shared.messages.sentences import as_sentence, rule_tag
from guards.shared.messages.text import split_clauses
from workflows.live.base_document import Document
from workflows.live.diagnosis import diagnose, ways_out
from workflows.live.hook_log import HookLog
from workflows.live.notices.failures import earlier_failure_notices
from workflows.live.output.findings import Remedies
from workflows.live.progress import Phase, machine_phase
from workflows.live.situation import Situation
from workflows.status.rollout_state import (
    current_waits,
    describe_rollout,
    machine_lines,
    machines_in_transition,
    progress_lines,
)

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


def build_advice(
    situation: Situation, storage: Sequence[Finding] = (), holders: Sequence[Finding] = (), log: HookLog | None = None
) -> Advice:
    """Return the worst problem, what to do, what to avoid, and the details.

    The optional arguments take extra API requests, so the caller supplies them. `storage` has the findings about
    missing copies of data. `holders` has those about a mutex or a volume for which a new run would wait. `log` is the
    log of the hook at which the last run failed.
    """
    findings = diagnose(situation, storage, (*holders, *earlier_failure_notices(situation)))
    problems = [finding for finding in findings if finding.is_problem]

    leading = problems[0] if problems else describe_rollout(situation, findings)
    lines = [line for finding in (leading, *findings) for line in _lines_of(finding)]
    # The finding about a late machine has no rule, and states the machine's condition.
    described = {finding.machine for finding in findings if not finding.rule}
    machines = [machine for machine in machines_in_transition(situation.poll) if machine.name not in described]
    headline, *details = dict.fromkeys((*lines, *machine_lines(situation, machines), *progress_lines(situation)))

    sentence = as_sentence(headline)
    return Advice(
        headline=sentence.removesuffix(".") if leading.rule else sentence,
        remedies=_remedies(situation, findings),
        avoid=tuple(dict.fromkeys(line for problem in problems for line in problem.avoid)),
        details=tuple(details),
        hook_log=log,
    )


def _lines_of(finding: Finding) -> list[str]:
    """Return a line for each clause of the cause and the impact. The first cites the rule, as in `[budget]`."""
    first, *rest = split_clauses(finding.cause) or [""]
    return [first + rule_tag(finding), *rest, *split_clauses(finding.impact)]


def _remedies(situation: Situation, findings: Sequence[Finding]) -> tuple[Remedy, ...]:
    """Return the ways out. Add something to inspect if they have nothing."""
    remedies = ways_out(findings)
    if any(remedy.purpose is Purpose.INSPECT for remedy in remedies):
        return remedies
    inspections = _inspection_remedies(situation, [finding for finding in findings if finding.is_problem])
    return ways_out([Finding("", "", remedies=(*remedies, *inspections))])


def _inspection_remedies(situation: Situation, problems: Sequence[Finding]) -> Iterator[Remedy]:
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


def _select_suspects(poll: Poll, machines: list[Machine], problems: Sequence[Finding]) -> list[Machine]:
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
