"""What a single poll of the Remediator does to the verdict, the run state and the Lease."""

from dataclasses import replace

import pytest

from guards.core.checkpoint import with_values
from guards.core.lease_state import Action, ActionState, LeaseState
from guards.core.verdict import Finding, Verdict
from guards.exits import Exit
from guards.output.journal import Journal
from guards.parameters import Scope
from guards.runner.remediator import Remediator
from guards.runner.session import LeaseSession
from guards.talos.ports import BadCredential
from tests.support.core.builders import after, snapshot
from tests.support.remediation.bench import Bench
from tests.support.remediation.stuck_worlds import stuck

WAITING = Verdict(None, "waiting", findings=(Finding("hold", "the Cluster is held"),))


def remediator_of(bench: Bench, lease_state: LeaseState) -> Remediator:
    world = bench.simulation
    journal = Journal(bench.said)
    session = LeaseSession(world, world, journal, bench.settings(), Scope.WORKERS)
    session.begin(snapshot(at=world.now()))
    assert session.store(lease_state)
    return Remediator(world, world, journal, bench.talos, session, snapshot)


def remediator_without_credential() -> Remediator:
    bench = Bench()
    bench.talos.credential_error = BadCredential("not PEM")
    return remediator_of(bench, LeaseState())


def test_unusable_credential_is_reported_while_the_step_waits() -> None:
    poll = stuck(Scope.WORKERS, Action.REBOOT).poll()
    _, verdict = remediator_without_credential().after_poll(poll, WAITING)
    assert verdict.exit is None
    assert [finding.rule for finding in verdict.findings] == ["hold", "credential"]


def test_one_poll_without_a_credential_ends_a_machines_silence() -> None:
    case = stuck(Scope.WORKERS, Action.REBOOT)
    run_state = with_values(case.run_state, talos_unreachable_since={case.target.uid: after(-60)})
    poll, _ = remediator_without_credential().after_poll(case.poll(run_state), WAITING)
    assert poll.run_state.failures.talos_unreachable_since == {}


def test_delete_is_confirmed_although_no_machine_is_down_any_more() -> None:
    case = stuck(Scope.WORKERS, Action.DELETE)
    (reboot,) = case.lease_state.remediations
    delete = replace(reboot, action=Action.DELETE, state=ActionState.SENT)
    remediator = remediator_of(Bench(), LeaseState(remediations=(delete,)))
    remediator.after_poll(replace(case, snapshot=snapshot(*case.others)).poll(), WAITING)
    assert remediator.session.lock.lease_state.remediations == (replace(delete, state=ActionState.PROVEN),)


@pytest.mark.thorough
def test_failure_names_the_scope_when_no_action_is_left() -> None:
    case = stuck(Scope.WORKERS, Action.DELETE, remediate="reboot")
    _, verdict = remediator_of(Bench(), case.lease_state).after_poll(case.poll(), WAITING)
    assert verdict.exit is Exit.REFUSED
    assert [(cause.rule, cause.subject) for cause in verdict.causes] == [("R-ladder", "workers")]
