"""`ServerClock`: the current time, advanced only by the monotonic clock, and the API server's clock skew."""

import time
from datetime import UTC, datetime, timedelta

import pytest

from guards.kube.api.client import Client
from guards.kube.api.clock import BOOT_ID_PATH, ServerClock, monotonic_seconds, parse_http_date
from tests.guards.kube.api.conftest import NOON, FakeTime
from tests.support.api.faulty import Faulty, reply
from tests.support.api.wire import names, page


def date(**offset: float) -> str:
    return f"{NOON + timedelta(**offset):%a, %d %b %Y %H:%M:%S} GMT"


class Clocks:
    """A fake wall clock and a fake monotonic clock, with a `ServerClock` that reads them."""

    def __init__(self, wall: datetime) -> None:
        self.wall, self.steady = wall.timestamp(), 1000.0
        self.server = ServerClock(lambda: self.steady, lambda: self.wall)

    def pass_by(self, seconds: float) -> datetime:
        self.steady += seconds
        return self.server.now()


def test_monotonic_clock_includes_system_suspend_time() -> None:
    before = time.clock_gettime(time.CLOCK_BOOTTIME)
    assert before <= monotonic_seconds() <= time.clock_gettime(time.CLOCK_BOOTTIME)


@pytest.mark.parametrize("jump", [-86_400, -7_200, -1, 1, 7_200, 10**9])
def test_time_reported_by_the_clock_is_unaffected_by_a_jump_of_the_local_wall_clock(jump: float) -> None:
    clocks = Clocks(NOON)
    clocks.wall += jump
    assert clocks.pass_by(10) == NOON + timedelta(seconds=10)
    clocks.server.update_offset(date(seconds=10), clocks.steady)
    clocks.wall -= 3 * jump
    assert clocks.pass_by(10) == NOON + timedelta(seconds=20)


@pytest.mark.parametrize("ours", [timedelta(hours=-3), timedelta(seconds=-3), timedelta(seconds=5), timedelta(hours=3)])
def test_client_clock_adopts_the_time_of_the_first_date_header_whether_it_was_ahead_or_behind(ours: timedelta) -> None:
    """A clock that started ahead must not stall until the server catches up, or every age would be 0."""
    clocks = Clocks(NOON + ours)
    clocks.server.update_offset(date(), clocks.steady)
    assert abs(clocks.server.now() - NOON) <= timedelta(seconds=1)
    assert clocks.pass_by(60) - NOON >= timedelta(seconds=60)


def test_date_header_updates_the_clock_skew_estimate_without_making_the_clients_clock_jump() -> None:
    clocks = Clocks(NOON)
    for offset in (0, 25, -3, 3600, 0, -86_400):
        before = clocks.server.now()
        clocks.server.update_offset(date(seconds=clocks.steady - 1000 + offset), clocks.steady)
        assert abs(clocks.server.server_ahead() - timedelta(seconds=offset)) <= timedelta(seconds=1)
        assert clocks.pass_by(10) - before == timedelta(seconds=10)


def test_slow_response_is_not_mistaken_for_clock_skew() -> None:
    """The server may have written the Date header at any time between the request and the response's last byte."""
    clocks = Clocks(NOON)
    clocks.server.update_offset(date(), clocks.steady)
    sent, clocks.steady = clocks.steady, clocks.steady + 600
    for seconds in (0, 300, 600):
        clocks.server.update_offset(date(seconds=seconds), sent)
    assert (clocks.server.now(), clocks.server.server_ahead()) == (NOON + timedelta(seconds=600), timedelta(0))


def test_date_header_rounding_is_not_mistaken_for_clock_skew() -> None:
    """The Date header has one-second resolution, so it is up to a second old when written."""
    clocks = Clocks(NOON)
    clocks.server.update_offset(date(), clocks.steady)
    for step in range(40):
        clocks.pass_by(0.3)
        clocks.server.update_offset(date(seconds=int((step + 1) * 0.3)), clocks.steady)
    assert clocks.server.server_ahead() == timedelta(0)


@pytest.mark.parametrize(
    "header",
    [None, "", "nonsense", "Tue, 24 Nov 2026 12:00:00", "Thu, 01 Jan 1970 00:00:00 GMT",
     "Fri, 31 Dec 9999 23:59:59 GMT", "Tue, 99 Nov 2026 12:00:00 GMT"],
)  # fmt: skip
def test_invalid_date_header_is_ignored(header: str | None) -> None:
    clocks = Clocks(NOON)
    clocks.server.update_offset(header, clocks.steady)
    assert (parse_http_date(header), clocks.pass_by(1)) == (None, NOON + timedelta(seconds=1))


@pytest.mark.parametrize(
    ("header", "read"),
    [
        ("Fri, 31 Dec 1999 23:59:59 GMT", None),
        ("Sat, 01 Jan 2000 00:00:00 GMT", datetime(2000, 1, 1, tzinfo=UTC)),
        ("Tue, 24 Nov 2026 14:00:00 +0200", NOON),
        ("Tue, 31 Dec 2999 23:59:59 GMT", datetime(2999, 12, 31, 23, 59, 59, tzinfo=UTC)),
        ("Wed, 01 Jan 3000 00:00:00 GMT", None),
    ],
)
def test_http_date_is_parsed_as_utc_for_years_2000_to_2999_only(header: str, read: datetime | None) -> None:
    found = parse_http_date(header)
    assert found == read
    assert found is None or found.tzinfo is UTC


# over the wire


def test_client_takes_time_from_date_header_of_responses(client: Client, server: Faulty, fake_time: FakeTime) -> None:
    server.script = [reply(200, page(), Date=date())]
    names(client)
    assert abs(client.now() - NOON) <= timedelta(seconds=2)
    fake_time.at += 90
    assert client.now() >= NOON + timedelta(seconds=88)


def test_list_request_succeeds_even_if_the_servers_date_header_goes_back_in_time(
    client: Client, server: Faulty
) -> None:
    """Clock skew affects only the ages of objects, which are validated elsewhere, and not whether a machine is down."""
    server.script = [reply(200, page("a"), Date=date()), reply(200, page("b"), Date=date(hours=-1))]
    names(client)
    assert names(client) == ["b"]
    assert abs(client.server_ahead() + timedelta(hours=1)) <= timedelta(seconds=3)


@pytest.mark.skipif(not BOOT_ID_PATH.exists(), reason="needs Linux")
def test_two_processes_of_one_host_compute_boot_times_that_differ_by_the_step_between_them() -> None:
    before, after = ServerClock(), ServerClock()
    before.update_offset(date(), monotonic_seconds())
    after.update_offset(date(hours=2), monotonic_seconds())
    first, second = before.boot(), after.boot()
    assert first is not None
    assert second is not None
    assert first.id == second.id
    assert abs(second.at - first.at - timedelta(hours=2)) < timedelta(seconds=5)


def test_boot_is_unknown_if_the_monotonic_clock_is_not_the_hosts() -> None:
    assert Clocks(NOON).server.boot() is None
