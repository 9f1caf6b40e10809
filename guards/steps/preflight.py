"""The `preflight` step, which decides whether a run may begin.

Its decision is an output parameter, on which the later steps depend. `preflight` of `guards.core.rollout` decides, and
this module supplies what that needs: the cluster's state, the last run's result, and any newer run.

The decision is ROLL if machines are to be replaced, CONVERGED if none are, and REFUSED if the run may not begin.
The Lease is the cluster's lock, and also stores the last run's result. A `Poll` is the rules' input for one pass.
"""

from dataclasses import replace
from datetime import timedelta
from functools import partial

from guards.core.advice.reports.certificates import describe_due_expiry
from guards.core.advice.reports.no_effect import unknown_pool_findings, unused_waiver_findings
from guards.core.gate.conditions.heartbeats import final_heartbeat_waits
from guards.core.gate.machines.etcd_evidence import may_remediate_a_member
from guards.core.gate.machines.last_copies import last_copy_names
from guards.core.lease_state import LeaseState
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.requests.workers import wait_for_provider
from guards.core.rollout.advance import build_poll
from guards.core.rollout.preflight import preflight, refuse_without_gate
from guards.core.rollout.preflight_waits import wait_before_refusing
from guards.core.rollout.tracking.lost_quorum import heed_lost_quorum
from guards.core.rollout.visibility import lost_visibility_failure
from guards.core.run_state import RunState
from guards.core.stops.ending import record_passed_preflight
from guards.core.verdict import Decision, Finding, Result
from guards.drill.calls import build_trial_call
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.capi.provider import with_detected_provider
from guards.kube.errors import NotFound
from guards.kube.fields import get_str
from guards.kube.lease.holder import FINISHED_PHASES
from guards.kube.lease.requests import add_last_copies, update_request_record
from guards.parameters import Parameters, Scope
from guards.runner.gatekeeper import gate_inactive_reason
from guards.runner.last_copies import keep_last_copies
from guards.runner.poller import Poller
from guards.runner.requests import admit_run, with_start_advice
from guards.shared.argo.hooks import CALL_PARAMETER
from guards.shared.argo.step_names import ASKS_ETCD_OUTPUT, ENFORCED_OUTPUT
from guards.shared.naming import triggered_workflow_name
from guards.shared.runs import RunKind
from guards.steps.environment import Environment
from guards.steps.startup import (
    first_poll,
    has_lease,
    log_step_header,
    new_poller,
    peek_lease,
    read_stops,
    read_workflow_state,
)

PREFLIGHT_POLL_INTERVAL = timedelta(seconds=10)
GATE_TRIES = 8
"""The number of attempts, 5 s apart, to confirm that the admission gate is enforcing.

After the RolloutPermit CRD is installed, the API server can take 30 s before the admission policy can use it.
"""
_PASSING_DECISIONS = (Decision.ROLL, Decision.CONVERGED, Decision.SCALING)


def run_preflight(environment: Environment, parameters: Parameters) -> Result:
    """Decide whether the run may begin. Poll again for as long as the answer may still change by itself."""
    mode = "gated" if parameters.enforce else "watch mode"
    log_step_header(environment, parameters, f"{mode}, preflight check")
    environment.journal.write_counters({ENFORCED_OUTPUT: int(parameters.enforce)})

    poller = new_poller(environment, parameters)
    snapshot = first_poll(environment, parameters, poller)
    uses_lease = has_lease(environment, parameters, poller, verbs=["get"])
    workflow_state = read_workflow_state(environment, parameters, poller)
    poll = _begin(poller, RunState(started_at=snapshot.taken_at, workflow=workflow_state), snapshot)
    can_record_request = uses_lease and bool(parameters.workflow_uid)
    is_request_recorded = False

    while True:
        lease_state = LeaseState()
        lease_holder: str | None = None
        if uses_lease:
            lease_state, lease_holder = peek_lease(environment, parameters, poller)

        # If another run holds the Lease, this run cannot start, and must not overwrite that run's recorded request.
        is_request_due = can_record_request and not is_request_recorded and not lease_holder
        provider_wait = wait_for_provider(poll) if is_request_due else None
        if is_request_due and not provider_wait:
            is_request_recorded = True
            if early_result := _record_request(environment, poller, poll, lease_state):
                return early_result
            run_state = replace(poll.run_state, workflow=read_stops(environment, parameters, poller, workflow_state))
            poll = replace(poll, run_state=run_state)

        result = _decide(environment, poller, poll, lease_state, lease_holder)
        wait_reason = provider_wait or _reason_to_poll_again(poll, lease_state, result)
        if not wait_reason:
            result = _finish(environment, poll, result)
            if result.decision in _PASSING_DECISIONS and can_record_request:
                _lift_stop(environment, poller, poll)
            if result.exit is Exit.REFUSED and is_request_recorded:
                _record_last_copies(environment, poller, poll)
            return with_start_advice(environment.cluster, poll, result, lease_state)

        if cause := lost_visibility_failure(poll):
            return replace(Result.failed(Exit.TIMED_OUT, *heed_lost_quorum(poll, [cause])), decision=Decision.REFUSED)
        environment.journal.log_new_lines(poll.now, str(wait_reason))
        poller.wait(PREFLIGHT_POLL_INTERVAL)
        was_initialized = poll.snapshot.cluster.control_plane_initialized
        poll = build_poll(poll.run_state, poller.poll(), parameters)
        if poll.snapshot.cluster.control_plane_initialized and not was_initialized:
            is_request_recorded = False  # a triggered run has recorded none so far, so no stop would bind it


