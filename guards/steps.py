"""The workflow's steps (preflight, control-plane, workers, wait, report), callable from a pod, a shell or Python."""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING

from guards.core.gate.conditions.heartbeats import heartbeats_to_succeed
from guards.core.heartbeats import Heartbeats
from guards.core.lease_state import LeaseState, figures, has_ended, is_under_way
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.readings import Reading
from guards.core.rollout.advance import advance
from guards.core.rollout.decide import cannot_judge
from guards.core.rollout.preflight import preflight, refused_too_soon, step_may_begin, without_gate
from guards.core.run_state import RunState, WorkflowState
from guards.core.verdict import Decision, Result
from guards.drill.calls import trial_call
from guards.exits import Exit
from guards.kube.access import CLUSTER, MACHINE, READ, WORKFLOW, Kind
from guards.kube.api.permissions import (
    is_unlisted,
    missing_on_lease,
    missing_on_permit,
    missing_permissions,
    used_kinds,
)
from guards.kube.argo import suspensions, timelines
from guards.kube.argo.nodes import nodes_by_id, queue_nodes, retried
from guards.kube.argo.rounds import display_of, pools_shown
from guards.kube.argo.workflow import result_of_run
from guards.kube.capi.control_planes import registry
from guards.kube.capi.events import announce_end
from guards.kube.capi.observe import Observer
from guards.kube.errors import Forbidden, KubeError, NotFound
from guards.kube.fields import text
from guards.kube.lease.lock import FINISHED, LeaseLock, Unreadable
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.parameters import SCOPES, Parameters, Remediate, Scope
from guards.probes.context import Tools
from guards.probes.prober import Prober
from guards.runner.gatekeeper import why_not_live
from guards.runner.loop import Poller, supervise
from guards.runner.notifier import Notifier, Receiver, tell_end
from guards.runner.revocation import grants_permits, revoke_all, try_revoke
from guards.runner.session import LeaseSession, NoLease, release
from guards.runner.standby import WaitSession, own_workflow, stand_by, waiting_scope
from guards.shared.check_specs import Check
from guards.shared.durations import format_duration
from guards.shared.hooks import CALL, Phase, encode_call, hooks_of
from guards.shared.naming import triggered_workflow
from guards.shared.preconditions import parse_probes
from guards.shared.semaphore import ENFORCED
from guards.shared.stages import CONCLUDE
from guards.shared.storage import step_values
from guards.shared.suspension import WAIT
from guards.talos.ports import BadCredential, NoCredential, TalosMachines

if TYPE_CHECKING:
    from guards.runner.remediator import Remediator


@dataclass(frozen=True)
class Environment:
    """The external dependencies of a step.

    `guards.kube.api.client.Client` and `guards.simulator.Simulation` can each serve as both `cluster` and `clock`.
    """

    cluster: ManagementCluster
    clock: Clock
    journal: Journal = field(default_factory=Journal)
    """The step's log. Defaults to standard output."""
    talos: TalosMachines | None = None
    """The Talos API client. None disables remediation."""
    receiver: Receiver | None = None
    """The notification receiver. None disables notifications."""
    readings: Callable[[], Mapping[Check, Reading]] = dict
    """A non-blocking function that returns the latest health check results. A check without a result never passes."""
    tools: Tools = field(default_factory=Tools)
    """The functions with which precondition probes read Secrets and find talosctl.

    A probe does not pass if a Secret or talosctl that it needs is unavailable.
    """
    heartbeats: Callable[[], Heartbeats | None] = lambda: None
    """A non-blocking function that returns the latest Node Leases, or None if the cluster is not connected."""


POLL_AGAIN = timedelta(seconds=10)
GATE_TRIES = 8
"""The number of attempts, 5 s apart, to confirm that the admission gate is enforcing.

After the RolloutPermit CRD is installed, the API server can take 30 s before the admission policy can use it.
"""
UNLISTED = (
    "Cluster {} is not in the exported rollout.yaml, so it has no Lease: watch mode, no remediation, and no state "
    "is kept between pods or runs; next: add it to clusters in rollout.yaml, capi-rollout export, and sync"
)


