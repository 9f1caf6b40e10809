"""Record changes to one cluster's Machines, MachineSets and RolloutPermit, independently of the code under test."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from urllib3.exceptions import HTTPError

from tests.system.cluster.gate.support.verdict import Event, Verdict
from tests.system.cluster.support.api import Api, Object

UNGATED = ("machines", "machinesets")
"""The kinds to watch without enforce mode, where the RolloutPermit CRD may not be installed."""
KINDS = (*UNGATED, "rolloutpermits")


class Judge:
    """An independent recorder of every change to one cluster's Machines, MachineSets and RolloutPermit.

    It relists only if a watch cannot be resumed, as after an API server restart.
    """

    def __init__(self, api: Api, namespace: str, cluster: str, kinds: tuple[str, ...] = KINDS) -> None:
        self._api, self._namespace, self._labels = api, namespace, f"cluster.x-k8s.io/cluster-name={cluster}"
        self._events: list[Event] = []
        self._closed = threading.Event()
        lists = {kind: api.listing(kind, namespace, self._labels) for kind in kinds}
        self._initial = [body for found in lists.values() for body in found["items"]]
        self._replayed = 0, Verdict(self._initial, ())
        self._threads = [threading.Thread(target=self._follow, args=each, daemon=True) for each in lists.items()]
        for thread in self._threads:
            thread.start()

    def verdict(self) -> Verdict:
        """Replay all watch events recorded so far, and return the resulting objects, permit grants and machine
        removals.
        """
        assert self._closed.is_set() or all(thread.is_alive() for thread in self._threads), "a watch has crashed"
        count, verdict = self._replayed
        events = list(self._events)
        if new := events[count:]:
            is_in_order = all(event.revision >= verdict.revision for event in new)  # one watch can lag behind another
            verdict = verdict.after(new) if is_in_order else Verdict(self._initial, events)
            self._replayed = len(events), verdict
        return verdict

    def states(self) -> Iterator[Verdict]:
        """Yield the verdict at the start, and after each watch event."""
        events = sorted(self._events, key=lambda event: event.revision)
        for count in range(len(events) + 1):
            yield Verdict(self._initial, events[:count])

    def close(self) -> None:
        self._closed.set()
        for thread in self._threads:
            thread.join()

    def _follow(self, kind: str, listed: Object) -> None:
        revision: int | None = _revision(listed)
        while not self._closed.is_set():
            with suppress(AssertionError, HTTPError, OSError):  # the API server is down
                revision = self._watch(kind, revision or self._relist(kind))
                continue
            self._closed.wait(0.2)

    def _watch(self, kind: str, revision: int) -> int | None:
        """Return the revision to resume from, or None if the server ended the watch at once because it has expired."""
        began, first = time.monotonic(), revision
        selectors = {"label_selector": self._labels, "resource_version": str(revision)}
        with self._api.watch(kind, self._namespace, 5, **selectors) as events:
            for event in events:
                revision = _revision(event["object"])
                self._events.append(Event(revision, time.monotonic(), event["object"], event["type"] == "DELETED"))
        return revision if revision != first or time.monotonic() - began > 4 else None

    def _relist(self, kind: str) -> int:
        found, now = self._api.listing(kind, self._namespace, self._labels), time.monotonic()
        known = Verdict(self._initial, list(self._events)).objects
        self._events += [Event(_revision(body), now, body) for body in found["items"] if body not in known.values()]
        present = {body["metadata"]["uid"] for body in found["items"]}
        gone = [body for uid, body in known.items() if f"{body['kind']}List" == found["kind"] and uid not in present]
        self._events += [Event(_revision(found), now, body, deleted=True) for body in gone]
        return _revision(found)


def _revision(body: Object) -> int:
    return int(body["metadata"]["resourceVersion"])


@contextmanager
def judging(api: Api, namespace: str, cluster: str, kinds: tuple[str, ...] = KINDS) -> Iterator[Judge]:
    """Record the changes to a cluster's Machines, MachineSets and RolloutPermit during the block.

    Its pools must have their full size at the start.
    """
    judge = Judge(api, namespace, cluster, kinds)
    try:
        yield judge
    finally:
        judge.close()
