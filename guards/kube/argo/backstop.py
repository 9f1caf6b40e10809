"""Read what the *backstop*, a periodic job that starts missing runs, must know about earlier and unfinished runs.

The backstop may continue a rollout after an accident, such as a lost pod or a Workflow that grew too large to store. It
must never continue after an operator's stop or a real failure. Argo's phase does not distinguish these cases, so
`classify_ending` looks for signs of a stop or a failure first, and only then for an accident. An ending that it does
not recognize counts as a failure.

The Lease also records who has started a run, and with which arguments. The backstop uses both to decide whether it may
continue, and to give the new run the same arguments. The list of unfinished runs shows which Clusters already have a
run, and whether that run has stalled.
"""

import re
from contextlib import suppress
from datetime import datetime

from guards.core.lease_state import LastRun
from guards.core.notifications.backstop.notices import UnfinishedRun
from guards.core.request_record import Ending, Origin, Submission
from guards.core.rounds import WORKFLOW_FULL_KEY
from guards.core.verdict import Decision, Result
from guards.exits import RETRIED_EXIT_CODES, Exit
from guards.kube.access import CRON_WORKFLOW, WORKFLOW
from guards.kube.argo.hooks import read_hook_runs
from guards.kube.argo.nodes import FAILED_PHASES, list_executions, nodes_by_id, sort_by_start_time
from guards.kube.argo.run_status import read_active_deadline, stops_after_machine
from guards.kube.argo.shutdowns import RESUBMITTED_LABEL, read_start_time
from guards.kube.argo.step_results import StepResult, read_steps
from guards.kube.argo.suspensions import find_requested_approval
from guards.kube.argo.synchronization import in_queue_since
from guards.kube.errors import Malformed, NotFound, NotServed
from guards.kube.fields import (
    creation_time,
    get_annotation,
    get_field,
    get_label,
    get_list,
    get_str,
    get_time,
    require_str,
)
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import PER_RUN_PARAMETERS, USER_PARAMETER_SPECS
from guards.shared.naming import (
    BACKSTOP_NAME,
    BACKSTOP_SUBMITTER,
    ENTRYPOINT,
    KEY_PREFIX,
    SUBMITTED_BY,
    WORKFLOW_SUBMITTER_PREFIX,
    WORKFLOW_TEMPLATE,
)

_TOO_LARGE = re.compile(r"workflow is longer than maximum allowed size|request (entity|is) too large", re.IGNORECASE)
"""The messages of Argo, the API server and etcd for a Workflow that cannot be stored. Argo does not document them."""
_EXIT_CODE = re.compile(r"exit code (\d+)")

_DELIBERATE_EXITS = (Exit.REFUSED, Exit.TIMED_OUT)  # with these, a step has itself decided to end the run

_MANUAL_LABELS = (RESUBMITTED_LABEL, "workflows.argoproj.io/creator")
"""The labels that Argo adds when a person submits or resubmits a Workflow."""
_INHERITED_PARAMETERS = frozenset(
    parameter.name for parameter in USER_PARAMETER_SPECS if parameter.name not in PER_RUN_PARAMETERS
)
"""The parameters that carry over to a run which continues this one."""

_UNFINISHED_RUN_SELECTOR = f"{KEY_PREFIX}cluster,workflows.argoproj.io/completed!=true"


def classify_ending(workflow: Object, result: Result | None, stored: LastRun | None, ended_at: datetime) -> Ending:
    """Return why the run has ended.

    `result` is what the Workflow's steps report, if anything. `stored` is the last result in the Lease.
    """
    if get_str(workflow, "spec", "shutdown") or stops_after_machine(workflow):
        return Ending.STOPPED
    if result is not None and result.exit is Exit.DONE:
        return Ending.CHANGED if result.decision is Decision.SUPERSEDED else Ending.SUCCEEDED
    if _needs_operator(workflow, ended_at):
        return Ending.FAILED

    # Prefer the Lease: a pod may store its failure there, and then be evicted before Argo records the exit code.
    if stored and stored.run_uid == get_str(workflow, "metadata", "uid") and stored.exit in _DELIBERATE_EXITS:
        return classify_deliberate_end(stored.result)
    if result is not None and result.exit in _DELIBERATE_EXITS:
        return classify_deliberate_end(result)

    return _classify_unplanned_end(workflow)