def run_preflight(environment: Environment, parameters: Parameters) -> Result:
    mode = "enforce mode" if parameters.enforce else "watch mode"
    _introduce(environment, parameters, f"{mode}, read-only preflight check")
    environment.journal.count({ENFORCED: int(parameters.enforce)})
    poller = _poller(environment, parameters)
    snapshot = _first_poll(environment, parameters, poller)
    leased = _has_lease(environment, parameters, poller, ["get"])
    state = _workflow_state(environment, parameters, poller)
    poll = advance(RunState(started_at=snapshot.taken_at, workflow=state), snapshot, parameters)
    while True:
        ledger, holder = _peek(environment, parameters, poller) if leased else (LeaseState(), None)
        newer = poller.reachable(partial(_newer_run, environment, parameters, poll.snapshot))
        result = preflight(poll, ledger, newer, holder)
        awaited = refused_too_soon(poll, ledger) if result.exit is Exit.REFUSED else None
        if result.decision is Decision.CONVERGED:
            awaited = next((each.reason for each in heartbeats_to_succeed(poll)), None)
        if not awaited:
            call = trial_call(poll.snapshot, parameters, drill=False) if parameters.enforce else ""
            environment.journal.outputs({CALL: call})  # also if empty: the output's default fails the trials
            return _with_live_gate(environment, poll, result)
        if why := cannot_judge(poll):
            return Result(Exit.TIMED_OUT, why, Decision.REFUSED)
        environment.journal.say(poll.now, f"{awaited}: polling again")
        poller.wait(POLL_AGAIN)
        poll = advance(poll.memory, poller.poll(), parameters)


def _with_live_gate(environment: Environment, poll: Poll, result: Result) -> Result:
    """Test the admission gate in enforce mode. Return a failure if it is not in effect, or else the unchanged preflight
    `result`.

    The test runs even if preflight has already refused the rollout, because a refusal alone does not stop Cluster API
    from removing machines. Without a working gate, the operator must be told to pause the rollout.
    """
    if not poll.parameters.enforce or result.decision not in (Decision.ROLL, Decision.REFUSED):
        return result
    why = why_not_live(environment.cluster, environment.clock, poll.parameters, tries=GATE_TRIES)
    return without_gate(poll, why) if why else result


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
    _introduce(environment, parameters, "watches while the run waits, grants no permit")
    poller = _poller(environment, parameters)
    workflow = own_workflow(poller)
    first, ledger = _first_poll(environment, parameters, poller), _peek(environment, parameters, poller)[0]
    if stored := poller.reachable(lambda: _stored_result(environment, parameters, WAIT, ledger)):
        return stored
    under_way, receiver = is_under_way(ledger, parameters.workflow_uid), environment.receiver
    scope = Scope(ledger.progress_step) if under_way else waiting_scope(workflow)
    session = WaitSession(environment.cluster, environment.clock, environment.journal, parameters, scope)
    if under_way:
        poller.reachable(session.take_up)
    notifier = Notifier(environment.clock, environment.journal, receiver, session) if receiver else None
    return stand_by(poller, first, session, notifier)


def run_conclude(environment: Environment, parameters: Parameters) -> Result:
    """Revoke all permits, and output the arguments for the `afterRollout` hooks.

    A pool's hooks are left out if this run started no machine replacement in that pool.
    """
    cluster, clock = environment.cluster, environment.clock
    result = result_of_run(cluster, clock, parameters)
    failed = revoke_all(cluster, clock, parameters, result.sentence) if parameters.enforce else ""
    workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
    pools = pools_shown(nodes_by_id(workflow))
    names = hooks_of(parameters.hooks, Phase.AFTER_ROLLOUT, pools) if pools else ()
    outcome = "stopped" if text(workflow, "spec", "shutdown") else "failed" if result.exit else "succeeded"
    values = {
        "cluster": parameters.cluster_name,
        "namespace": parameters.cluster_namespace,
        "run": parameters.workflow_name,
        "outcome": "superseded" if result.decision is Decision.SUPERSEDED else outcome,
    }
    environment.journal.outputs({CALL: encode_call(dict.fromkeys(names, values), step_values(parameters.storage, {}))})
    return Result(Exit.DONE, f"{Phase.AFTER_ROLLOUT} hooks: {', '.join(names) or 'none'}{failed}")


