"""The notices that `status` shows for a suspended run: why it is suspended, and which work that delays.

A run can be suspended in two independent ways. A user can suspend its Workflow in Argo (`is_suspended_in_argo`). A run
can also suspend itself for an approval, a window or a failing check (`suspension`). Such a suspension is monitored if a
pod keeps polling during it. A slot is a run's share of the `maxConcurrentClusters` semaphore.
"""

from collections.abc import Iterator
from datetime import datetime

from guards.core.gate.conditions.canary import hash_pool_specs
from guards.core.gate.conditions.priority import skips_the_queue
from guards.core.gate.plan import plan
from guards.core.poll import Poll
from guards.core.wording import join_truncated
from guards.shared.messages.cli_hints import WORKFLOWS
from guards.shared.messages.remedies import multi_command_remedy, safe_remedy
from guards.shared.messages.text import split_clauses
from workflows.live.insight import Insight, Level
from workflows.live.next_run import cli_command, submit_command
from workflows.live.run import Run, SuspendedFor
from workflows.live.situation import Situation


def resume_command(run: Run, namespace: str) -> str:
    """Return the command that clears the Workflow's `spec.suspend`.

    If an approval is pending, this is a kubectl patch, because `argo resume` would also grant the approval.
    """
    if run.suspension and run.suspension.needs_approval:
        patch = '{"spec":{"suspend":null}}'
        return f"kubectl -n {namespace} patch {WORKFLOWS} {run.name} --type merge -p '{patch}'"
    return f"argo resume -n {namespace} {run.name}"


def argo_suspension_notices(situation: Situation) -> Iterator[Insight]:
    run = situation.active_run
    if run is None or not run.is_suspended_in_argo:
        return

    message = f"Run {run.name} is suspended in Argo"
    stop_command = cli_command("stop", situation)
    remedies = [
        safe_remedy("resume the run", resume_command(run, situation.run_namespace)),
        safe_remedy("or stop it", stop_command),
    ]
    if run.shutdown_strategy:
        impact = "It was stopped, but cannot end or release the lock while it is suspended."
        remedies = [safe_remedy("stop the run again, which lifts the suspension", stop_command)]
    elif run.suspension and run.suspension.needs_approval:
        impact = "Argo's Resume would also grant its pending approval. Lift only the suspension, or stop the run."
    elif situation.poll.parameters.enforce:
        impact = "It grants no permit, and newer runs stay queued. Resume it, or stop it."
    else:
        impact = "It starts no further step, but Cluster API keeps replacing machines. Resume it, or stop it."

    consequence = split_clauses(impact)[0]  # without the advice, which the remedies repeat
    details = (message, consequence)
    yield Insight(
        level=Level.WARNING, rule="suspended", what=message, impact=impact, remedies=tuple(remedies), details=details
    )


def released_semaphore_notices(situation: Situation) -> Iterator[Insight]:
    """Yield a notice if the run has released the `maxConcurrentClusters` semaphore because of a failing check."""
    run = situation.active_run
    if run is None or run.suspension is None or run.suspended_for is not SuspendedFor.CHECK:
        return

    message = f"Run {run.name} has given up its slot, because a check keeps failing"
    if run.has_monitoring_pod:
        impact = "It keeps evaluating its checks, and queues for a slot again once they pass."
        yield Insight(level=Level.INFO, rule="check", what=message, since=run.suspension.started_at, impact=impact)
    else:
        yield _unmonitored_check_notice(situation, run, message, since=run.suspension.started_at)


def _unmonitored_check_notice(situation: Situation, run: Run, message: str, since: datetime | None) -> Insight:
    """Return the notice for the WorkflowTemplate of an earlier release, with which no pod polls during a suspension."""
    run_state = situation.lease_state.run_state
    when = "later"
    if run_state and run_state.suspended_until:
        when = f"at {run_state.suspended_until:%Y-%m-%d %H:%M} UTC"
    resume = resume_command(run, situation.run_namespace)
    return Insight(
        level=Level.INFO,
        rule="check",
        what=message,
        since=since,
        impact=f"No check is evaluated until it queues for a slot again, {when} or when you resume it.",
        remedies=(safe_remedy(f"to evaluate the check now instead of {when}", resume),),
    )


def delayed_work_notices(situation: Situation) -> Iterator[Insight]:
    """Warn of what a suspended run delays: a newer spec, queued runs, or the repair of a machine."""
    run = situation.active_run
    if run is None or run.suspension is None:
        return

    suspension = run.suspension
    has_spec_changed = suspension.needs_approval and suspension.spec_hash != hash_pool_specs(situation.poll.snapshot)
    if has_spec_changed and not suspension.is_monitored:
        message = f"The spec has changed since {run.name} asked for approval of {suspension.spec_hash}"
        impact = "Resuming approves nothing. Stop it, so that the next run rolls out the new spec."
        yield _delay_warning(situation, message, impact, since=suspension.started_at)

    # A run that keeps polling notices the new spec by itself, and then ends or asks again.
    resolves_itself = has_spec_changed and suspension.is_monitored
    if suspension.needs_approval and situation.queued_runs and not resolves_itself:
        queued_names = join_truncated(queued.name for queued in situation.queued_runs)
        message = f"{queued_names} cannot start while {run.name} waits for approval"
        impact = "Approve that run, or stop it."
        yield _delay_warning(situation, message, impact, since=suspension.started_at)

    repairs = _due_repairs(situation.poll_with_run_scope)
    if repairs and not suspension.is_monitored and run.suspended_for is not SuspendedFor.CHECK:
        message = f"{join_truncated(repairs)} needs no approval or window to be replaced, but {run.name} is suspended"
        impact = "A new run replaces it as soon as the checks allow, and then waits again."
        yield _delay_warning(situation, message, impact, since=suspension.started_at)


def _delay_warning(situation: Situation, message: str, impact: str, since: datetime | None) -> Insight:
    commands = [cli_command("stop", situation)]
    if not situation.manually_queued_runs:  # a run that a person has queued would take over after the stop
        commands.append(submit_command(situation))
    restart = multi_command_remedy("to replace the run with a newer one", commands)
    details = (message, *split_clauses(impact))
    return Insight(level=Level.WARNING, what=message, since=since, impact=impact, remedies=(restart,), details=details)


def _due_repairs(poll: Poll) -> list[str]:
    """Return the removals that no rule holds, and that need neither an approval nor a window."""
    repairs = []
    for pool_plan in plan(poll):
        # A pool has waits only once no rule holds it, so its removals count although they are not allowed yet.
        candidates = pool_plan.removals if pool_plan.waits else pool_plan.allowed_removals
        repairs += [str(removal) for removal in candidates if skips_the_queue(poll, removal)]
    return repairs
