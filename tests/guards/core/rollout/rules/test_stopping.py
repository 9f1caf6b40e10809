"""When a run that is to stop after the current machine ends."""

import pytest

from guards.core.gate import commands
from guards.core.rollout.rules.stopping import completed_stop_finding
from guards.core.run_state import Preparation
from guards.core.undone import CONTINUE_ROLLOUT_TEXT
from tests.support.core.builders import NOON
from tests.support.gate.polls import OLD, cases, make_poll, permit, record
from tests.support.hooks.polls import BEFORE, in_round
from tests.support.messages import says

GOES_ON = {
    "open replacement": {"w": "old old hostless", "records": [record("w")]},
    "usable permit": {"w": OLD, "permits": [permit("w-old", 2, revoked=5)]},
    "running hooks": {"w": OLD, "run_state": in_round("w-1", hook_calls={BEFORE: ("prepare",)})},
    "that was the last machine": {},
}


@pytest.mark.parametrize("facts", **cases(GOES_ON))
def test_run_does_not_stop_in_a_replacement_or_after_the_last(facts) -> None:
    assert completed_stop_finding(make_poll(**facts)) is None


def test_stop_names_the_held_pools_the_called_hooks_and_the_next_run() -> None:
    poll = make_poll(w=OLD, run_state={"preparations": {"w-1": Preparation(1, "drain", NOON, NOON)}})
    stop = completed_stop_finding(poll)
    assert stop.rule == "stopped"
    assert says(stop.gist, "rollout of w stays held")
    assert says(stop.text, stop.gist, "drain", "w-1")
    assert [(remedy.text, remedy.command) for remedy in stop.remedies] == [
        (CONTINUE_ROLLOUT_TEXT, commands.submit(poll))
    ]
