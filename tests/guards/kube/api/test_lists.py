"""Paginated lists over real sockets: the result is complete and consistent, or the call fails."""

from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest

from guards.kube.access import CLUSTER, MACHINE
from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, KubeError, Unreachable, VersionRegressed
from tests.guards.kube.api.conftest import FakeTime
from tests.support.api.faulty import Faulty, failure, reply
from tests.support.api.wire import V2, machine, names, page, truncated


def test_list_request_is_paginated_and_sets_no_resource_version(client: Client, server: Faulty) -> None:
    server.script = [reply(200, page("a", token="next")), reply(200, page("b"))]
    assert names(client) == ["a", "b"]
    first, second = (parse_qs(urlsplit(request.path).query) for request in server.seen)
    assert first == {"limit": ["500"], "labelSelector": ["a=b"]}
    assert second == first | {"continue": ["next"]}


def test_one_connection_serves_many_calls(client: Client, server: Faulty) -> None:
    server.script = [reply(200, page("a", token="next")), reply(200, page("b")), reply(200, page()), failure(403, "no")]
    assert names(client) == ["a", "b"]
    names(client)
    with pytest.raises(Forbidden):
        names(client)
    assert len(server.connections) == 1


def test_empty_list_is_a_valid_result(client: Client, server: Faulty) -> None:
    server.script = [reply(200, page())]
    assert names(client) == []


BROKEN = {
    "Status: Failure with 200": (failure(200, "etcd is busy"), "etcd is busy"),
    "items: null": (reply(200, page() | {"items": None}), "items is None"),
    "items is missing": (
        reply(200, {"apiVersion": V2, "kind": "MachineList", "metadata": {"resourceVersion": "1"}}),
        "items is None",
    ),
    "another kind": (reply(200, page() | {"kind": "ClusterList"}), "ClusterList"),
    "another version": (reply(200, page() | {"apiVersion": "cluster.x-k8s.io/v1beta1"}), "v1beta1"),
    "empty body": (reply(200, b""), "not the JSON"),
    "null": (reply(200, b"null"), "None"),
    "a list": (reply(200, b"[]"), r"\[\]"),
    "a page of a proxy": (reply(200, b"<html>Sign in</html>"), "not the JSON"),
    "a key twice": (reply(200, b'{"kind":"MachineList","kind":"MachineList"}'), "'kind' appears twice"),
    "NaN": (reply(200, b'{"a":NaN}'), "NaN"),
    "Infinity": (reply(200, b'{"a":-Infinity}'), "Infinity"),
    "endless nesting": (reply(200, b"[" * 100_000), "nested"),
    "not UTF-8": (reply(200, b'{"a":"\xff"}'), "utf-8"),
    "an object without a name": (reply(200, page() | {"items": [{"metadata": {}}]}), "no metadata.name"),
    "an item that is null": (reply(200, page() | {"items": [None]}), "no metadata.name"),
    "another namespace": (reply(200, page() | {"items": [machine("a", "kube-system")]}), "kube-system"),
    "no resourceVersion": (reply(200, page(version="")), "resourceVersion"),
    "an object twice": (reply(200, page("a", "a")), "listed twice"),
    "too long": (reply(200, page() | {"padding": "x" * 300_000}), "longer than 200000"),
    "compressed": (reply(200, page(), Content_Encoding="gzip"), "gzip"),
    "a redirect": (reply(302, b"", Location="http://127.0.0.1:1/"), "302"),
}


@pytest.mark.parametrize("fault", BROKEN)
def test_malformed_list_response_raises_unreachable_without_retry(client: Client, server: Faulty, fault: str) -> None:
    answer, message = BROKEN[fault]
    server.script = [answer]
    with pytest.raises(Unreachable, match=message):
        names(client)
    assert len(server.seen) == 1


@pytest.mark.parametrize(
    ("second", "message"),
    [
        (page("b", token="next"), "token repeats"),
        (page("a"), "listed twice"),
        (page("b", version="11"), "resourceVersion 11"),
        ({"kind": "Status", "apiVersion": "v1"}, "Status"),
    ],
)
def test_inconsistent_second_page_fails_whole_list(client: Client, server: Faulty, second: Any, message: str) -> None:
    server.script = [reply(200, page("a", token="next")), reply(200, second)]
    with pytest.raises(Unreachable, match=message):
        names(client)


def test_expired_continue_token_restarts_list(client: Client, server: Faulty) -> None:
    server.script = [
        reply(200, page("a", token="old")),
        failure(410, "too old"),
        reply(200, page("c", version="12", token="new")),
        reply(200, page("d", version="12")),
    ]
    assert names(client) == ["c", "d"]