def _classify_unplanned_end(workflow: Object) -> Ending:
    """Classify a run that no step decided to end: it is either a known kind of accident, or a failure."""
    failed_steps = [step for step in read_steps(workflow) if step.phase in FAILED_PHASES]
    if failed_steps:
        only_lost_pods = all(_has_lost_its_pod(step) for step in failed_steps)
        return Ending.LOST_POD if only_lost_pods else Ending.FAILED

    return Ending.FULL if has_failed_for_size(workflow) else Ending.FAILED


def has_failed_for_size(workflow: Object) -> bool:
    """Return whether Argo has failed the Workflow because it is too large to store."""
    is_argo_error = get_str(workflow, "status", "phase") == "Error"
    return is_argo_error and bool(_TOO_LARGE.search(get_str(workflow, "status", "message")))


def _needs_operator(workflow: Object, ended_at: datetime) -> bool:
    """Return whether a hook has failed, an approval was rejected, or the run has reached its deadline.

    The step that would report this may have lost its pod, which alone would look like an accident.
    """
    if any(hook_run.failure_message for hook_run in read_hook_runs(nodes_by_id(workflow))):
        return True

    approval = find_requested_approval(workflow)
    if approval and approval.is_rejected:
        return True

    # At its deadline, Argo ends the pods with the same signal as an eviction.
    started_at = read_start_time(workflow)
    time_limit = read_active_deadline(workflow)
    if not started_at or not time_limit:
        return False
    return ended_at >= started_at + time_limit


def classify_deliberate_end(result: Result) -> Ending:
    """Classify the result of a step that has itself decided to end the run.

    Three rules end a run without a failure: `hold`, if an operator has put the rollout on hold, `stopped`, if only
    stopped pools are left, and `new-run`, if another run must continue the rollout. If the result cites any second
    rule, it still counts as a failure.
    """
    if result.exit is Exit.BUG and result.findings[0].key == WORKFLOW_FULL_KEY:
        return Ending.FULL  # Argo has failed the Workflow first
    if result.exit is not Exit.REFUSED:
        return Ending.FAILED

    cause, *other_findings = result.findings
    # Findings without a rule are only notes.
    if any(finding.rule != cause.rule for finding in other_findings if finding.rule):
        return Ending.FAILED

    if cause.rule == "hold":
        return Ending.HOLD
    if cause.rule in ("new-run", "stopped"):
        return Ending.FULL if cause.key == WORKFLOW_FULL_KEY else Ending.CHANGED
    return Ending.FAILED


def _has_lost_its_pod(step: StepResult) -> bool:
    """Return whether the step failed only because its pod was deleted, or exited with a code that Argo retries."""
    match = _EXIT_CODE.search(step.argo_message)
    if match is None:
        # A pod that vanished has no exit code. Argo reports an Error, such as "pod deleted".
        return get_str(step.argo_node, "type") == "Pod" and get_str(step.argo_node, "phase") == "Error"

    exit_code = int(match[1])
    if exit_code == Exit.INTERRUPTED:
        # Argo retries a pod that was evicted, but not one that it has stopped itself. A single attempt that ended
        # with a signal therefore means a stop.
        return step.pod_count > 1
    return exit_code in RETRIED_EXIT_CODES


def read_submission(workflow: Object, generation: str) -> Submission:
    """Return how the run was submitted. `generation` is its parameter `tcpGeneration`. Raises Malformed."""
    arguments = {}
    for argument in get_list(workflow, "spec", "arguments", "parameters"):
        name = get_str(argument, "name")
        if name not in _INHERITED_PARAMETERS:
            continue
        if value := get_str(argument, "value"):
            arguments[name] = value

    return Submission(
        name=require_str(workflow, "metadata", "name"),
        uid=require_str(workflow, "metadata", "uid"),
        origin=read_origin(workflow, generation),
        created_at=creation_time(workflow),
        started_at=read_start_time(workflow),
        arguments=arguments,
    )


