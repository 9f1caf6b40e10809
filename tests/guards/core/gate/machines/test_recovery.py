"""Only time in which Cluster API could have seen a failure counts towards the five minutes of a possible last copy."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.machines.recovery import left_to_recover
from guards.core.model import Ready
from tests.support.core.builders import after
from tests.support.gate.polls import cases, machine_of, make_poll

LEFT = {
    "Ready for long": ({}, {}, 0),
    "Ready for 100 s": ({}, {"ready_since": after(-100)}, 200),
    "Cluster is paused": ({"paused": True}, {}, 300),
    "Machine is paused": ({}, {"paused": True}, 300),
    "resumed, but not reconciled": ({}, {"shows_pause": True}, 300),
    "resumed 100 s ago": ({}, {"requirements_since": after(-100)}, 200),
    "unreachable": ({"remote_connection": Ready.FALSE, "remote_connection_since": after(-900)}, {}, 300),
    "reachable for 100 s": ({"remote_connection_since": after(-100)}, {}, 200),
    "Cluster API has no connection probe": ({"remote_connection": Ready.UNKNOWN}, {}, 0),
}


@pytest.mark.parametrize(("cluster", "machine", "seconds"), **cases(LEFT))
def test_time_that_is_left(cluster, machine, seconds):
    poll = make_poll(cluster=cluster, memory={"started_at": after(-10)})
    assert left_to_recover(poll, replace(machine_of(poll, "w-1"), **machine)) == timedelta(seconds=seconds)
