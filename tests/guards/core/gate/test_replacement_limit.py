"""How removals that have no record yet count towards the limit of open replacements (docs/design/safety.md)."""

import pytest

from guards.core.gate.holds.replacements import open_replacement_holds
from guards.core.gate.holds.request import PermitRequest
from guards.core.gate.machines.prediction import predict_removals
from tests.support.gate.polls import OLD, SOAK, cases, make_poll, override, pool_of, record

OPEN_W, OPEN_X = override("MachineDeployment", "w"), override("MachineDeployment", "x")
ONLY_X_IS_GUARDED = {"w": OLD, "x": OLD, "canary": '{"workers/x": {"soak": "10m"}}', "maxConcurrentUnavailable": 2}
REPLACING_A_MEMBER = {"cp": "rebooting new new", "records": [record("cp", "cp-1")]}


def reasons(poll, name, allowed=()):
    """Return why the pool's next removal is held, if those of the `allowed` pools get a permit at this poll."""
    pool, *others = (pool_of(poll, each) for each in (name, *allowed))
    ahead = tuple((each, predict_removals(poll, each)[0]) for each in others)
    return [
        each.text
        for each in open_replacement_holds(PermitRequest(poll, pool, predict_removals(poll, pool)[0], (), ahead))
    ]


def test_every_replacement_counts_beside_a_guarded_one_that_is_permitted_at_the_same_poll():
    assert reasons(make_poll(**ONLY_X_IS_GUARDED), "w", allowed=["x"]) == []
    poll = make_poll(**ONLY_X_IS_GUARDED, **REPLACING_A_MEMBER)
    assert reasons(poll, "w", allowed=["x"]) == ["the replacement of x-1 comes first"]


def test_two_unguarded_pools_do_not_count_against_each_other_beside_an_open_pool():
    assert reasons(make_poll(**ONLY_X_IS_GUARDED, **REPLACING_A_MEMBER, overrides=[OPEN_X]), "w") == []


LEFT_OUT = {
    "exempt": {"w": OLD, "w_pool": {"is_exempt": True}},
    "paused": {"w": OLD, "w_pool": {"paused_object_names": ("MachineDeployment w",)}},
    "counted-by-its-record": {"w": "rebooting old old", "records": [record("w", "w-1")]},
}


@pytest.mark.parametrize("state", **cases(LEFT_OUT))
def test_open_pool_counts_as_a_replacement_although_an_earlier_one_is_left_out(state):
    poll = make_poll(cp=OLD, x=OLD, canary=SOAK, overrides=[OPEN_W, OPEN_X], **state)
    assert "MachineDeployment x is open and rolls without permits" in reasons(poll, "cp")
