"""Decide which results of the node test count against a successor, and which against the whole cluster.

A successor must pass each test of its baseline, and must not relapse. What the Nodes that the rollout has not replaced
do too is no fault of the successor, so those are its *witnesses*.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cache

from guards.core.workloads import (
    BaselineComparison,
    BrokenWorkload,
    Regression,
    Survey,
    WorkloadBaseline,
    node_test_name,
)
from guards.shared.node_test import DAEMON_SET, NAMESPACE, POD_TESTS, NodeTest, NodeTestResult
from guards.shared.workload_waivers import is_workload_waived
from guards.workloads import messages
from guards.workloads.node_tests import NodeHistory, NodeTestOutcome, NodeTestReader, Outcomes
from guards.workloads.reader import WorkloadView

SURVEY_THREADS = 16
"""How many Nodes a survey of a real cluster reads at once."""
_MAX_SURVEY_TIMEOUTS = 8 * SURVEY_THREADS  # they take 80 seconds of the survey's five minutes


def find_failed_tests(
    view: WorkloadView, comparison: BaselineComparison, waivers: Collection[str], histories: dict[str, NodeHistory]
) -> list[Regression]:
    """Return a regression for each required test that fails on the successor, has no result, or has relapsed."""
    baseline, node_name = comparison.baseline, comparison.successor_node_name
    required = [test for test in NodeTest if test in baseline.passed_tests and not _is_waived(waivers, test)]
    if not required:
        return []
    reader = NodeTestReader(view, histories)
    outcomes = reader.read(node_name)

    @cache
    def read_witnesses() -> list[Outcomes]:
        return [reader.read(name) for name in comparison.witness_node_names]

    regressions = {}
    for test in required:
        outcome = outcomes[test]
        is_failing = outcome.result in (NodeTestResult.FAIL, None)
        proof = outcome.history.required_proof if outcome.history else None
        if not (is_failing or proof) or _is_usual(test, outcome, baseline, read_witnesses):
            continue
        if proof and not is_failing:
            regressions[test] = messages.relapse_regression(node_name, test, proof)
        else:
            regressions[test] = messages.node_test_regression(node_name, test, outcome)

    if NodeTest.KUBELET in regressions and outcomes[NodeTest.KUBELET].result is NodeTestResult.FAIL:
        return [each for test, each in regressions.items() if test not in POD_TESTS]  # it is why those have no result
    return list(regressions.values())


def _is_usual(
    test: NodeTest, outcome: NodeTestOutcome, baseline: WorkloadBaseline, read_witnesses: Callable[[], list[Outcomes]]
) -> bool:
    """Return whether the old Node or a witness has such outages too.

    A test that flaps there may also fail right now. If no witness is left, nothing blames the past on the successor.
    """
    history = outcome.history
    if history is None or not history.may_be_flapping:
        return False
    if test in baseline.flapping_tests:
        return True
    witnesses = read_witnesses()
    is_passing = outcome.result is not NodeTestResult.FAIL
    if not witnesses:
        return is_passing or history.flaps
    for outcomes in witnesses:
        theirs = outcomes[test].history
        if theirs and (theirs.flaps or (is_passing and 2 * len(theirs.ended_outages) >= len(history.relapses))):
            return True
    return False


def _is_waived(waivers: Collection[str], name: str) -> bool:
    return is_workload_waived(waivers, f"{NAMESPACE}/{name}")


@dataclass(frozen=True, slots=True)
class NodeSurvey:
    """The node test's part of a `Survey`, in which each test on each Node is like a workload."""

    broken: tuple[BrokenWorkload, ...]
    idle_names: tuple[str, ...]  # those that are waived or have nothing to try, and those of Nodes that are down
    created_at: Mapping[str, datetime]  # of the Node, by each of its names
    untested: tuple[BrokenWorkload, ...]

    def added_to(self, survey: Survey) -> Survey:
        idle_created_at = {name: self.created_at[name] for name in self.idle_names if name in self.created_at}
        times = [survey.newest_created_at, *(each for each in self.created_at.values() if each < survey.began_at)]
        return replace(
            survey,
            broken=(*self.broken, *survey.broken),  # first, because they can be the cause of the others
            idle_names=(*self.idle_names, *survey.idle_names),
            idle_created_at={**idle_created_at, **survey.idle_created_at},
            newest_created_at=max(filter(None, times), default=None),
            untested=self.untested,
        )


def survey_nodes(view: WorkloadView, waivers: Collection[str], threads: int = 1) -> NodeSurvey:
    """Return each test that does not work on a Ready Node, and each that works on none."""
    nodes = view.node_states()
    reader = NodeTestReader(view, reads_all_nodes=True, timeouts_left=_MAX_SURVEY_TIMEOUTS)
    outcomes_by_node = reader.read_each([node.name for node in nodes if node.is_ready and node.is_linux], threads)

    broken = []
    idle_names = []
    created_at = {}
    for node in nodes:
        outcomes = outcomes_by_node.get(node.name)
        for test in NodeTest:
            name = node_test_name(test, node.name)
            if node.created_at:
                created_at[name] = node.created_at
            if outcomes and (regression := _find_failure(node.name, test, outcomes, waivers)):
                broken.append(BrokenWorkload(name, regression, node.created_at))
            elif not (outcomes and outcomes[test].works):
                idle_names.append(name)

    untested = []
    if view.controller("DaemonSet", NAMESPACE, DAEMON_SET):  # otherwise `require_node_test` names the cause
        for test, regression in find_untested(outcomes_by_node, waivers).items():
            untested.append(BrokenWorkload(node_test_name(test), regression))
    return NodeSurvey(tuple(broken), tuple(idle_names), created_at, tuple(untested))


def find_untested(outcomes_by_node: Mapping[str, Outcomes], waivers: Collection[str]) -> dict[NodeTest, Regression]:
    """Return each test that works on none of these Nodes, with its failure on one. It protects no replacement."""
    untested = {}
    for test in NodeTest:
        if any(outcomes[test].works for outcomes in outcomes_by_node.values()):
            continue
        # A failure says more than a missing result.
        for node_name in sorted(outcomes_by_node, key=lambda name: (outcomes_by_node[name][test].result is None, name)):
            if regression := _find_failure(node_name, test, outcomes_by_node[node_name], waivers):
                untested[test] = regression
                break
    return untested


def _find_failure(node_name: str, test: NodeTest, outcomes: Outcomes, waivers: Collection[str]) -> Regression | None:
    """Return why the test does not work on the Node. None if it does, has nothing to try, or is waived."""
    outcome, kubelet = outcomes[test], outcomes[NodeTest.KUBELET]
    if outcome.works or outcome.result is NodeTestResult.SKIP or _is_waived(waivers, test):
        return None
    regression = messages.node_test_regression(node_name, test, outcome)
    if is_workload_waived(waivers, regression.waiver_name):
        return None
    if test in POD_TESTS and kubelet.result is NodeTestResult.FAIL and not _is_waived(waivers, NodeTest.KUBELET):
        return messages.node_test_regression(node_name, NodeTest.KUBELET, kubelet)
    return regression
