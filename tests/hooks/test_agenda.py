"""Tests of when a round is abandoned before its machine has been removed."""

import pytest

from guards.core.rollout.agenda import with_rounds
from guards.parameters import Scope
from guards.shared.stages import Stage
from tests.hooks.polls import in_round
from tests.permits.polls import make_poll, sets


@pytest.mark.parametrize(("machine", "abandoned"), [("w-1", False), ("w-3", True)])
def test_round_stays_open_between_the_use_of_its_permit_and_the_machines_deletion(machine, abandoned):
    """The MachineSet has shrunk, and its controller has yet to delete w-1. The next removal is already w-2."""
    poll = make_poll(w="old old old", w_pool=sets(2, 0)).remembering(**in_round(machine, stage=Stage.REPLACE))
    assert bool(with_rounds(poll, Scope.WORKERS).memory.rounds[0].abandoned) is abandoned
