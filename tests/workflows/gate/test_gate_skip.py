"""Tests of `gate skip`, checked by what it leaves in the RolloutPermit."""

from collections.abc import Callable

import pytest
from click.testing import Result

from guards.simulator import faults
from tests.support.cli.enforced import CP, FIRST, Enforced
from tests.support.simulator import permit_edits

pytestmark = pytest.mark.thorough

OLD, RETRIED, OTHER = f"{FIRST}-8", f"{FIRST}-9", f"{FIRST}-7"
OPENED, SINCE, LATER = "2026-01-04T10:00:00Z", "2026-01-04T11:00:00Z", "2026-01-04T12:00:00Z"
PLAIN = {"pool": f"workers/{FIRST}", "cause": "permit", "openedAt": OPENED, "departedAt": SINCE, "goneAt": SINCE}
PENDING = [{"machine": OLD}, {"machine": RETRIED, "prepared": {"purge": "disk"}}]
RECORD = PLAIN | {"departed": RETRIED, "successor": f"{FIRST}-1", "availableAt": SINCE, "pending": PENDING}
RECORDS = {OLD: RECORD, OTHER: PLAIN}


@pytest.fixture(autouse=True)
def _two_open_replacements(lab: Enforced) -> None:
    permit_edits.patch(lab.person, replacements=RECORDS)


def skip(lab: Enforced, *argv: str) -> Result:
    return lab.cli("gate", "skip", "--replacement", OLD, *argv)


def stored(lab: Enforced) -> dict:
    return permit_edits.status(lab.person)["replacements"]


def while_asked(monkeypatch: pytest.MonkeyPatch, change: Callable[[], object]) -> list[str]:
    """Agree to every question after making this change. Return the list that collects the questions."""
    questions: list[str] = []
    monkeypatch.setattr(
        "workflows.gate.command.print_and_confirm", lambda text, **_: (questions.append(text), change())
    )
    return questions


def test_closing_names_what_it_discards_and_removes_only_that_record(lab: Enforced) -> None:
    done = skip(lab, "--since", SINCE, "--yes")
    assert (done.exit_code, stored(lab)) == (0, {OTHER: PLAIN})
    assert "Cluster default/homelab" in done.stdout
    assert f"discards the afterMachine hooks of {OLD}, {RETRIED} and any soak time" in done.stdout
    assert "capi-rollout submit" in done.stdout


def test_skipping_hooks_keeps_those_of_another_machine_and_restarts_the_soak_time(lab: Enforced) -> None:
    assert skip(lab, "--hooks-of", OLD, "--since", SINCE, "--yes").exit_code == 0
    left = PLAIN | {"departed": RETRIED, "successor": f"{FIRST}-1", "pending": PENDING[1:]}
    assert stored(lab) == {OLD: left, OTHER: PLAIN}


@pytest.mark.parametrize(
    ("flags", "code", "text"),
    [
        ((), 2, "rerun with --yes"),
        (("--dry-run",), 0, "(dry run)"),
        (("--yes", "--replacement", "gone"), 3, "no replacement named gone is open"),
        (("--yes", "--since", OPENED), 3, f"its latest removal began at {SINCE}"),
        (("--yes", "--hooks-of", OLD, "--since", OPENED), 3, f"its latest removal began at {SINCE}"),
        (("--yes", "--hooks-of", OTHER), 3, f"no pending afterMachine hooks of {OTHER}"),
        (("--yes", "--hooks-of", ""), 2, "--hooks-of is empty"),
        (("--yes", "--since", ""), 2, "--since is empty"),
    ],
)
def test_nothing_is_changed(lab: Enforced, flags: tuple[str, ...], code: int, text: str) -> None:
    done = skip(lab, *flags)
    assert (done.exit_code, stored(lab)) == (code, RECORDS)
    assert text in done.output


def test_answer_does_not_hold_for_a_removal_that_began_meanwhile(
    lab: Enforced, monkeypatch: pytest.MonkeyPatch
) -> None:
    retried = {OLD: RECORD | {"departedAt": LATER}}
    while_asked(monkeypatch, lambda: permit_edits.patch(lab.person, replacements=retried))
    assert (skip(lab).exit_code, stored(lab)) == (3, retried)


def test_what_a_run_writes_meanwhile_is_kept(lab: Enforced, monkeypatch: pytest.MonkeyPatch) -> None:
    changed = PLAIN | {"successor": f"{FIRST}-2"}
    questions = while_asked(
        monkeypatch, lambda: permit_edits.patch(lab.person, replacements=RECORDS | {OTHER: changed})
    )
    assert (skip(lab).exit_code, stored(lab), len(questions)) == (0, {OTHER: changed}, 1)


def test_operator_is_asked_again_if_the_risk_has_grown(lab: Enforced, monkeypatch: pytest.MonkeyPatch) -> None:
    def lose_quorum() -> None:
        for name in (f"{CP}-1", f"{CP}-2"):
            faults.cut_power(lab.person, name)
        lab.person.advance(120)

    questions = while_asked(monkeypatch, lose_quorum)
    assert skip(lab).exit_code == 0
    assert ["lost quorum" in each for each in questions] == [False, True]
