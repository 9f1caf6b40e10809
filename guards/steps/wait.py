"""Sets up the `wait` step from the state saved in the Lease. Its polling loop is in `guards.runner.standby`."""

from guards.core.lease_state import is_run_under_way
from guards.core.observations import WorkflowState
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.argo.shown import read_shown
from guards.parameters import Parameters, Scope
from guards.runner.revocation import grants_permits
from guards.runner.standby import WaitLoop, WaitSession, fetch_workflow_and_track_approval, waiting_scope
from guards.shared.argo.step_names import WAIT_STEP
from guards.steps.environment import Environment
from guards.steps.startup import (
    first_poll,
    log_step_header,
    new_notifier,
    new_poller,
    peek_lease,
    read_stops,
    stored_result,
)


def run_wait(environment: Environment, parameters: Parameters) -> Result:
    """Run the `wait` step, which monitors the cluster while the run waits for something such as an approval.

    This step grants no permits. When the rollout may continue, it outputs the value `roll`, which makes the Workflow
    restart the `control-plane` or `workers` step.
    """
    if not grants_permits(parameters):
        return Result(Exit.USAGE, "wait runs only in the Workflow of a gated cluster")

    log_step_header(environment, parameters, "watches while the run waits, grants no permit")
    poller = new_poller(environment, parameters)
    workflow = fetch_workflow_and_track_approval(poller)
    first_snapshot = first_poll(environment, parameters, poller)
    lease_state, _ = peek_lease(environment, parameters, poller)
    earlier_result = poller.call_with_retries(lambda: stored_result(environment, parameters, WAIT_STEP, lease_state))
    if earlier_result:
        return earlier_result

    under_way = is_run_under_way(lease_state, parameters.workflow_uid)
    scope = Scope(lease_state.saved_by_step) if under_way else waiting_scope(workflow)
    session = WaitSession(environment.cluster, environment.clock, environment.journal, parameters, scope)
    session.inherit_lease_state(lease_state)
    session.workflow_state = read_stops(environment, parameters, poller, WorkflowState(shown=read_shown(workflow)))
    if under_way:
        poller.call_with_retries(session.reacquire)
    return WaitLoop(poller, first_snapshot, session, new_notifier(environment, session)).run()
