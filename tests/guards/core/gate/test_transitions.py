"""How the list of permits changes, which events that causes, and when to poll again."""

from datetime import timedelta

import pytest

from guards.core.gate.transitions import (
    grant_permits,
    renew_permits,
    revoke_unwanted_permits,
    time_until_next_deadline,
)
from guards.core.history import ReplacementChanged
from guards.core.permits import revoke_permits
from guards.core.replacements import ReplacementRecords
from guards.core.rollout.messages.machine_events import replacement_events
from tests.support.core.builders import NOON, after
from tests.support.gate.polls import OLD, cases, make_poll, permit, record

CP1, CP2, W2 = permit("cp-1"), permit("cp-2"), permit("w-old", 2)


def times(permits):
    return [(each.name, each.granted_at, each.revoked_at) for each in permits]


def test_unneeded_permits_are_revoked_while_needed_and_already_revoked_ones_are_unchanged():
    after_it = revoke_permits([CP1, permit("cp-2", revoked=7), W2], NOON, [W2])
    assert [each.revoked_at for each in after_it] == [NOON, after(-7), None]


def test_only_unused_permits_that_are_no_longer_wanted_are_revoked():
    poll = make_poll(cp="old+leaving old old", w=OLD, permits=[CP1, CP2, W2])
    assert [each.revoked_at for each in revoke_unwanted_permits(poll, [W2])] == [None, NOON, None]


NEW_CP2 = ("cp-2", NOON, None)
GRANTS = {
    "first": ([], [NEW_CP2]),
    "already-outstanding": ([CP2], [("cp-2", after(-100), None)]),
    "again-after-revocation": ([permit("cp-2", revoked=5)], [NEW_CP2]),
    "unwanted": ([W2], [("w-old", after(-100), NOON), NEW_CP2]),
    "expired": ([permit("w-old", 2, revoked=80)], [NEW_CP2]),
    "explains-a-departure": ([CP1], [("cp-1", after(-100), None), NEW_CP2]),
    "machine-is-gone": ([permit("cp-0")], [NEW_CP2]),
}


@pytest.mark.parametrize(("before", "expected"), **cases(GRANTS))
def test_granting_a_permit_also_drops_expired_and_obsolete_permits_from_the_list(before, expected):
    assert times(grant_permits(make_poll(cp="old+leaving old old", w=OLD, permits=before), [CP2])) == expected


def test_new_permit_expires_after_85_seconds_only_if_an_expiry_is_asked_for():
    poll = make_poll(cp=OLD)
    assert [each.expires_at for each in grant_permits(poll, [CP1])] == [None]
    assert [each.expires_at for each in grant_permits(poll, [CP1], expiring=True)] == [after(85)]


def test_granting_a_permit_based_on_cached_objects_raises_an_assertion_error():
    with pytest.raises(AssertionError, match="fresh lists"):
        grant_permits(make_poll(cp=OLD, whole=False), [CP1])


def event(is_open, successor=""):
    return ReplacementChanged(NOON, is_open, "w-0", "workers/w", "permit", successor)


VACANT, UNUSED = record("w"), record("w", removal_started_at=None)
EVENTS = {
    "permitted": ([], [UNUSED], [], []),
    "permit-ends-unused": ([UNUSED], [], [], []),
    "departed": ([UNUSED], [VACANT], [record("w", "w-1")], [event(True)]),
    "still-open": ([VACANT], [record("w", "w-1")], [], []),
    "closed-with-the-latest-successor": ([VACANT], [], [record("w", "w-1")], [event(False, "w-1")]),
    "closed-by-hand": ([record("w", "w-2")], [], [], [event(False, "w-2")]),
}


@pytest.mark.parametrize(("before", "now", "stored", "expected"), **cases(EVENTS))
def test_events_are_emitted_when_a_machine_is_removed_and_when_its_replacement_completes(before, now, stored, expected):
    assert (
        list(
            replacement_events(
                make_poll(records=stored), ReplacementRecords(tuple(before)), ReplacementRecords(tuple(now))
            )
        )
        == expected
    )


DEADLINES = {
    "becomes-stable": ({"w": "just-ready new new"}, 3),
    "grace-period-ends": ({"permits": [CP1, permit("cp-2", revoked=70)]}, 10),
    "lower-limit": ({"permits": [permit("cp-2", revoked=79.9)]}, 0.25),
    "window-closes": ({"windows": "11:00 2h", "controlPlaneTimeout": "5m", "workersTimeout": "10m"}, 3600 - 600 - 40),
}


@pytest.mark.parametrize(("state", "seconds"), **cases(DEADLINES))
def test_next_poll_is_scheduled_for_the_earliest_time_at_which_the_permits_could_change(state, seconds):
    assert time_until_next_deadline(make_poll(**state)) == timedelta(seconds=seconds)


def test_every_outstanding_permit_is_renewed():
    poll = make_poll(cp=OLD, w=OLD, permits=[CP1, W2])
    assert [renewal.expires_at for renewal in renew_permits(poll, NOON, extend=True)] == [after(85)] * 2
