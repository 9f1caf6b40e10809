"""The `stop` command: record the stop, end the runs, and say what is left.

Ending the active run is not enough to stop a rollout. A queued run would take over, and a repeated event or the
backstop (the periodic resync) would start another. So the stop is first recorded in the Lease, then the runs in the
queue are ended, and the active run is ended last. A run that this misses finds the stop, and takes no machine.

`stop --after-machine` instead annotates the run's Workflow, so that it finishes the current machine and takes no other.
If no run has begun, as after a plain `stop`, a new run is started with the annotation already set.
"""

from collections.abc import Iterator
from contextlib import suppress
from datetime import timedelta

from guards.core.advice.remedies.pause_commands import pause_commands
from guards.core.gate.machines.accounting import active_overrides, outstanding_permits
from guards.core.gate.plan import plan
from guards.core.gate.replacements.records import needs_run_to_complete
from guards.core.request_record import RequestRecord, fingerprint, is_request_of_run
from guards.core.stops.beginning import with_commanded_stop
from guards.core.undone import FINISH_MACHINE_TEXT
from guards.exits import Exit
from guards.kube.access import WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.kube.argo.nodes import get_input
from guards.kube.argo.triggered import build_run_workflow
from guards.kube.errors import KubeError, NotFound
from guards.kube.fields import get_dict, get_label, get_list
from guards.kube.lease.lock import UnreadableLease
from guards.kube.lease.requests import mark_request_record, update_request_record
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import CONTRACT, Scope
from guards.shared.messages.remedies import command_remedy
from guards.shared.messages.text import printable
from guards.shared.naming import INSTANCE_LABEL, STOP_AFTER_MACHINE, SUBMITTED_BY, WORKFLOW_TEMPLATE, run_name_prefix
from workflows.live.edit import update_with_retry
from workflows.live.gate import are_all_pools_gated
from workflows.live.named_machine import last_named_machine
from workflows.live.next_run import cli_command, cluster_command, continuing_run, replace_run, unacknowledged_failures
from workflows.live.notices.stopped import (
    can_finish_machine,
    finishable_replacements,
    list_unfinished_steps,
)
from workflows.live.run import Run
from workflows.live.situation import Situation
from workflows.terminal.person import whoami
from workflows.terminal.problem import CommandError

_MAX_STEP_LENGTH = 500
_SETTLE_TIME = timedelta(seconds=2)
"""Timestamps have whole seconds, and the estimate of the API server's time can be one second ahead."""


def stop_now(cluster: ManagementCluster, clock: Clock, situation: Situation) -> tuple[bool, list[str]]:
    """Stop the rollout at once. Return whether a stop was recorded, and the lines to print.

    This is not a generator: if printing failed on a closed pipe, the stop would be left half done.
    """
    is_recorded, lines = _record_stop(cluster, clock, situation)
    lines += _stop_runs(cluster, situation, is_recorded=is_recorded)

    if unfinished_steps := list_unfinished_steps(situation):
        lines.append("Left undone:")
        lines += [f"  - {printable(step, _MAX_STEP_LENGTH)}" for step in unfinished_steps]
    if can_finish_machine(situation):
        finish_command = cli_command("stop", situation, "--after-machine")
        lines += [f"To {FINISH_MACHINE_TEXT}:", f"  {finish_command}"]
    return is_recorded, [*lines, *_advice_after_stop(situation, is_recorded=is_recorded)]


def wait_until_stop_is_past(clock: Clock) -> None:
    """Wait until a new run counts as created after the stop, so that a script can submit one at once."""
    until = clock.now() + _SETTLE_TIME
    while (seconds := (until - clock.now()).total_seconds()) > 0:
        clock.wait(seconds)


def nothing_stopped_error(situation: Situation) -> CommandError:
    cluster_name = situation.poll.snapshot.cluster.name
    message = f"{cluster_name} has no active run to end, and this command has recorded no stop"
    return CommandError(Exit.REFUSED, message, command_remedy(cli_command("status", situation)))


def _record_stop(cluster: ManagementCluster, clock: Clock, situation: Situation) -> tuple[bool, list[str]]:
    """Record the stop in the Lease. Return whether that worked, and the lines to print.

    A failure is printed instead of raised, so that the caller still ends the runs.
    """
    snapshot = situation.poll.snapshot

    def add_stop(record: RequestRecord) -> RequestRecord:
        # The snapshot's time is too early: a run may have been created while the cluster was read.
        return with_commanded_stop(record, snapshot, clock.now() + clock.server_ahead())

    try:
        update_request_record(cluster, situation.poll.parameters, add_stop)
    except (KubeError, UnreadableLease) as error:
        risk = "A repeated event or the backstop may continue the rollout"
        if situation.active_run:
            risk += ", unless the run records the stop as it ends"
        return False, [
            f"The stop could not be recorded in the Lease: {error}",
            f"{risk}.",
            "To rule that out, repeat this command as a user who may update that Lease.",
        ]
    with suppress(KubeError):  # a person need not have that right; the next run or pass of the backstop does it
        mark_request_record(cluster, situation.poll.parameters)
    if situation.active_run:
        return True, []
    return True, ["The stop is recorded, so that neither a repeated event nor the backstop starts a run."]


