"""Only a steady result of a node test counts: a relapse holds, unless the old Nodes have such outages too."""

from contextlib import nullcontext
from datetime import timedelta
from urllib.parse import parse_qs, urlsplit

import pytest

from guards.core.workloads import BaselineComparison, WorkloadBaseline, WorkloadQueries
from guards.kube.errors import Unreachable
from guards.parameters import Parameters
from guards.shared.node_test import DAEMON_SET, NAMESPACE, POD_TESTS
from guards.workloads.monitor import WorkloadMonitor
from guards.workloads.node_tests import NodeTestReader
from guards.workloads.node_verdicts import survey_nodes
from guards.workloads.reader import WorkloadReader
from tests.guards.workloads.test_node_tests import node_with_lease
from tests.support.applications import AFTER, NEW, OLD, OTHER, app, stamp, up
from tests.support.kube.served import StandingClock
from tests.support.workloads import Listing

STEADY, RELAPSED, BROKEN = (400,), (200, -30, 60), (200, -30)
FLAPPING = (200, *(-30, 30) * 3)
FLAPPING_AND_DOWN = (*FLAPPING, -60)
TWO_RELAPSES, THREE_RELAPSES = (*RELAPSED, -30, 60), FLAPPING


class Nodes(Listing):
    """Nodes whose DNS test has passed for each positive number of seconds, and failed for each negative one.

    It passes from `AFTER` on, and the other tests always do.
    """

    def __init__(self, **stretches_by_node):
        names = [{"new": NEW, "old": OLD, "other": OTHER}[key] for key in stretches_by_node]
        pods = app("DaemonSet", *map(up, names), name=DAEMON_SET, namespace=NAMESPACE)
        super().__init__([*pods, *(item for name in names for item in node_with_lease(name))])
        self.stretches = list(stretches_by_node.values())
        self.clock = StandingClock(AFTER)
        self.error = None

    def get_raw(self, path):
        if self.error:
            raise self.error
        url = urlsplit(path)
        stretches = self.stretches[int(url.path.removesuffix("/log")[-1])]
        elapsed = int((self.clock.now() - AFTER).total_seconds())
        works = [seconds > 0 for seconds in (*stretches, elapsed) for _ in range(abs(seconds) // 10)]
        lines = []
        for index, passes in enumerate(works):
            age = 10 * (len(works) - 1 - index)
            if age <= int(parse_qs(url.query)["sinceSeconds"][0]):
                time = stamp(self.clock.now(), -age)
                lines += [f"{time} {test} {'pass' if passes or test != 'dns' else 'fail'}\n" for test in POD_TESTS]
        return "".join(lines).encode()

    def view(self):
        return WorkloadReader(self, self.clock.now())

    def monitor(self, preconditions="workloads,nodeTest"):
        parameters = Parameters(cluster_name="lab", enforce=True, preconditions=preconditions)
        return WorkloadMonitor(lambda: nullcontext(self), parameters, self.clock)


def regressions(monitor, witnesses=(), tests=("peers", "dns", "kubelet"), **recorded):
    baseline = WorkloadBaseline(node_name=OLD, read_at=AFTER, passed_tests=tests, **recorded)
    comparison = BaselineComparison(baseline, NEW, AFTER, witness_node_names=witnesses)
    reading = monitor.read_once(WorkloadQueries(comparisons=(comparison,))).comparisons[comparison]
    assert not reading.error
    return reading.regressions


@pytest.mark.parametrize(
    ("successor", "witness", "holds"),
    [
        pytest.param(STEADY, STEADY, False, id="steady"),
        pytest.param(RELAPSED, STEADY, True, id="relapsed"),
        pytest.param(RELAPSED, RELAPSED, False, id="the witness did too"),
        pytest.param(TWO_RELAPSES, RELAPSED, False, id="half as often"),
        pytest.param(THREE_RELAPSES, RELAPSED, True, id="less often"),
        pytest.param(BROKEN, RELAPSED, True, id="fails now, and the witness has recovered"),
        pytest.param(BROKEN, FLAPPING, False, id="fails now, and the witness flaps"),
        pytest.param((-60,), FLAPPING, True, id="has never passed"),
        pytest.param(RELAPSED, None, False, id="relapsed, and no witness is left"),
        pytest.param(BROKEN, None, True, id="fails now, and no witness is left"),
        pytest.param(FLAPPING_AND_DOWN, None, False, id="flaps, and no witness is left"),
    ],
)
def test_outage_holds_a_successor_unless_a_witness_has_such_outages_too(successor, witness, holds):
    found = regressions(Nodes(new=successor, other=witness).monitor(), (OTHER,) if witness else ())
    assert [each.waiver_name for each in found] == [f"{NAMESPACE}/dns"] * holds


def test_test_that_flapped_on_the_old_node_may_fail_now():
    assert regressions(Nodes(new=BROKEN, other=STEADY).monitor(), (OTHER,), flapping_tests=("dns",)) == ()


@pytest.mark.parametrize(("stretches", "names_the_proof"), [(RELAPSED, True), ((*RELAPSED, -10), False)])
def test_relapse_says_how_long_the_test_must_pass_unless_it_fails_now(stretches, names_the_proof):
    (regression,) = regressions(Nodes(new=stretches, other=STEADY).monitor(), (OTHER,))
    assert ("10m" in regression.text, NEW in regression.text, regression.node_name) == (names_the_proof, True, NEW)
    assert [remedy.command for remedy in regression.remedies] == [f"kubectl describe node {NEW}"]


def test_relapse_is_remembered_from_one_comparison_to_the_next():
    nodes = Nodes(new=RELAPSED, other=STEADY)
    monitor = nodes.monitor()
    assert regressions(monitor, (OTHER,))
    nodes.stretches[0] = STEADY  # the kubelet has rotated the log
    nodes.clock.wait(10)
    assert regressions(monitor, (OTHER,))


def test_new_pod_begins_a_new_history():
    nodes, histories = Nodes(new=RELAPSED), {}
    assert NodeTestReader(nodes.view(), histories).read(NEW)["dns"].history.relapses
    nodes.objects[1]["metadata"]["name"] = "recreated-0"
    nodes.stretches[0] = (20,)
    assert not NodeTestReader(nodes.view(), histories).read(NEW)["dns"].history.relapses


def test_kubelet_has_a_history_of_the_reads_even_while_the_pods_tests_have_no_result():
    nodes, histories = Nodes(new=STEADY), {}
    for error in (None, Unreachable("reset"), None):
        nodes.error = error
        outcome = NodeTestReader(nodes.view(), histories).read(NEW)["kubelet"]
        nodes.clock.wait(10)
    (outage,) = outcome.history.ended_outages
    assert (outage.start, outage.end) == (AFTER + timedelta(seconds=10), AFTER + timedelta(seconds=20))


@pytest.mark.parametrize(("stretches", "is_broken"), [((200, -60), True), (FLAPPING_AND_DOWN, False)])
def test_survey_takes_a_test_that_flaps_for_working(stretches, is_broken):
    assert bool(survey_nodes(Nodes(new=stretches).view(), ()).broken) is is_broken


def read_baseline(monitor):
    return monitor.read_once(WorkloadQueries(baseline_node_names=(OLD,))).baselines[OLD]


@pytest.mark.parametrize(
    ("stretches", "passed", "flapping"),
    [(STEADY, True, ()), ((200, -60), False, ()), (FLAPPING_AND_DOWN, True, ("dns",))],
)
def test_baseline_records_the_tests_that_work_and_those_that_flap(stretches, passed, flapping):
    baseline = read_baseline(Nodes(old=stretches).monitor()).baseline
    assert ("dns" in baseline.passed_tests, baseline.flapping_tests) == (passed, flapping)


def test_baseline_cannot_be_read_without_the_node_tests_daemon_set():
    nodes = Nodes(old=STEADY)
    del nodes.objects[0]
    reading = read_baseline(nodes.monitor())
    assert (reading.baseline, reading.lacks_node_test) == (None, True)


def test_test_that_was_turned_off_after_the_baseline_holds_nothing():
    assert regressions(Nodes(new=(-60,)).monitor("workloads")) == ()
