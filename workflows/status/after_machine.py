"""`stop --after-machine`: have a run finish the current machine, and take no other.

The command annotates the run's Workflow. If no run has begun, as after a plain `stop`, a new run is started
with the annotation already set. The image of an earlier release would ignore the annotation and replace every machine,
so the command refuses unless the Lease shows that the image supports it.

The evidence for that support is `Situation.request_record`, in which a run notes the rollout that it was asked for.
If a run has recorded one, its image is recent enough.

`stop` calls `may_have_machine_to_finish` first, and `stop_after_machine` only if the answer is yes.
"""

from guards.core.request_record import is_request_of_run
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.ports import ManagementCluster
from workflows.live.edit import update_with_retry
from workflows.live.gate import are_all_pools_gated
from workflows.live.next_run import cli_command, unacknowledged_failures
from workflows.live.run import Run
from workflows.live.situation import Situation
from workflows.live.stopped import finishable_replacements, supports_stop_after_machine
from workflows.status.finishing_run import start_finishing_run, with_stop_annotation
from workflows.status.stop import advice_after_stop, record_stop, stop_queued_runs, stop_run
from workflows.terminal.problem import CommandError


def may_have_machine_to_finish(situation: Situation) -> bool:
    """Return whether a replacement may be in progress. If none is, a plain stop has the same effect.

    Raises CommandError if the gate is not in effect, or if the runs or the Lease could not be read.
    """
    if not are_all_pools_gated(situation.poll.snapshot):
        reason = "the gate is not in effect, so only `brake` can keep Cluster API from the next machine"
        raise _refusal_error(situation, reason)
    if situation.read_errors:
        raise _refusal_error(situation, f"could not read {situation.read_errors[0]}")
    run = _find_finishing_run(situation)
    if finishable_replacements(situation):
        return True
    # A run that is queued behind other clusters has no pod, and would notice the annotation only at its turn.
    return run is not None and not run.queued_since


def stop_after_machine(cluster: ManagementCluster, situation: Situation) -> list[str]:
    """Ask the active run to stop after its machine, or start a run that only finishes it. Return the lines to print.

    Raises CommandError before anything is changed.
    """
    run = _find_finishing_run(situation)
    if not _can_stop_after_machine(situation, run):
        reason = "the last run has recorded no request, so its image may be too old, and take every machine"
        raise _refusal_error(situation, reason)
    if run is None and (failures := unacknowledged_failures(situation)):
        raise _refusal_error(situation, f"a new run would be refused, because {failures[0].text}")

    lines = list(record_stop(cluster, situation))
    automatic_runs = [queued for queued in situation.queued_runs if queued.origin.is_automatic]
    lines += stop_queued_runs(cluster, situation, automatic_runs)
    if situation.active_run and situation.active_run is not run:
        outcome = stop_run(cluster, situation.run_namespace, situation.active_run)
        lines.append(f"{situation.active_run.name} {outcome}")

    if run:
        update_with_retry(cluster, WORKFLOW, situation.run_namespace, run.name, with_stop_annotation)
        name = run.name
    else:
        name = start_finishing_run(cluster, situation)

    lines += [
        f"{name} finishes the current machine, and takes no other. To follow it:",
        f"  {cli_command('watch', situation)}",
    ]
    return [*lines, *advice_after_stop(situation)]


def _find_finishing_run(situation: Situation) -> Run | None:
    """Return the run that should finish the current machine, or None.

    A run that has not begun has written nothing to the Lease, so its release is unknown. It is not chosen unless it
    already has the annotation.
    """
    for run in (situation.active_run, *situation.queued_runs):
        if run is None or run.shutdown_strategy:
            continue
        has_recorded_request = is_request_of_run(situation.request_record, run.uid)
        has_begun = has_recorded_request or situation.lease_state.saved_by_run_uid == run.uid
        if has_begun or run.stops_after_machine:
            return run
    return None


def _can_stop_after_machine(situation: Situation, run: Run | None) -> bool:
    """Return whether the image of this run, or else of a new one, is known to obey the annotation."""
    if run is None:
        return supports_stop_after_machine(situation)
    return run.stops_after_machine or is_request_of_run(situation.request_record, run.uid)


def _refusal_error(situation: Situation, reason: str) -> CommandError:
    cluster_name = situation.poll.snapshot.cluster.name
    can_stop_now = situation.active_run and not situation.active_run.shutdown_strategy
    command = cli_command("stop" if can_stop_now else "explain", situation)
    message = f"{cluster_name} cannot stop after a machine: {reason}. Nothing was changed. Next: {command}"
    return CommandError(Exit.REFUSED, message)
