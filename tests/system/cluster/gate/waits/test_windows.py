"""A maintenance window closes in mid-rollout and reopens, on the real controllers."""

import time
from datetime import UTC, datetime, timedelta

import pytest

from tests.system.cluster.gate.support.lab import CP, WEB, NewLab
from tests.system.cluster.gate.test_interruptions import kill

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]
PERIOD, OPEN = 360, 180
"""The period and length of the maintenance windows, in seconds.

Each window opens on a full minute, and the test's soak lasts until the window has closed.
"""
SUSPENSION = "-waits-for-window"


def windows() -> list[str]:
    first = datetime.fromtimestamp(time.time() // PERIOD * PERIOD, UTC)
    return [f"{first + timedelta(seconds=number * PERIOD):%H:%M} {OPEN}s" for number in range(8)]


def test_rollout_stops_when_the_maintenance_window_closes_and_continues_in_the_next_window(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2}, settings={"windows": windows(), "soak": f"{OPEN}s"})
    to_unix = time.time() - time.monotonic()
    lab.commit(1, WEB)
    run = lab.submit("workers")
    lab.until(run, "the first replacement", lambda: lab.available(WEB, 1) == 1, 3 * PERIOD)
    earlier = lab.graph(run).count(SUSPENSION)  # a run that starts outside a window is suspended before it begins
    lab.until(run, "the suspension", lambda: lab.graph(run).count(SUSPENSION) > earlier, PERIOD, 3)
    assert "[window]" in lab.seen.status["message"] + lab.cli("explain")
    assert (len(lab.seen.departures), lab.seen.outstanding) == (1, [])

    kill(lab, run, "wait")
    lab.until(run, "the second replacement", lambda: lab.available(WEB, 1) == 2, 3 * PERIOD)
    lab.finish(run)
    assert lab.seen.violations() == []
    first, second = (each.at + to_unix for each in lab.seen.departures)
    assert first // PERIOD < second // PERIOD
    assert all((each.at + to_unix) % PERIOD < OPEN for each in (*lab.seen.grants, *lab.seen.departures))
