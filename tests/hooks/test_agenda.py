"""When a round ends without its machine having departed."""

import pytest

from guards.core.rollout.agenda import with_rounds
from guards.parameters import Scope
from guards.stages import Stage
from tests.hooks.polls import in_round
from tests.permits.polls import poll, sets


@pytest.mark.parametrize(("machine", "abandoned"), [("w-1", False), ("w-3", True)])
def test_a_round_lasts_from_the_use_of_its_permit_to_the_deletion(machine, abandoned):
    """The MachineSet has shrunk, and its controller has yet to delete w-1. The next removal is already w-2."""
    look = poll(w="old old old", w_pool=sets(2, 0)).remembering(**in_round(machine, stage=Stage.REPLACE))
    assert bool(with_rounds(look, Scope.WORKERS).memory.rounds[0].abandoned) is abandoned
