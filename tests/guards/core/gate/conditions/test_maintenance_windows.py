"""When a replacement fits into a maintenance window (docs/scheduling.md and docs/design/decisions.md).

Every poll is at 12:00 UTC, and a replacement needs ten minutes, including the margin of 40 s.
"""

import time
from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.conditions.windows import (
    LENGTHEN_WINDOWS_REMEDY,
    describe_required_time,
    earliest_start,
    next_permit_period,
    window_holds,
    window_waits,
)
from guards.core.gate.machines.prediction import predict_removals
from guards.core.observations import ClockRecord
from guards.core.rounds import Preparation
from guards.shared.check_specs import encode_checks
from guards.shared.messages.remedies import Risk
from guards.shared.windows import parse_windows
from tests.support.core.builders import NOON, after
from tests.support.gate.builders import check
from tests.support.gate.polls import OLD, cases, make_poll, pool_of

CHECKS = encode_checks([check(stable_for=60)])
HOUR = 3600


def workers(windows, checks="", **run_state):
    measured = {"replacement_durations": {"MachineDeployment w": (timedelta(seconds=560),)}}
    poll = make_poll(w=OLD, windows=windows, checks=checks, run_state=measured | run_state)
    return poll, pool_of(poll, "w")


def waits(windows, checks="", **run_state):
    poll, pool = workers(windows, checks, **run_state)
    return list(window_waits(poll, pool, predict_removals(poll, pool)[0]))


@pytest.mark.parametrize(("windows", "until"), [("12:00 1h", []), ("11:00 71m", []), ("11:00 70m", [after(23 * HOUR)])])
def test_replacement_starts_only_if_it_would_end_inside_the_window(windows, until):
    assert [each.until for each in waits(windows)] == until


def test_run_is_suspended_until_the_window_opens_and_pages_nobody():
    (wait,) = waits("13:00 1h")
    assert wait.until == after(HOUR)
    assert wait.key == "2026-01-01T13:00"
    assert wait.suspends is True
    assert wait.urgent is False


@pytest.mark.parametrize(("checks", "minutes"), [("", 10), (CHECKS, 13)], ids=["no-check", "check"])
def test_checks_add_their_stable_for_and_two_minutes_to_the_shortest_window(checks, minutes):
    assert next_permit_period(*workers(f"13:00 {minutes}m", checks)) is None
    assert next_permit_period(*workers(f"13:00 {minutes + 1}m", checks)) is not None


def test_time_for_checks_is_mentioned_only_if_there_are_checks():
    assert "after 3m to resume and pass `stableFor`" in describe_required_time(*workers("13:00 1h", CHECKS))
    assert "stableFor" not in describe_required_time(*workers("13:00 1h"))


@pytest.mark.parametrize(("jumped", "last"), [(-1, 3000), (0, 2700), (HOUR - 1, 2700), (HOUR, 3000)])
def test_setting_the_clock_back_moves_the_end_of_only_the_window_that_was_open(jumped, last):
    clock = ClockRecord(jumped_at=after(jumped), set_back_duration=timedelta(seconds=300))
    assert next_permit_period(*workers("12:00 1h", clock_record=clock)) == (NOON, after(last))


@pytest.fixture
def host_in_tokyo():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "JST-9")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("host_in_tokyo")
@pytest.mark.parametrize("jumped_at", [None, NOON])
def test_usable_period_is_in_utc_whatever_the_zones_of_the_window_and_the_host(jumped_at):
    period = next_permit_period(*workers("13:00 1h Europe/Berlin", clock_record=ClockRecord(jumped_at=jumped_at)))
    assert [f"{each:%R}" for each in period] == ["12:00", "12:50"]


def hooks(took, ended=0, repeats=0):
    call = Preparation(
        1, "beforeMachine (drain)", after(ended - took), NOON, repeat_count=repeats, ended_at=after(ended)
    )
    return {"preparations": {"w-1": call}}


ROOM = 47 * 60
"""What the checks and the replacement leave of a window of one hour."""
SLOW_HOOKS = {
    "merely-started-late": (hooks(ROOM - 1), False),
    "too-slow-for-any-window": (hooks(ROOM), True),
    "second-try": (hooks(60, repeats=1), True),
    "ended-long-before-the-window": (hooks(ROOM, ended=-HOUR), False),
    "blamed-earlier": (
        hooks(ROOM, ended=-HOUR) | {"suspected_hooks_by_wait": {"window": "beforeMachine (drain)"}},
        True,
    ),
}


@pytest.mark.parametrize(("run_state", "pages"), **cases(SLOW_HOOKS))
def test_operator_is_paged_if_before_hooks_may_use_up_the_next_window_too(run_state, pages):
    (wait,) = waits("11:00 1h", CHECKS, **run_state)
    assert wait.urgent == pages
    assert ("hooks have used up" in wait.reason) == pages
    assert (LENGTHEN_WINDOWS_REMEDY in wait.remedies) == pages


def test_remedies_for_too_short_windows_are_to_lengthen_them_or_to_discard_the_measurements():
    (finding,) = window_holds(*workers("13:00 5m"))
    lengthen, discard = finding.remedies
    assert (lengthen, discard.loss) == (LENGTHEN_WINDOWS_REMEDY, Risk.SAFEGUARDS)
    assert discard.command.startswith("kubectl -n default annotate lease capi-rollout-homelab ")


def test_unknown_time_zone_is_reported_by_name():
    poll, pool = workers("13:00 1h")
    parameters = poll.parameters.model_copy(update={"windows": parse_windows("13:00 1h Mars/Olympus")})
    (finding,) = window_holds(replace(poll, parameters=parameters), pool)
    assert "(Mars/Olympus) is unknown" in finding.text
    assert "tzdata" in finding.text_with_remedies


@pytest.mark.parametrize(
    ("windows", "checks", "start"),
    [("", "", 0), ("11:00 71m", "", 0), ("11:00 70m", "", 23 * HOUR), ("13:00 1h", CHECKS, HOUR + 180)],
)
def test_forecast_of_the_earliest_start(windows, checks, start):
    assert earliest_start(*workers(windows, checks), NOON) == after(start)


def test_window_that_is_too_short_is_named_with_its_length():
    (finding,) = window_holds(*workers("13:00 7m"))
    assert finding.text.endswith(" 7m")


def test_wait_names_the_windows_and_the_time_that_a_replacement_needs():
    (wait,) = waits("13:00 1h", CHECKS)
    assert "13:00 1h" in wait.detail
    assert "a replacement needs 10m" in wait.detail
