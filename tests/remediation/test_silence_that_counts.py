"""Only a machine that was asked and gave no sign of life is silent, and only while it is asked again and again."""

import errno
from dataclasses import replace
from datetime import datetime, timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from guards.core.evidence import Answer, NoAnswer, Round, Unanswered
from guards.core.ledger import Action, Ledger
from guards.core.look import Look
from guards.core.memory import Memory
from guards.core.model import Machine
from guards.core.remediation.advice import note_answers
from guards.core.remediation.ladder import Rung, rung
from guards.core.remediation.objections import Case, may_come_up, objections
from guards.talos.no_answer import silent
from tests.core.builders import NOON, after, down, machine, parameters, snapshot

STUCK = down("w-1", addresses=("10.0.0.1",), kubelet_silent=True)
OTHERS = (machine("w-2"), machine("w-3"))
SILENT = Unanswered(NoAnswer.UNREACHABLE, "10.0.0.1: no answer")
UNSEEN = {
    "no-address": (replace(STUCK, addresses=()), Unanswered(NoAnswer.NOT_ASKED, "no address")),
    "no-credential": (STUCK, Unanswered(NoAnswer.NOT_ASKED, "no credential")),
    "no-row": (STUCK, None),
}


def rounds(at: datetime, told: Answer | Unanswered | None) -> Round:
    found = {one.uid: answer(one.node) for one in OTHERS}
    return Round(at, {**found, **({STUCK.uid: told} if told else {})}, {})


def answer(hostname: str) -> Answer:
    booted = int((NOON - timedelta(hours=4)).timestamp())
    return Answer("10.0.0.2", hostname, "v1.12.4", booted, timedelta(hours=4), "running")


@pytest.mark.parametrize("case", UNSEEN)
def test_no_rung_and_no_act_for_who_was_not_asked(case: str) -> None:
    seen, told = UNSEEN[case]
    wanted = parameters(maxRemediations="3", nodeName="management-1")
    memory = Memory(started_at=after(-7200), down_since={STUCK.uid: after(-7000)})
    for second in range(-7000, 1, 100):
        memory = note_answers(memory, rounds(after(second), told), (seen, *OTHERS), after(second))
    look = snapshot(seen, *OTHERS)
    found = rung(seen, Look(look, memory, wanted), Ledger(), rounds(NOON, told))
    assert not (isinstance(found, Rung) and found.action is Action.DELETE)
    for action in Action:
        against = objections(Case(seen, Rung(action, ""), Look(look, memory, wanted), Ledger(), rounds(NOON, told)))
        assert list(against), action


OUR_OWN = ("EINVAL", "EAFNOSUPPORT", "EADDRNOTAVAIL", "ENETUNREACH", "EMFILE", "ENFILE", "ENOBUFS", "EPERM")


@pytest.mark.parametrize("name", OUR_OWN)
def test_a_question_that_never_left_us_is_no_silence_of_the_machine(name: str) -> None:
    """No route of that family in our pod, a link-local address (fe80::1), no file descriptor left: it was not asked."""
    number = getattr(errno, name)
    connection: Any = SimpleNamespace(address="fe80::1", doing="connect", lost=None)
    assert silent(OSError(number, "x"), connection).why is not NoAnswer.UNREACHABLE


SPANS = {"reached-in-between": answer("node-w-1"), "not-asked-in-between": Unanswered(NoAnswer.NOT_ASKED, "no address")}


@pytest.mark.parametrize("between", [*SPANS.values(), None], ids=[*SPANS, "no-row-in-between"])
def test_silence_begins_anew_after_any_round_without_silence(between: Answer | Unanswered | None) -> None:
    memory = Memory(started_at=after(-7200))
    for second, told in ((-120, SILENT), (-90, SILENT), (-60, between), (-30, SILENT), (0, SILENT)):
        memory = note_answers(memory, rounds(after(second), told), (STUCK, *OTHERS), after(second))
    assert memory.silent_since.get(STUCK.uid) == after(-30)


