"""The background reader: the 30 seconds, and clusters that cannot be read."""

import threading
from contextlib import nullcontext
from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.workloads import BaselineComparison, WorkloadQueries, WorkloadReadings
from guards.kube.errors import Forbidden, Malformed, Unreachable
from guards.parameters import Parameters
from guards.workloads.monitor import WorkloadMonitor, make_session_factory
from tests.support.applications import (
    AFTER,
    NEW,
    OLD,
    app,
    baseline,
    down,
    restarted,
    up,
)
from tests.support.kube.served import StandingClock
from tests.support.workloads import Listing, node

WORKING = [node(NEW), *app("DaemonSet", up(NEW))]
BROKEN = [node(NEW), *app("DaemonSet", down(NEW))]


class Watched:
    def __init__(self, objects, **parameters):
        self.objects = objects
        self.error = None
        self.reads = 0
        self.wakes = []
        self.clock = StandingClock(AFTER)
        self.comparison = BaselineComparison(baseline(app("DaemonSet", up(OLD))), NEW, AFTER)
        settings = Parameters(cluster_name="lab", **{"preconditions": "workloads"} | parameters)
        self.monitor = WorkloadMonitor(self.session, settings, self.clock, lambda: self.wakes.append(self.clock.now()))
        self.monitor.ask(WorkloadQueries(comparisons=(self.comparison,)))

    def session(self):
        self.reads += 1
        if self.error:
            raise self.error
        return nullcontext(Listing(self.objects))

    def run(self, seconds):
        self.monitor.refresh()
        for _ in range(seconds):
            self.clock.wait(1)
            self.monitor.refresh()
        return self.monitor.readings().comparisons.get(self.comparison)


def test_asking_does_not_read():
    watched = Watched(WORKING)
    assert watched.monitor.readings() == WorkloadReadings()
    assert watched.reads == 0


def test_withdrawn_question_is_forgotten_and_costs_no_read():
    watched = Watched(WORKING)
    watched.run(0)
    watched.monitor.ask(WorkloadQueries())
    assert watched.run(60) is None
    assert watched.reads == 1


def test_comparison_is_stable_after_30_seconds_and_wakes_the_run():
    watched = Watched(WORKING)
    assert not watched.run(29).is_stable
    watched.wakes.clear()
    assert watched.run(1).is_stable
    assert watched.wakes


@pytest.mark.parametrize(("objects", "error"), [(BROKEN, None), (WORKING, Unreachable("refused"))])
def test_failure_restarts_the_30_seconds(objects, error):
    watched = Watched(WORKING)
    watched.run(15)
    watched.objects, watched.error = objects, error
    assert not watched.run(14).is_passing
    watched.objects, watched.error = WORKING, None
    assert not watched.run(29).is_stable
    assert watched.run(31).is_stable


def test_crash_between_two_reads_restarts_the_30_seconds():
    watched = Watched(WORKING)
    watched.run(22)
    watched.objects = [node(NEW), *app("DaemonSet", restarted(NEW, watched.clock.now(), ago=0, count=1, ran=22))]
    assert not watched.run(20).is_stable


@pytest.mark.parametrize(("gap", "stable"), [(50, True), (51, False)])
def test_long_gap_between_reads_proves_nothing(gap, stable):
    watched = Watched(WORKING)
    watched.run(0)
    watched.clock.wait(gap)
    assert watched.run(0).is_stable == stable


def test_stable_comparison_is_still_watched():
    watched = Watched(WORKING)
    assert watched.run(300).is_stable
    watched.objects = BROKEN
    assert not watched.run(30).is_passing


def test_successor_that_becomes_available_again_starts_anew():
    watched = Watched(WORKING)
    watched.run(40)
    watched.comparison = replace(watched.comparison, available_at=watched.clock.now())
    watched.monitor.ask(WorkloadQueries(comparisons=(watched.comparison,)))
    assert not watched.run(29).is_stable


