"""Choose what `explain` advises the operator to look at when no notice suggests an inspection."""

from collections.abc import Iterator, Sequence

from guards.core.explain.new_machines import may_come_up
from guards.core.explain.overdue import remedies_for_wait, undo_hook_remedies
from guards.core.gate.commands import describe_machines
from guards.core.gate.replacements.checks import is_failing_check
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.rollout.tracking.attention import may_need_operator
from guards.core.wording import join_truncated
from guards.shared.remedies import Remedy, inspection_remedy, safe_remedy
from workflows.live.insight import Insight
from workflows.live.progress import Phase, machine_phase
from workflows.live.situation import Situation
from workflows.status.rollout_state import current_waits, machines_in_transition

_MAX_MACHINES_TO_INSPECT = 3


def inspection_remedies(situation: Situation, problems: Sequence[Insight]) -> Iterator[Remedy]:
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
