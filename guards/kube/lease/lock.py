"""A per-cluster lock: a Lease in the Cluster's namespace that one Workflow holds at a time.

Its annotations store state. Every write is a compare-and-swap on the resourceVersion, so only the holder can record a
reboot or delete.

Runs also queue on an Argo mutex, which makes the queue visible. The mutex cannot replace the Lease: it exists only in
the Argo controller's memory, and does not stop a leftover pod of an earlier run.

A run consists of several pods. Each pod that needs the lock calls `acquire`, and then `write` to renew the Lease and
store state. `confirm_unchanged` rereads the Lease before an action, and `release` frees it at the end of the run.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.lease_state import LastRun, LeaseState
from guards.core.request_record import RequestRecord, is_request_of_run
from guards.exits import Exit
from guards.kube.access import LEASE
from guards.kube.errors import Conflict, Malformed, NotFound
from guards.kube.fields import get_str, get_time
from guards.kube.lease import bodies
from guards.kube.lease.annotations import parse_lease_state, parse_request_record
from guards.kube.lease.bodies import LEASE_DURATION
from guards.kube.lease.holder import HolderIdentity, read_holder, still_held_reason
from guards.kube.lease.mark import has_request_record, record_in_place_of_none
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared.naming import lease_name

OUTCOME_TIMEOUT = timedelta(minutes=2)  # for how long storing the run's result is retried; the next run depends on it
OUTCOME_RETRY_SECONDS = 5.0
RENEW_INTERVAL = timedelta(seconds=15)


class LeaseLost(Exception):
    """Raised when the run has lost the Lease, or may have. It must take no further action."""


class UnreadableLease(Exception):
    """Raised when the state stored in the Lease is invalid, so that earlier reboots and deletes are unknown."""

    exit = Exit.REFUSED


class LeaseLock:
    """This run's lock on the Cluster's Lease.

    Methods raise the errors of guards.kube.errors if a request fails. They raise `LeaseLost` if the run no longer holds
    the Lease, and `lost_reason` then stays set.
    """

    def __init__(self, cluster: ManagementCluster, clock: Clock, parameters: Parameters) -> None:
        self._cluster = cluster
        self._clock = clock
        self._parameters = parameters
        self._namespace = parameters.cluster_namespace
        self._name = lease_name(parameters.cluster_name)
        self.holder_identity = HolderIdentity(
            parameters.workflow_namespace, parameters.workflow_name, parameters.workflow_uid
        )
        self.lost_reason: str | None = None  # why this run lost the Lease, if it has
        self._lease: Object | None = None  # the stored object, while this run holds it
        self._lease_state = LeaseState()
        self._request_record: RequestRecord | None = None  # parsed on demand
        self._missing_record = RequestRecord()  # what stands for it if the Lease was acquired without one
        self.previous_state = LeaseState()
        """The state that other runs had stored when this one last tried to take the Lease, even if it could not."""
        self.renewed_at: datetime | None = None
        """When an earlier pod of this run last renewed the Lease. None unless this pod has resumed from one."""
        self._takeover_timer = _TakeoverTimer()

    @property
    def is_held(self) -> bool:
        return self._lease is not None and not self.lost_reason

    @property
    def lease_state(self) -> LeaseState:
        """Return the data stored in the Lease's annotations, as this object last read or wrote it."""
        return self._lease_state

    @property
    def request_record(self) -> RequestRecord:
        """Return the record as this object last read it, or an empty one without the Lease. Raises Malformed.

        If `stop` has changed it since, the next `write` or `confirm_unchanged` reads it again.
        """
        if self._request_record is None:
            lease = self._lease or {}
            self._request_record = parse_request_record(lease) if has_request_record(lease) else self._missing_record
        return self._request_record

    def acquire(self, *, first_pod: bool) -> str | None:
        """Try to acquire the Lease. Return None on success, otherwise the reason for the failure.

        `first_pod` is true in the run's first pod. A run that has never held the Lease may wait and try again.

        A run whose Lease was deleted or taken over never gets it back, because it cannot know what happened meanwhile.
        Recreating the Lease would also reset the count of reboots and deletes that limits remediation.
        """
        if self.is_held or self.lost_reason:
            return self.lost_reason  # None if the Lease is already held

        lease = self._read()
        if first_pod and not has_request_record(lease or {}):
            self._missing_record = record_in_place_of_none(self._cluster, self._parameters)
        try:
            if lease is None and first_pod:
                body = bodies.for_creation(self._namespace, self._name, self.holder_identity, self._clock)
                self._adopt(self._cluster.create(LEASE, self._namespace, body))
                return None
            if lease is None or (not first_pod and _was_recreated(lease, self.holder_identity)):
                return self._mark_lost("was deleted, along with the remediation history")
            return self._acquire_existing(lease)
        except Conflict:
            return f"Lease {self._name} has just been taken or changed by another run"

    def _acquire_existing(self, lease: Object) -> str | None:
        """Resume this run's Lease, or take a free or abandoned one. Return None on success, otherwise the reason."""
        holder = read_holder(lease)
        if self._is_holder_of(lease):
            self.renewed_at = get_time(lease, "spec", "renewTime")
            self._adopt(lease)
            return None

        self.previous_state = parse_lease_state(lease)
        if _was_held_by(self.previous_state, self.holder_identity):  # this run had the Lease, and has lost it
            return self._mark_lost(f"is no longer held by this run (holder: {holder or 'none'})")

        if holder:
            reason = self._why_no_takeover(lease, holder)
            if reason:
                return reason
        body = bodies.for_takeover(lease, self.holder_identity, self._clock)
        self._adopt(self._cluster.update(LEASE, self._namespace, body))
        return None

    def _why_no_takeover(self, lease: Object, holder: str) -> str | None:
        """Return why this run may not take over the Lease from its current holder, or None if it may."""
        reason = still_held_reason(self._cluster, holder, namespace=self._namespace, name=self._name)
        if reason:
            return reason

        # A pod can outlive its Workflow, so the Lease must also go without a renewal for its whole duration.
        version = get_str(lease, "metadata", "resourceVersion")
        time_left = self._takeover_timer.observe(version, self._clock.now())
        if time_left > timedelta(0):
            return f"Workflow {holder} has ended and left its Lease; it is taken over in {time_left.seconds}s"
        return None

    def write(self, lease_state: LeaseState) -> None:
        """Renew the Lease and store the given state in it.

        Raise Conflict if another process of this run wrote the Lease after it was read. `self.lease_state` then holds
        the state that the other process wrote.
        """
        if self._lease is None or self.lost_reason:
            raise LeaseLost(self.lost_reason or f"Lease {self._name} is not held")

        while True:
            body = bodies.for_renewal(self._lease, self.holder_identity, self._clock)
            bodies.set_state(body, lease_state)
            try:
                self._lease = self._cluster.update(LEASE, self._namespace, body)
            except Conflict, NotFound:
                previous_lease = self._lease
                self._reread()
                # The `stop` command and the backstop job may write the request annotation without holding the Lease.
                # If nothing else has changed, the write can safely be repeated.
                if not bodies.differs_only_in_request(previous_lease, self._lease):
                    raise Conflict(f"Lease {self._name} was modified concurrently") from None
            else:
                self._lease_state = lease_state
                return

    def confirm_unchanged(self) -> bool:
        """Reread the Lease and return whether it is unchanged. Raise `LeaseLost` if this run no longer holds it."""
        old_version = self._known_resource_version()
        self._reread()
        return bool(old_version) and self._known_resource_version() == old_version

    def require_holder(self) -> None:
        """Raise `LeaseLost` if this run no longer holds the Lease. Its state is parsed only if it has changed."""
        lease = self._read()
        if lease is None or lease != self._lease:
            self._adopt_if_held(lease)

    def _known_resource_version(self) -> str:
        """Return the resourceVersion of the Lease as last read or written. Empty if it was never held."""
        if self._lease is None:
            return ""
        return get_str(self._lease, "metadata", "resourceVersion")

    def fetch_is_holder(self) -> bool:
        """Read the Lease and return whether this run is its holder."""
        lease = self._read()
        return lease is not None and self._is_holder_of(lease)

    def release(self, outcome: LastRun | None = None) -> None:
        """Release the Lease at the end of the run, so that the next run need not wait.

        Do nothing if this run is not the holder. `outcome` is stored if the steps could not record their own result.
        """
        lease = self._read()
        if lease is not None and self._is_holder_of(lease):
            body = bodies.for_release(lease, self.holder_identity, self._clock, outcome)
            self._cluster.update(LEASE, self._namespace, body)

    def read_without_acquiring(self) -> tuple[LeaseState, str | None]:
        """Read the Lease without taking it. Return its state and, if another run must end first, the reason.

        Raises `UnreadableLease`.
        """
        lease = self._read()
        if lease is None:
            return LeaseState(lacks_last_copies=True), None
        holder = read_holder(lease)
        has_other_holder = bool(holder) and not self._is_holder_of(lease)
        try:
            lease_state = parse_lease_state(lease)
            if not has_other_holder:
                return lease_state, None
            return lease_state, still_held_reason(self._cluster, holder, namespace=self._namespace, name=self._name)
        except Malformed as error:
            raise UnreadableLease(str(error)) from error

    def _read(self) -> Object | None:
        try:
            return self._cluster.get(LEASE, self._namespace, self._name)
        except NotFound:
            return None

    def _is_holder_of(self, lease: Object) -> bool:
        return read_holder(lease) == str(self.holder_identity)

    def _adopt(self, lease: Object) -> None:
        """Remember a Lease that this run holds, together with its parsed state."""
        self._lease_state = parse_lease_state(lease)  # first, so that an unreadable Lease does not count as held
        self._lease = lease
        self._request_record = None

    def _reread(self) -> None:
        """Reread the Lease after a conflict or before an action. Raise `LeaseLost` if this run no longer holds it."""
        self._adopt_if_held(self._read())

    def _adopt_if_held(self, lease: Object | None) -> None:
        if lease is None:
            raise LeaseLost(self._mark_lost("was deleted"))
        holder = read_holder(lease)
        if not holder:
            raise LeaseLost(self._mark_lost("was released externally"))
        if not self._is_holder_of(lease):
            raise LeaseLost(self._mark_lost(f"was taken by {holder}"))
        try:
            self._adopt(lease)
        except Malformed as error:
            self.lost_reason = str(error)
            raise LeaseLost(self.lost_reason) from error

    def _mark_lost(self, what_happened: str) -> str:
        """Record that this run has lost the Lease permanently, and return the reason."""
        self.lost_reason = f"Lease {self._name} {what_happened}"
        return self.lost_reason


