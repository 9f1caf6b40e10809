"""The ways out if the control plane's upgrade and the workers that need it wait for each other."""

import pytest

from guards.core.gate.conditions.upgrade_cycle import upgrade_cycle_remedies
from guards.core.gate.machines.prediction import predict_removals
from tests.support.gate.polls import SOAK, cases, make_poll, pool_of, record

BROKEN, CAN_JOIN = "old+broken old old", {"version": "v1.34.0"}
UNPROVEN = {"records": [record("cp", "cp-3")], "canary": SOAK}


def offered(**state) -> str:
    poll = make_poll(cp="old+v1.34 old+v1.34 new+just-ready", w=BROKEN, **state)
    (removal,) = predict_removals(poll, pool_of(poll, "cp"))
    return "\n".join(each.command for each in upgrade_cycle_remedies(poll, removal))


def test_each_way_out_is_offered_once_however_many_pools_are_short():
    commands = offered(x=BROKEN, w_pool=CAN_JOIN, x_pool=CAN_JOIN)
    assert (commands.count(" describe "), commands.count(" annotate machinedeployments.cluster.x-k8s.io ")) == (1, 1)


OVERRIDES = {
    "no successor is unproven": ({"w_pool": CAN_JOIN}, True),
    "the workers could be created first": ({"w_pool": CAN_JOIN, **UNPROVEN}, False),
    "their version rules that out": (UNPROVEN, True),
}


@pytest.mark.parametrize(("state", "expected"), **cases(OVERRIDES))
def test_override_of_a_possible_last_copy_is_offered_only_if_the_workers_cannot_be_created_first(state, expected):
    assert ("gate open" in offered(**state)) is expected
