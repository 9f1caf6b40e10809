"""A step of the management cluster's clock wipes no machine early, whether or not a run is active."""

import json
from datetime import timedelta

import pytest

from guards.runner.session import LeaseSession
from guards.simulator import faults
from tests.support.rollouts.harness import Cluster, pages
from tests.support.simulator import clocks, extra_faults

pytestmark = pytest.mark.thorough

HOUR = 3600
CLOSED = "sat 22:00 6h"
SOAK = {"canary": json.dumps({"": {"soak": "1h"}}), "scope": "workers"}


def stopped(cluster: Cluster, seconds: float, **parameters: str) -> str:
    """Execute a run that is lost after `seconds`, and return its log."""
    run = cluster.run(seconds, **parameters)
    assert run.exit is None, run.sentence
    run.publish("Failed")
    cluster.advance(70)
    return run.log


def with_dead_worker() -> Cluster:
    cluster = Cluster("w")
    faults.not_ready(cluster, "w-2")
    cluster.advance(3 * HOUR)
    return cluster


@pytest.mark.parametrize("back_first", [False, True])
def test_rebooting_machine_is_not_wiped_after_a_step_that_no_run_saw(back_first: bool) -> None:
    cluster = Cluster("w")
    if back_first:  # the two steps cancel out, so that not even the host's boot time shows them
        cluster.advance(2 * HOUR)
        stopped(cluster, 60, windows=CLOSED)
        clocks.step_server(cluster, -HOUR)
    faults.not_ready(cluster, "w-2")
    cluster.after(240, lambda: cluster.removed or extra_faults.recover(cluster, "w-2"))
    cluster.advance(30)
    clocks.step_server(cluster, HOUR)
    cluster.run(600, windows=CLOSED)
    assert cluster.grants == []


def test_long_dead_machine_is_repaired_after_five_minutes_and_the_run_announces_the_time() -> None:
    cluster = with_dead_worker()
    began, until = cluster.seconds, cluster.now() + timedelta(minutes=5)
    run = cluster.run(315, workersTimeout="2m", controlPlaneTimeout="2m", stuckAfter="1m")
    assert cluster.grants[0].machines == ["w-2"]
    assert 300 <= cluster.grants[0].at - began < 315
    assert f"until {until:%F %H:%M}" in run.logged("downtime")
    assert (run.logged("deadlock"), pages(cluster)) == ("", [])


def test_next_run_continues_to_watch_the_same_failure() -> None:
    cluster = with_dead_worker()
    stopped(cluster, 240)
    began = cluster.seconds
    cluster.run(200)
    assert 60 <= cluster.grants[0].at - began < 150


def test_next_run_continues_to_watch_although_it_cannot_reach_the_lease_as_it_begins(monkeypatch) -> None:
    cluster, begin = with_dead_worker(), LeaseSession.begin
    stopped(cluster, 240)

    def begin_during_an_outage(session, first):
        faults.cut_management_api(cluster, 1)
        memory = begin(session, first)
        cluster.advance(2)
        return memory

    monkeypatch.setattr(LeaseSession, "begin", begin_during_an_outage)
    began = cluster.seconds
    cluster.run(400)
    assert 60 <= cluster.grants[0].at - began < 150


def test_watch_of_an_earlier_failure_does_not_count_for_a_new_one() -> None:
    cluster = with_dead_worker()
    stopped(cluster, 280)
    extra_faults.recover(cluster, "w-2")
    cluster.advance(60)
    faults.not_ready(cluster, "w-2")
    cluster.advance(HOUR)
    cluster.run(280)
    assert cluster.grants == []


@pytest.mark.parametrize("seen_by", ["no run", "the run before", "the soaking run"])
def test_step_does_not_shorten_a_soak(seen_by: str) -> None:
    cluster = Cluster("w", workers={"w": 2})
    if seen_by == "the soaking run":
        cluster.after(500, clocks.step_server, cluster, 2 * HOUR)
    log = stopped(cluster, 700, **SOAK)
    if seen_by != "the soaking run":
        clocks.step_server(cluster, 2 * HOUR)
    if seen_by == "the run before":
        log += stopped(cluster, 100, **SOAK)
    if seen_by != "no run":
        cluster.boot_id = "another host"
    log += stopped(cluster, HOUR / 2, **SOAK)
    assert len(cluster.grants) == 1
    assert "[clock]" in log


@pytest.mark.parametrize("host", ["management", "another host"])
def test_soak_that_ended_between_two_runs_does_not_start_again(host: str) -> None:
    cluster = Cluster("w", workers={"w": 2})
    stopped(cluster, 700, **SOAK)
    cluster.advance(2 * HOUR)
    cluster.boot_id = host
    run = cluster.run(60, **SOAK)
    assert (len(cluster.grants), run.logged("clock")) == (2, "")


def test_step_while_the_run_is_suspended_does_not_shorten_a_soak() -> None:
    cluster = Cluster("a", "w", workers={"a": 1, "w": 1})
    stopped(cluster, 700, **SOAK)
    run = cluster.run(HOUR, windows=CLOSED, **SOAK)
    assert run.suspension
    clocks.step_server(cluster, (5 * 24 + 22) * HOUR)
    run.resume(HOUR / 2)
    assert len(cluster.grants) == 1
