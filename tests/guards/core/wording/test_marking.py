"""The advice to mark a machine says that its wipe can lose data."""

import pytest

from guards.core.gate.conditions.wiping import marking_remedy
from guards.core.gate.machines.removals import holds_no_data
from guards.shared.messages.remedies import Risk
from tests.support.gate.polls import OBSERVED, cases, machine_of, make_poll, with_machine

LOSSES = {
    "healthy": ("old", {}, Risk.DATA),
    "not Ready": ("old+broken", {}, Risk.DATA),
    "a host but no Node": ("old+hostless", {"has_host": True}, Risk.DATA),
    "neither host nor Node": ("old+hostless", {}, Risk.NOTHING),
}


@pytest.mark.parametrize(("state", "changes", "loss"), **cases(LOSSES))
def test_mark_is_harmless_only_if_every_machine_is_known_to_be_empty(state, changes, loss):
    poll = with_machine(make_poll(w=f"old+hostless {state} old"), "w-2", **changes)
    machines = [machine_of(poll, "w-1"), machine_of(poll, "w-2")]
    remedy = marking_remedy(poll, machines, "mark them", ["first", "second"])
    assert (remedy.text, remedy.commands, remedy.loss) == ("mark them", ("first", "second"), loss)


def test_mark_of_a_machine_with_a_node_can_lose_data_even_if_it_was_never_ready():
    poll = make_poll(w="old+unbooted old old", repair=True, **OBSERVED)
    machine = machine_of(poll, "w-1")
    assert holds_no_data(poll, machine)
    assert marking_remedy(poll, [machine], "mark it", ["mark"]).loss is Risk.DATA