def run_report(environment: Environment, parameters: Parameters) -> Result:
    """Run the final `report` step: derive the run's result from the Argo Workflow's status, and publish it.

    The result is recorded as an Event on the Cluster and sent as a notification. The Lease is released so that the next
    run need not wait.
    """
    result = result_of_run(environment.cluster, environment.clock, parameters)
    failed = ""
    if parameters.enforce:
        failed = revoke_all(environment.cluster, environment.clock, parameters, result.sentence)
    if result.exit is not Exit.USAGE:
        _recall(environment, parameters)
        announce_end(environment.cluster, environment.clock, parameters, result)
    failed += release(environment.cluster, environment.clock, parameters, result)
    ledger = _kept(environment, parameters)
    environment.journal.count(figures(ledger or LeaseState(), parameters.workflow_uid))
    if environment.receiver is not None:
        failed += tell_end(environment.clock, environment.receiver, parameters, result, ledger)
    return replace(result, sentence=result.sentence + failed)


def _kept(environment: Environment, parameters: Parameters) -> LeaseState | None:
    """Return the state stored in the Lease, or None if it cannot be read."""
    try:
        return LeaseLock(environment.cluster, environment.clock, parameters).peek()[0]
    except (KubeError, Unreadable):
        return None


def _recall(environment: Environment, parameters: Parameters) -> None:
    """Copy the earlier steps' logs, as stored in the Workflow, into this step's log.

    A failure to read them does not affect the run's result.
    """
    try:
        workflow = environment.cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
        environment.journal.recall(timelines.lines(workflow, parameters.workflow_uid))
    except KubeError as error:
        environment.journal.line(environment.clock.now(), f"cannot read the steps' timelines: {error}")


STEPS: dict[str, Callable[[Environment, Parameters], Result]] = {
    "preflight": run_preflight,
    "control-plane": run_control_plane,
    "workers": run_workers,
    WAIT: run_wait,
    CONCLUDE: run_conclude,
    "report": run_report,
}


_LEADS = {Exit.FORBIDDEN: "not permitted:", Exit.CONTRACT: "incompatible:", Exit.REFUSED: "refused:"}


def run_step(verb: str, environment: Environment, parameters: Parameters) -> Result:
    """Run one step to completion and return its result.

    `verb` is "preflight", "control-plane", "workers", "wait" or "report"; any other raises `KeyError`. "control-plane"
    and "workers" block until their machines are replaced or a rule fails, which can take hours of `environment.clock`.

    Kubernetes API errors are returned as a `Result`, not raised. `Result.sentence` ends with the commands that pause
    the rollout, if there are any; `Result.reason` is the message without them.
    """
    try:
        result = STEPS[verb](environment, parameters)
    except Exception as error:
        if verb in SCOPES and grants_permits(parameters):
            try_revoke(environment.cluster, environment.clock, parameters)
        if not isinstance(error, KubeError | Unreadable):
            raise
        sentence = " ".join(filter(None, (_LEADS.get(error.exit), str(error))))
        result = Result(error.exit, sentence, Decision.REFUSED if verb == "preflight" else None)
    environment.journal.end(result.seen_at or environment.clock.now(), result)
    return replace(result, sentence=result.text)


def _introduce(environment: Environment, parameters: Parameters, what: str) -> None:
    where = f"Cluster {parameters.cluster_namespace}/{parameters.cluster_name}"
    budget = f"budget {parameters.max_concurrent_unavailable} per {parameters.budget_scope}"
    environment.journal.say(environment.clock.now(), f"{where}, scope {parameters.scope}, {budget}: {what}")


