"""Read the results of the node test for one Node. `guards.shared.node_test` names the tests and the log's format.

The kubelet selects the recent lines by its own clock, so an old result never passes, even on a Node whose clock is
wrong. The log is untrusted text.
"""

import re
from collections.abc import Collection
from dataclasses import dataclass
from datetime import timedelta

from guards.kube.errors import Invalid, NotFound, Unreachable
from guards.shared.durations import format_duration
from guards.shared.messages.text import printable
from guards.shared.node_test import DAEMON_SET, NAMESPACE, POD_TESTS, NodeTest, NodeTestResult
from guards.shared.workload_waivers import is_workload_waived
from guards.workloads.pods import Pod
from guards.workloads.reader import WorkloadView, pods_of_controller

_MAX_RESULT_AGE = timedelta(seconds=45)
_LINE = re.compile(rf"\S+ (?P<test>{'|'.join(POD_TESTS)}) (?P<result>{'|'.join(NodeTestResult)})(?: (?P<detail>.*))?")
_MAX_DETAIL_CHARS = 200
_MAX_CLOCK_AHEAD = timedelta(seconds=15)
_MAX_CLOCK_BEHIND = timedelta(seconds=40)
"""The duration of a Node's Lease. With the right time in it, an older one would make the Node not Ready."""
_FAILURES = {
    NodeTest.PEERS: "pods on {} cannot reach other Nodes",
    NodeTest.API: "pods on {} cannot use the API server's Service",
    NodeTest.DNS: "pods on {} get no answer from cluster DNS",
    NodeTest.RESOLVER: "pods on {} get no answer from the Node's own resolver",
    NodeTest.KUBELET: "the API server cannot read logs from the kubelet of {}",
    NodeTest.CLOCK: "the clock of {} is wrong",
}


class MissingNodeTest(NotFound):
    """The node test is turned on, but runs on no Node."""


@dataclass(frozen=True, slots=True)
class NodeTestOutcome:
    result: NodeTestResult | None  # the newest; None if there is none, and `detail` then says why
    detail: str = ""
    passed_recently: bool = False


_PASSED = NodeTestOutcome(NodeTestResult.PASS, passed_recently=True)


def describe_failure(test: NodeTest, node_name: str) -> str:
    return _FAILURES[test].format(node_name)


def require_node_test(view: WorkloadView, waivers: Collection[str]) -> None:
    """Raise `MissingNodeTest` unless the test runs on some Node, or its DaemonSet is waived."""
    if is_workload_waived(waivers, f"{NAMESPACE}/{DAEMON_SET}"):
        return
    daemon_set = view.controller("DaemonSet", NAMESPACE, DAEMON_SET)
    if daemon_set is None:
        raise MissingNodeTest(f"DaemonSet {NAMESPACE}/{DAEMON_SET} does not exist")
    if not daemon_set.ready_pods:
        reasons = (pod.unhealthy_reason for pod in pods_of_controller(view, daemon_set))
        reason = printable(next(filter(None, reasons), "it has created none"), _MAX_DETAIL_CHARS)
        raise MissingNodeTest(f"{daemon_set} has no Ready pod: {reason}")


def read_node_tests(view: WorkloadView, node_name: str) -> dict[NodeTest, NodeTestOutcome]:
    """Return the outcome of every test. Raises KubeError if the API cannot be read, or refuses the log."""
    clock = _test_clock(view, node_name)  # first, while `view.now` is current
    return _read_pod_tests(view, node_name) | {NodeTest.CLOCK: clock}


def _test_clock(view: WorkloadView, node_name: str) -> NodeTestOutcome:
    renewed_at = view.lease_renewed_at(node_name)
    if renewed_at is None:
        return NodeTestOutcome(None, "the Node has no Lease")
    if renewed_at - view.now > _MAX_CLOCK_AHEAD:
        return NodeTestOutcome(NodeTestResult.FAIL, f"its Lease is {_roughly(renewed_at - view.now)} ahead")
    if view.now - renewed_at > _MAX_CLOCK_BEHIND:
        return NodeTestOutcome(NodeTestResult.FAIL, f"its Lease is {_roughly(view.now - renewed_at)} behind")
    return _PASSED


def _roughly(offset: timedelta) -> str:
    """Round to minutes, so that the message stays the same between two renewals."""
    return f"about {format_duration(timedelta(minutes=max(round(offset / timedelta(minutes=1)), 1)))}"


def _read_pod_tests(view: WorkloadView, node_name: str) -> dict[NodeTest, NodeTestOutcome]:
    tests = (*POD_TESTS, NodeTest.KUBELET)
    owner = (NAMESPACE, "DaemonSet", DAEMON_SET)
    pods = [pod for pod in view.pods_on(node_name) if (pod.namespace, pod.owner_kind, pod.owner_name) == owner]
    pod = next((pod for pod in pods if not pod.has_ended), None)
    if pod is None:
        return dict.fromkeys(tests, NodeTestOutcome(None, "it has no pod there"))

    try:
        log = _read_log(view, pod)
    except (Invalid, NotFound):  # its container has not started, or the pod has just been deleted
        reason = printable(pod.unhealthy_reason, _MAX_DETAIL_CHARS)
        return dict.fromkeys(tests, NodeTestOutcome(None, f"pod {pod.name} is not running: {reason}"))
    except Unreachable as error:
        # The cause, such as `tls: internal error`, follows two long URLs.
        cause = printable(str(error).rpartition('": ')[2][-_MAX_DETAIL_CHARS:], _MAX_DETAIL_CHARS)
        unread = dict.fromkeys(POD_TESTS, NodeTestOutcome(None, f"the log of pod {pod.name} cannot be read"))
        return unread | {NodeTest.KUBELET: NodeTestOutcome(NodeTestResult.FAIL, cause)}

    outcomes = dict.fromkeys(POD_TESTS, NodeTestOutcome(None, f"pod {pod.name} has printed no recent result"))
    for line in log.split("\n")[:-1]:  # the last line is empty or incomplete
        if match := _LINE.fullmatch(line):
            test, result = NodeTest(match["test"]), NodeTestResult(match["result"])
            passed = result is NodeTestResult.PASS or outcomes[test].passed_recently
            outcomes[test] = NodeTestOutcome(result, printable(match["detail"] or "", _MAX_DETAIL_CHARS), passed)
    return outcomes | {NodeTest.KUBELET: _PASSED}


def _read_log(view: WorkloadView, pod: Pod) -> str:
    try:
        return view.recent_log(pod, _MAX_RESULT_AGE)
    except Unreachable:  # one lost request on the old Node must not excuse its successor from the tests
        return view.recent_log(pod, _MAX_RESULT_AGE)
