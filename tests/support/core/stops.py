"""Records of stopped rollouts."""

from dataclasses import replace

from guards.core.request_record import Origin
from guards.core.stops.beginning import with_stop
from guards.core.stops.pools import (
    stopped_pools,
)
from tests.support.core.builders import CP, NOON
from tests.support.core.requests import recorded, seen
from tests.support.gate.polls import OLD, make_poll


def stopped_names(record, state=None):
    return ["cp" if each.scope is CP else "w" for each in stopped_pools(record, state or seen())]


def with_workers(state, **changes):
    control_plane, workers = state.pools
    return replace(state, pools=(control_plane, replace(workers, **changes)))


def after_a_stop(origin=Origin.PERSON, **request):
    """Return the record of a run that has begun since both pools were stopped."""
    return replace(recorded(None, origin, **request), stop=with_stop(recorded(), NOON).stop)


THREE_POOLS = make_poll(cp=OLD, w=OLD, x=OLD, workflowUid="earlier")
