"""When the cluster is surveyed, which survey the gate gets, and when an owed workload has recovered."""

from dataclasses import replace

import pytest

from guards.core.workloads import BaselineComparison, ClusterBaseline, WorkloadBaseline, WorkloadQueries
from guards.kube.errors import Unreachable
from guards.shared.node_test import DAEMON_SET, NAMESPACE
from tests.guards.workloads.test_node_tests import node_with_lease
from tests.guards.workloads.test_workload_monitor import Watched
from tests.support.applications import AFTER, BEFORE, NEW, app, down, restarted, up
from tests.support.workloads import node

WEB = "Deployment shop/web"
WORKING, BROKEN = app("Deployment", up(NEW)), app("Deployment", down(NEW))
BEGUN = ClusterBaseline(read_at=BEFORE)
OWING = replace(BEGUN, owed_names=(WEB,))


class Surveyed(Watched):
    def __init__(self, objects, baseline=BEGUN, **parameters):
        super().__init__(objects, **parameters)
        self.read_seconds = 0
        self.ask(baseline)

    def ask(self, baseline, needs_survey=True, **queries):
        self.monitor.ask(WorkloadQueries(needs_survey=needs_survey, cluster_baseline=baseline, **queries))

    def session(self):
        self.clock.wait(self.read_seconds)
        return super().session()

    def after(self, seconds):
        """Return the reading after one refresh that much later."""
        self.clock.wait(seconds)
        self.monitor.refresh()
        return self.monitor.readings().survey

    def surveys_after(self, seconds):
        self.wakes.clear()
        self.after(seconds)
        return bool(self.wakes)


@pytest.mark.parametrize(
    ("baseline", "pause"),
    [(None, 181), (BEGUN, 181), (OWING, 10), (replace(BEGUN, untested_names=("dns",)), 10)],
    ids=["before the rollout", "nothing is owed", "a workload is", "a test works nowhere"],
)
def test_survey_is_repeated_soon_only_while_it_holds_the_rollout(baseline, pause):
    cluster = Surveyed(WORKING, baseline)
    assert [cluster.surveys_after(seconds) for seconds in (0, pause - 1, 1)] == [True, False, True]


def test_first_survey_is_repeated_soon_while_a_node_test_works_nowhere():
    objects = [*node_with_lease(NEW), *app("DaemonSet", name=DAEMON_SET, namespace=NAMESPACE)]
    cluster = Surveyed(objects, None, enforce=True, preconditions="workloads,nodeTest")
    assert cluster.after(0).survey.untested
    assert cluster.surveys_after(10)


def test_large_cluster_rests_for_as_long_as_its_survey_took():
    cluster = Surveyed(BROKEN, OWING)
    cluster.read_seconds = 25
    assert [cluster.surveys_after(seconds) for seconds in (0, 24, 1)] == [True, False, True]


def test_first_survey_is_followed_by_another_once_the_rollout_has_begun():
    cluster = Surveyed(WORKING, None)
    assert cluster.after(0).survey.is_first
    cluster.ask(BEGUN)
    assert not cluster.after(0).survey.is_first


def test_survey_serves_only_the_permit_for_which_it_was_made():
    cluster = Surveyed(WORKING)
    first = cluster.after(1)
    cluster.ask(BEGUN)
    assert cluster.monitor.readings().survey == first
    cluster.ask(BEGUN, needs_survey=False)
    cluster.ask(BEGUN)
    assert cluster.monitor.readings().survey is None
    cluster.error = Unreachable("reset")
    assert cluster.after(0).survey is None


def test_error_keeps_the_survey_before_it():
    cluster = Surveyed(BROKEN, OWING)
    first = cluster.after(0)
    cluster.error = Unreachable("reset")
    failed = cluster.after(10)
    assert (failed.survey, "reset" in failed.error) == (first.survey, True)


@pytest.mark.parametrize("needs_survey", [False, True])
def test_templates_are_read_every_30_seconds_between_surveys(needs_survey):
    cluster = Surveyed(WORKING)
    cluster.ask(BEGUN, needs_survey)
    reads = []
    for seconds in (0, 29, 1, 29, 1):
        cluster.after(seconds)
        reads.append(cluster.reads)
    assert reads == [1, 1, 2, 2, 3]


def recovering(cluster, *pauses):
    return [WEB in cluster.after(seconds).survey.recovering_names for seconds in pauses]


def test_owed_workload_must_work_for_three_minutes():
    assert recovering(Surveyed(WORKING, OWING), 0, 170, 10) == [True, True, False]


def test_those_minutes_begin_anew_after_an_error():
    cluster = Surveyed(WORKING, OWING)
    cluster.after(0)
    cluster.error = Unreachable("reset")
    cluster.after(170)
    cluster.error = None
    assert recovering(cluster, 10, 170, 10) == [True, True, False]


@pytest.mark.parametrize("objects", [BROKEN, app("Deployment"), []], ids=["broken", "idle", "deleted"])
def test_workload_that_does_not_work_is_not_recovering(objects):
    assert recovering(Surveyed(objects, OWING), 0) == [False]


@pytest.mark.parametrize(
    ("usual_runs", "counts", "is_broken"), [({}, {}, True), ({WEB: 0}, {}, False), ({}, {"shop/web-0/main": 40}, False)]
)
def test_crashes_from_before_the_rollout_or_from_a_successors_start_do_not_count(usual_runs, counts, is_broken):
    cluster = Surveyed([node(NEW), *app("Deployment", restarted(NEW, AFTER, ago=15))])
    passed = BaselineComparison(WorkloadBaseline(node_name="old", read_at=BEFORE), NEW, AFTER, counts)
    cluster.ask(replace(BEGUN, usual_run_seconds=usual_runs), comparisons=(passed,))
    assert bool(cluster.after(0).survey.broken) is is_broken
