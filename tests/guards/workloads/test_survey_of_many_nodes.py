"""A survey of a large cluster, in which some kubelets drop packets."""

import threading
from contextlib import nullcontext

import pytest

from guards.core.workloads import WorkloadQueries, node_test_name
from guards.kube.api.exchange import ConnectionFailed
from guards.parameters import Parameters
from guards.shared.node_test import DAEMON_SET, NAMESPACE
from guards.workloads.node_verdicts import SURVEY_THREADS, survey_nodes
from guards.workloads.reader import WorkloadReader
from guards.workloads.surveyor import Surveyor
from tests.guards.workloads.test_node_tests import ALL_PASS, node_with_lease
from tests.support.applications import AFTER, app, up
from tests.support.kube.served import StandingClock
from tests.support.workloads import Listing


class Kubelets(Listing):
    """The first `silent` of 80 Nodes do not answer, each after calling `wait`."""

    def __init__(self, silent, wait=lambda: None):
        names = [f"n-{index}" for index in range(80)]
        _, *pods = daemon_set = app("DaemonSet", *map(up, names), name=DAEMON_SET, namespace=NAMESPACE)
        super().__init__([*daemon_set, *(each for name in names for each in node_with_lease(name))])
        self.silent_nodes, self.wait = names[:silent], wait
        self.silent_pods = {pod["metadata"]["name"] for pod in pods[:silent]}

    def get_raw(self, path):
        if path.split("/")[-2] in self.silent_pods:
            self.wait()
            raise ConnectionFailed("no answer within 10s")
        return ALL_PASS.encode()

    def assert_only_the_silent_fail(self, **options):
        found = survey_nodes(WorkloadReader(self, AFTER), [], **options)
        tests = ("peers", "api", "dns", "resolver", "kubelet")
        expected = {node_test_name(test, name) for test in tests for name in self.silent_nodes}
        assert ({each.name for each in found.broken}, found.untested) == (expected, ())


@pytest.mark.thorough
@pytest.mark.parametrize("silent", [4, 60])
def test_silent_kubelets_fail_no_other_node(silent):
    Kubelets(silent).assert_only_the_silent_fail()


@pytest.mark.thorough
def test_silent_kubelets_are_awaited_side_by_side():
    together = threading.Barrier(SURVEY_THREADS, timeout=30)
    Kubelets(SURVEY_THREADS, together.wait).assert_only_the_silent_fail(threads=SURVEY_THREADS)


@pytest.mark.thorough
def test_survey_gives_up_on_the_logs_after_eight_timeouts_for_each_thread():
    timeouts = []
    survey_nodes(WorkloadReader(Kubelets(80, lambda: timeouts.append(1)), AFTER), [])
    assert len(timeouts) == 8 * SURVEY_THREADS


@pytest.mark.thorough
def test_survey_starts_threads_only_if_it_is_given_some():
    threads = set()
    kubelets = Kubelets(1, lambda: threads.add(threading.current_thread()))
    survey_nodes(WorkloadReader(kubelets, AFTER), [])
    assert threads == {threading.current_thread()}

    threads.clear()
    parameters = Parameters(cluster_name="lab", enforce=True, preconditions="workloads,nodeTest")
    surveyor = Surveyor(lambda: nullcontext(kubelets), parameters, StandingClock(AFTER), threads=2)
    surveyor.ask(WorkloadQueries(needs_survey=True))
    surveyor.refresh()
    assert len(threads - {threading.current_thread()}) == 1
