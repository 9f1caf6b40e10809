"""The `preflight` step, which decides whether a run may begin.

Its decision is an output parameter, on which the later steps depend. `preflight` of `guards.core.rollout` decides, and
this module supplies what that needs: the cluster's state, the last run's result, and any newer run.
"""

from dataclasses import replace
from datetime import timedelta
from functools import partial

from guards.core.explain.certificates import expiry_note
from guards.core.explain.no_effect import unknown_pools, unused_waivers
from guards.core.gate.conditions.heartbeats import heartbeats_to_succeed
from guards.core.lease_state import LeaseState
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.rollout.advance import advance
from guards.core.rollout.decide import cannot_judge
from guards.core.rollout.preflight import preflight, without_gate
from guards.core.rollout.rules.preflight_waits import refused_too_soon
from guards.core.run_state import RunState
from guards.core.verdict import Decision, Finding, Result
from guards.drill.calls import trial_call
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.errors import NotFound
from guards.kube.fields import text
from guards.kube.lease.holder import FINISHED
from guards.parameters import Parameters, Scope
from guards.runner.gatekeeper import why_not_live
from guards.runner.requests import admit
from guards.shared.hooks import CALL
from guards.shared.naming import triggered_workflow
from guards.shared.semaphore import ENFORCED
from guards.steps.environment import Environment
from guards.steps.startup import first_poll, has_lease, introduce, new_poller, peek_lease, workflow_state

POLL_AGAIN = timedelta(seconds=10)
"""The interval between polls while preflight waits."""
GATE_TRIES = 8
"""The number of attempts, 5 s apart, to confirm that the admission gate is enforcing.

After the RolloutPermit CRD is installed, the API server can take 30 s before the admission policy can use it.
"""


def run_preflight(environment: Environment, parameters: Parameters) -> Result:
    """Decide whether the run may begin. Poll again for as long as the answer may still change by itself."""
    mode = "enforce mode" if parameters.enforce else "watch mode"
    introduce(environment, parameters, f"{mode}, preflight check")
    environment.journal.count({ENFORCED: int(parameters.enforce)})

    poller = new_poller(environment, parameters)
    snapshot = first_poll(environment, parameters, poller)
    uses_lease = has_lease(environment, parameters, poller, ["get"])
    workflow = workflow_state(environment, parameters, poller)
    poll = advance(RunState(started_at=snapshot.taken_at, workflow=workflow), snapshot, parameters)
    needs_admission = uses_lease and bool(parameters.workflow_uid)

    while True:
        lease_state, holder = peek_lease(environment, parameters, poller) if uses_lease else (LeaseState(), None)
        # If another run holds the Lease, this run cannot start, and must not overwrite that run's recorded request.
        if needs_admission and not holder:
            needs_admission = False
            if declined := poller.reachable(partial(admit, environment.cluster, poll, lease_state.outcome)):
                return declined

        newer_run = poller.reachable(partial(_describe_newer_run, environment, parameters, poll.snapshot))
        result = preflight(poll, lease_state, newer_run, holder)
        awaited = _reason_to_poll_again(poll, lease_state, result)
        if not awaited:
            return _finish(environment, poll, result)

        if cause := cannot_judge(poll):
            return replace(Result.failed(Exit.TIMED_OUT, cause), decision=Decision.REFUSED)
        environment.journal.say(poll.now, str(awaited))
        poller.wait(POLL_AGAIN)
        poll = advance(poll.run_state, poller.poll(), parameters)


def _reason_to_poll_again(poll: Poll, lease_state: LeaseState, result: Result) -> Finding | None:
    """Return what preflight must wait for before `result` is final, or None if it is final now."""
    if result.decision is Decision.CONVERGED:
        waits = heartbeats_to_succeed(poll)
        return Finding(rule="", text=waits[0].reason) if waits else None
    if result.exit is Exit.REFUSED:
        return refused_too_soon(poll, lease_state)
    return None


def _finish(environment: Environment, poll: Poll, result: Result) -> Result:
    """Write the step's output, and return its final result."""
    if result.decision is not Decision.ROLL:  # no later step will give these warnings
        for finding in (*unknown_pools(poll), *unused_waivers(poll)):
            environment.journal.say(poll.now, str(finding))
        result = result.noting(expiry_note(poll))

    call = trial_call(poll.snapshot, poll.parameters, drill=False) if poll.parameters.enforce else ""
    # Write the output even if there is no hook to try. Argo would otherwise use its default, which fails the trials.
    environment.journal.outputs({CALL: call})
    return _with_live_gate(environment, poll, result)


def _with_live_gate(environment: Environment, poll: Poll, result: Result) -> Result:
    """Test the admission gate in enforce mode. Return a failure if it is not in effect, or else `result`.

    The test runs even if preflight has already refused the rollout, because a refusal alone does not stop Cluster API
    from removing machines. Without a working gate, the operator must be told to pause the rollout.
    """
    if not poll.parameters.enforce or result.decision not in (Decision.ROLL, Decision.REFUSED):
        return result
    problem = why_not_live(environment.cluster, environment.clock, poll.parameters, tries=GATE_TRIES)
    return without_gate(poll, problem) if problem else result


def _describe_newer_run(environment: Environment, parameters: Parameters, snapshot: Snapshot) -> str | None:
    """Describe the unfinished Workflow that a later control-plane change has triggered. None if there is none."""
    pools = snapshot.pools_of(Scope.CONTROL_PLANE)
    if not parameters.tcp_generation or not parameters.workflow_namespace or not pools:
        return None
    control_plane = pools[0]
    if int(parameters.tcp_generation) >= control_plane.generation:
        return None

    name = triggered_workflow(control_plane.name, control_plane.uid, control_plane.generation)
    try:
        newer = environment.cluster.get(WORKFLOW, parameters.workflow_namespace, name)
    except NotFound:
        return None
    if text(newer, "status", "phase") in FINISHED:  # it may have been stopped, so this run proceeds
        return None
    return f"{name} ({control_plane} is at generation {control_plane.generation})"