def _stop_runs(
    cluster: ManagementCluster, situation: Situation, *, is_recorded: bool, spared: Run | None = None
) -> Iterator[str]:
    """Stop the queued runs, and then the active one, which would otherwise hand them the mutex."""
    for run in (*situation.queued_runs, situation.active_run):
        if run is None or run is spared:
            continue
        try:
            yield f"{run.name} {_stop_run(cluster, situation.run_namespace, run)}"
        except NotFound:
            yield f"{run.name} is gone"
        except KubeError as error:
            if not is_recorded:
                raise
            yield f"{run.name} could not be ended: {error}"
            yield "The stop is recorded, so that run takes no further machine. To end it at once:"
            yield f"  argo stop -n {situation.run_namespace} {run.name}"


def _stop_run(cluster: ManagementCluster, namespace: str, run: Run) -> str:
    """Stop the run as `argo stop` does, and return a description of how it ends.

    A run that waits for the cluster's mutex is terminated instead, because Argo would stop it only after it got the
    mutex. So is a run whose step pod (not a hook pod) cannot start: its report pod would not start either, and it would
    hold the mutex for days.

    Also remove `spec.suspend`, which would make Argo ignore the shutdown. This does not resume any Suspend node.
    """
    waits_for_mutex = run.phase == "Pending"
    must_terminate = run.has_pod_start_failure or waits_for_mutex or run.shutdown_strategy == "Terminate"
    shutdown_fields: dict[str, object] = {"shutdown": "Terminate" if must_terminate else "Stop"}
    if run.queued_since:
        # A shutdown alone does not end the wait for a semaphore, but an expired deadline does. It must be 0, because
        # Argo's Resubmit would copy any other value to the new Workflow.
        shutdown_fields["activeDeadlineSeconds"] = 0

    def add_shutdown(workflow: Object) -> Object:
        return workflow | {"spec": _spec_without_suspend(workflow) | shutdown_fields}

    update_with_retry(cluster, WORKFLOW, namespace, run.name, add_shutdown)

    if waits_for_mutex or run.queued_since:
        return "was removed from the queue"
    if run.has_pod_start_failure:
        return "was terminated without a report: its pod could not start"
    if must_terminate:
        return "was terminated earlier, and ends without a report"
    return "is stopping: it reports its result, then releases the lock and the Lease"


def _advice_after_stop(situation: Situation, *, is_recorded: bool) -> Iterator[str]:
    """Say what happens to the rollout next, with the commands to pause or continue it."""
    snapshot = situation.poll.snapshot
    if not are_all_pools_gated(snapshot):
        if commands := pause_commands(snapshot):
            yield "Cluster API keeps replacing machines. To pause it:"
            for command in commands:
                yield f"  {command}"
        return
    yield from _gate_advice(situation, is_recorded=is_recorded)


def _gate_advice(situation: Situation, *, is_recorded: bool) -> Iterator[str]:
    """Yield whether the gate now holds the rollout, and what can still pass it: overrides, exempt pools and permits."""
    snapshot = situation.poll.snapshot
    gate_close_line = f"  {cluster_command('gate close', snapshot)}"
    pending_pools = [pool_plan.pool for pool_plan in plan(situation.poll)]
    has_held_removal = any(not pool.is_exempt for pool in pending_pools)
    replacements = finishable_replacements(situation)
    replacement_needs_run = any(needs_run_to_complete(situation.poll, replacement) for replacement in replacements)
    needs_run = has_held_removal or replacement_needs_run

    if active_overrides(snapshot):
        yield "An override still admits removals. To close it:"
        yield gate_close_line
    elif name := last_named_machine(situation):
        yield f"To go on with the replacement of {name} alone:"
        yield f"  {replace_run(situation, name)}"
    elif needs_run or is_recorded:
        state = "The rollout is held, and so is every later commit" if is_recorded else "The rollout is held"
        if not needs_run and any(pool.is_exempt for pool in snapshot.pools):
            yield "The stop holds every later commit to a pool that is not exempt. To end it:"
        else:
            yield f"{state}. To continue it later:"
        yield f"  {continuing_run(situation)}"

    for pool in pending_pools:
        if pool.is_exempt:
            yield f"{pool} is exempt and keeps rolling out."
    if permits := outstanding_permits(snapshot):
        yield f"{permits[0]} has a permit until the run revokes it. If its pod cannot run:"
        yield gate_close_line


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