def _poller(environment: Environment, parameters: Parameters) -> Poller:
    observer = Observer(environment.cluster, environment.clock, parameters, environment.readings)
    probes = parse_probes(parameters.preconditions) if parameters.enforce else {}
    prober = Prober(environment.cluster, parameters, probes, environment.tools) if probes else None
    poller = Poller(observer, environment.clock, environment.journal, prober)
    if parameters.enforce:
        poller.heartbeats = environment.heartbeats
    if grants_permits(parameters):
        poller.on_outage = partial(try_revoke, environment.cluster, environment.clock, parameters)
    return poller


def _first_poll(environment: Environment, parameters: Parameters, poller: Poller) -> Snapshot:
    """Check the step's RBAC permissions, then poll the cluster and return the first snapshot.

    Permissions on infrastructure machines cannot be checked in advance, because their kinds are known only after
    polling. If one is missing, it is reported as a problem of the affected pool.
    """
    if parameters.workflow_namespace:
        poller.reachable(lambda: _permitted(environment, [WORKFLOW], parameters.workflow_namespace, ["get"]))
    poller.reachable(lambda: _complain(_missing_reads(environment.cluster, parameters)))
    poller.reachable(lambda: _complain(missing_on_permit(environment.cluster, parameters)))
    return poller.poll()


def _missing_reads(cluster: ManagementCluster, parameters: Parameters) -> list[str]:
    """Return the RBAC read permissions that the step needs but lacks.

    Permissions on the configured control-plane provider's kinds are not required if the Cluster has another kind of
    control plane.
    """
    adapter, namespace = registry.of_provider(parameters.control_plane_provider), parameters.cluster_namespace
    missing = missing_permissions(cluster, used_kinds(parameters, adapter.kinds if adapter else ()), namespace)
    if missing and adapter:
        with suppress(Forbidden, NotFound):
            live = text(cluster.get(CLUSTER, namespace, parameters.cluster_name), "spec", "controlPlaneRef", "kind")
            if live != adapter.kind.name:
                return missing_permissions(cluster, used_kinds(parameters, ()), namespace)
    return missing


def _has_lease(environment: Environment, parameters: Parameters, poller: Poller, verbs: Iterable[str]) -> bool:
    """Return whether the run uses a Lease. Only Clusters that are listed in the config file have one.

    Raise Forbidden if the Cluster is listed but RBAC denies one of `verbs` on its Lease. The caller must first check
    that the Cluster exists.
    """
    missing = poller.reachable(lambda: missing_on_lease(environment.cluster, parameters, verbs))
    unlisted = bool(missing) and poller.reachable(lambda: is_unlisted(environment.cluster, parameters))
    if unlisted:
        environment.journal.line(environment.clock.now(), UNLISTED.format(parameters.cluster_name))
        return False
    _complain(missing)
    return True


def _peek(environment: Environment, parameters: Parameters, poller: Poller) -> tuple[LeaseState, str | None]:
    return poller.reachable(LeaseLock(environment.cluster, environment.clock, parameters).peek)


def _permitted(environment: Environment, kinds: Iterable[Kind], namespace: str, verbs: Iterable[str] = READ) -> None:
    _complain(missing_permissions(environment.cluster, kinds, namespace, verbs))


def _complain(missing: list[str]) -> None:
    if missing:
        raise Forbidden(f"{'; '.join(missing)}; next: kubectl apply -k overlay/management/capi-rollout")


