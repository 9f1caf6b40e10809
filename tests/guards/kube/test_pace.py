"""API request rates stay within their limits under any load. Time is simulated and requests are counted."""

from collections.abc import Iterator
from itertools import combinations

import pytest

from guards.kube.access import MACHINE
from guards.kube.api import watch
from guards.kube.api.client import Client
from guards.kube.capi.observe import Observer
from guards.kube.rate_limit import RateLimiter
from guards.parameters import Parameters
from tests.guards.kube.api.conftest import FakeTime, connection_to
from tests.support.kube.homelab import homelab
from tests.support.kube.served import Served


@pytest.fixture
def time() -> FakeTime:
    return FakeTime()


@pytest.fixture
def server() -> Iterator[Served]:
    served = Served(homelab("v1beta2"), "v1beta2")
    yield served
    served.close()


@pytest.mark.thorough
def test_constant_changes_cause_at_most_two_reads_per_second(
    server: Served, time: FakeTime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch, "COALESCE_SECONDS", 0)
    client = Client(connection_to(server), sleep=time.sleep, monotonic=time.monotonic)
    eye = Observer(client, client, Parameters(cluster_name="homelab"))
    looks, changed = [], eye.polled_kinds
    for _ in range(12):
        looks.append((time.at, len(server.asked())))
        eye.poll(changed)
        for kind in eye.polled_kinds:
            client._changed_kinds.mark(kind)
        changed = client.wait(30)
        assert changed == eye.polled_kinds, (
            "what changed is read together, or facts of different moments would be joined"
        )
    client.close()
    for (began, before), (ended, after) in combinations(looks, 2):
        assert after - before <= 2 * (ended - began) + 1e-6
    assert looks[-1][0] - looks[0][0] < 60, "and it does look"


@pytest.mark.thorough
def test_first_watch_event_after_startup_is_not_delayed_by_the_rate_limiter(server: Served, time: FakeTime) -> None:
    client = Client(connection_to(server), sleep=time.sleep, monotonic=time.monotonic)
    eye = Observer(client, client, Parameters(cluster_name="homelab"))
    eye.poll()
    client.watch((), "default", "")
    client._changed_kinds.mark(MACHINE)
    assert client.wait(30) == {MACHINE}
    assert time.slept == [watch.COALESCE_SECONDS], "for the rest of the burst alone"
    client.close()


def test_rate_limiter_allows_burst_then_steady_rate(time: FakeTime) -> None:
    pace = RateLimiter(3, 6, time.monotonic)
    assert [pace.record_request() for _ in range(5)] == [0, 0, 0, 10, 20]
    assert pace.seconds_until_allowed() == 30
    time.sleep(30)
    assert pace.seconds_until_allowed() == 0
    assert [pace.record_request(), pace.record_request()] == [0, 10]
    time.sleep(3600)
    assert [pace.record_request() for _ in range(4)] == [0, 0, 0, 10], "an hour of silence saves up no more than that"
    pace.reset()
    assert pace.seconds_until_allowed() == 0
