"""The steps that supervise a rollout: `control-plane`, `workers` and `wait`."""

from contextlib import suppress
from typing import TYPE_CHECKING

from guards.core.lease_state import LeaseState, is_under_way
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.requests.admission import overtaken
from guards.core.rollout.preflight import step_may_begin
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import MACHINE
from guards.kube.lease.requests import read_record
from guards.parameters import Parameters, Remediate, Scope
from guards.runner.loop import Poller, supervise
from guards.runner.notifier import Notifier
from guards.runner.revocation import grants_permits
from guards.runner.session import LeaseSession, NoLease
from guards.runner.standby import WaitSession, own_workflow, stand_by, waiting_scope
from guards.shared.durations import format_duration
from guards.shared.suspension import WAIT
from guards.steps.environment import Environment
from guards.steps.startup import (
    first_poll,
    has_lease,
    introduce,
    new_poller,
    peek_lease,
    require_permissions,
    stored_result,
    workflow_state,
)
from guards.talos.ports import BadCredential, NoCredential

if TYPE_CHECKING:
    from guards.runner.remediator import Remediator


def run_control_plane(environment: Environment, parameters: Parameters) -> Result:
    return _supervised(environment, parameters, Scope.CONTROL_PLANE)


def run_workers(environment: Environment, parameters: Parameters) -> Result:
    return _supervised(environment, parameters, Scope.WORKERS)


def run_wait(environment: Environment, parameters: Parameters) -> Result:
    """Run the `wait` step, which monitors the cluster while the run waits for something such as an approval.

    This step grants no permits. When the rollout may continue, it outputs the value `roll`, which makes the Workflow
    restart the `control-plane` or `workers` step.
    """
    if not grants_permits(parameters):
        return Result(Exit.USAGE, "wait runs only in a Workflow in enforce mode")
    introduce(environment, parameters, "watches while the run waits, grants no permit")
    poller = new_poller(environment, parameters)
    workflow = own_workflow(poller)
    first, lease_state = first_poll(environment, parameters, poller), peek_lease(environment, parameters, poller)[0]
    if stored := poller.reachable(lambda: stored_result(environment, parameters, WAIT, lease_state)):
        return stored
    under_way, receiver = is_under_way(lease_state, parameters.workflow_uid), environment.receiver
    scope = Scope(lease_state.progress_step) if under_way else waiting_scope(workflow)
    session = WaitSession(environment.cluster, environment.clock, environment.journal, parameters, scope)
    session.inherit(lease_state)
    if under_way:
        poller.reachable(session.take_up)
    notifier = Notifier(environment.clock, environment.journal, receiver, session) if receiver else None
    return stand_by(poller, first, session, notifier)


def _supervised(environment: Environment, parameters: Parameters, scope: Scope) -> Result:
    if not parameters.covers(scope):
        return Result(Exit.DONE, f"{scope} is not in scope {parameters.scope}: nothing to do")
    only_watches = _why_it_only_watches(environment, parameters)
    disabled = only_watches or _credential_problem(environment, parameters)
    introduce(environment, parameters, f"{_may_do(parameters, disabled)}, waits for {scope}")
    poller = new_poller(environment, parameters)
    in_workflow = bool(parameters.workflow_uid)
    first = first_poll(environment, parameters, poller)
    leased = has_lease(environment, parameters, poller, ["get", "create", "update"] if in_workflow else ["get"])
    if not first.pools_of(scope) and parameters.scope is Scope.ALL and scope is Scope.WORKERS:
        return Result(Exit.DONE, f"Cluster {first.cluster.name} has no MachineDeployment: no workers to wait for")
    lease_state = peek_lease(environment, parameters, poller)[0] if leased else LeaseState()
    if stored := poller.reachable(lambda: stored_result(environment, parameters, scope, lease_state)):
        return stored
    if not is_under_way(lease_state, parameters.workflow_uid):  # a run that has started skips these checks
        refused = _refusal(environment, poller, first, lease_state, has_record=leased and in_workflow)
        if refused:
            return refused
    if not in_workflow:
        return supervise(poller, first, NoLease(scope))
    session = LeaseSession(environment.cluster, environment.clock, environment.journal, parameters, scope)
    session.inherit(lease_state)
    if not leased:
        session.fence.lost = "the Cluster has no Lease"  # the session then never tries to acquire one
    if is_under_way(lease_state, parameters.workflow_uid):
        poller.reachable(session.take_up)
    if first.no_remediation and not only_watches:
        only_watches = first.no_remediation
        environment.journal.line(environment.clock.now(), only_watches)
    remediator = None if only_watches or not leased else _remediator(environment, poller, session)
    receiver = environment.receiver
    notifier = Notifier(environment.clock, environment.journal, receiver, session) if receiver else None
    session.workflow = workflow_state(environment, parameters, poller)
    return supervise(poller, first, session, remediator, notifier)


def _refusal(
    environment: Environment, poller: Poller, first: Snapshot, lease_state: LeaseState, *, has_record: bool
) -> Result | None:
    """Repeat what may have changed since preflight, such as while the run was in the fleet's queue."""
    poll = Poll(first, RunState(started_at=first.taken_at), poller.observer.parameters)
    refused = step_may_begin(poll, lease_state)
    if refused or not has_record:
        return refused
    return overtaken(poll, poller.reachable(lambda: read_record(environment.cluster, poll.parameters)))


def _remediator(environment: Environment, poller: Poller, session: LeaseSession) -> "Remediator":
    """Create the Remediator, which reboots or deletes stuck machines.

    If the run may delete Machines, first check that it has the RBAC permission to do so. The class is imported here, so
    that steps that only monitor never load it.
    """
    from guards.runner.remediator import Remediator

    assert environment.talos is not None
    parameters = session.parameters
    if parameters.remediate is Remediate.REBOOT_DELETE:
        poller.reachable(lambda: require_permissions(environment, [MACHINE], parameters.cluster_namespace, ["delete"]))
    return Remediator(
        environment.cluster, environment.clock, environment.journal, environment.talos, session, poller.relist
    )


def _may_do(parameters: Parameters, only_watches: str | None) -> str:
    grants = "grants permits" if grants_permits(parameters) else ""
    if grants and only_watches:
        return f"{grants}, no remediation ({only_watches})" if parameters.max_remediations else grants
    if not only_watches:
        acts = "reboots or deletes" if parameters.remediate is Remediate.REBOOT_DELETE else "reboots"
        stuck = format_duration(parameters.stuck_after)
        may = f"up to {parameters.max_remediations} {acts} of machines stuck for {stuck}"
        return f"{grants}, {may}" if grants else may
    return f"watch mode ({only_watches})" if parameters.max_remediations else "watch mode"


def _why_it_only_watches(environment: Environment, parameters: Parameters) -> str | None:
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
        with suppress(BadCredential):
            environment.talos.credential()
    except NoCredential as error:
        return str(error)
    return None


def _credential_problem(environment: Environment, parameters: Parameters) -> str | None:
    from guards.runner.remediator import credential_problem

    assert environment.talos is not None
    return credential_problem(environment.talos, environment.clock.now(), parameters)
