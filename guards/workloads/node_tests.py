"""Read the results of the node test for a Node. `guards.shared.node_test` names the tests and the log's format.

The kubelet selects the recent lines by its own clock, so an old result never passes, even on a Node whose clock is
wrong. Older lines only add to a test's history. The log is untrusted text.
"""

import re
import threading
from collections.abc import Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial
from typing import NamedTuple

from guards.kube.api.exchange import ConnectionFailed
from guards.kube.errors import Forbidden, Invalid, KubeError, NotFound, Unauthenticated, Unreachable
from guards.shared.durations import format_duration
from guards.shared.messages.text import printable
from guards.shared.node_test import DAEMON_SET, NAMESPACE, POD_TESTS, RESOLVER_DAEMON_SET, NodeTest, NodeTestResult
from guards.shared.workload_waivers import is_workload_waived
from guards.workloads.outages import HISTORY, ResultHistory, extend_history
from guards.workloads.pods import Pod
from guards.workloads.reader import WorkloadView

_MAX_RESULT_AGE = timedelta(seconds=45)
_MAX_READ_PAUSE = timedelta(seconds=30)
"""After a longer pause between two reads of a log, its recent lines may leave a gap in the history."""
_RECENT_LINES, _HISTORY_LINES = 100, 4000
_LINE = re.compile(
    rf"(?P<time>\S+) (?P<test>{'|'.join(POD_TESTS)}) (?P<result>{'|'.join(NodeTestResult)})(?: (?P<detail>.*))?"
)
_MAX_DETAIL_CHARS = 200
_MAX_CLOCK_AHEAD = timedelta(seconds=15)
_MAX_CLOCK_BEHIND = timedelta(seconds=40)
"""The duration of a Node's Lease. With the right time in it, an older one would make the Node not Ready."""
_RENEWAL_PERIOD = timedelta(seconds=10)
_FAILURES = {
    NodeTest.PEERS: "pods on {} cannot reach other Nodes",
    NodeTest.API: "pods on {} cannot use the API server's Service",
    NodeTest.DNS: "pods on {} get no answer from cluster DNS",
    NodeTest.RESOLVER: "pods on {} get no answer from the Node's own resolver",
    NodeTest.KUBELET: "the API server cannot read logs from the kubelet of {}",
    NodeTest.CLOCK: "the clock of {} is wrong",
}


class MissingNodeTest(NotFound):
    """The node test is turned on, but its DaemonSet does not exist."""


@dataclass(frozen=True, slots=True)
class NodeTestOutcome:
    result: NodeTestResult | None  # the newest; None if there is none, and `detail` then says why
    detail: str = ""
    passed_recently: bool = False
    history: ResultHistory | None = None  # None without a result
    is_tls_error: bool = False  # whether the API server has reported one for its connection to the kubelet

    @property
    def flaps(self) -> bool:
        return bool(self.history and self.history.flaps)

    @property
    def works(self) -> bool:
        """Whether the test has just passed, or flaps and will soon do so again."""
        return self.passed_recently or self.flaps


Outcomes = Mapping[NodeTest, NodeTestOutcome]
_PASSED = NodeTestOutcome(NodeTestResult.PASS, passed_recently=True)


class _Line(NamedTuple):
    time: datetime
    test: NodeTest
    result: NodeTestResult
    detail: str


@dataclass
class NodeHistory:
    """What earlier reads have shown of one Node."""

    by_test: dict[NodeTest, ResultHistory] = field(default_factory=dict)
    read_at_by_pod: dict[str, datetime] = field(default_factory=dict)


def describe_failure(test: NodeTest, node_name: str) -> str:
    return _FAILURES[test].format(node_name)


def require_node_test(view: WorkloadView, waivers: Collection[str]) -> None:
    """Raise `MissingNodeTest` unless the DaemonSet exists, or is waived."""
    is_waived = is_workload_waived(waivers, f"{NAMESPACE}/{DAEMON_SET}")
    if not is_waived and view.controller("DaemonSet", NAMESPACE, DAEMON_SET) is None:
        raise MissingNodeTest(f"DaemonSet {NAMESPACE}/{DAEMON_SET} does not exist")


