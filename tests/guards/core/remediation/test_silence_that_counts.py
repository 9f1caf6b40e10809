"""A machine counts as unreachable only while it is queried repeatedly and gives no response."""

import errno
from dataclasses import replace
from datetime import datetime, timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from guards.core.evidence import FailedQuery, NoAnswerReason, TalosAnswer, TalosAnswers
from guards.core.lease_state import Action, LeaseState
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.remediation.ladder import EscalationStep, choose_escalation_step
from guards.core.remediation.objections import RemediationCase, find_action_objections, may_still_be_booting
from guards.core.remediation.silence import record_unreachable_machines
from guards.core.run_state import RunState
from guards.talos.no_answer import classify_failure
from tests.support.core.builders import NOON, after, down, machine, make_run_state, parameters, snapshot

STUCK = down("w-1", addresses=("10.0.0.1",), is_kubelet_unresponsive=True)
OTHERS = (machine("w-2"), machine("w-3"))
SILENT = FailedQuery(NoAnswerReason.UNREACHABLE, "10.0.0.1: no answer")
UNSEEN = {
    "no-address": (replace(STUCK, addresses=()), FailedQuery(NoAnswerReason.NOT_ASKED, "no address")),
    "no-credential": (STUCK, FailedQuery(NoAnswerReason.NOT_ASKED, "no credential")),
    "no-row": (STUCK, None),
}


def rounds(at: datetime, told: TalosAnswer | FailedQuery | None) -> TalosAnswers:
    found = {one.uid: answer(one.node_name) for one in OTHERS}
    return TalosAnswers(at, {**found, **({STUCK.uid: told} if told else {})}, {})


def answer(hostname: str) -> TalosAnswer:
    booted = int((NOON - timedelta(hours=4)).timestamp())
    return TalosAnswer("10.0.0.2", hostname, "v1.12.4", booted, timedelta(hours=4), "running")


@pytest.mark.parametrize("case", UNSEEN)
def test_machine_that_was_not_queried_is_not_remediated(case: str) -> None:
    seen, told = UNSEEN[case]
    wanted = parameters(maxRemediations="3", nodeName="management-1")
    run_state = make_run_state(started_at=after(-7200), down_since={STUCK.uid: after(-7000)})
    for second in range(-7000, 1, 100):
        run_state = record_unreachable_machines(run_state, rounds(after(second), told), (seen, *OTHERS), after(second))
    poll = snapshot(seen, *OTHERS)
    found = choose_escalation_step(seen, Poll(poll, run_state, wanted), LeaseState(), rounds(NOON, told))
    assert not (isinstance(found, EscalationStep) and found.action is Action.DELETE)
    for action in Action:
        against = find_action_objections(
            RemediationCase(
                seen, EscalationStep(action, ""), Poll(poll, run_state, wanted), LeaseState(), rounds(NOON, told)
            )
        )
        assert list(against), action


OUR_OWN = ("EINVAL", "EAFNOSUPPORT", "EADDRNOTAVAIL", "ENETUNREACH", "EMFILE", "ENFILE", "ENOBUFS", "EPERM")


@pytest.mark.parametrize("name", OUR_OWN)
def test_local_socket_error_does_not_count_as_machine_unreachable(name: str) -> None:
    """Check that a socket error in the pod does not count as an unreachable machine.

    The query never left: no route for the address family, a link-local address, or no free file descriptor.
    """
    number = getattr(errno, name)
    connection: Any = SimpleNamespace(address="fe80::1", operation="connect", disconnect_error=None)
    assert classify_failure(OSError(number, "x"), connection).reason is not NoAnswerReason.UNREACHABLE


SPANS = {
    "reached-in-between": answer("node-w-1"),
    "not-asked-in-between": FailedQuery(NoAnswerReason.NOT_ASKED, "no address"),
}


@pytest.mark.parametrize("between", [*SPANS.values(), None], ids=[*SPANS, "no-row-in-between"])
def test_machines_unreachable_timer_restarts_after_a_poll_that_does_not_find_it_unreachable(
    between: TalosAnswer | FailedQuery | None,
) -> None:
    run_state = RunState(started_at=after(-7200))
    for second, told in ((-120, SILENT), (-90, SILENT), (-60, between), (-30, SILENT), (0, SILENT)):
        run_state = record_unreachable_machines(run_state, rounds(after(second), told), (STUCK, *OTHERS), after(second))
    assert run_state.failures.talos_unreachable_since.get(STUCK.uid) == after(-30)


