"""Check evaluations run in background threads, and wake the step when their result changes."""

import threading

from guards.checks.monitor import CheckMonitor
from guards.checks.outcome import CheckOutcome, CheckState
from guards.shared.check_specs import Check, PrometheusCheck
from tests.guards.checks.test_expressions import NOW
from tests.support.kube.served import StandingClock

SLOW, QUICK = (Check(name, 0, PrometheusCheck("http://prometheus", name)) for name in ("slow", "quick"))
PASS = CheckOutcome(CheckState.PASSING, "")


def test_a_hanging_evaluation_delays_neither_the_step_nor_another_check() -> None:
    stop, woken = threading.Event(), threading.Event()
    monitor = CheckMonitor({SLOW: lambda: stop.wait() and PASS, QUICK: lambda: PASS}, StandingClock(NOW), woken.set)
    monitor.start_and_get_latest(stop)
    try:
        assert woken.wait(20)
        assert list(monitor.start_and_get_latest(stop)) == [QUICK]
        assert [each.name for each in threading.enumerate()].count("check slow") == 1
    finally:
        stop.set()


def test_monitor_wakes_the_step_only_when_a_check_starts_or_stops_passing() -> None:
    script = [PASS, PASS, CheckOutcome(CheckState.UNKNOWN, ""), CheckOutcome(CheckState.FAILING, ""), PASS]
    wakes, seen = [], []
    monitor = CheckMonitor({QUICK: lambda: script.pop(0)}, StandingClock(NOW), lambda: wakes.append(len(seen)))
    for _ in range(6):  # the last evaluation raises
        monitor.evaluate(QUICK)
        seen.append(monitor.readings()[QUICK].passing_since is not None)
    assert seen == [True, True, False, False, True, False]
    assert wakes == [0, 2, 4, 5]
