"""Which permits a maintenance mark withholds."""

import pytest

from guards.core.gate.plan import plan
from tests.support.gate.polls import OLD, make_poll, with_machine

MARKED, PAUSED, RESUMED = {"skips_remediation": True}, {"paused": True}, {"shows_pause": True}
BROKEN = "old+broken old old"
MEMBERS_ONLY = {"cp": OLD, "scope": "control-plane"}
CASES = {
    "healthy": ({"w": OLD}, "w-1", MARKED, "maintenance"),
    "broken": ({"w": BROKEN}, "w-1", MARKED, "maintenance"),
    "degraded": ({"w": "old+degraded old old"}, "w-1", MARKED, "maintenance"),
    "peer-of-a-broken-worker": ({"w": BROKEN}, "w-3", MARKED, "maintenance"),
    "worker-of-another-set": ({"w": "old old new"}, "w-3", MARKED, None),
    "other-member": ({"cp": OLD}, "cp-3", MARKED, "maintenance"),
    "peer-of-a-broken-member": ({"cp": BROKEN}, "cp-3", MARKED, None),
    "peer-of-a-degraded-member": ({"cp": "old+degraded old old"}, "cp-3", MARKED, "maintenance"),
    "paused-worker": (MEMBERS_ONLY, "w-1", PAUSED, None),
    "paused-worker-in-a-shared-budget": (MEMBERS_ONLY | {"budgetScope": "cluster"}, "w-1", PAUSED, "maintenance"),
    "down-by-a-status-from-before-its-pause": ({"w": BROKEN}, "w-1", RESUMED, "paused"),
}


@pytest.mark.parametrize(("cluster", "name", "changes", "rule"), CASES.values(), ids=CASES)
def test_first_hold(cluster, name, changes, rule):
    (turn,) = plan(with_machine(make_poll(**cluster), name, **changes))
    assert (turn.hold and turn.hold.rule) == rule
