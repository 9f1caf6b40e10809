"""A single API call: its request, credentials, retries and waits. The server is real and the clock is fake."""

import json
from datetime import timedelta

import pytest

from guards.kube.api.calls import RequestSender
from guards.kube.api.endpoint import Connection, Endpoint
from guards.kube.api.exchange import Response
from guards.kube.errors import Conflict, Forbidden, NotFound, Unauthenticated, Unreachable
from tests.guards.kube.api.conftest import NOON, FakeTime, calls_of
from tests.support.api.canary import TOKEN
from tests.support.api.faulty import Faulty, Request, failure, reply
from tests.support.messages import says

DONE = reply(200, {"done": True})


def get(calls: RequestSender) -> bytes:
    return calls.read("/version", "get it").body


def create(calls: RequestSender) -> tuple[int, str]:
    """Send a POST, and return its status and the error prefix for a malformed response."""

    def stored(answer: Response, doubt: str) -> tuple[int, str]:
        return answer.status, doubt

    return calls.write("POST", "/things", {"a": 1}, "create it", stored)


def own_headers(request: Request) -> dict[str, str]:
    """Return the request's headers, except those that the HTTP library adds."""
    return {
        name: text
        for name, text in request.headers.items()
        if name not in ("host", "accept-encoding", "content-length")
    }


# what is sent


def test_requests_carry_json_user_agent_and_authorization_headers(calls: RequestSender, server: Faulty) -> None:
    server.script = [DONE]
    assert calls.read("/reviews", "ask", body={"a": 1}).body == b'{"done": true}'
    assert create(calls) == (200, "create it: whether it was done is unknown")
    read, written = server.seen
    assert (read.method, read.path, json.loads(read.body)) == ("POST", "/reviews", {"a": 1})
    assert (written.method, written.path, json.loads(written.body)) == ("POST", "/things", {"a": 1})
    json_first = {"accept": "application/json, */*", "content-type": "application/json"}
    sender = {"user-agent": "capi-rollout", "authorization": f"Bearer {TOKEN}"}
    assert own_headers(read) == own_headers(written) == json_first | sender


def test_server_url_may_have_path_prefix(server: Faulty, fake_time: FakeTime) -> None:
    """API servers behind a Rancher proxy have a path prefix in their URL."""
    connection = Connection("test", "", lambda: Endpoint(f"{server.url}/clusters/X/"))
    server.script = [DONE]
    get(calls_of(connection, fake_time))
    assert server.seen[0].path == "/clusters/X/version"


@pytest.mark.parametrize(
    ("credential", "told"),
    [
        (None, "you said: nothing"),
        ("Bearer 1234567", "you said: 1234567"),
        ("Bearer 12345678", "you said: (credential)"),
    ],
)
def test_credential_echoed_in_response_is_redacted(
    server: Faulty, fake_time: FakeTime, credential: str | None, told: str
) -> None:
    """A value under eight characters is not redacted, because it could be part of any word."""
    calls = calls_of(Connection("test", "", lambda: Endpoint(server.url, lambda: credential)), fake_time)
    said = credential.split()[1] if credential else "nothing"
    server.script = [reply(200, f"you said: {said}".encode())]
    assert get(calls) == told.encode()
    assert server.seen[0].headers.get("authorization") == credential


# connections and credentials


def test_401_reloads_credentials_once_and_opens_new_connection(calls: RequestSender, server: Faulty) -> None:
    """After a 401 the client certificates may have changed along with the token, so the old connection cannot be
    reused.
    """
    server.script = [DONE, DONE, failure(401, "expired"), DONE]
    get(calls)
    get(calls)
    assert len(server.connections) == 1
    get(calls)
    assert (len(server.seen), len(server.connections)) == (4, 2)
    assert len(calls._transports) == 1, "nothing is kept of the old one"
    server.script = [failure(401, "expired")]
    with pytest.raises(Unauthenticated, match=r"^get it: HTTP 401: expired"):
        get(calls)
    assert len(server.seen) == 6


@pytest.mark.parametrize(("status", "renewed"), [(401, True), (402, False), (409, False)])
def test_401_on_write_reloads_credentials_for_next_call(
    calls: RequestSender, server: Faulty, status: int, renewed: bool
) -> None:
    before, server.script = calls.connection.endpoint, [failure(status, "no")]
    with pytest.raises((Forbidden, Conflict, Unreachable)):
        create(calls)
    assert (calls.connection.endpoint is not before) is renewed


# retries


def test_read_gives_up_after_three_attempts_if_the_server_keeps_returning_http_500(
    calls: RequestSender, server: Faulty, fake_time: FakeTime
) -> None:
    server.script = [failure(500, "later")]
    with pytest.raises(Unreachable, match=r"^get it: HTTP 500: later$"):
        get(calls)
    assert (len(server.seen), len(fake_time.slept)) == (3, 2)


def test_retry_after_reloading_credentials_does_not_count_toward_the_attempt_limit(
    calls: RequestSender, server: Faulty
) -> None:
    server.script = [failure(500, "later"), failure(500, "later"), failure(401, "expired"), DONE]
    assert get(calls) == b'{"done": true}'


