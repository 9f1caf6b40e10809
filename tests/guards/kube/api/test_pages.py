"""Pagination and resourceVersion tracking, tested without a server."""

from collections.abc import Callable
from typing import Any

import pytest

from guards.kube.api.reader import MAX_LIST_ATTEMPTS, MAX_PAGES, ContinueTokenExpired, read_pages
from guards.kube.api.resource_versions import MAX_LAG_SECONDS, VersionTracker
from guards.kube.errors import Unreachable, VersionRegressed
from guards.kube.ports import Object
from tests.guards.kube.api.conftest import FakeTime
from tests.support.api.wire import machine, page


def read(fetch: Callable[[str], Object], namespace: str = "default") -> tuple[list[str], list[int]]:
    """Read all pages, and return the object names and the accepted resourceVersions."""
    accepted: list[int] = []
    return read_pages(fetch, accepted.append, lambda item: str(item["metadata"]["name"]), "list", namespace), accepted


def test_paginated_list_returns_its_objects_in_order_and_records_one_resource_version() -> None:
    pages = {"": page("a", "b", token="t"), "t": page("c")}
    assert read(pages.__getitem__) == (["a", "b", "c"], [10])


def test_same_name_in_two_namespaces_is_not_a_duplicate() -> None:
    both = page() | {"items": [machine("a", "blue"), machine("a", "green")]}
    assert read(lambda _: both, "") == (["a", "a"], [10])


def test_list_fails_when_continue_token_keeps_expiring() -> None:
    asked: list[str] = []

    def expire(token: str) -> Object:
        asked.append(token)
        raise ContinueTokenExpired

    with pytest.raises(Unreachable, match=r"^list: the continue token expired 3 times in a row$"):
        read(expire)
    assert asked == [""] * MAX_LIST_ATTEMPTS


def test_endless_pagination_fails_at_page_limit() -> None:
    asked: list[str] = []

    def another(token: str) -> Object:
        asked.append(token)
        return page(f"m{token}", token=f"{len(asked)}")

    with pytest.raises(Unreachable, match=r"^list: more than 400 pages$"):
        read(another)
    assert len(asked) == MAX_PAGES


def odd(**more: Any) -> Object:
    return page("a") | more


@pytest.mark.parametrize(
    ("pages", "said"),
    [
        ([odd(items=None)], "items is None, expected a list"),
        ([odd(items="a" * 100)], f"items is '{'a' * 59}, expected a list"),
        ([odd(metadata=None)], "the list has resourceVersion None, expected a number"),
        ([odd(metadata={"resourceVersion": 10})], "the list has resourceVersion 10, expected a number"),
        ([odd(metadata={"resourceVersion": "x"})], "the list has resourceVersion 'x', expected a number"),
        ([odd(metadata={"resourceVersion": "10", "continue": 5})], "the continue token is 5, expected text"),
        ([page("a", "a")], "a is listed twice"),
        ([page("a", token="t"), page("a")], "a is listed twice"),
        ([page("a", token="t"), page("b", version="11")], "a page of resourceVersion 11 follows one of 10"),
        ([page("a", token="t"), page("b", token="t")], "the continue token repeats, so pagination would never end"),
        ([odd(items=[machine("a", "other")])], "got a of namespace other, asked for default"),
    ],
)
def test_malformed_or_inconsistent_pages_raise_unreachable(pages: list[Object], said: str) -> None:
    left = iter(pages)
    with pytest.raises(Unreachable) as caught:
        read(lambda _: next(left))
    assert str(caught.value) == f"list: {said}"


# versions


@pytest.fixture
def versions(fake_time: FakeTime) -> VersionTracker:
    return VersionTracker(fake_time.monotonic)


def test_resource_version_zero_is_stored_as_zero_and_not_as_none(
    versions: VersionTracker,
) -> None:
    assert (versions.version_regression_message, versions.newest_version("machines")) == ("", None)
    versions.expect_list("machines", "list")(0)
    assert (versions.version_regression_message, versions.newest_version("machines")) == ("", 0)


def test_list_response_is_rejected_as_stale_if_its_resource_version_is_older_than_one_seen_before(
    versions: VersionTracker,
) -> None:
    versions.expect_list("machines", "list")(20)
    for older in (19, 18):
        with pytest.raises(Unreachable, match=f"^list: stale list: resourceVersion {older}, but 20 was seen before$"):
            versions.expect_list("machines", "list")(older)
    assert versions.newest_version("machines") == 20
    assert versions.version_regression_message == "list: stale list: resourceVersion 19, but 20 was seen before"


def test_list_that_stays_stale_for_five_minutes_raises_an_error_that_suspects_an_etcd_restore(
    versions: VersionTracker, fake_time: FakeTime
) -> None:
    """The timer starts at a collection's first stale list, and resets when that collection catches up."""

    def older() -> None:
        versions.expect_list("machines", "list")(19)

    for _ in range(2):
        versions.expect_list("machines", "list")(20)
        with pytest.raises(Unreachable, match="stale"):
            older()
        fake_time.at += MAX_LAG_SECONDS - 1
        with pytest.raises(Unreachable, match="stale"):
            older()
    fake_time.at += 1
    with pytest.raises(VersionRegressed, match=r"^list: stale list: .*, for 300s: was etcd restored from a backup\?"):
        older()


def test_decreasing_resource_version_is_detected_separately_for_each_object(
    versions: VersionTracker,
) -> None:
    versions.expect_object("get a")("u-1", "20")
    versions.expect_object("get a")("u-1", "20")
    versions.expect_object("get b")("u-2", "5")
    assert versions.version_regression_message == ""
    versions.expect_object("get a")("u-1", "19")
    versions.expect_object("get a")("u-1", "18")
    assert versions.version_regression_message == "get a: resourceVersion 19, but 20 was seen before"


@pytest.mark.parametrize(("uid", "version"), [(None, "{}"), ("u-1", None), ("u-1", "x{}"), (5, "{}"), (None, None)])
def test_detection_of_decreasing_resource_versions_skips_objects_with_a_malformed_uid_or_version(
    versions: VersionTracker, uid: object, version: str | None
) -> None:
    for number in (2, 1):
        versions.expect_object("get a")(uid, version and version.format(number))
    assert versions.version_regression_message == ""


def test_list_that_a_later_one_has_overtaken_is_not_stale(versions: VersionTracker) -> None:
    versions.expect_list("machines", "list")(10)
    slow, too_old = versions.expect_list("machines", "list"), versions.expect_list("machines", "list")
    versions.expect_list("machines", "list")(30)
    slow(20)
    assert (versions.version_regression_message, versions.newest_version("machines")) == ("", 30)
    with pytest.raises(Unreachable, match="resourceVersion 9, but 10 was seen before"):
        too_old(9)


def test_object_that_a_later_response_has_overtaken_is_no_step_backwards(versions: VersionTracker) -> None:
    slow = versions.expect_object("get a")
    versions.expect_object("get a")("u-1", "30")
    slow("u-1", "20")
    assert versions.version_regression_message == ""
    versions.expect_object("get a")("u-1", "25")
    assert versions.version_regression_message == "get a: resourceVersion 25, but 30 was seen before"


def test_object_that_returns_after_its_recreation_is_compared_with_its_own_version(versions: VersionTracker) -> None:
    for uid, version in (("u-1", "20"), ("u-2", "5")):
        versions.expect_object("get a")(uid, version)
    assert versions.version_regression_message == ""
    versions.expect_object("get a")("u-1", "19")
    assert versions.version_regression_message == "get a: resourceVersion 19, but 20 was seen before"