def stop_after_machine(cluster: ManagementCluster, clock: Clock, situation: Situation) -> list[str]:
    """Ask the active run to stop after its machine, or start a run that only finishes it. Return the lines to print.

    Raises CommandError before anything is changed.
    """
    run = _find_finishing_run(situation)
    if _has_other_contract(cluster, situation, run):
        subject = run.name if run else f"WorkflowTemplate {WORKFLOW_TEMPLATE}"
        raise _refusal_error(situation, f"{subject} is of another version than this CLI, and may take every machine")
    if run is None:
        failures = unacknowledged_failures(situation)
        if failures:
            raise _refusal_error(situation, f"a new run would be refused, because {failures[0].text}")

    is_recorded, lines = _record_stop(cluster, clock, situation)
    lines += _stop_runs(cluster, situation, is_recorded=is_recorded, spared=run)
    try:
        if run:
            update_with_retry(cluster, WORKFLOW, situation.run_namespace, run.name, _with_stop_annotation)
        name = run.name if run else _start_finishing_run(cluster, situation)
    except KubeError as error:
        if not is_recorded:
            raise
        lines += [
            f"The stop is recorded, but no run could be told to finish the current machine: {error}",
            "To try again:",
            f"  {cli_command('stop', situation, '--after-machine')}",
        ]
    else:
        lines += [
            f"{name} finishes the current machine, and takes no other. To follow it:",
            f"  {cli_command('watch', situation)}",
        ]
    return [*lines, *_advice_after_stop(situation, is_recorded=is_recorded)]


def _find_finishing_run(situation: Situation) -> Run | None:
    """Return the run that should finish the current machine, or None.

    A run that has not begun has no machine yet. It is not chosen unless it already has the annotation.
    """
    for run in (situation.active_run, *situation.queued_runs):
        if run is None or run.shutdown_strategy:
            continue
        has_recorded_request = is_request_of_run(situation.request_record, run.uid)
        has_begun = has_recorded_request or situation.lease_state.saved_by_run_uid == run.uid
        if has_begun or run.stops_after_machine:
            return run
    return None


def _has_other_contract(cluster: ManagementCluster, situation: Situation, run: Run | None) -> bool:
    """Return whether the steps of this run, or else of a new one, may not know the annotation."""
    if run:
        workflow = cluster.get(WORKFLOW, situation.run_namespace, run.name)
        spec = get_dict(workflow, "status", "storedWorkflowTemplateSpec")
    else:
        spec = get_dict(cluster.get(WORKFLOW_TEMPLATE_KIND, situation.run_namespace, WORKFLOW_TEMPLATE), "spec")
    return any(get_input(step, "contract") not in ("", CONTRACT) for step in get_list(spec, "templates"))


def _refusal_error(situation: Situation, reason: str) -> CommandError:
    cluster_name = situation.poll.snapshot.cluster.name
    can_stop_now = situation.active_run and not situation.active_run.shutdown_strategy
    command = cli_command("stop" if can_stop_now else "explain", situation)
    message = f"{cluster_name} cannot stop after a machine: {reason}. Nothing was changed"
    return CommandError(Exit.REFUSED, message, command_remedy(command))


def _start_finishing_run(cluster: ManagementCluster, situation: Situation) -> str:
    """Start a run that only finishes the current machine, and return its name."""
    snapshot = situation.poll.snapshot
    request = situation.request_record.request
    # The name is not left to the API server, because the annotation must hold it from the start.
    suffix = fingerprint(snapshot.cluster.uid, str(snapshot.server_time))
    name = f"{run_name_prefix(snapshot.cluster.name)}stop-{suffix}"

    # Repeat the arguments of the last request, but cover every pool that a run can supervise.
    scope = Scope.WORKERS if snapshot.control_plane_kind_error else Scope.ALL
    arguments = dict(request.submission.arguments) if request else {}
    arguments["clusterName"] = snapshot.cluster.name
    arguments["clusterNamespace"] = snapshot.cluster.namespace
    arguments["scope"] = scope.value

    template = cluster.get(WORKFLOW_TEMPLATE_KIND, situation.run_namespace, WORKFLOW_TEMPLATE)
    instance_id = get_label(template, INSTANCE_LABEL)
    workflow = build_run_workflow({"name": name}, situation.run_namespace, arguments, instance_id)
    workflow["metadata"]["annotations"][SUBMITTED_BY] = whoami()
    cluster.create(WORKFLOW, situation.run_namespace, _with_stop_annotation(workflow))
    return name


def _with_stop_annotation(workflow: Object) -> Object:
    """Return the Workflow with the stop annotation, and without `spec.suspend`.

    A suspended Workflow starts no hook, so it could not finish the machine. Removing the field grants no approval.
    """
    metadata = dict(workflow["metadata"])
    annotations = get_dict(workflow, "metadata", "annotations")
    metadata["annotations"] = annotations | {STOP_AFTER_MACHINE: metadata["name"]}
    return workflow | {"metadata": metadata, "spec": _spec_without_suspend(workflow)}


def _spec_without_suspend(workflow: Object) -> Object:
    return {key: value for key, value in workflow["spec"].items() if key != "suspend"}
