"""How a step waits between polls and through an API outage, tested with a fake clock and observer."""

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from io import StringIO
from types import SimpleNamespace
from typing import Any

import pytest

from guards.exits import Exit
from guards.kube.access import CLUSTER, MACHINE, Kind
from guards.kube.errors import KubeError, Malformed, Unreachable
from guards.output.journal import Journal
from guards.runner.loop import sleep_until_next_poll
from guards.runner.poller import OutageTooLong, Poller
from tests.support.messages import says

BEGIN = datetime(2026, 1, 1, 12, tzinfo=UTC)


@dataclass
class Counting:
    """A fake clock and cluster observer that records waits and polls.

    `events` maps a time in seconds to the resource kind that changes at that time.
    """

    events: dict[float, Kind] = field(default_factory=dict)
    owes: float = 0
    """Seconds until the rate limiter allows the next poll."""
    second: float = 0
    waits: list[float] = field(default_factory=list)
    looks: list[frozenset[Kind]] = field(default_factory=list)
    polled_kinds: frozenset[Kind] = frozenset({CLUSTER, MACHINE})

    def now(self) -> datetime:
        return BEGIN + timedelta(seconds=self.second)

    def wait(self, seconds: float) -> frozenset[Kind]:
        self.waits.append(seconds)
        until = self.second + seconds
        at = min((at for at in self.events if at <= until), default=None)
        self.second = until if at is None else at
        return frozenset() if at is None else frozenset({self.events.pop(at)})

    @property
    def rate_limiter(self) -> Any:
        return SimpleNamespace(seconds_until_allowed=lambda: self.owes)

    def watch(self) -> None:
        pass

    def poll(self, changed: frozenset[Kind]) -> Any:
        self.looks.append(changed)


def poller(world: Any) -> tuple[Poller, StringIO]:
    out = StringIO()
    return Poller(world, world, Journal(out)), out


def test_poller_waits_for_the_full_poll_interval_if_no_object_changes() -> None:
    world = Counting(owes=4)
    assert poller(world)[0].wait(timedelta(seconds=10)) is False
    assert world.waits == [4, 6]


@pytest.mark.parametrize(("owes", "waits"), [(0.001, [0.001, 9.999]), (0.0005, [9.9995])])
def test_poller_does_not_sleep_for_a_rate_limit_delay_of_under_a_millisecond(owes: float, waits: list[float]) -> None:
    world = Counting(owes=owes)
    poller(world)[0].wait(timedelta(seconds=10))
    assert world.waits == waits


def test_watch_event_ends_the_wait_early_and_causes_the_changed_kind_to_be_reread_once() -> None:
    world = Counting({7: MACHINE}, owes=4)
    polls, _ = poller(world)
    assert polls.wait(timedelta(seconds=10)) is True
    assert world.second == 7
    polls.poll()
    polls.poll()
    assert world.looks == [{MACHINE}, frozenset()]


def test_watch_events_that_arrive_during_a_rate_limit_delay_are_combined_into_one_poll() -> None:
    world = Counting({1: MACHINE, 2: CLUSTER}, owes=4)
    polls, _ = poller(world)
    assert polls.wait(timedelta(seconds=10)) is True
    assert (world.second, world.waits) == (4, [4, 3, 2])
    polls.poll()
    assert world.looks == [{MACHINE, CLUSTER}]


def test_poller_ignores_a_watch_event_and_sleeps_the_full_period_while_it_is_rate_limited() -> None:
    world = Counting({1: MACHINE}, owes=60)
    assert poller(world)[0].wait(timedelta(seconds=10)) is False
    assert world.second == 10


def test_poller_lists_every_kubernetes_kind_again_when_asked_for_a_full_refresh() -> None:
    world = Counting()
    poller(world)[0].poll(full_read=True)
    assert world.looks == [world.polled_kinds]


def failing(world: Counting, *errors: KubeError, until: float = float("inf")) -> Callable[[], str]:
    """Return a fake request that raises `errors` in turn, repeating the last one, and succeeds from time `until` on."""
    left = list(errors)

    def ask() -> str:
        if world.second < until:
            raise left.pop(0) if len(left) > 1 else left[0]
        return "there"

    return ask


def test_step_retries_every_five_seconds_during_an_api_outage_and_logs_the_outage_once() -> None:
    world = Counting()
    polls, out = poller(world)
    assert polls.call_with_retries(failing(world, Unreachable("refused"), until=20)) == "there"
    assert world.waits == [5, 5, 5, 5]
    (line,) = out.getvalue().splitlines()
    assert says(line, "12:00:00", "refused", "15m")


def test_api_outage_fails_the_step_after_15_minutes_not_counting_an_earlier_outage() -> None:
    world = Counting()
    polls, _ = poller(world)
    polls.call_with_retries(failing(world, Malformed("odd"), until=600))
    with pytest.raises(OutageTooLong, match=r"^no successful poll for 15m: refused$") as caught:
        polls.call_with_retries(failing(world, Unreachable("refused")))
    assert world.second == 600 + 900
    assert caught.value.exit is Exit.UNREACHABLE


@pytest.mark.parametrize(
    ("errors", "code"),
    [
        ([Malformed("odd")], Exit.CONTRACT),
        ([Unreachable("refused"), Malformed("odd")], Exit.UNREACHABLE),
        ([Malformed("odd"), Unreachable("refused")], Exit.UNREACHABLE),
    ],
)
def test_step_exits_as_unreachable_after_a_long_outage_that_included_a_connection_error(
    errors: list[KubeError], code: Exit
) -> None:
    world = Counting()
    with pytest.raises(OutageTooLong) as caught:
        poller(world)[0].call_with_retries(failing(world, *errors))
    assert caught.value.exit is code


def test_changes_during_an_outage_are_read_afterwards() -> None:
    world = Counting({2: CLUSTER, 6: MACHINE}, owes=3)
    polls, _ = poller(world)
    polls.call_with_retries(failing(world, Unreachable("refused"), until=8))
    polls.poll()
    assert world.looks == [{CLUSTER, MACHINE}]


@pytest.mark.parametrize(("events", "second", "renewed"), [({}, 25, [10, 20, 25]), ({12.0: MACHINE}, 12, [10])])
def test_lease_is_renewed_while_a_step_waits(events: dict[float, Kind], second: float, renewed: list[float]) -> None:
    world, kept = Counting(events), []
    session: Any = SimpleNamespace(
        renew_every=timedelta(seconds=10), renew_and_store=lambda _look: kept.append(world.second)
    )
    poll: Any = None
    sleep_until_next_poll(poller(world)[0], session, poll, timedelta(seconds=25))
    assert (world.second, kept) == (second, renewed)