def test_http_error_status_is_returned_instead_of_raised_if_the_caller_lists_it_as_expected(
    calls: RequestSender, server: Faulty
) -> None:
    server.script = [failure(404, "none")]
    assert calls.read("/version", "get it", allowed_statuses=frozenset({404})).status == 404
    with pytest.raises(NotFound, match=r"^get it: HTTP 404: none$"):
        get(calls)


def test_oversized_response_is_not_retried(calls: RequestSender, server: Faulty) -> None:
    server.script = [reply(200, b" " * 200_001)]
    with pytest.raises(Unreachable) as caught:
        get(calls)
    assert says(caught.value, "get it", server.url, "200000 bytes")
    assert len(server.seen) == 1


@pytest.mark.parametrize("status", [199, 300])
def test_write_counts_as_done_only_if_the_http_status_is_2xx(calls: RequestSender, server: Faulty, status: int) -> None:
    server.script = [reply(299, {}), reply(status, b"")]
    assert create(calls)[0] == 299
    with pytest.raises(Unreachable, match=r"^create it: whether it was done is unknown: "):
        create(calls)


def test_error_for_unanswered_write_names_the_server(calls: RequestSender, server: Faulty) -> None:
    calls.stop_event.set()
    with pytest.raises(Unreachable) as caught:
        create(calls)
    assert says(caught.value, "create it", "unknown", server.url, "closed")


# deadlines and waits


def test_calls_that_share_a_time_budget_fail_once_it_is_used_up(
    calls: RequestSender, server: Faulty, fake_time: FakeTime
) -> None:
    server.script, budget = [DONE], calls.new_deadline()
    fake_time.at += 29
    assert calls.read("/version", "get it", deadline=budget).status == 200
    fake_time.at += 1
    with pytest.raises(Unreachable) as caught:
        calls.read("/version", "get it", deadline=budget)
    assert str(caught.value) == f"get it: {server.url}: no answer within 30s"
    assert len(server.seen) == 1


@pytest.mark.parametrize(("wish", "slept"), [(0, [0]), (7, [7]), (29, [29]), (30, []), (31, [])])
def test_client_waits_for_retry_after_only_if_the_wait_fits_in_the_calls_time_limit(
    calls: RequestSender, server: Faulty, fake_time: FakeTime, wish: int, slept: list[float]
) -> None:
    server.script = [failure(429, "busy", Retry_After=str(wish)), DONE]
    if slept:
        get(calls)
    else:
        with pytest.raises(Unreachable, match=r"^get it: HTTP 429: busy$"):
            get(calls)
    assert fake_time.slept == slept


def told_to_wait(calls: RequestSender, server: Faulty, *wishes: int, status: int = 429) -> None:
    """Send one write per Retry-After value and make the server reject it with that value.

    Writes are not retried, so no time passes.
    """
    server.script = [*(failure(status, "busy", Retry_After=str(wish)) for wish in wishes), DONE]
    for _ in wishes:
        with pytest.raises((Unreachable, Forbidden)):
            create(calls)


@pytest.mark.parametrize(("later", "slept"), [(0, [20]), (19.5, [0.5]), (20, []), (21, [])])
def test_later_calls_wait_for_the_longest_delay_that_a_retry_after_header_requested(
    calls: RequestSender, server: Faulty, fake_time: FakeTime, later: float, slept: list[float]
) -> None:
    told_to_wait(calls, server, 20, 5)
    fake_time.at += later
    get(calls)
    assert fake_time.slept == slept


def test_call_fails_at_once_if_the_servers_retry_after_delay_exceeds_the_calls_time_limit(
    calls: RequestSender, server: Faulty, fake_time: FakeTime
) -> None:
    told_to_wait(calls, server, 45)
    fake_time.at += 15
    with pytest.raises(Unreachable) as caught:
        get(calls)
    assert says(caught.value, "get it", server.url, "12:00:45 UTC")
    assert fake_time.slept == []


def test_client_ignores_the_retry_after_header_of_a_403_response(
    calls: RequestSender, server: Faulty, fake_time: FakeTime
) -> None:
    told_to_wait(calls, server, 20, status=403)
    get(calls)
    assert fake_time.slept == []


@pytest.mark.parametrize(("status", "ahead"), [(404, 3600), (500, 0), (503, 0)])
def test_date_header_of_5xx_response_does_not_set_clock(
    calls: RequestSender, server: Faulty, fake_time: FakeTime, status: int, ahead: int
) -> None:
    """A 5xx may come from a proxy, which has its own clock."""
    date = f"{NOON + timedelta(hours=1):%a, %d %b %Y %H:%M:%S} GMT"
    server.script = [failure(status, "no", Date=date)]
    with pytest.raises((NotFound, Unreachable)):
        get(calls)
    assert calls.clock.now() - timedelta(seconds=sum(fake_time.slept)) == NOON + timedelta(seconds=ahead)
