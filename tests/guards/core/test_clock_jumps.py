"""Tests that jumps of the API server's clock change no counts or durations, and only reset the ages of objects."""

from collections.abc import Callable, Mapping
from dataclasses import fields, replace
from datetime import datetime, timedelta

import pytest

from guards.core.checkpoint import VALUE_FIELDS, extract_persisted_state, restore_run_state, with_values
from guards.core.model import Machine, Snapshot
from guards.core.observations import Handover, LifecycleStage, Milestone, Progress
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState
from guards.exits import Exit
from guards.parameters import Scope
from tests.support.core.builders import (
    CP,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    make_run_state,
    old,
    parameters,
    snapshot,
    starting,
    value_of,
)
from tests.support.core.looks import last, rules, watch
from tests.support.core.outages import Step

JUMPS = [sign * seconds for seconds in (31, 60, 3_600, 86_400) for sign in (1, -1)]
EACH = pytest.mark.parametrize("jump", JUMPS)
ROLLING = (old("cp-1"), machine("cp-2"), machine("cp-3"), old("w-1"), machine("w-2"), machine("w-3"))


def at(second: float, ahead: float, *machines: Machine) -> Snapshot:
    return replace(snapshot(*(machines or ROLLING), at=after(second)), server_clock_offset=timedelta(seconds=ahead))


@EACH
@pytest.mark.parametrize("moment", [0, 1, 2])
@pytest.mark.parametrize(("rule", "state"), [("G1", deleting), ("G2", down)])
def test_clock_jump_does_not_delay_the_budget_violation_for_two_unavailable_machines(
    jump: int, moment: int, rule: str, state: Callable[..., Machine]
) -> None:
    """The budget violation is placed at the first poll, at the poll that sees the clock jump, or at the next one."""
    before = [at(10 * n, 0 if n < 1 else jump) for n in range(moment)]
    verdicts = watch([*before, at(10 * moment, jump, state("w-1"), state("w-2"), old("w-3"))], parameters(), WORKERS)
    assert [v.exit for v in verdicts] == [None] * moment + [Exit.REFUSED]
    assert rule in rules(verdicts[-1])


def overlap(second: float, ahead: float) -> Snapshot:
    """Return a snapshot of overlapping replacements: cp-2 has been deleting since noon, and the new cp-4 has a Node but
    is not Ready.
    """
    new = down("cp-4", created_at=after(-300))
    return at(second, ahead, deleting("cp-2", since=NOON), new, old("cp-3"))


@EACH
@pytest.mark.parametrize("moment", [20, 60, 119])
def test_clock_jump_neither_shortens_nor_extends_how_long_two_control_plane_machines_may_be_down(
    jump: int, moment: int
) -> None:
    """A forward jump of the API server's clock does not shorten the grace period, and a backward jump does not extend
    it.
    """
    looks = [overlap(s, jump if s >= moment else 0) for s in (1, 20, 60, 100, 119)]
    verdicts = watch([*looks, overlap(120, jump)], parameters(), CP)
    assert [v.exit for v in verdicts] == [None] * 5 + [Exit.REFUSED]


@EACH
def test_two_control_plane_machines_down_for_too_long_fail_the_run_even_after_a_clock_jump(jump: int) -> None:
    before = at(-10, 0, old("cp-2"), starting("cp-4", created=after(-300)), old("cp-3"))
    verdicts = watch([before, *(overlap(s, jump) for s in (1, 60, 100, 122))], parameters(), CP)
    assert verdicts[-1].exit is Exit.REFUSED


@EACH
def test_missing_replicas_fail_the_run_after_thirty_seconds_regardless_of_a_clock_jump(jump: int) -> None:
    def gap(second: float, ahead: float) -> Snapshot:
        return at(second, ahead, starting("w-4"), old("w-3"))

    verdicts = watch([gap(0, 0), gap(10, jump), gap(29, jump), gap(30, jump)], parameters(), WORKERS)
    assert [v.exit for v in verdicts] == [None, None, None, Exit.REFUSED]


@EACH
def test_run_completes_only_after_thirty_stable_seconds_even_if_the_server_clock_jumps(jump: int) -> None:
    whole = tuple(machine(one.name) for one in ROLLING)
    verdicts = watch([at(s, jump if s else 0, *whole) for s in (0, 10, 20, 29)], parameters(), CP)
    assert {v.exit for v in verdicts} == {None}
    later = [at(s, jump if s else 0, *whole) for s in (0, 10, 30, 60, 90, 100)]
    assert last(later, parameters(), CP).exit is Exit.DONE


