"""Checks read objects of any size that etcd stores, with bounded memory and few requests."""

import json
import tracemalloc
from collections.abc import Iterator
from contextlib import closing
from urllib.parse import parse_qs, urlsplit

import pytest

from guards.checks.outcome import CheckOutcome, CheckState
from guards.kube.api import answers
from tests.support.api.faulty import Reply, Request, reply
from tests.support.checks.sources import Source, listing, volume, volumes

pytestmark = pytest.mark.thorough

KIB, MIB = 1024, 1024 * 1024
ETCD_LIMIT = 1536 * KIB


class Paginated(Source):
    """A fake API server that lists one Volume of each size in `sizes`, and honors the `limit` and `continue`
    parameters.
    """

    def __init__(self) -> None:
        super().__init__()
        self.sizes: list[int] = []
        self.unhealthy: int | None = None
        self.limits: list[int] = []

    def check(self, **changes: str) -> CheckOutcome:
        return self.evaluator(volumes(**changes), timeout_seconds=60)()

    def _answer(self, request: Request) -> Reply:
        query = parse_qs(urlsplit(request.path).query)
        if "limit" not in query:
            return super()._answer(request)
        start, limit = int(query.get("continue", ["0"])[0]), int(query["limit"][0])
        self.limits.append(limit)
        numbers = range(start, min(start + limit, len(self.sizes)))
        items = (volume(f"v{n}", "bad" if n == self.unhealthy else "ok") | {"x": "x" * self.sizes[n]} for n in numbers)
        return listing(*items, token=str(numbers.stop) if numbers.stop < len(self.sizes) else "")


@pytest.fixture
def server() -> Iterator[Paginated]:
    with closing(Paginated()) as paginated:
        yield paginated


@pytest.mark.parametrize(
    "sizes",
    [[50 * KIB] * 60, [ETCD_LIMIT] * 7, [3 * MIB], [*[100] * 70, 6 * MIB, *[100] * 70]],
    ids=["page over the limit", "etcd's limit", "one object over the page limit", "one large among small"],
)
def test_check_evaluates_every_object_exactly_once_whatever_its_size(server: Paginated, sizes: list[int]) -> None:
    server.sizes = sizes
    passed = server.check()
    assert passed.state is CheckState.PASSING
    assert len(sizes) == 1 or passed.message == f"all {len(sizes)} Volume objects"
    server.unhealthy = max(reversed(range(len(sizes))), key=sizes.__getitem__)
    failed = server.check()
    assert failed.state == CheckState.FAILING
    assert f"storage/v{server.unhealthy} " in failed.message


def test_pages_of_small_objects_grow_to_the_maximum_size(server: Paginated) -> None:
    server.sizes = [100] * 1300
    assert server.check().state is CheckState.PASSING
    assert server.limits == [50, 100, 200, 400, 500, 500]


def test_list_page_size_shrinks_for_a_large_object_and_grows_back_afterwards(server: Paginated) -> None:
    server.sizes = [3 * MIB, *[100] * 200]
    assert server.check().state is CheckState.PASSING
    assert server.limits == [50, 16, 5, 1, 1, 2, 4, 8, 16, 32, 64, 128]


def test_list_response_above_the_page_size_limit_is_discarded_without_being_parsed(
    server: Paginated, monkeypatch: pytest.MonkeyPatch
) -> None:
    parsed: list[int] = []
    monkeypatch.setattr(answers, "parse_strict_json", lambda data: parsed.append(len(data)) or json.loads(data))
    server.sizes = [*[KIB] * 50, *[150 * KIB] * 50]
    assert server.check().state is CheckState.PASSING
    assert MIB / 2 < max(parsed) <= 2 * MIB


def test_check_memory_use_does_not_grow_with_the_number_of_listed_objects(source: Source) -> None:
    def page(number: int) -> bytes:
        return listing(volume(f"v{number}") | {"x": "x" * MIB}, token=str(number) if number < 40 else "")

    evaluate = source.evaluator(volumes(), timeout_seconds=60)
    source.script = [listing(volume("a")), *map(page, range(1, 41))]
    assert evaluate().state is CheckState.PASSING  # loads the CEL library
    tracemalloc.start()
    try:
        outcome, peak = evaluate(), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert outcome.message == "all 40 Volume objects"
    assert peak < 10 * MIB


def test_object_fetched_by_name_may_be_larger_than_the_size_limit_of_a_list_page(source: Source) -> None:
    source.script = [reply(200, volume("a") | {"x": "x" * 3 * MIB})]
    assert source.evaluator(volumes(namespace="storage", name="a"))().state is CheckState.PASSING


def test_check_fails_if_a_single_object_exceeds_the_size_limit(server: Paginated) -> None:
    server.sizes = [100, 8 * MIB]
    outcome = server.check()
    assert outcome.state == CheckState.FAILING
    assert "for a single Volume" in outcome.message
    assert server.limits[-1] == 1
