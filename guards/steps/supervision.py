"""The steps that supervise a rollout: `control-plane`, `workers` and `wait`.

This module sets each step up: it checks permissions, resumes from the Lease, and creates the step's collaborators. The
polling loops are in `guards.runner.loop` and `guards.runner.standby`.

One run can use many pods: one for each step, and another after each retry or suspension. They pass the run state on
through the Cluster's Lease, and a *session* is one pod's access to that Lease. The run is *under way* once one of its
pods has supervised the rollout.

`_run_scope` sets up `control-plane` and `workers` in this order:

1. It logs whether the step grants permits and remediates.
2. `_start_or_early_result` reads the cluster and the Lease, and may end the step. For example, if the previous pod
   stored its result and then died, Argo's retry only repeats that result.
3. `_open_session` takes over the history in the Lease and, if the run is under way, the Lease itself.
4. It creates the Remediator and the Notifier, if they are configured, and enters the loop.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from guards.core.lease_state import LeaseState, is_run_under_way
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.requests.admission import refuse_outdated_backstop_run
from guards.core.rollout.preflight import check_step_start
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import MACHINE
from guards.kube.lease.requests import read_request_record
from guards.parameters import Parameters, Remediate, Scope
from guards.runner.loop import supervise
from guards.runner.notifier import Notifier
from guards.runner.poller import Poller
from guards.runner.revocation import grants_permits
from guards.runner.session import LeaseSession, NoOpLeaseSession
from guards.runner.standby import WaitLoop, WaitSession
from guards.runner.waiting_workflow import fetch_workflow_and_track_approval, waiting_scope
from guards.shared.durations import format_duration
from guards.shared.suspension import WAIT_STEP
from guards.steps.environment import Environment
from guards.steps.startup import (
    first_poll,
    has_lease,
    log_step_header,
    new_poller,
    peek_lease,
    read_workflow_state,
    require_permissions,
    stored_result,
)
from guards.talos.ports import BadCredential, NoCredential

if TYPE_CHECKING:
    from guards.runner.remediator import Remediator


def run_control_plane(environment: Environment, parameters: Parameters) -> Result:
    return _run_scope(environment, parameters, Scope.CONTROL_PLANE)


def run_workers(environment: Environment, parameters: Parameters) -> Result:
    return _run_scope(environment, parameters, Scope.WORKERS)


def run_wait(environment: Environment, parameters: Parameters) -> Result:
    """Run the `wait` step, which monitors the cluster while the run waits for something such as an approval.

    This step grants no permits. When the rollout may continue, it outputs the value `roll`, which makes the Workflow
    restart the `control-plane` or `workers` step.
    """
    if not grants_permits(parameters):
        return Result(Exit.USAGE, "wait runs only in a Workflow in enforce mode")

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
    if under_way:
        poller.call_with_retries(session.reacquire)
    return WaitLoop(poller, first_snapshot, session, _new_notifier(environment, session)).run()


@dataclass(frozen=True)
class _StartupState:
    """What the `control-plane` or `workers` step has read before it supervises anything."""

    snapshot: Snapshot
    lease_state: LeaseState
    has_lease: bool


def _run_scope(environment: Environment, parameters: Parameters, scope: Scope) -> Result:
    """Set up the `control-plane` or `workers` step, and supervise that scope until the step ends."""
    if not parameters.covers(scope):
        return Result(Exit.DONE, f"{scope} is not in scope {parameters.scope}: nothing to do")
    why_no_remediation = _why_no_remediation(environment, parameters)
    # A bad credential is only announced here, because its Secret can be fixed while the step runs.
    remediation_problem = why_no_remediation or _credential_problem(environment, parameters)
    mode = _describe_mode(parameters, remediation_problem)
    log_step_header(environment, parameters, f"{mode}, waits for {scope}")

    poller = new_poller(environment, parameters)
    startup = _start_or_early_result(environment, parameters, scope, poller)
    if isinstance(startup, Result):
        return startup
    if not parameters.workflow_uid:  # started outside a Workflow
        return supervise(poller, startup.snapshot, NoOpLeaseSession(scope))

    session = _open_session(environment, parameters, scope, poller, startup)
    remediator = None
    if not why_no_remediation:
        remediator = _new_remediator(environment, poller, session, startup)
    session.workflow_state = read_workflow_state(environment, parameters, poller)
    return supervise(poller, startup.snapshot, session, remediator, _new_notifier(environment, session))


def _start_or_early_result(
    environment: Environment, parameters: Parameters, scope: Scope, poller: Poller
) -> _StartupState | Result:
    """Read the cluster and the Lease. Return a result if the step has no work, has already ended or may not begin."""
    in_workflow = bool(parameters.workflow_uid)
    first_snapshot = first_poll(environment, parameters, poller)
    lease_verbs = ["get", "create", "update"] if in_workflow else ["get"]
    uses_lease = has_lease(environment, parameters, poller, lease_verbs)

    are_pools_optional = parameters.scope is Scope.ALL and scope is Scope.WORKERS
    if are_pools_optional and not first_snapshot.pools_in_scope(scope):
        message = f"Cluster {first_snapshot.cluster.name} has no MachineDeployment: no workers to wait for"
        return Result(Exit.DONE, message)

    lease_state = LeaseState()
    if uses_lease:
        lease_state, _ = peek_lease(environment, parameters, poller)
    earlier_result = poller.call_with_retries(lambda: stored_result(environment, parameters, scope, lease_state))
    if earlier_result:
        return earlier_result

    if not is_run_under_way(lease_state, parameters.workflow_uid):  # a run that has started skips these checks
        has_record = uses_lease and in_workflow
        refused = _recheck_before_start(environment, poller, first_snapshot, lease_state, has_record=has_record)
        if refused:
            return refused
    return _StartupState(first_snapshot, lease_state, uses_lease)


def _recheck_before_start(
    environment: Environment, poller: Poller, first_snapshot: Snapshot, lease_state: LeaseState, *, has_record: bool
) -> Result | None:
    """Return the result of a step that may not begin after all, or None if it may.

    Preflight's checks can be outdated, for example after a wait in the fleet's queue. `has_record` says whether there
    is a request record in the Lease to check as well.
    """
    poll = Poll(first_snapshot, RunState(started_at=first_snapshot.taken_at), poller.observer.parameters)
    refused = check_step_start(poll, lease_state)
    if refused or not has_record:
        return refused

    request_record = poller.call_with_retries(lambda: read_request_record(environment.cluster, poll.parameters))
    return refuse_outdated_backstop_run(poll, request_record)


def _open_session(
    environment: Environment, parameters: Parameters, scope: Scope, poller: Poller, startup: _StartupState
) -> LeaseSession:
    """Create the step's Lease session, and reacquire the Lease if the run is already under way."""
    session = LeaseSession(environment.cluster, environment.clock, environment.journal, parameters, scope)
    session.inherit_lease_state(startup.lease_state)
    if not startup.has_lease:
        session.lock.lost_reason = "the Cluster has no Lease"  # the session then never tries to acquire one
    if is_run_under_way(startup.lease_state, parameters.workflow_uid):
        poller.call_with_retries(session.reacquire)
    return session