@pytest.mark.parametrize("error", [Unreachable("refused"), Forbidden("cannot list pods"), Malformed("no items")])
def test_unreadable_cluster_never_passes_and_has_no_baseline(error):
    watched = Watched(WORKING)
    watched.error = error
    watched.monitor.ask(WorkloadQueries((NEW,), (watched.comparison,)))
    assert str(error) in watched.run(60).error
    reading = watched.monitor.readings().baselines[NEW]
    assert reading.baseline is None
    assert str(error) in reading.error


def test_missing_successor_never_passes():
    reading = Watched(app("DaemonSet", up(NEW))).run(0)
    assert not reading.is_passing
    assert reading.error == f"Node {NEW} does not exist"


def test_baseline_is_kept_current_while_it_is_asked_for():
    watched = Watched(BROKEN)
    watched.monitor.ask(WorkloadQueries((NEW,)))
    watched.run(0)
    assert watched.monitor.readings().baselines[NEW].baseline.workloads == ()
    assert watched.wakes
    watched.objects = WORKING
    watched.run(50)
    assert len(watched.monitor.readings().baselines[NEW].baseline.workloads) == 1


def test_waivers_of_the_run_apply():
    assert Watched(BROKEN, waive="workload/shop/web").run(30).is_stable


def test_bug_in_a_read_holds_the_rollout():
    watched = Watched(WORKING)
    watched.error = ZeroDivisionError()
    assert watched.run(0).error == "internal error: ZeroDivisionError()"


def test_unchanged_answer_is_read_less_often_and_wakes_the_run_only_when_it_has_lasted():
    watched = Watched(BROKEN)
    watched.run(120)
    assert watched.reads == 25
    watched.run(60)
    assert watched.reads == 29
    assert watched.wakes == [AFTER, AFTER + timedelta(seconds=30)]


def test_second_look_covers_only_daemon_sets_and_static_pods():
    watched = Watched([*WORKING, *app("Deployment", down(NEW), name="shop")])
    before = baseline([*app("DaemonSet", up(OLD)), *app("Deployment", up(OLD), name="shop")])
    for restart_counts, is_passing in ((None, False), ({}, True)):
        watched.comparison = BaselineComparison(before, NEW, AFTER, restart_counts)
        watched.monitor.ask(WorkloadQueries(comparisons=(watched.comparison,)))
        assert watched.run(10).is_passing is is_passing


def test_reading_has_the_restarts_of_daemon_sets_but_not_of_deployments():
    state = restarted(NEW, AFTER, count=4)
    watched = Watched([node(NEW), *app("DaemonSet", state), *app("Deployment", state, name="shop")])
    assert watched.run(0).restart_counts == {"shop/web-0/main": 4}


@pytest.mark.parametrize(("earlier_count", "is_passing"), [(3, True), (2, False)])
def test_second_look_counts_the_restarts_since_the_node_passed(earlier_count, is_passing):
    watched = Watched([node(NEW), *app("DaemonSet", restarted(NEW, AFTER, count=4, ago=10))])
    watched.comparison = replace(watched.comparison, restart_counts={"shop/web-0/main": earlier_count})
    watched.monitor.ask(WorkloadQueries(comparisons=(watched.comparison,)))
    assert watched.run(0).is_passing is is_passing


def test_further_regression_wakes_the_run():
    watched = Watched([*BROKEN, *app("DaemonSet", up(NEW), name="dns")])
    before = baseline([*app("DaemonSet", up(OLD)), *app("DaemonSet", up(OLD), name="dns")])
    watched.monitor.ask(WorkloadQueries(comparisons=(BaselineComparison(before, NEW, AFTER),)))
    watched.run(0)
    watched.objects = [*BROKEN, *app("DaemonSet", down(NEW), name="dns")]
    watched.run(5)
    assert watched.wakes == [AFTER, AFTER + timedelta(seconds=5)]


