"""The limits of one message, and how the last one of a run is tried again."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from guards import notify
from guards.core.rollout.news import last_message
from guards.core.verdict import Decision, Result
from guards.exits import Exit
from guards.parameters import Notify
from tests.core.builders import NOON, after
from tests.core.test_news import ASKED
from tests.kube.served import StandingClock

END = Result(Exit.REFUSED, "two are down")


def test_it_is_bounded_and_a_redirection_is_no_arrival(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    transport = Mock(**{"return_value.send.return_value.status": 300})
    monkeypatch.setattr(notify, "Transport", transport)
    monkeypatch.setattr(notify, "LONGEST", 3)
    (tmp_path / "url").write_text("http://127.0.0.1/hook")
    assert (
        notify.Receiver(Notify.WEBHOOK, "argo/x", tmp_path).send(last_message(ASKED, END, NOON))
        == "webhook answered 300"
    )
    limits = transport.call_args.args[1]
    assert (limits.connect, limits.read, limits.body) == (3, 3, 1024 * 1024)


def test_the_last_one_is_marked_as_a_repetition_and_tried_for_a_minute() -> None:
    clock, receiver = StandingClock(NOON), Mock(**{"send.return_value": "it is away"})
    assert notify.tell_end(clock, receiver, ASKED, END, None) == "; nobody was told: it is away"
    assert [call.args[0].repeat for call in receiver.send.call_args_list] == [False, *[True] * 6]
    assert clock.now() == after(60)


def test_one_that_arrives_adds_nothing_to_the_last_word() -> None:
    assert notify.tell_end(StandingClock(NOON), Mock(**{"send.return_value": None}), ASKED, END, None) == ""


def test_nor_does_a_run_that_found_nothing_to_do() -> None:
    nothing = Result(Exit.DONE, "converged", Decision.CONVERGED)
    assert notify.tell_end(StandingClock(NOON), Mock(), ASKED, nothing, None) == ""
