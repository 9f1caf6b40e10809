"""The `preflight` step, which decides whether a run may begin."""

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
from guards.core.rollout.preflight import preflight, refused_too_soon, without_gate
from guards.core.run_state import RunState
from guards.core.verdict import Decision, Finding, Result
from guards.drill.calls import trial_call
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.errors import NotFound
from guards.kube.fields import text
from guards.kube.lease.lock import FINISHED
from guards.parameters import Parameters, Scope
from guards.runner.gatekeeper import why_not_live
from guards.runner.requests import admit
from guards.shared.hooks import CALL
from guards.shared.naming import triggered_workflow
from guards.shared.semaphore import ENFORCED
from guards.steps.environment import Environment
from guards.steps.startup import first_poll, has_lease, introduce, new_poller, peek_lease, workflow_state

POLL_AGAIN = timedelta(seconds=10)
GATE_TRIES = 8
"""The number of attempts, 5 s apart, to confirm that the admission gate is enforcing.

After the RolloutPermit CRD is installed, the API server can take 30 s before the admission policy can use it.
"""


def run_preflight(environment: Environment, parameters: Parameters) -> Result:
    mode = "enforce mode" if parameters.enforce else "watch mode"
    introduce(environment, parameters, f"{mode}, preflight check")
    environment.journal.count({ENFORCED: int(parameters.enforce)})
    poller = new_poller(environment, parameters)
    snapshot = first_poll(environment, parameters, poller)
    leased = has_lease(environment, parameters, poller, ["get"])
    state = workflow_state(environment, parameters, poller)
    poll = advance(RunState(started_at=snapshot.taken_at, workflow=state), snapshot, parameters)
    needs_admission = leased and bool(parameters.workflow_uid)
    while True:
        lease_state, holder = peek_lease(environment, parameters, poller) if leased else (LeaseState(), None)
        if needs_admission and not holder:  # a holder keeps this run from starting, and its own request must stay
            needs_admission = False
            if unasked := poller.reachable(partial(admit, environment.cluster, poll, lease_state.outcome)):
                return unasked
        newer = poller.reachable(partial(_newer_run, environment, parameters, poll.snapshot))
        result = preflight(poll, lease_state, newer, holder)
        awaited = refused_too_soon(poll, lease_state) if result.exit is Exit.REFUSED else None
        if result.decision is Decision.CONVERGED:
            awaited = next((Finding("", each.reason) for each in heartbeats_to_succeed(poll)), None)
        if not awaited:
            if result.decision is not Decision.ROLL:  # otherwise the next step logs them
                for finding in (*unknown_pools(poll), *unused_waivers(poll)):
                    environment.journal.say(poll.now, str(finding))
            call = trial_call(poll.snapshot, parameters, drill=False) if parameters.enforce else ""
            environment.journal.outputs({CALL: call})  # also if empty: the output's default fails the trials
            if result.decision is not Decision.ROLL:  # no later step could give the date
                result = result.noting(expiry_note(poll))
            return _with_live_gate(environment, poll, result)
        if why := cannot_judge(poll):
            return replace(Result.failed(Exit.TIMED_OUT, why), decision=Decision.REFUSED)
        environment.journal.say(poll.now, str(awaited))
        poller.wait(POLL_AGAIN)
        poll = advance(poll.run_state, poller.poll(), parameters)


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
