"""What the members' answers prove before a control-plane machine goes, and after a person has deleted it."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.evidence import EtcdView, FailedQuery, NoAnswerReason
from guards.core.gate.machines.etcd_evidence import is_listed, member_id_of, objections_of_members
from guards.core.gate.replacements.etcd_members import awaits_member_removal, with_etcd_member
from guards.core.invariants.check import find_permit_violations
from guards.core.model import Machine, Snapshot
from guards.core.permits import MACHINE, Permit
from guards.core.poll import Poll
from guards.core.replacements import Cause, Replacement
from guards.core.request_record import fingerprint
from guards.core.run_state import RunState
from guards.shared.naming import health_check_run_name
from guards.simulator import faults
from guards.simulator.controllers.health_checks import add_health_check
from guards.steps import Environment
from guards.steps.startup import new_poller
from tests.support.rollouts.harness import Cluster, Run

SILENCE = FailedQuery(NoAnswerReason.UNREACHABLE, "timeout")


@pytest.fixture(scope="module")
def poll() -> Poll:
    """A poll of `--replace cp-2`, at which all three members have answered."""
    cluster = Cluster()
    parameters = Run(cluster, replaceMachine="cp-2").parameters
    poller = new_poller(Environment(cluster, cluster, etcd=cluster.talos), parameters)
    snapshot = poller.poll(full_read=True)
    return Poll(snapshot, RunState(started_at=snapshot.taken_at), parameters)


def machine(poll: Poll, name: str) -> Machine:
    return next(each for each in poll.snapshot.machines if each.name == name)


def view(poll: Poll, name: str) -> EtcdView:
    return poll.snapshot.etcd_answers.etcd[machine(poll, name).uid]


def answering(poll: Poll, views: dict[str, EtcdView | FailedQuery], age: float = 0) -> Poll:
    answers = poll.snapshot.etcd_answers
    etcd = dict(answers.etcd) | {machine(poll, name).uid: answer for name, answer in views.items()}
    answers = replace(answers, etcd=etcd, begun_at=poll.now - timedelta(seconds=age))
    return replace(poll, snapshot=replace(poll.snapshot, etcd_answers=answers))


def record_of_gone(poll: Poll, name: str, member_id: str = "") -> Replacement:
    times = {"opened_at": poll.now, "removal_started_at": poll.now, "gone_at": poll.now}
    return Replacement(
        name=name,
        removed_machine_name=name,
        pool_key="control-plane",
        cause=Cause.PERMIT,
        etcd_member_id=member_id,
        **times,
    )


@pytest.mark.parametrize(("age", "is_proof"), [(90, True), (91, False)])
def test_old_answers_prove_nothing(poll, age, is_proof):
    assert any(objections_of_members(answering(poll, {}, age), machine(poll, "cp-2"))) is not is_proof


def test_member_of_a_silent_machine_is_the_one_that_no_other_claims(poll):
    silent = answering(poll, {"cp-2": SILENCE})
    assert member_id_of(silent, machine(poll, "cp-2")) == f"{view(poll, 'cp-2').member_id:016x}"
    assert member_id_of(answering(silent, {"cp-3": SILENCE}), machine(poll, "cp-2")) == ""


def test_only_a_majority_with_a_leader_shows_that_a_member_is_gone(poll):
    two = answering(poll, {"cp-2": SILENCE})
    assert is_listed(two, "00000000000000aa") is False
    assert is_listed(answering(two, {"cp-3": SILENCE}), "00000000000000aa") is None
    assert is_listed(answering(two, {"cp-3": replace(view(poll, "cp-3"), leader_id=0)}), "00000000000000aa") is None


def test_stored_member_is_awaited_even_if_it_answers_at_a_present_machine(poll):
    """A host that was not wiped runs its old installation, at the address of the successor."""
    record = record_of_gone(poll, "cp-0", f"{view(poll, 'cp-3').member_id:016x}")
    assert awaits_member_removal(poll, with_etcd_member(poll, record))


def test_without_a_stored_id_every_listed_member_must_answer(poll):
    record = record_of_gone(poll, "cp-2")
    assert not awaits_member_removal(poll, record)
    assert awaits_member_removal(answering(poll, {"cp-3": SILENCE}), record)
    assert awaits_member_removal(answering(poll, {}, age=91), record)


@pytest.mark.parametrize("is_healthy", [True, False])
def test_run_that_does_not_ask_etcd_needs_the_providers_word(poll, is_healthy):
    pools = tuple(replace(pool, etcd_healthy=is_healthy) for pool in poll.snapshot.pools)
    unasked = replace(poll, snapshot=replace(poll.snapshot, etcd_answers=None, pools=pools))
    assert awaits_member_removal(unasked, record_of_gone(poll, "cp-2")) is not is_healthy
    assert awaits_member_removal(unasked, record_of_gone(poll, "cp-0", "00000000000000aa")) is not is_healthy
    assert not awaits_member_removal(unasked, record_of_gone(poll, "cp-0"))


def test_second_check_rejects_a_go_ahead_without_an_answering_majority(poll):
    def violations(checked: Poll) -> list[str]:
        go_ahead = Permit(MACHINE, "cp-2", machine(poll, "cp-2").uid, go_ahead_of="run-1")
        gate = replace(poll.snapshot.gate, permits=(go_ahead,))
        return [each.invariant for each in find_permit_violations(checked.snapshot, poll.parameters, gate, go_ahead)]

    third = view(poll, "cp-3")
    four_members = (*third.members, replace(third.members[0], id=1))
    assert "quorum" not in violations(poll)
    for change in ({"leader_id": 0}, {"is_learner": True}, {"members": four_members}):
        assert "quorum" in violations(answering(poll, {"cp-3": replace(third, **change)}))
    assert "quorum" in violations(answering(poll, {"cp-3": SILENCE}))


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("outdated", "fault", "needs_answers"),
    [
        pytest.param((), faults.cut_power, True, id="a health check takes a dead member"),
        pytest.param((), faults.not_ready, True, id="a health check takes a member whose etcd runs"),
        pytest.param(("cp",), faults.cut_power, True, id="a rollout takes a dead member"),
        pytest.param(("cp",), faults.not_ready, False, id="a rollout has the provider's word"),
    ],
)
def test_second_check_rejects_a_permit_for_a_marked_member_without_the_answers(outdated, fault, needs_answers):
    cluster = Cluster(*outdated, provider_line="0.6")
    add_health_check(cluster, "cp", {"cluster.x-k8s.io/control-plane": ""}, 120)
    fault(cluster, "cp-2")
    cluster.advance(600)
    parameters = Run(cluster).parameters
    snapshot = new_poller(Environment(cluster, cluster, etcd=cluster.talos), parameters).poll(full_read=True)
    answered = Poll(snapshot, RunState(started_at=snapshot.taken_at), parameters)

    def violations(checked: Snapshot) -> list[str]:
        permit = Permit(MACHINE, "cp-2", cluster.machine("cp-2").uid)
        gate = replace(checked.gate, permits=(permit,))
        return [each.invariant for each in find_permit_violations(checked, parameters, gate, permit)]

    assert violations(snapshot) == []
    for unproven in (replace(snapshot, etcd_answers=None), answering(answered, {"cp-3": SILENCE}).snapshot):
        assert violations(unproven) == (["quorum"] if needs_answers else [])

    parameters = Run(cluster, repair="true", workflowName=health_check_run_name("homelab", fingerprint())).parameters
    assert violations(snapshot) == (["target"] if outdated else [])
