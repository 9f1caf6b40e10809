"""Detect responses that show an older state of the cluster than one seen before.

Suppose that a list of Machines has resourceVersion 900, and the next list of them has 850. The second may show a
machine as Ready that has failed since, so a run must not decide on it. `record_list` rejects such a list. For a single
object, `record_object` only notes the step backwards in `version_regression_message`.
"""

import threading
from collections import defaultdict
from collections.abc import Callable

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
        self._collection_versions: defaultdict[str, int] = defaultdict(int)
        self._behind_since: dict[str, float] = {}  # by collection: the time of the first stale list, while it lasts
        self._object_versions: defaultdict[str, int] = defaultdict(int)  # by UID
        self._first_regression = ""
        self._lock = threading.Lock()

    @property
    def version_regression_message(self) -> str:
        """Describe the first time that a resourceVersion went backwards. Empty if that has never happened.

        The description is kept even if later lists are current again.
        """
        with self._lock:
            return self._first_regression

    def record_object(self, uid: object, version: object, action: str) -> None:
        """Record an object's resourceVersion, and whether it is lower than one seen before."""
        if not isinstance(uid, str) or not isinstance(version, str) or not version.isdecimal():
            return  # not a valid API object, which its parser will report
        with self._lock:
            newest = self._object_versions[uid]
            self._object_versions[uid] = max(newest, int(version))
            if int(version) < newest:
                self._record_regression(f"{action}: resourceVersion {version}, but {newest} was seen before")

    def _record_regression(self, message: str) -> None:
        if not self._first_regression:
            self._first_regression = message

    def newest_version(self, collection: str) -> int | None:
        with self._lock:
            return self._collection_versions.get(collection)

    def record_list(self, collection: str, version: int, action: str) -> None:
        """Record a list's resourceVersion. Raise Unreachable if an earlier list of the same objects was newer.

        If the server has returned such stale lists for `MAX_LAG_SECONDS`, etcd may have been restored from a backup.
        In that case, raise `VersionRegressed` instead.
        """
        with self._lock:
            newest = self._collection_versions[collection]
            if version >= newest:
                self._collection_versions[collection] = version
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