@EACH
def test_timeout_expires_after_its_real_duration_despite_a_clock_jump(jump: int) -> None:
    def stuck(second: float, ahead: float) -> Snapshot:
        return at(second, ahead, starting("cp-4"), old("cp-2"), old("cp-3"))

    looks = [stuck(0, 0), stuck(400, jump), stuck(899, jump)]
    step = Step(parameters=parameters(controlPlaneTimeout="15m")).see(*looks)
    assert set(step.exits) == {None}, step.last.message
    assert step.see(stuck(900, jump)).last.exit is Exit.TIMED_OUT


@pytest.mark.thorough
@EACH
def test_single_clock_jump_is_reported_but_does_not_end_the_run(jump: int) -> None:
    verdicts = watch([at(0, 0), *(at(30 * n, jump) for n in range(1, 30))], parameters(), CP)
    assert {v.exit for v in verdicts} == {None}
    assert "clock" in rules(verdicts[1])


@pytest.mark.parametrize("size", [31, 3_600])
@pytest.mark.thorough
def test_clock_that_keeps_jumping_for_ten_minutes_fails_the_run_with_code_4(size: int) -> None:
    looks = [at(0, 0), *(at(30 + 30 * n, size * (n % 2 == 0)) for n in range(24))]
    verdicts = watch(looks, parameters(), CP)
    assert verdicts[-1].exit is Exit.TIMED_OUT
    assert 20 <= len(verdicts) - 1 <= 22, "ten minutes after the first jump, at 30 s"


def test_run_times_out_ten_minutes_after_the_api_server_clock_starts_jumping_back_and_forth() -> None:
    """The run times out exactly ten minutes after the API server's clock first jumps."""
    looks = [at(0, 0), *(at(60 * n, 60 * (n % 2)) for n in range(1, 12))]
    verdicts = watch(looks, parameters(), CP)
    assert [v.exit for v in verdicts] == [None] * 11 + [Exit.TIMED_OUT]
    assert any("12:11:00 UTC" in finding.text for finding in verdicts[-2].findings)


def test_object_ages_are_counted_anew_after_each_jump_of_the_api_server_clock() -> None:
    run_state = RunState(started_at=NOON)
    for poll in (at(0, 0), at(10, 3_600), at(20, 0)):
        run_state = build_poll(run_state, poll, parameters()).run_state
    assert run_state.clock.last_clock_jump_at == after(20)


@pytest.mark.thorough
def test_repeated_jumps_of_the_api_servers_clock_do_not_prevent_a_run_from_timing_out() -> None:
    step = Step().see(at(0, 0), *(at(30 + 30 * n, 60 * (n % 2 == 0)) for n in range(10)))
    step.restart(330).see(*(at(331 + 30 * n, 60 * (n % 2 == 0)) for n in range(11)))
    assert Exit.TIMED_OUT in step.exits


@pytest.mark.thorough
@pytest.mark.parametrize("drift", [1, -1, 10, -10, 29, -29, 30, -30])
def test_api_server_clock_drift_of_up_to_thirty_seconds_is_not_reported_as_a_clock_jump(drift: int) -> None:
    verdicts = watch([at(30 * n, drift * (n % 2)) for n in range(40)], parameters(), CP)
    assert {v.exit for v in verdicts} == {None}
    assert not any("clock" in rules(v) for v in verdicts)


# state that a restarted pod resumes


GAPS = [0, 1, 59, 299, 300, 301, 3_600, 86_400, -1, -59, -3_600]


def remembered() -> RunState:
    seen = snapshot(deleting("cp-2", since=after(-10)), down("cp-4"), down("w-1"), old("w-2"), old("w-3"))
    run_state = build_poll(RunState(started_at=after(-900)), seen, parameters()).run_state
    return with_values(
        run_state,
        last_clock_jump_at=after(-500),
        clock_unstable_since=after(-400),
        outage_since=after(-300),
        handover=Handover("uid-cp-2", "uid-cp-4", after(-10)),
        milestones={"uid-w-1": Milestone("w-1", WORKERS, LifecycleStage.HAS_A_NODE, after(-1_000))},
        down_since={"uid-w-1": after(-800)},
        talos_unreachable_since={"uid-w-1": after(-700)},
        last_progress_by_scope={scope: Progress(after(-600), "x") for scope in (Scope.CONTROL_PLANE, Scope.WORKERS)},
    )


def instants(value: object) -> list[datetime]:
    """Return every datetime nested in the value, at any depth."""
    if isinstance(value, datetime):
        return [value]
    if isinstance(value, Mapping):
        return [found for each in value.values() for found in instants(each)]
    names = [f.name for f in fields(value)] if hasattr(value, "__dataclass_fields__") else []  # type: ignore[arg-type]
    return [found for name in names for found in instants(getattr(value, name))]