def _supervised(environment: Environment, parameters: Parameters, scope: Scope) -> Result:
    if not parameters.covers(scope):
        return Result(Exit.DONE, f"{scope} is not in scope {parameters.scope}: nothing to do")
    only_watches = _why_it_only_watches(environment, parameters)
    disabled = only_watches or _credential_problem(environment, parameters)
    _introduce(environment, parameters, f"{_may_do(parameters, disabled)}, waits for {scope}")
    poller = _poller(environment, parameters)
    in_workflow = bool(parameters.workflow_uid)
    first = _first_poll(environment, parameters, poller)
    leased = _has_lease(environment, parameters, poller, ["get", "create", "update"] if in_workflow else ["get"])
    if not first.pools_of(scope) and parameters.scope is Scope.ALL and scope is Scope.WORKERS:
        return Result(Exit.DONE, f"Cluster {first.cluster.name} has no MachineDeployment: no workers to wait for")
    ledger = _peek(environment, parameters, poller)[0] if leased else LeaseState()
    if stored := poller.reachable(lambda: _stored_result(environment, parameters, scope, ledger)):
        return stored
    if not is_under_way(ledger, parameters.workflow_uid):  # a run that has started skips these checks
        refused = step_may_begin(Poll(first, RunState(started_at=first.taken_at), parameters), ledger)
        if refused:
            return refused
    if not in_workflow:
        return supervise(poller, first, NoLease(scope))
    session = LeaseSession(environment.cluster, environment.clock, environment.journal, parameters, scope)
    if not leased:
        session.fence.lost = "the Cluster has no Lease"  # the session then never tries to acquire one
    if is_under_way(ledger, parameters.workflow_uid):
        poller.reachable(session.take_up)
    if first.no_remediation and not only_watches:
        only_watches = first.no_remediation
        environment.journal.line(environment.clock.now(), only_watches)
    remediator = None if only_watches or not leased else _remediator(environment, poller, session)
    receiver = environment.receiver
    notifier = Notifier(environment.clock, environment.journal, receiver, session) if receiver else None
    session.workflow = _workflow_state(environment, parameters, poller)
    return supervise(poller, first, session, remediator, notifier)


def _workflow_state(environment: Environment, parameters: Parameters, poller: Poller) -> WorkflowState:
    """Read this run's Argo Workflow, and return the approvals that operators have given and the state of its steps.

    An approval is recorded only as a resumed Suspend node in the Workflow's status. A pod cannot forge one, because
    pods have no permission to write that status.
    """
    if not grants_permits(parameters):
        return WorkflowState()
    namespace, name = parameters.workflow_namespace, parameters.workflow_name
    workflow = poller.reachable(lambda: environment.cluster.get(WORKFLOW, namespace, name))
    nodes = nodes_by_id(workflow)
    return WorkflowState(
        suspensions.approved(workflow),
        suspensions.can_suspend(workflow),
        has_slot=bool(queue_nodes(nodes.values())),
        display=display_of(workflow, nodes),
    )


def _stored_result(environment: Environment, parameters: Parameters, step: str, ledger: LeaseState) -> Result | None:
    """Return the result that an earlier pod of this step stored in the Lease before it died, or None."""
    last = ledger.outcome
    if last is None or last.exit is None or not has_ended(ledger, parameters.workflow_uid):
        return None
    workflow = environment.cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
    again = retried(workflow, step)  # false after a manual `argo retry`, which starts afresh
    return Result(Exit(last.exit), last.sentence, commands=last.commands) if again else None


def _remediator(environment: Environment, poller: Poller, session: LeaseSession) -> "Remediator":
    """Create the Remediator, which reboots or deletes stuck machines.

    If the run may delete Machines, first check that it has the RBAC permission to do so. The class is imported here, so
    that steps that only monitor never load it.
    """
    from guards.runner.remediator import Remediator

    assert environment.talos is not None
    parameters = session.parameters
    if parameters.remediate is Remediate.REBOOT_DELETE:
        poller.reachable(lambda: _permitted(environment, [MACHINE], parameters.cluster_namespace, ["delete"]))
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


def _newer_run(environment: Environment, parameters: Parameters, snapshot: Snapshot) -> str | None:
    """Describe the unfinished Workflow that a later control-plane change has triggered, or return None if there is
    none.
    """
    pools = snapshot.pools_of(Scope.CONTROL_PLANE)
    if not parameters.tcp_generation or not parameters.workflow_namespace or not pools:
        return None
    live = pools[0]
    if int(parameters.tcp_generation) >= live.generation:
        return None
    name = triggered_workflow(live.name, live.uid, live.generation)
    try:
        newer = environment.cluster.get(WORKFLOW, parameters.workflow_namespace, name)
    except NotFound:
        return None
    if text(newer, "status", "phase") in FINISHED:  # it may have been stopped, so this run proceeds
        return None
    return f"{name} ({live} is at generation {live.generation})"