def _new_notifier(environment: Environment, session: LeaseSession) -> Notifier | None:
    if not environment.receiver:
        return None
    return Notifier(environment.clock, environment.journal, environment.receiver, session)


def _new_remediator(
    environment: Environment, poller: Poller, session: LeaseSession, startup: _StartupState
) -> "Remediator | None":
    """Create the Remediator, which reboots or deletes stuck machines. None if this Cluster cannot have one.

    If the run may delete Machines, first check that it has the RBAC permission to do so. The class is imported here, so
    that steps without remediation never load it.
    """
    from guards.runner.remediator import Remediator

    if startup.snapshot.no_remediation_reason:
        environment.journal.log_line(environment.clock.now(), startup.snapshot.no_remediation_reason)
        return None
    if not startup.has_lease:
        return None
    assert environment.talos is not None
    parameters = session.parameters
    if parameters.remediate is Remediate.REBOOT_DELETE:
        namespace = parameters.cluster_namespace
        poller.call_with_retries(lambda: require_permissions(environment, [MACHINE], namespace, ["delete"]))
    return Remediator(
        cluster=environment.cluster,
        clock=environment.clock,
        journal=environment.journal,
        talos=environment.talos,
        session=session,
        relist=poller.relist,
    )


def _describe_mode(parameters: Parameters, why_no_remediation: str | None) -> str:
    """Say whether the step grants permits and remediates, for the first line of its log."""
    grants = grants_permits(parameters)
    if not why_no_remediation:
        actions = "reboots or deletes" if parameters.remediate is Remediate.REBOOT_DELETE else "reboots"
        stuck_after = format_duration(parameters.stuck_after)
        remediation = f"up to {parameters.max_remediations} {actions} of machines stuck for {stuck_after}"
        return f"grants permits, {remediation}" if grants else remediation
    if not parameters.max_remediations:  # nobody has asked for remediation, so its absence needs no reason
        return "grants permits" if grants else "watch mode"
    if grants:
        return f"grants permits, no remediation ({why_no_remediation})"
    return f"watch mode ({why_no_remediation})"


def _why_no_remediation(environment: Environment, parameters: Parameters) -> str | None:
    """Return why this step may not reboot or delete stuck machines, or None if that is enabled.

    This does not check whether the Talos credential is valid.
    """
    if parameters.max_remediations == 0:
        return "maxRemediations is 0"
    if parameters.repair:
        return "a repair run removes only what it permits"
    if not parameters.workflow_uid or not parameters.node_name:
        return "it does not run in a pod of a Workflow"
    if environment.talos is None:
        return "remediation is not enabled in the config file"
    try:
        environment.talos.credential()
    except BadCredential:
        return None  # its Secret can be fixed while the step runs
    except NoCredential as error:
        return str(error)
    return None


def _credential_problem(environment: Environment, parameters: Parameters) -> str | None:
    # Imported here, so that steps without remediation never load the module.
    from guards.runner.remediation_evidence import credential_problem

    assert environment.talos is not None
    return credential_problem(environment.talos, environment.clock.now(), parameters)