@pytest.mark.parametrize("gap", GAPS)
def test_run_timers_advance_by_at_most_five_minutes_while_no_pod_is_running(gap: int) -> None:
    """The five-minute cap applies to every stored duration, because the clocks of the old and the
    new pod may differ.
    """
    kept, now = extract_persisted_state(remembered()), after(gap)
    again = restore_run_state(kept, NOON, now)
    credit = timedelta(seconds=min(max(gap, 0), 300))
    own = [f.name for f in VALUE_FIELDS if f.metadata["persisted"] and not f.metadata["server_time"]]
    own.remove("last_clock_jump_at")  # the origin of object ages, which may always move later
    own.remove("talos_unreachable_since")  # no machine was queried meanwhile: see below
    assert again.clock.last_clock_jump_at is not None
    assert timedelta(0) <= now - again.clock.last_clock_jump_at <= timedelta(seconds=500) + credit
    ages = {name: [NOON - each for each in instants(value_of(kept, name))] for name in own}
    later = {name: [now - each for each in instants(value_of(again, name))] for name in own}
    assert sum(map(len, ages.values())) >= 7
    assert later == {name: [age + credit for age in found] for name, found in ages.items()}


@pytest.mark.parametrize("gap", GAPS)
def test_pod_restart_changes_no_saved_run_state_except_timestamps_from_the_pods_own_clock(gap: int) -> None:
    kept = extract_persisted_state(remembered())
    again = restore_run_state(kept, NOON, after(gap))
    for field in VALUE_FIELDS:
        if not instants(value_of(kept, field.name)) or field.metadata.get("server_time"):
            assert value_of(again, field.name) == value_of(kept, field.name), field.name


@pytest.mark.parametrize(
    ("gap", "anew"), [(0, False), (300, False), (301, True), (-1, False), (-30, False), (-31, True)]
)
def test_restarted_pod_measures_object_ages_from_zero_if_the_server_clock_may_have_jumped_meanwhile(
    gap: int, anew: bool
) -> None:
    """After a gap of over five minutes, or over 30 s backwards, the server's clock may have jumped unobserved."""
    kept = with_values(extract_persisted_state(remembered()), last_clock_jump_at=None)
    assert restore_run_state(kept, NOON, after(gap)).clock.last_clock_jump_at == (after(gap) if anew else None)
    assert kept.failures.talos_unreachable_since
    assert bool(restore_run_state(kept, NOON, after(gap)).failures.talos_unreachable_since) is not anew, (
        "who was silent may have spoken meanwhile"
    )


def test_lease_stores_startup_progress_only_for_machines_that_are_not_ready() -> None:
    """A healthy machine's lifecycle stage can be observed again after a restart; for other machines, the stage's start
    time would be lost.
    """
    way, ready = (
        Milestone("w-1", WORKERS, LifecycleStage.HAS_A_NODE, NOON),
        Milestone("w-2", WORKERS, LifecycleStage.READY, NOON),
    )
    kept = make_run_state(
        started_at=NOON, milestones={"way": way, "ready": ready, "fell": ready}, down_since={"fell": NOON}
    )
    assert extract_persisted_state(kept).progress.milestones == {"way": way, "fell": ready}


@pytest.mark.parametrize("ahead", [31, 3_600, 86_400])
def test_clock_jump_does_not_shorten_how_long_two_control_plane_machines_may_be_down_together(
    ahead: int,
) -> None:
    """After the API server's clock jumps forward, the Machine's deletion would appear older than the grace period."""
    pair = (deleting("cp-2", since=after(0)), down("cp-4", created_at=after(-600)), old("cp-3"))
    run = Step().see(at(0, 0), *(at(second, ahead, *pair) for second in (10, 129)))
    assert run.exits == [None] * 3, run.last.message
    assert "G3" in rules(run.last)
    run.see(at(130, ahead, *pair))
    assert run.last.exit is Exit.REFUSED


@pytest.mark.thorough
def test_clock_counts_as_jumping_until_a_minute_passes_without_a_jump() -> None:
    """API servers with different clocks alternate behind one address; the 40 s between jumps must not count as a stable
    clock.
    """
    seen = [at(second, 3_600 * (second // 40 % 2)) for second in range(0, 700, 20)]
    exits = [verdict.exit for verdict in watch(seen, parameters(), CP)]
    assert exits[-1] is Exit.TIMED_OUT
    assert (len(exits) - 1) * 20 >= 640
