"""Which waits cost a run time, and to what the report attributes them."""

from datetime import datetime

import pytest

from guards.core.history import Event, FindingReported, MachineChanged, MachineState, PermitChanged, ReplacementChanged
from tests.support.core.builders import after
from workflows.report.delays import find_delays
from workflows.report.record import Delay
from workflows.report.slots import build_slots


def at(minute: float) -> datetime:
    return after(0) + (after(60) - after(0)) * minute


def held(minute: float, rule: str) -> FindingReported:
    return FindingReported(at(minute), rule, f"held by {rule}; next: a command that is out of date")


def away(since: float, until: float | None, state: MachineState = MachineState.DOWN) -> list[Event]:
    back = [MachineChanged(at(until), "w-1", MachineState.READY, "workers")] if until else []
    return [MachineChanged(at(since), "w-1", state, "workers"), *back]


def period(since: float, until: float, rule: str = "") -> Delay:
    return Delay(since=at(since), until=at(until), rule=rule, what="")


def found(*events: Event, queued: tuple[Delay, ...] = (), hooks: tuple[Delay, ...] = ()) -> list[Delay]:
    """Return the delays of a run of one hour."""
    ordered = sorted(events, key=lambda each: each.at)
    return list(find_delays(ordered, build_slots(ordered, at(60)), (at(0), at(60)), queued=queued, hooks=hooks))


def periods(found: list[Delay]) -> list[Delay]:
    return [each.model_copy(update={"what": ""}) for each in found]


CLOSED = ReplacementChanged(at(20), False, "w-1", "workers/w", "permit")
GRANTED = PermitChanged(at(0), True, "Machine", "w-1")
CASES = {
    "a hold during a replacement": ([*away(0, 60), held(1, "check")], []),
    "a hold that outlasts it": ([*away(0, 10), held(1, "check"), held(5, "budget")], [period(10, 60, "check")]),
    "less than a minute": ([held(0, "soak"), *away(0.9, 60)], []),
    "a minute": ([held(0, "soak"), *away(1, 60)], [period(0, 1, "soak")]),
    "the final stability period": ([*away(0, 58.8), held(58.8, "heartbeat")], []),
    "a longer wait at the end": ([*away(0, 58), held(58, "heartbeat")], [period(58, 60, "heartbeat")]),
    "one hold after another": (
        [held(0, "approval"), held(20, "window")],
        [period(0, 20, "approval"), period(20, 60, "window")],
    ),
    "a soak time within a closed window": (
        [held(0, "window"), held(0, "soak"), CLOSED],
        [period(0, 20, "soak"), period(20, 60, "window")],
    ),
    "another pool is next": ([held(0, "check"), held(0, "next"), held(0, "order")], [period(0, 60, "check")]),
    "the hold ends": ([held(0, "check"), held(30, "next")], [period(0, 30, "check"), period(30, 60, "next")]),
    "an unused permit": ([GRANTED, held(2, "back-off"), *away(9, 60)], [period(0, 9, "back-off")]),
    "a machine that stays down": ([*away(0, None), held(0, "repair-after")], [period(0, 60, "repair-after")]),
    "a remark is no hold": ([held(0, "note")], [period(0, 60)]),
}


@pytest.mark.parametrize(("events", "expected"), CASES.values(), ids=CASES)
def test_time_without_a_replacement_is_attributed_to_the_hold(events: list[Event], expected: list[Delay]) -> None:
    assert periods(found(*events)) == expected


def test_running_hooks_and_the_queue_take_their_time_from_a_hold() -> None:
    result = found(held(0, "soak"), queued=(period(0, 10),), hooks=(period(50, 60, "hook"),))
    assert periods(result) == [period(0, 10), period(10, 50, "soak"), period(50, 60, "hook")]


def test_delay_has_no_advice() -> None:
    assert [each.what for each in found(held(0, "check"))] == ["held by check"]


def test_delay_names_the_cause_that_lasted() -> None:
    causes = {0: "a pod is starting", 1: "pods cannot reach other Nodes", 59: "the workloads work again"}
    (delay,) = found(*(FindingReported(at(minute), "workload", text) for minute, text in causes.items()))
    assert (delay.since, delay.until, delay.what) == (at(0), at(60), "pods cannot reach other Nodes")
