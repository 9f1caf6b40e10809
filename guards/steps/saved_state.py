"""Reads what a run has saved before this pod started, from the Cluster's Lease and from the run's Argo Workflow."""

from guards.core.lease_state import LeaseState, has_run_ended
from guards.core.observations import Stop, WorkflowState
from guards.core.requests.stops import stop_binding
from guards.core.verdict import Result
from guards.kube.access import WORKFLOW
from guards.kube.argo import suspensions
from guards.kube.argo.approvals import read_given_approvals
from guards.kube.argo.nodes import find_queue_nodes, nodes_by_id
from guards.kube.argo.rounds import read_rounds_state
from guards.kube.argo.run_status import stops_after_machine
from guards.kube.argo.step_results import was_retried
from guards.kube.lease.lock import LeaseLock
from guards.kube.lease.requests import read_request_record
from guards.parameters import Parameters
from guards.runner.poller import Poller
from guards.runner.revocation import grants_permits
from guards.steps.environment import Environment


def peek_lease(environment: Environment, parameters: Parameters, poller: Poller) -> tuple[LeaseState, str | None]:
    """Return the state stored in the Lease, and any other run that holds it, without acquiring the Lease."""
    return poller.call_with_retries(
        LeaseLock(environment.cluster, environment.clock, parameters).read_without_acquiring
    )


def read_earlier_stop(environment: Environment, parameters: Parameters, poller: Poller) -> Stop:
    """Return the stop that binds this run, whose request must be recorded by now."""
    if not grants_permits(parameters):
        return Stop()
    record = poller.call_with_retries(lambda: read_request_record(environment.cluster, parameters))
    return stop_binding(record, parameters)


def read_workflow_state(
    environment: Environment, parameters: Parameters, poller: Poller, *, uses_lease: bool = False
) -> WorkflowState:
    """Read this run's Argo Workflow, and return the approvals that operators have given and the state of its steps.

    An approval is recorded only as a resumed Suspend node in the Workflow's status. A pod cannot forge one, because
    pods have no permission to write that status.
    """
    if not grants_permits(parameters):
        return WorkflowState()

    namespace = parameters.workflow_namespace
    name = parameters.workflow_name
    workflow = poller.call_with_retries(lambda: environment.cluster.get(WORKFLOW, namespace, name))
    nodes = nodes_by_id(workflow)
    return WorkflowState(
        earlier_stop=read_earlier_stop(environment, parameters, poller) if uses_lease else Stop(),
        granted_approval_ids=read_given_approvals(workflow),
        can_suspend=suspensions.can_suspend(workflow),
        is_stopping=stops_after_machine(workflow),
        holds_semaphore=bool(find_queue_nodes(nodes.values())),
        rounds_status=read_rounds_state(workflow, nodes),
    )


def stored_result(
    environment: Environment, parameters: Parameters, step: str, lease_state: LeaseState
) -> Result | None:
    """Return the result that an earlier pod of this step stored in the Lease before it died, or None."""
    last_run = lease_state.last_run
    if last_run is None or last_run.exit is None:
        return None
    if not has_run_ended(lease_state, parameters.workflow_uid):
        return None
    workflow = environment.cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
    is_automatic_retry = was_retried(workflow, step)  # false after a manual `argo retry`, which starts afresh
    return last_run.result if is_automatic_retry else None
