"""The steps that supervise a rollout: `control-plane` and `workers`.

This module sets each step up: it checks permissions, resumes from the Lease, and creates the step's collaborators, such
as the remediator. The polling loop is in `guards.runner.loop`.

One run can use many pods: one for each step, and another after each retry or suspension. They pass the run state on
through the Cluster's Lease, and a *session* is one pod's access to that Lease. The run is *under way* once one of its
pods has supervised the rollout.
"""

from functools import partial
from typing import TYPE_CHECKING

from guards.core.lease_state import LeaseState, is_run_under_way
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.requests.admission import refuse_outdated_continuation
from guards.core.requests.workers import needs_claim, record_withdrawn_change
from guards.core.rollout.preflight import check_step_start
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import MACHINE
from guards.kube.lease.requests import read_request_record, update_request_record
from guards.parameters import Parameters, Remediate, Scope
from guards.runner.loop import supervise
from guards.runner.poller import Poller
from guards.runner.requests import with_start_advice
from guards.runner.revocation import grants_permits
from guards.runner.session import LeaseSession, NoOpLeaseSession
from guards.shared.durations import format_duration
from guards.shared.runs import RunKind
from guards.steps.environment import Environment
from guards.steps.startup import (
    first_poll,
    has_lease,
    log_step_header,
    new_notifier,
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


def _run_scope(environment: Environment, parameters: Parameters, scope: Scope) -> Result:
    """Set up the `control-plane` or `workers` step, and supervise that scope until the step ends."""
    if not parameters.covers(scope):
        return Result(Exit.DONE, f"{scope} is not in scope {parameters.scope}: nothing to do")
    disabled_reason = remediation_disabled_reason(environment, parameters)
    # A bad credential is only announced here, because its Secret can be fixed while the step runs.
    remediation_problem = disabled_reason or _find_credential_problem(environment, parameters)
    mode = describe_mode(parameters, remediation_problem)
    log_step_header(environment, parameters, f"{mode}, waits for {scope}")
    return _resume_and_supervise(environment, parameters, scope, may_remediate=not disabled_reason)


def _resume_and_supervise(
    environment: Environment, parameters: Parameters, scope: Scope, *, may_remediate: bool
) -> Result:
    """Read the cluster and the Lease. Enter the loop unless the step has no work, has ended or may not begin."""
    poller = new_poller(environment, parameters)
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
    if earlier_result:  # the previous pod stored its result and then died
        return earlier_result

    if not is_run_under_way(lease_state, parameters.workflow_uid):  # a run that has started skips these checks
        has_record = uses_lease and in_workflow
        refused = _recheck_before_start(environment, poller, first_snapshot, lease_state, has_record=has_record)
        if refused:
            return refused
    if not in_workflow:
        return supervise(poller, first_snapshot, NoOpLeaseSession(scope))

    if uses_lease and scope is Scope.WORKERS and needs_claim(parameters):
        _record_withdrawn_change(environment, poller, first_snapshot)
    session = _open_session(environment, poller, scope, lease_state, uses_lease=uses_lease)
    remediator = None
    if may_remediate:
        remediator = _new_remediator(environment, poller, session, first_snapshot, uses_lease=uses_lease)
    session.workflow_state = read_workflow_state(environment, parameters, poller, uses_lease=uses_lease)
    return supervise(poller, first_snapshot, session, remediator, new_notifier(environment, session))


def _recheck_before_start(
    environment: Environment, poller: Poller, first_snapshot: Snapshot, lease_state: LeaseState, *, has_record: bool
) -> Result | None:
    """Return the result of a step that may not begin after all, or None if it may.

    Preflight's checks can be outdated, for example after a wait in the fleet's queue. `has_record` says whether there
    is a request record in the Lease to check as well.
    """
    poll = Poll(first_snapshot, RunState(started_at=first_snapshot.taken_at), poller.observer.parameters)
    refused = check_step_start(poll, lease_state)
    if has_record and not refused:
        request_record = poller.call_with_retries(lambda: read_request_record(environment.cluster, poll.parameters))
        refused = refuse_outdated_continuation(poll, request_record)
    if not refused:
        return None
    return with_start_advice(environment.cluster, poll, refused, lease_state)


def _record_withdrawn_change(environment: Environment, poller: Poller, snapshot: Snapshot) -> None:
    """Leave the workers to a person if the commit that has started this run was reverted in the meantime."""
    poll = Poll(snapshot, RunState(started_at=snapshot.taken_at), poller.observer.parameters)
    change = partial(record_withdrawn_change, poll)
    poller.call_with_retries(lambda: update_request_record(environment.cluster, poll.parameters, change))


def _open_session(
    environment: Environment, poller: Poller, scope: Scope, lease_state: LeaseState, *, uses_lease: bool
) -> LeaseSession:
    """Create the step's Lease session, and reacquire the Lease if the run is already under way."""
    parameters = poller.observer.parameters
    session = LeaseSession(environment.cluster, environment.clock, environment.journal, parameters, scope)
    session.inherit_lease_state(lease_state)
    if not uses_lease:
        session.lock.lost_reason = "the Cluster has no Lease"  # the session then never tries to acquire one
    if is_run_under_way(lease_state, parameters.workflow_uid):
        poller.call_with_retries(session.reacquire)
    return session


def remediation_disabled_reason(environment: Environment, parameters: Parameters) -> str | None:
    """Return why this step may not reboot or delete stuck machines, or None if that is enabled.

    This does not check whether the Talos credential is valid.
    """
    if parameters.max_remediations == 0:
        return "maxRemediations is 0"
    if parameters.kind is RunKind.REPAIR:
        return "a repair run removes only what it permits"
    if parameters.kind is RunKind.REPLACE:
        return "the run replaces only the named machine"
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


def _find_credential_problem(environment: Environment, parameters: Parameters) -> str | None:
    # Imported here, so that steps without remediation never load the module.
    from guards.runner.remediator import credential_problem

    assert environment.talos is not None
    return credential_problem(environment.talos, environment.clock.now(), parameters)


def _new_remediator(
    environment: Environment, poller: Poller, session: LeaseSession, snapshot: Snapshot, *, uses_lease: bool
) -> Remediator | None:
    """Create the Remediator, which reboots or deletes stuck machines. None if this Cluster cannot have one.

    If the run may delete Machines, first check that it has the RBAC permission to do so. The class is imported here, so
    that steps without remediation never load it.
    """
    from guards.runner.remediator import Remediator

    if snapshot.no_remediation_reason:
        environment.journal.log_line(environment.clock.now(), snapshot.no_remediation_reason)
        return None
    if not uses_lease:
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


def describe_mode(parameters: Parameters, remediation_problem: str | None) -> str:
    """Say whether the step grants permits and remediates, for the first line of its log."""
    grants = grants_permits(parameters)
    if not remediation_problem:
        actions = "reboots or deletes" if parameters.remediate is Remediate.REBOOT_DELETE else "reboots"
        stuck_after = format_duration(parameters.stuck_after)
        remediation = f"up to {parameters.max_remediations} {actions} of machines stuck for {stuck_after}"
        return f"grants permits, {remediation}" if grants else remediation
    if not parameters.max_remediations:  # nobody has asked for remediation, so its absence needs no reason
        return "grants permits" if grants else "watch mode"
    if grants:
        return f"grants permits, no remediation ({remediation_problem})"
    return f"watch mode ({remediation_problem})"
