"""Detect responses that show an older state of the cluster than one seen before.

Suppose that a list of Machines has resourceVersion 900, and the next list of them has 850. The second may show a
machine as Ready that has failed since, so a run must not decide on it. Such a list is rejected. For a single object,
the step backwards is only noted in `version_regression_message`.

A response is compared with those that had arrived when its request was sent. Threads can share a client, and a response
is not stale just because a later one has overtaken it.
"""

import threading
from collections import Counter, defaultdict
from collections.abc import Callable
from functools import partial

from guards.kube.errors import Unreachable, VersionRegressed

MAX_LAG_SECONDS = 300.0
"""How long, in seconds, the API server may return outdated resourceVersions and still count as merely lagging.

After that, etcd is assumed to have been restored from a backup.
"""


class VersionTracker:
    """Tracks the highest resourceVersion of each collection, to detect responses with an older state.

    Old responses may come from a lagging API server. If they persist, the server was restored from a backup, and what
    the run knows about its objects is invalid.
    """

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._collection_versions: dict[str, int] = {}
        self._behind_since: dict[str, float] = {}  # by collection: the time of the first stale list, while it lasts
        self._object_versions: defaultdict[str, Counter[str]] = defaultdict(Counter)  # by request and UID
        self._first_regression = ""
        self._lock = threading.Lock()

    @property
    def version_regression_message(self) -> str:
        """Describe the first time that a resourceVersion went backwards. Empty if that has never happened.

        The description is kept even if later lists are current again.
        """
        with self._lock:
            return self._first_regression

    def expect_object(self, action: str) -> Callable[[object, object], None]:
        """Return the function that records the UID and resourceVersion of an object that is about to be requested."""
        with self._lock:
            seen_before = self._object_versions[action].copy()

        def record(uid: object, version: object) -> None:
            if not isinstance(uid, str) or not isinstance(version, str) or not version.isdecimal():
                return  # not a valid API object, which its parser will report
            with self._lock:
                versions = self._object_versions[action]
                versions[uid] = max(versions[uid], int(version))
                if int(version) < seen_before[uid]:
                    self._record_regression(
                        f"{action}: resourceVersion {version}, but {seen_before[uid]} was seen before"
                    )

        return record

    def _record_regression(self, message: str) -> None:
        if not self._first_regression:
            self._first_regression = message

    def newest_version(self, collection: str) -> int | None:
        with self._lock:
            return self._collection_versions.get(collection)

    def expect_list(self, collection: str, action: str) -> Callable[[int], None]:
        """Return the function that records the resourceVersion of a list that is about to be requested.

        It raises Unreachable if an earlier list of the same objects was newer. If the server has returned such stale
        lists for `MAX_LAG_SECONDS`, etcd may have been restored from a backup, and it raises `VersionRegressed`.
        """
        return partial(self._record_list, collection, action, self.newest_version(collection) or 0)

    def _record_list(self, collection: str, action: str, newest: int, version: int) -> None:
        with self._lock:
            if version >= newest:
                self._collection_versions[collection] = max(version, self._collection_versions.get(collection, 0))
                self._behind_since.pop(collection, None)
                return

            now = self._monotonic()
            behind_since = self._behind_since.setdefault(collection, now)
            lag = now - behind_since
            stale = f"{action}: stale list: resourceVersion {version}, but {newest} was seen before"
            self._record_regression(stale)

        if lag >= MAX_LAG_SECONDS:
            raise VersionRegressed(
                f"{stale}, for {lag:.0f}s: was etcd restored from a backup? This run's state may be out of "
                "date. Next: compare the cluster with git, then start a new run"
            )
        raise Unreachable(stale)
