"""Tell the operator what to do after a repair run, whether it has succeeded or ended at an obstacle."""

from dataclasses import replace

from guards.core.explain.other_runs import is_over_budget, simulate_next_run
from guards.core.explain.remedies import suggest_remedies
from guards.core.gate import commands
from guards.core.gate.machines.damage import damaged_uids
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.plan import plan
from guards.core.poll import Poll, find_unavailable_machines
from guards.core.verdict import Finding
from guards.core.wording import names_with_verb
from guards.shared.remedies import Remedy, Risk, new_run_remedy, suggest_rerun
from guards.shared.rules import look_up_rule


def describe_next_step(poll: Poll) -> Finding:
    """Return the state in which a repair run leaves the cluster, and the next step."""
    unavailable = exclude_deleting(find_unavailable_machines(poll.snapshot))
    down = [machine for machine in unavailable if machine.uid in damaged_uids(poll)]
    if not down:
        state = "nothing is left to repair"
    elif all(poll.parameters.covers(machine.scope) for machine in down):
        state = f"{names_with_verb(down)} still down, and no removal is pending"
    else:
        state = f"{names_with_verb(down)} still down, and no removal is pending in the scope of this run"

    ordinary_poll = simulate_next_run(poll)
    suggestions: tuple[Remedy, ...] = suggest_remedies(poll) if down else ()
    if plan(ordinary_poll) and not is_over_budget(poll):
        # A repair run that found nothing to do has not acknowledged an earlier failure.
        submit = commands.submit(ordinary_poll, acknowledge=bool(down))
        suggestions += (new_run_remedy(submit, text="continue the rollout"),)
    return Finding("repair", state, remedies=suggestions)


def with_repair_remedies(poll: Poll, cause: Finding) -> Finding:
    """Return the cause with all remedies. Repeating this run is suggested only for after the cause has been fixed.

    The general remedies for the cluster come first, then those of the cause. A general remedy that only submits this
    same run again is dropped, because that run would stop at the same obstacle.
    """
    repeat_command = commands.submit_named_machines(poll)
    suggestions = [remedy for remedy in suggest_remedies(poll) if not _consists_of(remedy, repeat_command)]
    suggestions += _remedies_of_cause(cause)
    if not outlasts_repair_run(cause):
        loss = Risk.DATA if poll.parameters.repair_machines else Risk.NOTHING
        repeat = suggest_rerun(repeat_command, "repeat the repair run once the cause is fixed")
        suggestions.append(replace(repeat, loss=loss))
    return replace(cause, remedies=tuple(suggestions))


def outlasts_repair_run(hold: Finding) -> bool:
    """Return whether the hold ends every run, or needs an operator, for whom only an ordinary run waits."""
    rule = look_up_rule(hold.rule)
    return rule.ends_run or rule.ends_repair_run


def _consists_of(remedy: Remedy, command: str) -> bool:
    has_earlier_steps = bool(remedy.first)
    return remedy.commands == (command,) and not has_earlier_steps


def _remedies_of_cause(cause: Finding) -> list[Remedy]:
    """Return the cause's own remedies. One that merely starts a run is kept only if the cause ends every run."""
    if look_up_rule(cause.rule).ends_run:
        return list(cause.remedies)
    return [remedy for remedy in cause.remedies if not remedy.only_starts_a_run]
