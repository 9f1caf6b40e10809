"""What follows a long hold, such as a healthy revert, pages nobody unless it is stuck itself."""

import pytest

from tests.rollouts.unattended.installation import Installation
from tests.support.rollouts.lab import HOUR
from tests.support.workloads import WithWorkloads

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


class Site(WithWorkloads, Installation):
    def pages_since(self, count):
        return [message.text for message in self.messages[count:] if message.urgent]


def held(pool, seconds):
    site = Site(preconditions="workloads", workers={"w": 3}, controlPlaneTimeout="30m", workersTimeout="30m")
    site.crashing.add(f"{pool}-4")
    site.push(pool)
    if pool != "cp":
        site.submit()
    site.live(seconds)
    assert site.removed == [f"{pool}-1"]
    assert site.pages_since(0)
    return site


@pytest.mark.parametrize("pool", [pytest.param("cp", marks=pytest.mark.deep), "w"])
@pytest.mark.parametrize("held_for", [40 * 60, pytest.param(2 * HOUR, marks=pytest.mark.deep)])
def test_healthy_revert_on_slow_hosts_pages_nobody(pool, held_for):
    site = held(pool, held_for)
    site.plan(f"{pool}-5", boot=20 * 60)
    if pool != "cp":
        site.stop()
        site.live(60)
    told = len(site.messages)
    site.push_revert(pool)
    if pool != "cp":
        site.submit()
    site.live(HOUR)
    assert site.converged
    assert site.pages_since(told) == []
    site.end_processes()


@pytest.mark.parametrize("pool", ["cp", pytest.param("w", marks=pytest.mark.deep)])
def test_workload_that_works_again_pages_nobody(pool):
    site = held(pool, 2 * HOUR)
    told = len(site.messages)
    site.crashing.clear()
    site.live(HOUR)
    assert site.converged
    assert site.pages_since(told) == []
    site.end_processes()


@pytest.mark.deep
def test_failed_read_that_has_ended_pages_no_second_time():
    site = Site(preconditions="workloads")
    site.readable = False
    site.push("cp")
    site.live(2 * HOUR)
    assert site.pages_since(0)
    told = len(site.messages)
    site.readable = True
    site.live(HOUR)
    assert site.converged
    assert site.pages_since(told) == []
    site.end_processes()


def test_comparison_that_never_comes_after_a_hold_pages_again():
    site = held("cp", 2 * HOUR)
    told = len(site.messages)
    site._workloads = None  # the pod's reader hangs
    site.push_revert("cp")
    site.live(2 * HOUR)
    (page,) = site.pages_since(told)
    assert "have not been compared yet" in page
    site.end_processes()


@pytest.mark.deep
def test_revert_whose_successor_is_broken_too_pages_again():
    site = held("cp", 2 * HOUR)
    site.crashing.add("cp-5")
    told = len(site.messages)
    site.push_revert("cp")
    site.live(HOUR)
    (page,) = site.pages_since(told)
    assert "driver-cp-5" in page
    site.end_processes()
