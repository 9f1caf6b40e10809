"""Decide which results of the node test count against a successor."""

from collections.abc import Collection

from guards.core.workloads import BaselineComparison, Regression
from guards.shared.node_test import NAMESPACE, POD_TESTS, NodeTest, NodeTestResult
from guards.shared.workload_waivers import is_workload_waived
from guards.workloads import messages
from guards.workloads.node_tests import NodeHistory, NodeTestReader
from guards.workloads.reader import WorkloadView

_MAX_SURVEY_TIMEOUTS = 8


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

    regressions = {}
    for test in required:
        outcome = outcomes[test]
        if outcome.result in (NodeTestResult.FAIL, None):
            regressions[test] = messages.node_test_regression(node_name, test, outcome)

    if NodeTest.KUBELET in regressions and outcomes[NodeTest.KUBELET].result is NodeTestResult.FAIL:
        return [each for test, each in regressions.items() if test not in POD_TESTS]  # it is why those have no result
    return list(regressions.values())


def _is_waived(waivers: Collection[str], name: str) -> bool:
    return is_workload_waived(waivers, f"{NAMESPACE}/{name}")
