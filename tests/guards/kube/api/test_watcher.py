"""One Watcher, without a server or real waits: where it resumes, its backoff, and the changes it reports."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from queue import SimpleQueue

import pytest

from guards.kube.access import CLUSTER, MACHINE, Kind
from guards.kube.api.exchange import Response
from guards.kube.api.watch import (
    COALESCE_SECONDS,
    MAX_LINE_BYTES,
    ChangedKinds,
    Watcher,
    WatchTarget,
    parse_bookmark_version,
    split_stream_lines,
    start_watchers,
)
from guards.kube.errors import Unreachable
from tests.guards.kube.api.conftest import FakeTime
from tests.support.api.wire import event


@dataclass(frozen=True)
class Watch:
    """The API server's scripted response to one watch request."""

    lines: tuple[bytes, ...] = ()
    status: int = 200
    lasts: float = 300
    broken: bool = False


OK, BROKEN = Watch(), Watch(broken=True)


class Life(threading.Event):
    """A test driver that runs a Watcher synchronously through scripted watch responses.

    It also acts as the Watcher's stop event, which is set at the last response.
    """

    def __init__(self, *watches: Watch, listed: int | None = None) -> None:
        super().__init__()
        self.left, self.time = list(watches), FakeTime()
        self.begun: list[int | None] = []
        """The resourceVersion from which each watch started."""
        self.changed: list[Kind] = []
        self.pauses: list[float | None] = []
        turn, now = (lambda: None), self.time.monotonic
        Watcher(WatchTarget(MACHINE, self.begin, lambda: listed), turn, self.changed.append, now, self).run()

    @contextmanager
    def begin(self, version: int | None, seconds: int) -> Iterator[tuple[Response, Iterator[bytes]]]:
        assert 300 <= seconds <= 600
        watch = self.left.pop(0)
        self.begun.append(version)
        if not self.left:
            self.set()
        if watch.broken:
            raise Unreachable("reset by peer")
        yield Response(watch.status, {}, b""), iter(watch.lines)
        self.time.at += watch.lasts

    def wait(self, timeout: float | None = None) -> bool:
        self.pauses.append(timeout)
        return self.is_set()


@pytest.mark.parametrize("listed", [None, 1, 10])
def test_watch_starts_at_resource_version_of_last_list(listed: int | None) -> None:
    life = Life(OK, OK, listed=listed)
    assert (life.begun, life.changed, life.pauses) == ([listed, listed], [], [])


def test_next_watch_starts_at_the_highest_resource_version_of_the_bookmark_events() -> None:
    marks = Watch((event("BOOKMARK", "25"), event("BOOKMARK", "20")))
    life = Life(marks, OK, listed=10)
    assert (life.begun, life.changed) == ([10, 25], []), "a bookmark is no change"


def test_added_modified_and_deleted_events_each_report_a_change() -> None:
    life = Life(Watch((event("ADDED"), event("MODIFIED") + event("DELETED"))), OK)
    assert life.changed == [MACHINE] * 3


TOO_OLD = event("ERROR", code=410)


@pytest.mark.parametrize(
    ("gone", "before"),
    [(Watch(status=410), 10), (Watch((TOO_OLD,)), 10), (Watch((event("BOOKMARK", "25"), TOO_OLD)), 25)],
)
def test_watcher_does_not_resume_from_an_expired_resource_version(gone: Watch, before: int) -> None:
    """Check that after a 410 error, only a resourceVersion newer than the last bookmark is used to resume the watch."""
    newer = Watch((event("BOOKMARK", str(before + 1)),))
    life = Life(gone, newer, OK, listed=10)
    assert life.begun == [10, None, before + 1]
    assert life.changed == [MACHINE] * 2, "at once, to have it listed; and for what happened until it is watched again"


def test_watch_resumes_from_same_resource_version_after_http_500() -> None:
    life = Life(Watch(status=500), OK, listed=1)
    assert life.begun == [1, 1]


def test_reconnected_watcher_marks_its_kind_as_changed_only_if_the_previous_watch_failed() -> None:
    assert Life(BROKEN, BROKEN, OK, OK).changed == [MACHINE]
    assert Life(OK, OK).changed == []


def test_consecutive_failures_back_off_exponentially() -> None:
    pauses = Life(*[BROKEN] * 7).pauses
    bounds = [(0.5, 1), (1, 2), (2, 4), (4, 8), (8, 16), (15, 30), (15, 30)]
    assert [low <= (seconds or 0) <= high for seconds, (low, high) in zip(pauses, bounds, strict=True)] == [True] * 7


def test_backoff_resets_after_successful_watch() -> None:
    for first in Life(BROKEN, BROKEN, OK, BROKEN).pauses[::2]:
        assert 0.5 <= (first or 0) <= 1


def test_watch_that_ends_within_five_seconds_counts_as_failure() -> None:
    """Check that a very short watch causes a backoff, so that a proxy that disconnects at once is not retried in a
    tight loop.
    """
    assert len(Life(Watch(lasts=4.9)).pauses) == 1
    assert Life(Watch(lasts=5)).pauses == []


def test_watching_does_not_keep_the_process_alive() -> None:
    threads: SimpleQueue[threading.Thread] = SimpleQueue()
    stop = threading.Event()

    def turn() -> None:
        stop.set()
        threads.put(threading.current_thread())

    start_watchers([Watcher(WatchTarget(MACHINE, Life(OK).begin, lambda: None), turn, [].append, lambda: 0, stop)])
    assert threads.get(timeout=20).daemon


# waiting for watch events


def test_burst_of_events_is_coalesced_into_one_wakeup() -> None:
    slept: list[float] = []

    def meanwhile(seconds: float) -> None:
        slept.append(seconds)
        alarm.mark(CLUSTER)

    alarm = ChangedKinds(meanwhile)
    alarm.mark(MACHINE)
    assert alarm.wait(threading.TIMEOUT_MAX) == {MACHINE, CLUSTER}
    assert alarm.wait(0) == frozenset(), "a change is told once"
    alarm.mark(MACHINE)
    alarm.wait(0.1)
    assert slept == [COALESCE_SECONDS, 0.1], "the rest of a burst is not waited for beyond the time of the look"


@pytest.mark.thorough
def test_long_lines_of_a_watch_stream_are_truncated_however_the_stream_is_split_into_chunks() -> None:
    data = event("MODIFIED", padding="x" * 10 * MAX_LINE_BYTES) + event("BOOKMARK", "7")
    for size in (1, 7, 4096, len(data)):
        pieces = [data[at : at + size] for at in range(0, len(data), size)]
        first, second = split_stream_lines(pieces)
        assert len(first) == MAX_LINE_BYTES
        assert (parse_bookmark_version(first), parse_bookmark_version(second)) == (0, 7)


def test_last_line_of_a_watch_stream_is_yielded_even_without_a_trailing_newline() -> None:
    assert list(split_stream_lines([b"a\nb", b"c"])) == [b"a", b"bc"]


@pytest.mark.parametrize("line", [b"", b"{}", b'{"type":"BOOKMARK"', b'{"type":"BOOKMARK","object":{}}', b"\xff"])
def test_malformed_watch_event_gives_no_resource_version_to_resume_from(line: bytes) -> None:
    assert parse_bookmark_version(line) == 0
