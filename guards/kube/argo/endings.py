"""Classify why a run has ended, from its Workflow.

The *backstop*, a periodic job that starts missing runs, may continue a rollout after an accident, such as a lost pod or
a Workflow that grew too large to store. It must never continue after an operator's stop or a real failure.

Argo's phase does not distinguish these cases. This module therefore looks for signs of a stop or a failure first, and
only then for an accident. An ending that it does not recognize counts as a failure.
"""

import re
from datetime import datetime

from guards.core.lease_state import LastRun
from guards.core.request_record import Ending
from guards.core.rounds import WORKFLOW_FULL_KEY
from guards.core.verdict import Decision, Result
from guards.exits import RETRIED_EXIT_CODES, Exit
from guards.kube.argo.approvals import find_requested_approval
from guards.kube.argo.hook_runs import read_hook_runs
from guards.kube.argo.nodes import FAILED_PHASES, nodes_by_id
from guards.kube.argo.run_status import read_active_deadline, stops_after_machine
from guards.kube.argo.step_results import StepResult, read_steps
from guards.kube.fields import get_str, get_time
from guards.kube.ports import Object

_TOO_LARGE = re.compile(r"workflow is longer than maximum allowed size|request (entity|is) too large", re.IGNORECASE)
"""The messages of Argo, the API server and etcd for a Workflow that cannot be stored. Argo does not document them."""
_EXIT_CODE = re.compile(r"exit code (\d+)")


_DELIBERATE_EXITS = (Exit.REFUSED, Exit.TIMED_OUT)
"""The exit codes with which a step has itself decided to end the run."""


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
    started_at = get_time(workflow, "status", "startedAt")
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
