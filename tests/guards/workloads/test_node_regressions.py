"""What a regression of the Node itself names, and the commands that it prints."""

import pytest

from guards.core.workloads import BaselineComparison, WorkloadQueries
from guards.shared.node_test import DAEMON_SET, NAMESPACE, NodeTest, NodeTestResult
from guards.workloads.messages import node_test_regression
from guards.workloads.node_tests import NodeTestOutcome
from tests.guards.workloads.test_survey import restarting_every
from tests.guards.workloads.test_workload_monitor import Watched
from tests.support.applications import AFTER, NEW, OLD, app, baseline, compare, up
from tests.support.workloads import node

DESCRIBE_NODE = f"kubectl describe node {NEW}"
NO_LOAD_BALANCERS = "node.kubernetes.io/exclude-from-external-load-balancers"


def commands(regression):
    return [remedy.command for remedy in regression.remedies]


def tainted(key, effect):
    return node(NEW) | {"spec": {"taints": [{"key": key, "effect": effect}]}}


@pytest.mark.parametrize("effect", ["NoSchedule", "NoExecute"])
def test_new_taint_is_a_regression_unless_it_only_repeats_a_cordon(effect):
    (regression,) = compare([], [], new=tainted("example.org/gpu", effect))
    assert (regression.waiver_name, commands(regression)) == ("taint/example.org/gpu", [DESCRIBE_NODE])
    assert compare([], [], new=tainted("node.kubernetes.io/unschedulable", effect)) == ()


def test_exclusion_from_load_balancers_is_a_regression_with_the_command_that_ends_it():
    (regression,) = compare([], [], new=node(NEW, {NO_LOAD_BALANCERS: ""}))
    assert regression.waiver_name == f"label/{NO_LOAD_BALANCERS}"
    assert commands(regression) == [DESCRIBE_NODE, f"kubectl label node {NEW} {NO_LOAD_BALANCERS}-"]


@pytest.mark.parametrize(
    ("test", "result", "words", "command"),
    [
        (NodeTest.DNS, None, "no result", f"kubectl -n {NAMESPACE} describe daemonset {DAEMON_SET}"),
        (NodeTest.DNS, NodeTestResult.FAIL, "cluster DNS", DESCRIBE_NODE),
        (NodeTest.KUBELET, NodeTestResult.FAIL, "kubelet", "kubectl get csr"),
        (NodeTest.CLOCK, None, "cannot be tested", DESCRIBE_NODE),
    ],
)
def test_failed_node_test_names_the_node_the_cause_and_where_to_look(test, result, words, command):
    outcome = NodeTestOutcome(result, "tls: internal error", is_tls_error=test is NodeTest.KUBELET)
    regression = node_test_regression(NEW, test, outcome)
    assert all(part in regression.text for part in (NEW, words, "tls: internal error"))
    assert commands(regression) == [command]


def monitored_losses(comparison, objects):
    readings = Watched(objects).monitor.read_once(WorkloadQueries(comparisons=(comparison,)))
    return [regression.waiver_name for regression in readings.comparisons[comparison].regressions]


@pytest.mark.parametrize(("restart_counts", "losses"), [(None, ["taint/repair"]), ({}, [])])
def test_operator_may_taint_a_successor_once_it_has_passed(restart_counts, losses):
    comparison = BaselineComparison(baseline([]), NEW, AFTER, restart_counts)
    assert monitored_losses(comparison, [tainted("repair", "NoSchedule")]) == losses


@pytest.mark.parametrize(("restarted_before", "losses"), [(False, ["shop/web"]), (True, [])])
def test_restarts_that_the_old_node_had_too_are_no_regression(restarted_before, losses):
    before = restarting_every(15) | {"spec": {"nodeName": OLD}} if restarted_before else up(OLD)
    comparison = BaselineComparison(baseline(app("DaemonSet", before)), NEW, AFTER)
    assert monitored_losses(comparison, [node(NEW), *app("DaemonSet", restarting_every(15))]) == losses
