"""The notices that `status` shows for a suspended run: why it is suspended, and which work that delays.

A run can be suspended in two independent ways. A user can suspend its Workflow in Argo (`is_suspended_in_argo`). A run
can also suspend itself for an approval, a window or a failing check (`suspension`). A pod keeps polling during such a
suspension. A slot is a run's share of the `maxConcurrentClusters` semaphore.
"""

from collections.abc import Iterator

from guards.core.gate.conditions.canary import hash_pool_specs
from guards.core.verdict import Finding, Level
from guards.core.wording.phrases import join_truncated
from guards.shared.messages.cli_hints import WORKFLOWS
from guards.shared.messages.remedies import multi_command_remedy, safe_remedy
from workflows.live.next_run import cli_command, next_run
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


def argo_suspension_notices(situation: Situation) -> Iterator[Finding]:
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
        remedies[0] = safe_remedy("lift only the suspension", remedies[0].command)
        impact = "Argo's Resume would also grant its pending approval."
    elif situation.poll.parameters.enforce:
        impact = "It grants no permit, and newer runs stay queued."
    else:
        impact = "It starts no further step, but Cluster API keeps replacing machines."

    yield Finding("suspended", message, level=Level.WARNING, impact=impact, remedies=tuple(remedies))


def released_semaphore_notices(situation: Situation) -> Iterator[Finding]:
    """Yield a notice if the run has released the `maxConcurrentClusters` semaphore because of a failing check."""
    run = situation.active_run
    if run is None or run.suspension is None or run.suspended_for is not SuspendedFor.CHECK:
        return

    message = f"Run {run.name} has given up its slot, because a check keeps failing"
    impact = "It keeps evaluating its checks, and queues for a slot again once they pass."
    yield Finding("check", message, since=run.suspension.started_at, impact=impact)


def delayed_work_notices(situation: Situation) -> Iterator[Finding]:
    """Warn of the queued runs that cannot start while the active one waits for approval."""
    run = situation.active_run
    if run is None or run.suspension is None or not run.suspension.needs_approval or not situation.queued_runs:
        return
    if run.suspension.spec_hash != hash_pool_specs(situation.poll.snapshot):
        return  # the run notices the new spec by itself, and then ends or asks again

    queued_names = join_truncated(queued.name for queued in situation.queued_runs)
    message = f"{queued_names} cannot start while {run.name} waits for approval"
    impact = "Approve that run, or stop it."
    commands = (cli_command("stop", situation), next_run(situation))
    yield Finding(
        "",
        message,
        level=Level.WARNING,
        since=run.suspension.started_at,
        impact=impact,
        remedies=(multi_command_remedy("to replace the run with a newer one", commands),),
    )