@pytest.mark.parametrize(("error", "reads"), [(None, 3), (Unreachable("refused"), 7)])
def test_failed_baseline_is_retried_sooner_and_forgotten_when_withdrawn(error, reads):
    watched = Watched(WORKING)
    watched.error = error
    watched.monitor.ask(WorkloadQueries((NEW,)))
    watched.run(30)
    assert (watched.reads, watched.wakes) == (reads, [AFTER])
    watched.monitor.ask(WorkloadQueries())
    watched.run(0)
    assert watched.monitor.readings() == WorkloadReadings()


def test_missing_kubeconfig_is_reported_with_the_command_that_stores_it():
    watched = Watched(WORKING)
    watched.monitor.session_factory = make_session_factory(watched.monitor.parameters, lambda secret, key: None)
    assert watched.run(0).error.endswith("is missing; `capi-rollout connect` stores it")


def test_baseline_says_that_the_kubeconfig_is_missing():
    watched = Watched(WORKING)
    watched.monitor.session_factory = make_session_factory(watched.monitor.parameters, lambda secret, key: None)
    watched.monitor.ask(WorkloadQueries((NEW,)))
    watched.run(0)
    assert watched.monitor.readings().baselines[NEW].lacks_kubeconfig


def test_message_of_a_bug_is_marked_as_an_internal_error():
    watched = Watched(WORKING)
    watched.error = KeyError("spec")
    assert watched.run(0).error == "internal error: KeyError('spec')"


def test_daemon_thread_refreshes_every_second_until_it_is_stopped(monkeypatch):
    watched = Watched(WORKING)
    stop = threading.Event()
    waits = []

    def stop_at_the_second_wait(seconds):
        thread = threading.current_thread()
        wait = (thread.name, thread.daemon, seconds)
        waits.append(wait)
        return waits.count(wait) > 1

    monkeypatch.setattr(stop, "wait", stop_at_the_second_wait)
    earlier_threads = set(threading.enumerate())
    watched.monitor.start(stop)
    for thread in set(threading.enumerate()) - earlier_threads:
        thread.join(30)
    assert sorted(waits) == [("survey", True, 1)] * 2 + [("workloads", True, 1)] * 2
    assert watched.reads == 1


@pytest.mark.parametrize(
    ("gap", "error", "wakes"), [(50, None, False), (51, None, True), (15, Unreachable("refused"), True)]
)
def test_baseline_wakes_the_run_if_it_fails_or_had_expired(gap, error, wakes):
    watched = Watched(WORKING)
    watched.monitor.ask(WorkloadQueries((NEW,)))
    watched.run(0)
    watched.wakes.clear()
    watched.clock.wait(gap)
    watched.error = error
    watched.run(0)
    assert bool(watched.wakes) == wakes


def test_baseline_has_the_time_of_the_api_server():
    watched = Watched(WORKING)
    watched.clock.ahead = timedelta(hours=1)
    watched.monitor.ask(WorkloadQueries((NEW,)))
    watched.run(0)
    assert watched.monitor.readings().baselines[NEW].baseline.read_at == AFTER + timedelta(hours=1)


def test_late_read_does_not_prolong_the_30_seconds():
    watched = Watched(WORKING)
    watched.run(0)
    watched.clock.wait(27)
    assert watched.run(3).is_stable
    assert watched.reads == 3


def test_long_pause_begins_after_two_minutes():
    watched = Watched(WORKING)
    assert watched.run(134).read_at == AFTER + timedelta(minutes=2)


@pytest.mark.parametrize(("count", "is_stable"), [(4, True), (0, False)], ids=["recovered", "recreated"])
def test_comparison_must_pass_for_longer_if_the_crashing_pod_was_recreated(count, is_stable):
    watched = Watched([node(NEW), *app("DaemonSet", restarted(NEW, AFTER, count=4))])
    assert watched.run(0).regressions
    watched.objects = [node(NEW), *app("DaemonSet", restarted(NEW, AFTER, count=count, ago=3600))]
    assert watched.run(170).is_stable is is_stable
    assert watched.run(40).is_stable