def test_silence_begins_anew_after_a_long_time_without_rounds() -> None:
    """Asked in vain twice, 40 minutes apart: nobody knows what it would have said in between."""
    memory = Memory(started_at=after(-7200))
    for second in (-2400, 0):
        memory = note_answers(memory, rounds(after(second), SILENT), (STUCK, *OTHERS), after(second))
    found = rung(STUCK, Look(snapshot(STUCK, *OTHERS), memory, parameters()), Ledger(), rounds(NOON, SILENT))
    assert not (isinstance(found, Rung) and found.action is Action.DELETE), found


@pytest.mark.parametrize(("answering", "counts"), [(2, False), (3, True)])
def test_it_counts_while_most_of_the_others_answer(answering: int, counts: bool) -> None:
    others = [replace(OTHERS[0], uid=f"other-{number}") for number in range(5)]
    heard = rounds(NOON, SILENT).machines[OTHERS[0].uid]
    answers = {one.uid: heard if number < answering else SILENT for number, one in enumerate(others)}
    memory = note_answers(Memory(started_at=NOON), Round(NOON, {STUCK.uid: SILENT, **answers}, {}), (STUCK,), NOON)
    assert (STUCK.uid in memory.silent_since) is counts


def test_a_machine_whose_kubelet_still_reports_is_not_silent() -> None:
    """Only our way to its Talos API is broken: it may serve its storage."""
    alive = replace(STUCK, kubelet_silent=False)
    memory = Memory(started_at=after(-7200))
    for second in range(-3600, 1, 30):
        memory = note_answers(memory, rounds(after(second), SILENT), (alive, *OTHERS), after(second))
    assert not memory.silent_since
    look = Look(snapshot(alive, *OTHERS), memory, parameters())
    found = rung(alive, look, Ledger(), rounds(NOON, SILENT))
    assert isinstance(found, Rung)
    assert found.action is Action.REBOOT
    against = objections(Case(alive, found, look, Ledger(), rounds(NOON, SILENT)))
    assert any("its kubelet still reports" in finding.text for finding in against if finding.rule == "R-silence")


@pytest.mark.parametrize("others", [OTHERS, ()], ids=["all-are-silent", "nobody-else-was-asked"])
def test_silence_of_everybody_is_our_own(others: tuple[Machine, ...]) -> None:
    """Our network was down for an hour. It is back, and one round later than the others the stuck machine would be."""
    memory = Memory(started_at=after(-7200))
    for second in range(-3600, 0, 30):
        nobody = Round(after(second), {one.uid: SILENT for one in (STUCK, *others)}, {})
        memory = note_answers(memory, nobody, (STUCK,), after(second))
    memory = note_answers(memory, rounds(NOON, SILENT), (STUCK,), NOON)
    found = rung(STUCK, Look(snapshot(STUCK, *OTHERS), memory, parameters()), Ledger(), rounds(NOON, SILENT))
    assert isinstance(found, Rung)
    assert found.action is Action.REBOOT


@pytest.mark.parametrize(("silent_for", "forbidden"), [(None, True), (0, True), (1799, True), (1800, False)])
def test_after_a_reboot_too_a_delete_needs_an_answer_or_the_whole_silence(
    silent_for: int | None, forbidden: bool
) -> None:
    """Somebody upgrades it, which forbids the delete while it can say so. Then it restarts, and cannot."""
    memory = Memory(started_at=after(-7200), silent_since={} if silent_for is None else {STUCK.uid: after(-silent_for)})
    look = Look(snapshot(STUCK, *OTHERS), memory, parameters(stuckAfter="30m", scope="workers"))
    against = objections(Case(STUCK, Rung(Action.DELETE, "rebooted in vain"), look, Ledger(), rounds(NOON, SILENT)))
    assert ("R-silence" in {finding.rule for finding in against}) is forbidden


@pytest.mark.parametrize("stage", ["installing", "running"])
def test_who_answers_tells_itself_whether_it_may_still_come_up(stage: str) -> None:
    look = Look(snapshot(STUCK, *OTHERS), Memory(started_at=NOON), parameters())
    answers = rounds(NOON, replace(answer(STUCK.node), stage=stage))
    assert may_come_up(Case(STUCK, Rung(Action.REBOOT, ""), look, Ledger(), answers)) is (stage == "installing")
