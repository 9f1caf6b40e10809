"""Writes that the API server admits at once, and stores later.

The API server stores an object only if it is unchanged since the request was admitted, so a late write can still fail.
"""

from collections.abc import Callable
from copy import deepcopy
from functools import partial

from guards.kube.api.exchange import Limits
from guards.kube.errors import KubeError, Unreachable
from guards.simulator import permits, stored
from tests.support.rollouts.processes import Concurrent

PATIENCE = Limits().read_seconds
"""The seconds for which a pod waits for the answer to a write."""


class LateWrite:
    """An update of a Lease, or of the RolloutPermit's status, that a pod has sent."""

    def __init__(
        self, cluster: Concurrent, kind, namespace: str, body: dict, seconds: float, on_stored: Callable = bool
    ) -> None:
        """Admit the write, or raise the API server's rejection. It is stored after `seconds`."""
        self._cluster, self._kind, self._body, self._on_stored = cluster, kind, deepcopy(body), on_stored
        self._record = cluster._get_record(kind, namespace, body["metadata"]["name"])
        self._answer: dict | KubeError | None = None
        self._deadline = cluster.seconds + min(seconds, PATIENCE)
        self._check()
        if kind.name == "RolloutPermit":
            permits.update_status(cluster, self._record, body, dry_run=True)
        cluster.after(seconds, self._store)

    def answer(self) -> dict:
        """Wait for the answer as a pod does, which may give up before the write is stored."""
        self._cluster.advance(self._deadline - self._cluster.seconds)
        if isinstance(self._answer, dict):
            return self._answer
        raise self._answer or Unreachable(f"update {self._kind}: whether it was done is unknown: timed out")

    def _check(self) -> None:
        stored.check_update(self._kind, self._kind.versions[0], self._record, self._body)

    def _store(self) -> None:
        try:
            self._check()
        except KubeError as error:
            self._answer = error
            return
        if self._kind.name == "RolloutPermit":
            permits.write_status(self._cluster, self._record, self._body["status"])
        else:
            stored.store(self._cluster, self._record, self._body)
        self._answer = stored.render_stored(self._record, self._body["apiVersion"])
        self._on_stored()


class LateRemovals(Concurrent):
    """A cluster in which a controller's permitted write can be stored late. The controller waits for its answer."""

    def __init__(self, *changed: str, **options) -> None:
        self.next_removal_delay = 0.0
        """The seconds from the admission of the next permitted write until it is stored."""
        self.in_flight: dict = {}
        """The Machine or MachineSet whose write is admitted and not stored yet, by pool."""
        self._reconciling = None
        super().__init__(*changed, **options)
        self.admission.should_store_write = self.deliver

    def reconcile(self, pool) -> None:
        if self.next_removal_delay and pool not in self.in_flight:
            self._reconciling = pool
            self.spawn(partial(super().reconcile, pool)).resume()
        else:
            super().reconcile(pool)

    def is_paused(self, record) -> bool:
        """A controller that waits for an answer does nothing else for that pool. The MachineSets' one goes on."""
        return record in self.in_flight or super().is_paused(record)

    def deliver(self, record) -> bool:
        seconds, self.next_removal_delay = self.next_removal_delay, 0.0
        if not seconds:
            return True
        pool, version = self._reconciling, record.resource_version
        self.in_flight[pool] = record
        self.advance(seconds)
        del self.in_flight[pool]
        self.schedule_reconcile(pool)
        return record.resource_version == version