def _record_request(environment: Environment, poller: Poller, poll: Poll, lease_state: LeaseState) -> Result | None:
    """Record the run's request in the Lease. Return a result that ends the run if nobody has asked for it."""
    poller.call_with_retries(lambda: keep_last_copies(environment.cluster, poll, lease_state))
    admit = partial(admit_run, environment.cluster, environment.clock, poll, lease_state.last_run)
    return poller.call_with_retries(admit)


def _lift_stop(environment: Environment, poller: Poller, poll: Poll) -> None:
    change = partial(record_passed_preflight, poll)
    poller.call_with_retries(lambda: update_request_record(environment.cluster, poll.parameters, change))


def _record_last_copies(environment: Environment, poller: Poller, poll: Poll) -> None:
    """Remember the machines that a refused run has found down together, as its first step would have."""
    if names := last_copy_names(poll):
        poller.call_with_retries(lambda: add_last_copies(environment.cluster, poll.parameters, names))


def _begin(poller: Poller, run_state: RunState, snapshot: Snapshot) -> Poll:
    """Return the first poll, with the preconditions of the spec that a successor would get."""
    poll = build_poll(run_state, snapshot, poller.observer.parameters)
    if poller.adopt_means(poll):
        return build_poll(poll.run_state, poller.poll(full_read=True), poll.parameters)
    return poll


def _decide(
    environment: Environment, poller: Poller, poll: Poll, lease_state: LeaseState, lease_holder: str | None
) -> Result:
    """Look for a newer run, and apply the preflight rules to this poll."""
    newer_run = poller.call_with_retries(lambda: _describe_newer_run(environment, poll.parameters, poll.snapshot))
    return preflight(poll, lease_state, newer_run, lease_holder)


def _reason_to_poll_again(poll: Poll, lease_state: LeaseState, result: Result) -> Finding | None:
    """Return what preflight must wait for before `result` is final, or None if it is final now."""
    if result.decision is Decision.CONVERGED:
        # A Node can look Ready after it has failed, so success needs recent kubelet heartbeats.
        waits = final_heartbeat_waits(poll)
        if waits:
            return Finding(rule="", text=waits[0].reason)
    elif result.exit is Exit.REFUSED:
        return wait_before_refusing(poll, lease_state)
    return None


def _finish(environment: Environment, poll: Poll, result: Result) -> Result:
    """Write the step's output, and return its final result."""
    if result.decision is not Decision.ROLL:  # no later step will give these warnings
        for finding in (*unknown_pool_findings(poll), *unused_waiver_findings(poll)):
            environment.journal.log_new_lines(poll.now, str(finding))
        result = result.noting(describe_due_expiry(poll))

    trial_call = ""  # tells the next step, `trials`, which hooks to try
    if poll.parameters.enforce:
        trial_call = build_trial_call(poll.snapshot, poll.parameters, drill=False)
    # Write the output even if there is no hook to try. Argo would otherwise use its default, which fails the trials.
    environment.journal.write_outputs({CALL_PARAMETER: trial_call})
    may_serve_health_checks = poll.parameters.enforce and poll.parameters.kind is not RunKind.REPLACE
    asks_etcd = may_serve_health_checks and may_remediate_a_member(poll.snapshot)
    environment.journal.write_counters({ASKS_ETCD_OUTPUT: int(asks_etcd)})
    return _refuse_if_gate_is_inactive(environment, poll, result)


def _refuse_if_gate_is_inactive(environment: Environment, poll: Poll, result: Result) -> Result:
    """Test the admission gate, if there is one. Return a failure if it is not in effect, or else `result`.

    The test runs even if preflight has already refused the rollout, because a refusal alone does not stop Cluster API
    from removing machines. Without a working gate, the operator must be told to pause the rollout.
    """
    if not poll.parameters.enforce or result.decision not in (Decision.ROLL, Decision.REFUSED):
        return result
    parameters = with_detected_provider(poll.parameters, poll.snapshot)
    problem = gate_inactive_reason(environment.cluster, environment.clock, parameters, tries=GATE_TRIES)
    return refuse_without_gate(poll, problem) if problem else result


def _describe_newer_run(environment: Environment, parameters: Parameters, snapshot: Snapshot) -> str | None:
    """Describe the unfinished Workflow that a later control-plane change has triggered. None if there is none."""
    pools = snapshot.pools_in_scope(Scope.CONTROL_PLANE)
    if not parameters.tcp_generation or not parameters.workflow_namespace or not pools:
        return None
    control_plane = pools[0]
    triggering_generation = int(parameters.tcp_generation)  # the control plane's, when this run was created
    if triggering_generation >= control_plane.generation:
        return None

    name = triggered_workflow_name(control_plane.name, control_plane.uid, control_plane.generation)
    try:
        newer_workflow = environment.cluster.get(WORKFLOW, parameters.workflow_namespace, name)
    except NotFound:
        return None
    if get_str(newer_workflow, "status", "phase") in FINISHED_PHASES:  # it may have been stopped, so this run proceeds
        return None
    return f"{name} ({control_plane} is at generation {control_plane.generation})"
