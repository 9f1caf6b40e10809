"""Tests of when a run abandons the Workflow steps shown for one machine's replacement before that
machine is removed.
"""

import pytest

from guards.core.rollout.rounds import with_rounds
from guards.parameters import Scope
from guards.shared.argo.stages import Stage
from tests.support.core.builders import with_state
from tests.support.gate.polls import make_poll, sets
from tests.support.hooks.polls import in_round


@pytest.mark.parametrize(("machine", "abandoned"), [("w-1", False), ("w-3", True)])
def test_argo_ui_does_not_show_a_replacement_as_abandoned_while_the_old_worker_is_about_to_be_deleted(
    machine, abandoned
):
    """The MachineSet is scaled down but its controller has not deleted w-1 yet, so w-2 is already predicted as the next
    removal.
    """
    poll = with_state(make_poll(w="old old old", w_pool=sets(2, 0)), **in_round(machine, stage=Stage.REPLACE))
    assert bool(with_rounds(poll, Scope.WORKERS).run_state.hooks.rounds[0].abandoned_reason) is abandoned