def test_client_raises_if_a_list_response_has_an_older_resource_version_than_the_previous_one(
    client: Client, server: Faulty
) -> None:
    server.script = [
        reply(200, page("a", version="100")),
        reply(200, page(version="99")),
        reply(200, page("b", version="100")),
    ]
    assert names(client) == ["a"]
    with pytest.raises(Unreachable, match="stale list: resourceVersion 99, but 100"):
        names(client)
    assert names(client) == ["b"]


@pytest.mark.thorough
def test_etcd_restore_is_suspected_if_lists_return_an_older_resource_version_for_five_minutes(
    client: Client, server: Faulty, fake_time: FakeTime
) -> None:
    """After etcd is restored from a backup, the run's earlier observations are no longer valid."""
    old = reply(200, page("a", version="99"))
    server.script = [reply(200, page("a", version="100")), old]
    names(client)
    for _ in range(30):
        with pytest.raises(Unreachable, match="stale list"):
            names(client)
        fake_time.at += 10
    with pytest.raises(
        VersionRegressed, match=r"resourceVersion 99, but 100 .*, for 300s: was etcd restored.*Next: compare"
    ):
        names(client)


def test_api_server_that_lags_repeatedly_but_briefly_is_not_mistaken_for_an_etcd_restore(
    client: Client, server: Faulty, fake_time: FakeTime
) -> None:
    """With two API servers behind one address, the slower one lags repeatedly but never for long."""
    new, old = reply(200, page("a", version="100")), reply(200, page("a", version="99"))
    server.script = [new, old, new, old, new]
    for version in (100, 99, 100, 99, 100):
        if version == 100:
            assert names(client) == ["a"]
        else:
            with pytest.raises(Unreachable, match="stale list"):
                names(client)
        fake_time.at += 200


def test_client_still_reports_an_earlier_stale_list_response_after_the_server_has_caught_up(
    client: Client, server: Faulty
) -> None:
    server.script = [reply(200, page("a", version="20")), reply(200, page("a", version="19"))]
    names(client)
    assert client.went_back() == ""
    with pytest.raises(Unreachable):
        names(client)
    server.script = [reply(200, page("a", version="30"))]
    names(client)
    assert "resourceVersion 19, but 20 was seen before" in client.went_back()


def one(version: str, uid: str = "u-1") -> bytes:
    found = machine("a")
    return reply(200, found | {"metadata": found["metadata"] | {"uid": uid, "resourceVersion": version}})


@pytest.mark.parametrize(
    ("then", "back"),
    [(one("20"), False), (one("21"), False), (one("19"), True), (one("19", "u-2"), False), (one("x"), False)],
    ids=["same", "newer", "older", "another object", "no number"],
)
def test_client_detects_that_an_objects_resource_version_is_lower_than_in_an_earlier_response(
    client: Client, server: Faulty, then: bytes, back: bool
) -> None:
    """An object with the same name but another UID was recreated, so it does not count as older."""
    server.script = [one("20"), then, one("25")]
    for _ in range(3):
        client.get(MACHINE, "default", "a")
    assert ("default/a: resourceVersion 19, but 20" in client.went_back()) is bool(client.went_back()) is back


def test_list_that_is_still_being_read_is_not_made_stale_by_a_later_one(client: Client, server: Faulty) -> None:
    server.script = [reply(200, page("a", version="100")), reply(200, page("b", version="101"))]
    assert client.list(MACHINE, "default", "", lambda _: names(client)) == [["b"]]
    assert client.went_back() == ""


def test_lower_resource_version_in_a_list_of_another_kind_is_not_mistaken_for_a_stale_list(
    client: Client, server: Faulty
) -> None:
    clusters = page(version="5") | {"kind": "ClusterList"}
    server.script = [reply(200, page("a", version="100")), reply(200, clusters)]
    names(client)
    assert client.list(CLUSTER, "default", "", dict) == []


@pytest.mark.parametrize("status", [403, 404, 429, 500])
def test_error_on_later_page_fails_whole_list(client: Client, server: Faulty, status: int) -> None:
    server.script = [reply(200, page("a", token="next")), failure(status, "no")]
    with pytest.raises(KubeError, match=f"HTTP {status}"):
        names(client)


def test_truncated_page_is_requested_again(client: Client, server: Faulty) -> None:
    server.script = [reply(200, page("a", token="next")), truncated, reply(200, page("b"))]
    assert names(client) == ["a", "b"]
    assert [parse_qs(urlsplit(request.path).query).get("continue") for request in server.seen] == [
        None, ["next"], ["next"],
    ]  # fmt: skip


def test_endless_pagination_fails_at_page_limit(
    client: Client, server: Faulty, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("guards.kube.api.reader.MAX_PAGES", 20)
    server.script = [reply(200, page(f"m-{n}", token=f"t-{n}")) for n in range(40)]
    with pytest.raises(Unreachable, match="more than 20 pages"):
        names(client)
    assert len(server.seen) == 20
