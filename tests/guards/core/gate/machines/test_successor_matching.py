"""How a replacement record changes when its pool gains or loses a Machine or a replica."""

from guards.core.gate.machines.roster import group_machines_by_pool
from guards.core.gate.machines.tracking import match_successors
from guards.core.replacements import Replacement
from tests.support.core.builders import NOON
from tests.support.gate.polls import make_poll, record


def matched(stored: Replacement, **description) -> Replacement:
    """Return the updated record of a pool whose roster lists w-1 and w-2."""
    poll = make_poll(**description)
    (group,) = (each for each in group_machines_by_pool(poll) if each.pool_key == stored.pool_key)
    (updated,) = match_successors(poll, group, [stored], {"w-1", "w-2"})
    return updated


def test_old_machine_is_recorded_as_gone_at_the_poll_that_finds_its_successor():
    assert matched(record("w", gone_at=None), w="old old new") == record("w", "w-3", gone_at=NOON)


def test_scale_down_awaits_a_successor_once_the_pool_has_a_vacancy():
    assert matched(record("w", is_scale_down=True), w="old old") == record("w")


def test_scale_down_forgets_a_successor_that_is_gone():
    assert matched(record("w", "w-3"), w="old old", w_pool={"replicas": 2}) == record("w", is_scale_down=True)
