"""Watches that only trigger polls: an event marks its kind as changed, and a fresh list provides the data.

Each watched kind has one daemon thread. Event contents are discarded unread. Only a bookmark's resourceVersion is kept,
so that the next watch resumes where the last one ended.
"""

import random
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from http import HTTPStatus

from guards.kube.access import Kind
from guards.kube.api.answers import error_from_status
from guards.kube.api.calls import backoff_seconds
from guards.kube.api.exchange import Response
from guards.kube.api.strict import parse_strict_json
from guards.kube.errors import KubeError

_MAX_BACKOFF_SECONDS = 30.0
TIMEOUT_RANGE_SECONDS = (300, 600)  # a watch's timeout is random, so that the watches do not all restart at once
_MIN_WATCH_SECONDS = (
    5.0  # a shorter watch counts as failed, which avoids a tight loop if the server disconnects at once
)
MAX_LINE_BYTES = 4096  # the rest is dropped: only BOOKMARK events are parsed, and they are shorter
COALESCE_SECONDS = 0.2  # after a first watch event, further ones within this time are batched with it

WatchOpener = Callable[[int | None, int], AbstractContextManager[tuple[Response, Iterator[bytes]]]]
"""A function that starts a watch from a resourceVersion (None for any) for a number of seconds."""


@dataclass(frozen=True, slots=True)
class WatchTarget:
    """One Kubernetes kind to watch."""

    kind: Kind
    open_watch: WatchOpener
    last_list_version: Callable[[], int | None]  # the resourceVersion of the latest list, if there was one


class Watcher:
    """Watches one Kubernetes kind for the life of the process, and restarts the watch after any failure.

    If events may have been missed, it reports the kind as changed. Before each watch request it calls `throttle`, a
    function that blocks until the API rate limit allows the request.
    """

    def __init__(
        self,
        target: WatchTarget,
        throttle: Callable[[], object],
        mark_changed: Callable[[Kind], None],
        monotonic: Callable[[], float],
        stop: threading.Event,
    ) -> None:
        self._target = target
        self._throttle = throttle
        self._mark_changed = mark_changed
        self._monotonic = monotonic
        self._stop = stop
        self._bookmark_version = 0  # the highest resourceVersion in any BOOKMARK event
        self._expired_version = 0  # the last one rejected as expired: no watch resumes from it or an older one
        self._may_have_missed_events = False

    def run(self) -> None:
        """Watch until `stop` is set, with an exponential back-off after failures."""
        failures = 0
        while not self._stop.is_set():
            self._throttle()
            started = self._monotonic()
            try:
                self._watch_once()
                failed = self._monotonic() - started < _MIN_WATCH_SECONDS
            except Exception:
                # Catch bugs too: a dead thread would silently disable all early wake-ups.
                failed = True
                self._may_have_missed_events = True

            if failed:
                self._stop.wait(backoff_seconds(failures, first=1.0, cap=_MAX_BACKOFF_SECONDS))
                failures += 1
            else:
                failures = 0

    def _watch_once(self) -> None:
        """Open one watch from the newest known resourceVersion, and handle its events until the server ends it."""
        list_version = self._target.last_list_version() or 0
        version = max(list_version, self._bookmark_version)
        start_version = version if version > self._expired_version else None
        timeout = random.randint(*TIMEOUT_RANGE_SECONDS)  # noqa: S311

        with self._target.open_watch(start_version, timeout) as (response, chunks):
            if response.status != HTTPStatus.OK:
                self._mark_changed(self._target.kind)
                if response.status == HTTPStatus.GONE:  # the resourceVersion is too old to resume from
                    self._expired_version = version
                raise error_from_status(response, f"watch {self._target.kind}")

            if self._may_have_missed_events:
                self._may_have_missed_events = False
                self._mark_changed(self._target.kind)
            for line in split_stream_lines(chunks):
                self._handle_event(line, version)

    def _handle_event(self, line: bytes, start_version: int) -> None:
        """Remember a bookmark's resourceVersion, or report the kind as changed for any other event."""
        version = parse_bookmark_version(line)
        if version:
            self._bookmark_version = max(self._bookmark_version, version)
            return
        self._mark_changed(self._target.kind)
        if line.startswith(b'{"type":"ERROR"'):
            self._expired_version = max(start_version, self._bookmark_version)
            raise KubeError  # `run` restarts the watch, as after any other failure


def split_stream_lines(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the lines of a stream, each truncated to its first `MAX_LINE_BYTES` bytes."""
    partial_line = b""
    for chunk in chunks:
        *line_ends, rest = chunk.split(b"\n")
        for part in line_ends:
            yield (partial_line + part)[:MAX_LINE_BYTES]
            partial_line = b""
        partial_line = (partial_line + rest)[:MAX_LINE_BYTES]
    if partial_line:
        yield partial_line


def parse_bookmark_version(line: bytes) -> int:
    """Return the resourceVersion of a bookmark line, or 0 for any other line."""
    if not line.startswith(b'{"type":"BOOKMARK"'):
        return 0
    try:
        return int(parse_strict_json(line)["object"]["metadata"]["resourceVersion"])
    except ValueError, KeyError, TypeError:
        return 0


def start_watchers(watchers: Iterable[Watcher]) -> None:
    for watcher in watchers:
        threading.Thread(target=watcher.run, daemon=True).start()


class ChangedKinds:
    """A thread-safe set of the kinds that have changed. The watch threads add to it, and the polling one empties it."""

    def __init__(self, sleep: Callable[[float], object]) -> None:
        self._sleep = sleep
        self._changed: set[Kind] = set()
        self._has_changes = threading.Event()
        self._lock = threading.Lock()

    def mark(self, kind: Kind) -> None:
        with self._lock:
            self._changed.add(kind)
            self._has_changes.set()

    def wait(self, seconds: float) -> frozenset[Kind]:
        """Wait up to `seconds` for a watch event, and return the kinds that changed.

        After the first event, wait a little longer to collect those that follow it closely.
        """
        if self._has_changes.wait(seconds):
            self._sleep(min(COALESCE_SECONDS, seconds))
        with self._lock:
            changed = frozenset(self._changed)
            self._changed.clear()
            self._has_changes.clear()
            return changed