def read_origin(workflow: Object, generation: str) -> Origin:
    """Return who has started the run. `generation` is its parameter `tcpGeneration`.

    A Sensor's run need not have an annotation. A run therefore counts as triggered
    if it has a generation, and nothing shows that a person submitted it.
    """
    submitter = get_annotation(workflow, SUBMITTED_BY) or ""

    # Argo's Resubmit copies the annotations and arguments of the original run, so those alone would make a person's
    # copy look automatic. The copy can be recognized by its generated name or by Argo's labels.
    if not _was_submitted_manually(workflow):
        if submitter == BACKSTOP_SUBMITTER:
            return Origin.BACKSTOP
        if submitter.startswith(WORKFLOW_SUBMITTER_PREFIX):
            return Origin.OWN_WORKFLOW
        if generation and not submitter:
            return Origin.TRIGGER
    return Origin.OWN_WORKFLOW if _has_other_steps(workflow) else Origin.PERSON


def _was_submitted_manually(workflow: Object) -> bool:
    if get_str(workflow, "metadata", "generateName"):
        return True
    return any(get_label(workflow, key) for key in _MANUAL_LABELS)


def _has_other_steps(workflow: Object) -> bool:
    """Return whether the Workflow has its own templates, another entrypoint or another WorkflowTemplate."""
    if get_field(workflow, "spec", "templates"):
        return True
    if get_str(workflow, "spec", "entrypoint") not in ("", ENTRYPOINT):
        return True
    return get_str(workflow, "spec", "workflowTemplateRef", "name") not in ("", WORKFLOW_TEMPLATE)


def read_backstop_creation_time(cluster: ManagementCluster, namespace: str) -> datetime | None:
    """Return when the backstop's CronWorkflow was created, or None if there is none. Raises KubeError."""
    try:
        return creation_time(cluster.get(CRON_WORKFLOW, namespace, BACKSTOP_NAME))
    except NotFound, NotServed:
        return None


def list_unfinished_runs(cluster: ManagementCluster, namespace: str) -> dict[str, list[UnfinishedRun]]:
    """List the runs that have not ended, with one request. Return them by the NAMESPACE/NAME of their Cluster."""
    runs: dict[str, list[UnfinishedRun]] = {}
    parsed_workflows = cluster.list(WORKFLOW, namespace, _UNFINISHED_RUN_SELECTOR, _parse_run)
    for cluster_key, run in filter(None, parsed_workflows):
        runs.setdefault(cluster_key, []).append(run)
    return runs


def _parse_run(workflow: Object) -> tuple[str, UnfinishedRun] | None:
    """Return the NAMESPACE/NAME of the Workflow's Cluster and the run, or None if the Workflow has ended."""
    phase = get_str(workflow, "status", "phase") or "Pending"
    if phase not in ("Pending", "Running"):
        return None

    last_activity_at = creation_time(workflow)
    is_queued = False
    with suppress(Malformed):  # one Workflow with unreadable nodes must not hide the runs of the other Clusters
        is_queued = in_queue_since(workflow) is not None
        for _, nodes in list_executions(workflow):
            # Only a step's first pod counts, or a pod that crashes again and again would look alive.
            first_node = sort_by_start_time(nodes)[0]
            started_at = get_time(first_node, "startedAt")
            if started_at:
                last_activity_at = max(last_activity_at, started_at)

    run = UnfinishedRun(
        name=require_str(workflow, "metadata", "name"),
        uid=require_str(workflow, "metadata", "uid"),
        is_pending=phase == "Pending",
        is_queued_for_semaphore=is_queued,
        last_activity_at=last_activity_at,
    )
    namespace = get_label(workflow, f"{KEY_PREFIX}namespace")
    cluster = get_label(workflow, f"{KEY_PREFIX}cluster")
    return f"{namespace}/{cluster}", run