def test_unreachable_timer_restarts_after_long_gap_between_queries() -> None:
    """Check that the unreachable timer restarts when two failed queries are 40 minutes apart, since they prove nothing
    about the time in between.
    """
    run_state = RunState(started_at=after(-7200))
    for second in (-2400, 0):
        run_state = record_unreachable_machines(
            run_state, rounds(after(second), SILENT), (STUCK, *OTHERS), after(second)
        )
    found = choose_escalation_step(
        STUCK, Poll(snapshot(STUCK, *OTHERS), run_state, parameters()), LeaseState(), rounds(NOON, SILENT)
    )
    assert not (isinstance(found, EscalationStep) and found.action is Action.DELETE), found


@pytest.mark.parametrize(("answering", "counts"), [(2, False), (3, True)])
def test_silent_machine_counts_as_unreachable_only_if_most_other_machines_answer(answering: int, counts: bool) -> None:
    others = [replace(OTHERS[0], uid=f"other-{number}") for number in range(5)]
    heard = rounds(NOON, SILENT).machines[OTHERS[0].uid]
    answers = {one.uid: heard if number < answering else SILENT for number, one in enumerate(others)}
    run_state = record_unreachable_machines(
        RunState(started_at=NOON), TalosAnswers(NOON, {STUCK.uid: SILENT, **answers}, {}), (STUCK,), NOON
    )
    assert (STUCK.uid in run_state.failures.talos_unreachable_since) is counts


def test_machine_whose_kubelet_still_reports_does_not_count_as_unreachable() -> None:
    """Check that a machine whose kubelet still reports does not count as unreachable.

    Only the path to its Talos API is broken, and it may still serve its storage.
    """
    alive = replace(STUCK, is_kubelet_unresponsive=False)
    run_state = RunState(started_at=after(-7200))
    for second in range(-3600, 1, 30):
        run_state = record_unreachable_machines(
            run_state, rounds(after(second), SILENT), (alive, *OTHERS), after(second)
        )
    assert not run_state.failures.talos_unreachable_since
    poll = Poll(snapshot(alive, *OTHERS), run_state, parameters())
    found = choose_escalation_step(alive, poll, LeaseState(), rounds(NOON, SILENT))
    assert isinstance(found, EscalationStep)
    assert found.action is Action.REBOOT
    against = find_action_objections(RemediationCase(alive, found, poll, LeaseState(), rounds(NOON, SILENT)))
    assert any("its kubelet still reports" in finding.text for finding in against if finding.rule == "R-silence")


@pytest.mark.parametrize("others", [OTHERS, ()], ids=["all-are-silent", "nobody-else-was-asked"])
def test_time_in_which_all_machines_were_unreachable_does_not_count_against_the_stuck_machine(
    others: tuple[Machine, ...],
) -> None:
    """Check that an hour in which no machine answered does not count as the stuck machine being unreachable.

    The pod's own network was down, and that machine may just be one query behind the others.
    """
    run_state = RunState(started_at=after(-7200))
    for second in range(-3600, 0, 30):
        nobody = TalosAnswers(after(second), {one.uid: SILENT for one in (STUCK, *others)}, {})
        run_state = record_unreachable_machines(run_state, nobody, (STUCK,), after(second))
    run_state = record_unreachable_machines(run_state, rounds(NOON, SILENT), (STUCK,), NOON)
    found = choose_escalation_step(
        STUCK, Poll(snapshot(STUCK, *OTHERS), run_state, parameters()), LeaseState(), rounds(NOON, SILENT)
    )
    assert isinstance(found, EscalationStep)
    assert found.action is Action.REBOOT


@pytest.mark.parametrize(("silent_for", "forbidden"), [(None, True), (0, True), (1799, True), (1800, False)])
def test_rebooted_machine_that_does_not_answer_is_deleted_only_after_30_minutes_of_silence(
    silent_for: int | None, forbidden: bool
) -> None:
    """Check that a briefly unreachable machine is not deleted.

    A manual upgrade blocks the delete while Talos reports it, but Talos cannot report it during the restart.
    """
    run_state = make_run_state(
        started_at=after(-7200), talos_unreachable_since={} if silent_for is None else {STUCK.uid: after(-silent_for)}
    )
    poll = Poll(snapshot(STUCK, *OTHERS), run_state, parameters(stuckAfter="30m", scope="workers"))
    against = find_action_objections(
        RemediationCase(
            STUCK, EscalationStep(Action.DELETE, "rebooted in vain"), poll, LeaseState(), rounds(NOON, SILENT)
        )
    )
    assert ("R-silence" in {finding.rule for finding in against}) is forbidden


@pytest.mark.parametrize("stage", ["installing", "running"])
def test_machine_counts_as_still_starting_while_talos_reports_that_it_is_installing(stage: str) -> None:
    poll = Poll(snapshot(STUCK, *OTHERS), RunState(started_at=NOON), parameters())
    answers = rounds(NOON, replace(answer(STUCK.node_name), stage=stage))
    assert may_still_be_booting(
        RemediationCase(STUCK, EscalationStep(Action.REBOOT, ""), poll, LeaseState(), answers)
    ) is (stage == "installing")
