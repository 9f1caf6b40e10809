"""What a step concludes from successive reads of the Node Leases."""

import threading
from dataclasses import dataclass, field
from datetime import datetime, timedelta

import pytest

from guards.checks.heartbeats import HeartbeatMonitor, parse_node_lease
from guards.core.heartbeats import HeartbeatStatus, NodeLease, estimate_heartbeats
from guards.kube.errors import Unreachable
from tests.support.core.builders import NOON, after
from tests.support.rollouts.kubelets import lease


@dataclass
class Pod:
    time: datetime = NOON
    woken: int = 0
    monitor: HeartbeatMonitor = field(init=False)

    def __post_init__(self) -> None:
        self.monitor = HeartbeatMonitor(list, self, lambda: setattr(self, "woken", self.woken + 1))

    def now(self) -> datetime:
        return self.time

    def reads(
        self, at: float, renewal: str | Exception | None, takes: float = 0, duration: int = 40
    ) -> HeartbeatStatus:
        def read() -> list[NodeLease]:
            self.time = after(at + takes)
            if isinstance(renewal, Exception):
                raise renewal
            return [NodeLease("n", renewal, timedelta(seconds=duration), timedelta(0))] if renewal else []

        self.time, self.monitor.read_leases = after(at), read
        self.monitor.refresh()
        return self.monitor.latest.status_of("n")


def test_a_lease_that_never_changes_is_never_fresh_however_young_it_looks() -> None:
    pod = Pod()
    assert pod.monitor.latest.status_of("n") is HeartbeatStatus.AWAITED
    assert [pod.reads(at, "a") for at in (0, 12, 12.1)] == [
        HeartbeatStatus.AWAITED,
        HeartbeatStatus.AWAITED,
        HeartbeatStatus.STALE,
    ]


@pytest.mark.parametrize(("duration", "limit"), [(40, 12), (120, 36)])
def test_a_change_is_fresh_until_the_next_one_is_overdue(duration: int, limit: int) -> None:
    pod = Pod()
    pod.reads(0, "later")
    found = [pod.reads(at, "earlier", duration=duration) for at in (2, 2 + limit, 2.1 + limit)]
    assert found == [HeartbeatStatus.FRESH, HeartbeatStatus.FRESH, HeartbeatStatus.STALE]


def test_slow_reads_do_not_make_a_live_node_stale() -> None:
    pod = Pod()
    pod.reads(0, "a", takes=5)
    assert [pod.reads(7, "b", takes=5), pod.reads(21, "b", takes=5)] == [HeartbeatStatus.FRESH, HeartbeatStatus.FRESH]


@pytest.mark.parametrize(("gap", "pulse"), [(13, HeartbeatStatus.FRESH), (13.1, HeartbeatStatus.AWAITED)])
def test_a_change_during_an_outage_proves_nothing(gap: float, pulse: HeartbeatStatus) -> None:
    pod = Pod()
    pod.reads(0, "a")
    pod.reads(2, Unreachable("refused"))
    assert pod.monitor.latest.error == "refused"
    assert (pod.reads(gap - 1, "b", takes=1), pod.monitor.latest.error) == (pulse, "")


def test_a_deleted_lease_is_missing_and_a_new_one_has_to_change() -> None:
    pod = Pod()
    found = [pod.reads(2 * n, renewal) for n, renewal in enumerate(("a", "b", None, "c", "d"))]
    assert found == [
        HeartbeatStatus.AWAITED,
        HeartbeatStatus.FRESH,
        HeartbeatStatus.MISSING,
        HeartbeatStatus.AWAITED,
        HeartbeatStatus.FRESH,
    ]


def test_a_bug_in_a_read_is_reported_as_an_error() -> None:
    pod = Pod()
    pod.reads(0, KeyError("spec"))
    assert pod.monitor.latest.error == "internal error: KeyError('spec')"


def test_the_step_is_woken_only_if_its_decision_may_change() -> None:
    pod, error, woken = Pod(), Unreachable("refused"), []
    for at, renewal in ((0, "a"), (2, "a"), (4, "b"), (14, "c"), (16, error), (40, error), (42, "c"), (60, "c")):
        pod.reads(at, renewal)
        woken.append(pod.woken)
    assert woken == [1, 1, 2, 2, 3, 3, 4, 5]


def test_follow_starts_one_thread_that_reads() -> None:
    stop, monitor = threading.Event(), Pod().monitor
    monitor.on_change = stop.set
    monitor.start_and_get_latest(stop)
    assert stop.wait(60)
    assert monitor.start_and_get_latest(stop).read_at == NOON


@pytest.mark.parametrize(
    ("age", "pulse"), [(-500, HeartbeatStatus.FRESH), (20, HeartbeatStatus.FRESH), (21, HeartbeatStatus.STALE)]
)
def test_an_estimate_uses_the_time_of_the_api_server_and_not_the_kubelets(age: int, pulse: HeartbeatStatus) -> None:
    item = lease("n", "2099-01-01T00:00:00.000000Z", f"{after(-age):%FT%TZ}")
    assert estimate_heartbeats([parse_node_lease(item, NOON)], after(777)).status_of("n") is pulse


def test_a_lease_without_managed_fields_or_a_spec_gives_no_estimate() -> None:
    found = parse_node_lease({"metadata": {"name": "n"}}, NOON)
    assert (found.duration.seconds, estimate_heartbeats([found], NOON).status_of("n")) == (40, HeartbeatStatus.AWAITED)
