"""Read from a Workflow when a person has stopped its run, and whether a stop or Argo's Retry has overtaken it.

The time of a stop decides which runs may end it, so it must be that of the request, and not of its discovery. The API
server dates each write in `managedFields`, by the clock that also dates a Workflow's creation.
"""

from datetime import datetime, timedelta

from guards.core.request_record import RequestRecord, is_request_of_run
from guards.core.stops.beginning import predates_stop
from guards.kube.argo.nodes import iter_template_nodes, nodes_by_id
from guards.kube.argo.run_status import not_running_reason, stops_after_machine
from guards.kube.argo.step_results import read_steps
from guards.kube.errors import Malformed
from guards.kube.fields import creation_time, field_changed_at, get_label, get_str, get_time
from guards.kube.ports import Object
from guards.parameters import Parameters
from guards.shared.naming import ATTENDED_UNTIL, SEQUENCE_STARTED_AT, STOP_AFTER_MACHINE
from guards.shared.runs import RunKind

RESUBMITTED_LABEL = "workflows.argoproj.io/resubmitted-from-workflow"
_START_DELAY = timedelta(seconds=5)
"""The time within which Argo starts a run whose mutex is free."""


def is_shut_down(workflow: Object) -> bool:
    """Return whether somebody has stopped or terminated the Workflow."""
    return bool(get_str(workflow, "spec", "shutdown"))


def was_removed_from_queue(workflow: Object) -> bool:
    """Return whether the run was terminated while it waited for the cluster's mutex.

    Argo ends such a Workflow as Succeeded. It may still add a failed `preflight` node, for which no pod has run.
    """
    if not is_shut_down(workflow) or get_str(workflow, "status", "phase") != "Succeeded":
        return False
    return not any(step.phase == "Succeeded" for step in read_steps(workflow))


def read_stop_time(workflow: Object, *, default: datetime) -> datetime | None:
    """Return when a person last asked the run to stop, or None if the Workflow shows no such request."""
    times = []
    if is_shut_down(workflow):
        times.append(field_changed_at(workflow, "spec", "shutdown") or default)
    if stops_after_machine(workflow):
        times.append(field_changed_at(workflow, "metadata", "annotations", STOP_AFTER_MACHINE) or default)
    if deleted_at := get_time(workflow, "metadata", "deletionTimestamp"):
        times.append(deleted_at)
    return max(times, default=None)


def read_early_termination_time(workflow: Object) -> datetime | None:
    """Return when a person ended a run that had not passed preflight. Taking one out of the queue is no stop."""
    ended_at = get_time(workflow, "status", "finishedAt")
    if ended_at is None or not is_shut_down(workflow) or was_removed_from_queue(workflow):
        return None
    return None if _has_passed_preflight(workflow) else field_changed_at(workflow, "spec", "shutdown") or ended_at


def read_admission_time(workflow: Object) -> datetime | None:
    """Return when a run was started that has passed preflight."""
    return read_start_time(workflow) if _has_passed_preflight(workflow) else None


def _has_passed_preflight(workflow: Object) -> bool:
    pods = iter_template_nodes(nodes_by_id(workflow), "preflight", "Pod")
    return any(get_str(pod, "phase") == "Succeeded" for pod in pods)


def read_sequence_start(workflow: Object) -> datetime | None:
    """Return when the `submit --all` began that has reached this run. Resubmit copies that, but is a new request."""
    if get_label(workflow, RESUBMITTED_LABEL):
        return None
    return get_time(workflow, "metadata", "annotations", SEQUENCE_STARTED_AT)


def read_start_time(workflow: Object) -> datetime | None:
    """Return when the run got the cluster's mutex, or was last retried."""
    return get_time(workflow, "status", "startedAt")


def read_end_of_wait(workflow: Object, now: datetime) -> datetime | None:
    """Return when the run started, if that was late: it has queued, or was retried. Otherwise return None."""
    started_at = read_start_time(workflow)
    if started_at is None or started_at - creation_time(workflow) <= _START_DELAY:
        return None
    return min(started_at, now)  # Retry sets it by the clock of its client


def is_retried(workflow: Object, record: RequestRecord) -> bool:
    """Return whether Argo's Retry has restarted the run of the recorded request. That erases the signs of a stop."""
    if record.request is None or not is_request_of_run(record, get_str(workflow, "metadata", "uid")):
        return False
    return record.request.submission.started_at not in (None, read_start_time(workflow))


def _has_outlived_its_preflight(workflow: Object) -> bool:
    """Return whether Retry has restarted the run after its preflight. Another request may be recorded by now."""
    started_at = read_start_time(workflow)
    if started_at is None:
        return False
    pods = iter_template_nodes(nodes_by_id(workflow), "preflight", "Pod")
    return any((get_time(pod, "startedAt") or started_at) < started_at for pod in pods)


def takes_no_machine(workflow: Object, record: RequestRecord) -> bool:
    """Return whether the run may at most finish the current machine, even if Argo has not been told to end it."""
    if stops_after_machine(workflow) or is_retried(workflow, record) or _has_outlived_its_preflight(workflow):
        return True
    if record.stop.is_lease_lost and not is_request_of_run(record, get_str(workflow, "metadata", "uid")):
        return True  # the Lease was lost after its preflight
    return record.stopped_at is not None and predates_stop(record, creation_time(workflow))


def is_unattended(workflow: Object, parameters: Parameters, server_now: datetime) -> bool:
    """Return whether the run has `--replace`, and no command promises to wait for its go-ahead."""
    if parameters.kind is not RunKind.REPLACE:
        return False
    try:
        attended_until = get_time(workflow, "metadata", "annotations", ATTENDED_UNTIL)
    except Malformed:
        return True
    return attended_until is None or attended_until <= server_now


def was_attended(workflow: Object) -> bool:
    """Return whether a command has promised to wait for the run's go-ahead, even if that promise has ended."""
    return bool(get_str(workflow, "metadata", "annotations", ATTENDED_UNTIL))


def not_rolling_reason(workflow: Object, record: RequestRecord, parameters: Parameters, step: str) -> str | None:
    """Return why this pod may not take a further machine down, or None if it may."""
    if takes_no_machine(workflow, record):
        return f"Workflow {parameters.workflow_namespace}/{parameters.workflow_name} stops after the current machine"
    return not_running_reason(workflow, parameters, step)
