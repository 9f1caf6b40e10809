"""What the gate concludes from a clock that has jumped, or that may have."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.conditions.windows import time_until_revocation
from guards.core.gate.machines.health import is_broken
from guards.core.gate.plan import plan
from guards.core.observations import Downtime
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.messages.remarks import clock_findings
from tests.support.core.builders import after
from tests.support.gate.polls import machine_of, make_poll, override


def stepped(poll: Poll, *steps: float) -> Poll:
    """Return the poll after further ones, before each of which the API server's clock was stepped."""
    for step in (0, *steps):
        snapshot = replace(
            poll.snapshot, server_clock_offset=poll.snapshot.server_clock_offset + timedelta(seconds=step)
        )
        poll = build_poll(poll.run_state, snapshot, poll.parameters)
    return poll


def waits(poll: Poll) -> list[str]:
    return [each.rule for turn in plan(poll) for each in turn.waits]


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ("broken", ["downtime"]),
        ("off+marked", ["downtime"]),
        ("nodeless", ["downtime"]),
        ("degraded", []),
        ("hostless", []),
    ],
)
def test_only_a_state_that_rests_on_repair_after_needs_watching(state: str, expected: list[str]) -> None:
    assert waits(make_poll(w=f"old+{state} old old", run_state={"downtimes": {}})) == expected


def test_machine_is_described_as_broken_before_any_run_has_watched_it() -> None:
    poll = make_poll(w="old+off old old", run_state={"downtimes": {}, "is_read_only": True})
    assert is_broken(machine_of(poll, "w-1"), poll)


def test_repair_also_waits_until_the_other_broken_machine_has_been_watched() -> None:
    one = {"uid-w-1": Downtime(after(-660), timedelta(hours=1))}
    both = {"w": "old+broken old old", "x": "old+broken old old", "repair": "true", "repairMachines": "w-1"}
    assert not any(turn.allowed_removals for turn in plan(make_poll(**both, run_state={"downtimes": one})))
    assert any(turn.allowed_removals for turn in plan(make_poll(**both)))


@pytest.mark.parametrize(("seen", "expected"), [(59, ["downtime"]), (60, [])])
def test_watch_is_no_longer_than_repair_after(seen: int, expected: list[str]) -> None:
    run_state = {"downtimes": {"uid-w-1": Downtime(after(-660), timedelta(seconds=seen))}}
    assert waits(make_poll(w="old+broken old old", run_state=run_state, repairAfter="1m")) == expected


@pytest.mark.parametrize(("steps", "lost"), [((-1800,), 0), ((-900, -900), 0), ((600,), 600), ((-900, 900), 0)])
def test_window_ends_early_or_on_time_after_a_step_but_never_late(steps: tuple[int, ...], lost: int) -> None:
    before = make_poll(w="old old old", windows="10:00 4h")
    poll = stepped(before, *steps)
    left, planned = time_until_revocation(poll, poll.pools[1]), time_until_revocation(before, before.pools[1])
    assert left == planned - timedelta(seconds=lost)


def test_timestamp_in_the_future_is_reported() -> None:
    poll = make_poll(w="old old+just-ready old")
    assert list(clock_findings(poll)) == []
    behind = replace(poll, snapshot=replace(poll.snapshot, server_clock_offset=timedelta(minutes=-5)))
    assert [(each.rule, "w-2" in each.text) for each in clock_findings(behind)] == [("clock", True)]


@pytest.mark.parametrize(("step", "reported"), [(-3600, True), (3600, False)])
def test_override_that_a_step_prolongs_is_reported_with_the_command_that_ends_it(step: int, reported: bool) -> None:
    timed = override("Cluster", "homelab", created_at=after(-60), expires_at=after(7200))
    found = [each for each in clock_findings(stepped(make_poll(overrides=[timed]), step)) if each.subject]
    assert ["gate close" in each.remedies[0].command for each in found] == [True] * reported
