"""The finding about the last run, if it did not succeed. It quotes the stored causes that no rule reports at present.

In the `RunFailure` of the last run, `refusal_rule_ids` has the IDs of the rules that refused the run. It is empty after
any other ending, such as a timeout. `needs_commit` says that one of those rules can be satisfied only by a change in
git. The advice depends on the first of these cases that applies:

1. The run was stopped or interrupted. The notice is only information, and has no remedies.
2. The failure needs a commit: correct the change, and check with `plan` that a run can start.
3. A hook has failed, or the run had an error such as a missing permission: follow the remedies that the run stored.
4. The run was refused or timed out: the remedies for the machines' current state precede the stored ones.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from guards.core.rollout.rules.outlook import has_work_left
from guards.core.verdict import Decision, Finding, Level
from guards.core.wording.commands import DOCTOR_COMMAND, find_cause_remedy
from guards.exits import Exit
from guards.shared.messages.remedies import Purpose, Remedy, Risk, safe_remedy, suggest_rerun
from guards.shared.messages.rules import StoredRuleId
from guards.shared.messages.sentences import format_with_rule
from guards.shared.messages.text import printable
from workflows.live.last_failure import RunFailure, can_submit, earlier_failure, last_failure
from workflows.live.named_machine import last_named_machine
from workflows.live.next_run import cli_command, replace_run, unacknowledged_failures
from workflows.live.notices.holds import can_progress
from workflows.live.notices.obstacles import DO_NOT_SUBMIT_YET
from workflows.live.notices.stopped import stop_notices
from workflows.live.situation import Situation

_MAX_CAUSES_SHOWN = 3
_MAX_CAUSE_LENGTH = 500


def failed_run_notices(situation: Situation, present_rules: Collection[str] = ()) -> Iterator[Finding]:
    """Yield why the last run was refused or failed, while that still applies.

    `present_rules` stand in the way of a new run as well, and have findings of their own.
    """
    failure = last_failure(situation)
    if failure is None:
        return
    rule, name = _rule_to_cite(situation, failure), failure.run_name
    if failure.was_stopped and len(failure.result.causes) == 1:
        if not any(stop_notices(situation)):
            yield Finding(rule, f"Run {name} was stopped", key=name)
        return

    causes = [cause for cause in failure.causes if cause.rule not in present_rules]
    if failure.result.label == Decision.UNHEALTHY and present_rules and not failure.is_repair_run:
        causes = []  # preflight has cited no rule for the machines that are down
    is_harmless = failure.was_stopped or failure.exit is Exit.INTERRUPTED
    needs_attention = causes and has_work_left(situation.poll) and not is_harmless
    impact = f"It ended at {failure.failed_at:%Y-%m-%d %H:%M} UTC. {_failure_impact(situation, failure)}"
    if not is_harmless and failure.expired_remedies(situation.poll):
        impact += " Its last resort may be out of date, and a new run advises it again if it still applies."
    yield Finding(
        rule,
        _describe(failure, [replace(cause, rule="") if cause.rule == rule else cause for cause in causes]),
        remedies=() if is_harmless else _failure_remedies(situation, failure),
        key=name,
        level=Level.WARNING if needs_attention else Level.INFO,
        impact=impact,
        avoid=(DO_NOT_SUBMIT_YET,) if failure.needs_commit else (),
    )


def earlier_failure_notices(situation: Situation) -> Iterator[Finding]:
    """Yield when and why the rollout has failed, if that is history. No advice follows from it."""
    if failure := earlier_failure(situation):
        yield Finding("", f"Earlier, at {failure.failed_at:%Y-%m-%d %H:%M} UTC: {_describe(failure, failure.causes)}")


def _describe(failure: RunFailure, causes: Sequence[Finding]) -> str:
    quoted = "; ".join(printable(format_with_rule(cause), _MAX_CAUSE_LENGTH) for cause in causes[:_MAX_CAUSES_SHOWN])
    return f"Run {failure.run_name} {_failure_verb(failure)}: {quoted}".removesuffix(": ")


def _rule_to_cite(situation: Situation, failure: RunFailure) -> StoredRuleId:
    """Return the rule that refused the run, or `last-run` if none did or the obstacle is a missing --acknowledge."""
    if failure.refusal_rule_ids and (failure.needs_commit or not unacknowledged_failures(situation)):
        return failure.refusals[0].rule
    return "last-run"


def _failure_verb(failure: RunFailure) -> str:
    if failure.was_stopped:
        return "was stopped"
    if failure.exit is Exit.INTERRUPTED:
        return "was interrupted"
    return "was refused" if failure.result.label == Decision.REFUSED else "failed"


def _failure_impact(situation: Situation, failure: RunFailure) -> str:
    if failure.needs_commit:
        return "Correct the spec in git. Until then, preflight refuses every run."
    if unacknowledged_failures(situation):
        return "The next run needs --acknowledge."
    return "The specs have not changed since."


def _diagnosis_command(situation: Situation, failure: RunFailure) -> str:
    """Return the command that shows more about this kind of failure."""
    if failure.needs_commit:
        return cli_command("plan", situation)
    if failure.exit in (Exit.FORBIDDEN, Exit.CONTRACT):
        return DOCTOR_COMMAND
    if situation.run:
        return f"argo logs -n {situation.run_namespace} {failure.run_name}"
    return cli_command("runs", situation)  # without the Workflow, there are no logs


def _failure_remedies(situation: Situation, failure: RunFailure) -> tuple[Remedy, ...]:
    """Return the remedies for the machines' current state, then the stored ones."""
    stored_remedies = failure.applicable_remedies(situation.poll)
    command = _diagnosis_command(situation, failure)
    name = last_named_machine(situation)
    if name and not any(remedy.ends_with_a_run or remedy.purpose is Purpose.RERUN for remedy in stored_remedies):
        had_word = bool(situation.run and situation.run.parameters.get("repairMachines"))
        needs_word = had_word and situation.poll.snapshot.find_machine(name) is not None
        again = replace(replace_run(situation, name), data_exists_elsewhere=needs_word)
        stored_remedies += (suggest_rerun(again, f"repeat the replacement of {name}"),)
    if not can_submit(situation):
        stored_remedies = tuple(remedy for remedy in stored_remedies if remedy.purpose is not Purpose.RERUN)
    if failure.needs_commit:
        if not stored_remedies:
            stored_remedies = (safe_remedy("correct the spec in git, and sync it"),)
        verification = Remedy("check that a run can start", command, Risk.NOTHING, purpose=Purpose.RERUN)
        return (*stored_remedies, verification)
    # Repairing machines does not help after a failed hook, or after an error such as a missing permission.
    if failure.has_hook_failed or failure.exit not in (Exit.REFUSED, Exit.TIMED_OUT):
        return stored_remedies or (find_cause_remedy(command),)

    current_remedies = list(situation.machine_remedies)
    if can_progress(situation.poll):  # another run could make progress, so a risky remedy is not justified
        current_remedies = [remedy for remedy in current_remedies if remedy.loss is Risk.NOTHING]
    return (*current_remedies, *stored_remedies)