def _was_recreated(lease: Object, run: HolderIdentity) -> bool:
    """Return whether somebody has replaced the Lease with a blank one since the run's first pod.

    Every run leaves a holder or stored state. The only valid Lease with neither is the one that this run's preflight
    has created to record its request and the last copies.
    """
    if read_holder(lease) or replace(parse_lease_state(lease), last_copy_names=frozenset()) != LeaseState():
        return False
    if get_str(lease, "spec", "renewTime"):  # preflight does not set it
        return True
    return not is_request_of_run(parse_request_record(lease), run.uid)


def _was_held_by(lease_state: LeaseState, run: HolderIdentity) -> bool:
    """Return whether the state stored in the Lease has progress, a remediation action or a result from this run."""
    run_uids = {remediation.run_uid for remediation in lease_state.remediations}
    run_uids.add(lease_state.saved_by_run_uid)
    if lease_state.last_run:
        run_uids.add(lease_state.last_run.run_uid)
    return run.uid in run_uids


class _TakeoverTimer:
    """Counts down `LEASE_DURATION`, and starts again whenever the Lease changes."""

    def __init__(self) -> None:
        self._version = ""
        self._unchanged_since = datetime.min

    def observe(self, version: str, now: datetime) -> timedelta:
        """Note the Lease's resourceVersion, and return the time left."""
        if self._version != version:
            self._version = version
            self._unchanged_since = now
        return self._unchanged_since + LEASE_DURATION - now
