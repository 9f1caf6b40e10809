"""Read the run's own Workflow during the `wait` step, to learn whether an operator has approved or suspended it.

An approval is a Suspend node of Argo, which an operator resumes. But an operator may also suspend the whole Workflow
with `argo suspend`, and the later `argo resume` completes that node too, although nobody has approved anything.
`RunState.suspended_approval_id` holds the ID of such a node, so that it does not count.
"""

from collections.abc import Callable
from dataclasses import replace

from guards.core.rollout.tracking.approvals import note_manual_suspension, void_accidental_approval
from guards.core.run_state import RunState
from guards.core.verdict import Approval
from guards.kube.access import WORKFLOW
from guards.kube.argo.approvals import find_requested_approval, read_given_approvals
from guards.kube.argo.event_output import get_output
from guards.kube.argo.run_status import is_suspended, stops_after_machine
from guards.kube.argo.step_results import read_steps
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.runner.poller import Poller
from guards.shared.suspension import SUSPEND_OUTPUT

NO_APPROVAL_ID = ""


def fetch_workflow_and_track_approval(poller: Poller) -> Object:
    """Fetch the run's own Workflow, and arrange to cancel any pending approval request when this step exits.

    Nothing is cancelled if the request is approved by then, or if Argo will retry the step.
    """
    parameters = poller.observer.parameters
    cluster = poller.observer.cluster
    workflow = poller.call_with_retries(
        lambda: cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
    )
    approval = find_requested_approval(workflow)
    poller.journal.cancel_approval_on_exit(approval.id if approval else NO_APPROVAL_ID)
    return workflow


def waiting_scope(workflow: Object) -> Scope:
    """Return which Workflow step requested that the run be suspended: `control-plane` or `workers`.

    The answer comes from the Workflow and not from the Lease, because a step can request this before it holds the
    Lease.
    """
    for step in read_steps(workflow):
        if step.name == Scope.WORKERS and get_output(step.argo_node, SUSPEND_OUTPUT):
            return Scope.WORKERS
    return Scope.CONTROL_PLANE


def read_approvals(run_state: RunState, workflow: Object) -> tuple[RunState, Approval | None]:
    """Return the run state updated with the Workflow's approvals and suspension, and any requested approval."""
    suspended = is_suspended(workflow)
    requested = find_requested_approval(workflow)
    run_state = note_manual_suspension(run_state, requested, suspended=suspended)
    granted_ids = read_given_approvals(workflow, without=run_state.suspended_approval_id)
    is_stopping = stops_after_machine(workflow)
    workflow_state = replace(
        run_state.workflow, granted_approval_ids=granted_ids, is_suspended=suspended, is_stopping=is_stopping
    )
    return replace(run_state, workflow=workflow_state), void_accidental_approval(requested, run_state)


def void_earlier_approval(run_state: RunState, workflow: Object) -> RunState:
    """Return the run state in which an approval node that has already ended does not count.

    After `argo retry`, a node may have ended without any record of whether a person approved it.
    """
    approval = find_requested_approval(workflow)
    if approval and approval.is_resumed:
        return replace(run_state, suspended_approval_id=approval.id)
    return replace(run_state, suspended_approval_id=NO_APPROVAL_ID)


def approval_change_detector(poller: Poller, old_workflow: Object) -> Callable[[], bool]:
    """Return a function that tells whether a pending approval, or the Workflow's suspension, has changed since now.

    The Workflow must be reread, because no watch notices when an operator resumes it.
    """
    old_approval = find_requested_approval(old_workflow)
    was_suspended = is_suspended(old_workflow)

    def has_changed() -> bool:
        if old_approval is None or not old_approval.is_pending:
            return False
        workflow = fetch_workflow_and_track_approval(poller)
        return find_requested_approval(workflow) != old_approval or is_suspended(workflow) != was_suspended

    return has_changed