@dataclass
class NodeTestReader:
    """Reads the tests of some Nodes at one moment. Its methods raise KubeError if the API refuses, or is down."""

    view: WorkloadView
    histories: dict[str, NodeHistory] = field(default_factory=dict)  # by Node; pass them on to the next reader
    reads_all_nodes: bool = False
    """If so, the pods and Leases are listed at once, and a history is read only where a test has just failed."""
    timeouts_left: int = 2
    """A kubelet that drops packets costs a request's whole time. After so many, no log is read, to end in time."""
    _lock: threading.Lock = field(default_factory=threading.Lock)  # the view and its caches are not thread-safe

    def read_each(self, node_names: Sequence[str], threads: int) -> dict[str, Outcomes]:
        """Return the outcomes of each Node. With several threads, a kubelet that does not answer delays no other."""
        if threads == 1:
            return {name: self.read(name) for name in node_names}
        with ThreadPoolExecutor(threads) as pool:
            return dict(zip(node_names, pool.map(self.read, node_names), strict=True))

    def read(self, node_name: str) -> Outcomes:
        """Return the outcome of every test."""
        history = self.histories.setdefault(node_name, NodeHistory())
        with self._lock:
            clock = self._test_clock(node_name)  # first, while `view.now` is current
        outcomes = self._read_pod_tests(node_name, history) | {NodeTest.CLOCK: clock}
        for test, outcome in outcomes.items():
            if outcome.result is None:
                continue
            if test not in POD_TESTS:
                result = self.view.now, outcome.result is not NodeTestResult.FAIL
                history.by_test[test] = extend_history(history.by_test.get(test), [result])
            outcomes[test] = replace(outcome, history=history.by_test.get(test))
        return outcomes

    def _test_clock(self, node_name: str) -> NodeTestOutcome:
        """Pass a clock that agrees with ours, or with half of the other Ready Nodes. Ours may be the wrong one."""
        renewed_at = self.view.lease_times("" if self.reads_all_nodes else node_name).get(node_name)
        if renewed_at is None:
            return NodeTestOutcome(None, "the Node has no Lease")
        if -_MAX_CLOCK_BEHIND <= renewed_at - self.view.now <= _MAX_CLOCK_AHEAD:
            return _PASSED

        times = self.view.lease_times()
        others = [node.name for node in self.view.node_states() if node.is_ready and node.name != node_name]
        offsets = sorted(times.get(node_name, renewed_at) - times[name] for name in others if name in times)
        if not offsets:
            return NodeTestOutcome(NodeTestResult.SKIP, "no other Node is Ready")
        odd = [each for each in offsets if not -_MAX_CLOCK_BEHIND <= each <= _MAX_CLOCK_AHEAD + _RENEWAL_PERIOD]
        if 2 * len(odd) <= len(offsets):
            return _PASSED
        return NodeTestOutcome(NodeTestResult.FAIL, _describe_offset(odd[len(odd) // 2]))

    def _read_pod_tests(self, node_name: str, history: NodeHistory) -> dict[NodeTest, NodeTestOutcome]:
        outcomes = self._read_pod(self._find_pod(node_name, DAEMON_SET), history)
        if outcomes[NodeTest.KUBELET].passed_recently and outcomes[NodeTest.RESOLVER].result is None:
            second = self._read_pod(self._find_pod(node_name, RESOLVER_DAEMON_SET), history)
            outcomes[NodeTest.RESOLVER] = second[NodeTest.RESOLVER]
        return outcomes

    def _find_pod(self, node_name: str, daemon_set: str) -> Pod | None:
        with self._lock:
            pods = self.view.pods_in(NAMESPACE, "") if self.reads_all_nodes else self.view.pods_on(node_name)
        wanted = (node_name, NAMESPACE, "DaemonSet", daemon_set)
        for pod in pods:
            if (pod.node_name, pod.namespace, pod.owner_kind, pod.owner_name) == wanted and not pod.has_ended:
                return pod
        return None

    def _read_pod(self, pod: Pod | None, history: NodeHistory) -> dict[NodeTest, NodeTestOutcome]:
        if pod is None:
            return _without_results("it has no pod there")
        if self.timeouts_left <= 0:
            return _without_results("its log was not read, because other kubelets have not answered")

        read_at = history.read_at_by_pod.get(pod.name)
        try:
            lines = recent = self._read_lines(pod, _MAX_RESULT_AGE, _RECENT_LINES)
            if self._needs_older_lines(recent, read_at):
                lines = self._read_lines(pod, HISTORY, _HISTORY_LINES)
        except Invalid, NotFound:  # its container has not started, or the pod has just been deleted
            with self._lock:
                reason = printable(self.view.with_latest_event(pod).unhealthy_reason, _MAX_DETAIL_CHARS)
            return _without_results(f"pod {pod.name} is not running: {reason}")
        except (Unreachable, Forbidden) as error:
            failure = _kubelet_failure(error)
            return _without_results(f"the log of pod {pod.name} cannot be read") | {NodeTest.KUBELET: failure}

        for test in POD_TESTS:
            if results := [(line.time, line.result is not NodeTestResult.FAIL) for line in lines if line.test is test]:
                earlier = history.by_test.get(test) if read_at else None  # a new pod begins anew
                history.by_test[test] = extend_history(earlier, results)
        history.read_at_by_pod[pod.name] = self.view.now

        outcomes = _without_results(f"pod {pod.name} has printed no recent result") | {NodeTest.KUBELET: _PASSED}
        for line in recent:
            passed = line.result is NodeTestResult.PASS or outcomes[line.test].passed_recently
            outcomes[line.test] = NodeTestOutcome(line.result, printable(line.detail, _MAX_DETAIL_CHARS), passed)
        return outcomes

    def _needs_older_lines(self, recent: list[_Line], read_at: datetime | None) -> bool:
        if self.reads_all_nodes:
            return any(line.result is NodeTestResult.FAIL for line in recent)
        return read_at is None or self.view.now - read_at > _MAX_READ_PAUSE

    def _read_lines(self, pod: Pod, age: timedelta, max_lines: int) -> list[_Line]:
        try:
            log = self._request_log(pod, age, max_lines)
        except Unreachable:  # one lost request on the old Node must not excuse its successor from the tests
            if self.timeouts_left <= 0:
                raise
            log = self._request_log(pod, age, max_lines)
        return list(_parse_log(log))

    def _request_log(self, pod: Pod, age: timedelta, max_lines: int) -> str:
        try:
            return self.view.recent_log(pod, age, max_lines)
        except ConnectionFailed:
            with self._lock:
                self.timeouts_left -= 1
            raise


def _without_results(reason: str) -> dict[NodeTest, NodeTestOutcome]:
    return dict.fromkeys((*POD_TESTS, NodeTest.KUBELET), NodeTestOutcome(None, reason))


def _parse_log(log: str) -> Iterator[_Line]:
    for text in log.split("\n")[:-1]:  # the last line is empty or incomplete
        if match := _LINE.fullmatch(text):
            with suppress(ValueError):
                time = datetime.fromisoformat(match["time"])
                if time.tzinfo:
                    yield _Line(time, NodeTest(match["test"]), NodeTestResult(match["result"]), match["detail"] or "")


def _kubelet_failure(error: KubeError) -> NodeTestOutcome:
    """Return why the kubelet serves no log. Raise the error if it is the API server that refuses our account.

    The API server passes on the kubelet's status. It has just accepted our credential for a list, so a 401 is the
    kubelet's. The kubelet's 403 names the resource `nodes`, for which we have not asked.
    """
    failed = partial(NodeTestOutcome, NodeTestResult.FAIL)
    if isinstance(error, Unauthenticated):
        return failed("HTTP 401: the kubelet does not trust the API server's client certificate")
    if isinstance(error, Forbidden):
        if "resource=nodes" not in str(error):
            raise error
        return failed("HTTP 403: the API server's user has no right to the kubelet's API")
    if isinstance(error, ConnectionFailed):
        return failed("no answer, as when a firewall drops the packets to the kubelet's port")
    # The API server's cause, such as `tls: internal error`, follows two long URLs.
    cause = printable(str(error).rpartition('": ')[2][-_MAX_DETAIL_CHARS:], _MAX_DETAIL_CHARS)
    return failed(cause, is_tls_error="tls" in cause)


def _describe_offset(offset: timedelta) -> str:
    """Round to minutes, so that the message stays the same between two renewals."""
    minutes = timedelta(minutes=max(round(abs(offset) / timedelta(minutes=1)), 1))
    direction = "ahead of" if offset > timedelta(0) else "behind"
    return f"its Lease is about {format_duration(minutes)} {direction} those of most other Nodes"
