"""A per-cluster lock: a Lease in the Cluster's namespace that one Workflow holds at a time.

Its annotations store state. Every write is a compare-and-swap on the resourceVersion, so only the holder can record a
reboot or delete.

Runs also queue on an Argo mutex, which makes the queue visible. The mutex cannot replace the Lease: it exists only in
the Argo controller's memory, and does not stop a leftover pod of an earlier run.

A run consists of several pods. Each pod that needs the lock calls `acquire`, and then `write` to renew the Lease and
store state. `confirm_unchanged` rereads the Lease before an action, and `release` frees it at the end of the run.
`peek` and `fetch_is_holder` only read, and work without the lock.

`acquire` tries these cases in order:

1. There is no Lease. The run's first pod creates it. For a later pod it has been deleted, so the lock is lost.
2. A later pod finds a Lease with neither holder nor state. Somebody has recreated it, so the lock is lost too. The
   exception is a Lease that this run's preflight has created to record its request.
3. This run is the holder. The pod continues where the previous one stopped.
4. The stored state mentions this run, which is no longer the holder. The lock is lost.
5. Another run is the holder. This one takes over once that run has ended, and the Lease has then stayed unchanged for
   `LEASE_DURATION`.
6. The Lease is free, and this run takes it.
"""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

from guards.core.lease_state import LastRun, LeaseState
from guards.core.request_record import is_request_of_run
from guards.exits import Exit
from guards.kube.access import LEASE
from guards.kube.errors import Conflict, Malformed, NotFound
from guards.kube.fields import get_dict, get_int, get_str, get_time
from guards.kube.lease.annotations import (
    OUTCOME_KEY,
    differs_only_in_request,
    encode_lease_state,
    parse_lease_state,
    parse_request_record,
)
from guards.kube.lease.holder import HolderIdentity, still_held_reason
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared.naming import lease_name

LEASE_DURATION = timedelta(seconds=60)
RENEW_INTERVAL = timedelta(seconds=15)
_MICRO_TIME_FORMAT = "%Y-%m-%dT%H:%M:%S.%fZ"


class LeaseLost(Exception):
    """Raised when the run has lost the Lease, or may have. It must take no further action."""


class UnreadableLease(Exception):
    """Raised when the state stored in the Lease is invalid, so that earlier reboots and deletes are unknown."""

    exit = Exit.REFUSED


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


class LeaseLock:
    """This run's lock on the Cluster's Lease.

    Methods raise the errors of guards.kube.errors if a request fails. They raise `LeaseLost` if the run no longer holds
    the Lease, and `lost_reason` then stays set.
    """

    def __init__(self, cluster: ManagementCluster, clock: Clock, parameters: Parameters) -> None:
        self._cluster = cluster
        self._clock = clock
        self._namespace = parameters.cluster_namespace
        self._name = lease_name(parameters.cluster_name)
        self.holder_identity = HolderIdentity(
            parameters.workflow_namespace, parameters.workflow_name, parameters.workflow_uid
        )
        self.lost_reason: str | None = None
        """The reason why this run lost the Lease, or None if it has not."""
        self._lease: Object | None = None
        """The stored Lease object, while this run holds it."""
        self._lease_state = LeaseState()
        self.previous_state = LeaseState()
        """The state that other runs had stored when this one last tried to take the Lease, even if it could not."""
        self._renewed_at: datetime | None = None
        self._takeover_timer = _TakeoverTimer()

    @property
    def is_held(self) -> bool:
        return self._lease is not None and not self.lost_reason

    @property
    def lease_state(self) -> LeaseState:
        """Return the data stored in the Lease's annotations, as this object last read or wrote it."""
        return self._lease_state

    @property
    def renewed_at(self) -> datetime | None:
        """Return when an earlier pod of this run last renewed the Lease, for example before a pod restart.

        Return None if this run did not hold the Lease when the current pod first read it.
        """
        return self._renewed_at

    def acquire(self, *, first_pod: bool) -> str | None:
        """Try to acquire the Lease. Return None on success, otherwise the reason for the failure.

        `first_pod` is true in the run's first pod. A run that has never held the Lease may wait and try again.

        A run whose Lease was deleted or taken over never gets it back, because it cannot know what happened meanwhile.
        Recreating the Lease would also reset the count of reboots and deletes that limits remediation.
        """
        if self.is_held or self.lost_reason:
            return self.lost_reason

        lease = self._read()
        try:
            if lease is None and first_pod:
                self._adopt(self._cluster.create(LEASE, self._namespace, self._new_lease()))
                return None
            if lease is None or (not first_pod and self._was_recreated(lease)):
                return self._mark_lost("was deleted, along with the remediation history")
            return self._acquire_existing(lease)
        except Conflict:
            return f"Lease {self._name} has just been taken or changed by another run"

    def _was_recreated(self, lease: Object) -> bool:
        """Return whether the Lease is blank, and is not the new one that this run's preflight created."""
        return not _has_holder_or_state(lease) and not _is_new_for(lease, self.holder_identity)

    def _acquire_existing(self, lease: Object) -> str | None:
        """Resume this run's Lease, or take a free or abandoned one. Return None on success, otherwise the reason."""
        holder = _read_holder(lease)
        if holder == str(self.holder_identity):
            self._renewed_at = get_time(lease, "spec", "renewTime")
            self._adopt(lease)
            return None

        self.previous_state = parse_lease_state(lease)
        if self._has_held_before(self.previous_state):
            return self._mark_lost(f"is no longer held by this run (holder: {holder or 'none'})")

        if holder:
            reason = self._why_no_takeover(lease, holder)
            if reason:
                return reason
        self._adopt(self._cluster.update(LEASE, self._namespace, self._takeover_body(lease)))
        return None

    def _has_held_before(self, lease_state: LeaseState) -> bool:
        """Return whether the state stored in the Lease has progress, a remediation action or a result from this run."""
        runs = {remediation.run_uid for remediation in lease_state.remediations}
        runs.add(lease_state.saved_by_run_uid)
        if lease_state.last_run:
            runs.add(lease_state.last_run.run_uid)
        return self.holder_identity.uid in runs

    def _mark_lost(self, what_happened: str) -> str:
        """Record that this run has lost the Lease permanently, and return the reason."""
        self.lost_reason = f"Lease {self._name} {what_happened}"
        return self.lost_reason

    def write(self, lease_state: LeaseState) -> None:
        """Renew the Lease and store the given state in it.

        Raise Conflict if another process of this run wrote the Lease after it was read. `self.lease_state` then holds
        the state that the other process wrote.
        """
        if self._lease is None or self.lost_reason:
            raise LeaseLost(self.lost_reason or f"Lease {self._name} is not held")

        body = self._renewal_body(self._lease)
        _set_state(body, lease_state)
        try:
            self._lease = self._cluster.update(LEASE, self._namespace, body)
        except (Conflict, NotFound):
            before = self._lease
            self._reread()
            if not differs_only_in_request(before, self._lease):
                raise Conflict(f"Lease {self._name} was modified concurrently") from None
            # The `stop` command and the backstop job may write the request annotation without holding the Lease.
            # Nothing else has changed, so the write can safely be repeated.
            self.write(lease_state)
        self._lease_state = lease_state

    def confirm_unchanged(self) -> bool:
        """Reread the Lease and return whether it is unchanged. Raise `LeaseLost` if this run no longer holds it."""
        old_version = self._known_version()
        self._reread()
        return bool(old_version) and self._known_version() == old_version

    def _known_version(self) -> str:
        """Return the resourceVersion of the Lease as last read or written. Empty if it was never held."""
        if self._lease is None:
            return ""
        return get_str(self._lease, "metadata", "resourceVersion")

    def fetch_is_holder(self) -> bool:
        """Read the Lease and return whether this run is its holder."""
        lease = self._read()
        return lease is not None and _read_holder(lease) == str(self.holder_identity)

    def release(self, outcome: LastRun | None = None) -> None:
        """Release the Lease at the end of the run, so that the next run need not wait.

        Do nothing if this run is not the holder. `outcome` is stored if the run's steps could not record their own
        result.
        """
        lease = self._read()
        if lease is None or _read_holder(lease) != str(self.holder_identity):
            return

        body = self._renewal_body(lease)
        body["spec"]["holderIdentity"] = ""
        stored = parse_lease_state(lease).last_run
        if outcome is not None and stored is not None and self._awaits_own_result(stored):
            last_run = replace(
                outcome, pool_generations=stored.pool_generations, earlier_failed_run=stored.earlier_failed_run
            )
            encoded = encode_lease_state(LeaseState(last_run=last_run))
            _set_annotation(body, OUTCOME_KEY, encoded[OUTCOME_KEY])
        self._cluster.update(LEASE, self._namespace, body)

    def _awaits_own_result(self, last_run: LastRun) -> bool:
        """Return whether the stored entry belongs to this run, and has no exit code yet."""
        return last_run.run_uid == self.holder_identity.uid and last_run.exit is None

    def read_without_acquiring(self) -> tuple[LeaseState, str | None]:
        """Read the Lease without taking it. Return its state and, if another run must end first, the reason.

        Raises `UnreadableLease`.
        """
        lease = self._read()
        if lease is None:
            return LeaseState(), None
        holder = _read_holder(lease)
        has_other_holder = bool(holder) and holder != str(self.holder_identity)
        try:
            lease_state = parse_lease_state(lease)
            if not has_other_holder:
                return lease_state, None
            return lease_state, still_held_reason(self._cluster, holder, namespace=self._namespace, name=self._name)
        except Malformed as error:
            raise UnreadableLease(str(error)) from error

    # -- the current holder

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

    # -- the Lease object

    def _read(self) -> Object | None:
        try:
            return self._cluster.get(LEASE, self._namespace, self._name)
        except NotFound:
            return None

    def _adopt(self, lease: Object) -> None:
        """Remember a Lease that this run holds, together with its parsed state."""
        self._lease_state = parse_lease_state(lease)  # first, so that an unreadable Lease does not count as held
        self._lease = lease

    def _reread(self) -> None:
        """Reread the Lease after a conflict or before an action. Raise `LeaseLost` if this run no longer holds it."""
        lease = self._read()
        if lease is None:
            raise LeaseLost(self._mark_lost("was deleted"))
        holder = _read_holder(lease)
        if not holder:
            raise LeaseLost(self._mark_lost("was released externally"))
        if holder != str(self.holder_identity):
            raise LeaseLost(self._mark_lost(f"was taken by {holder}"))
        try:
            self._adopt(lease)
        except Malformed as error:
            self.lost_reason = str(error)
            raise LeaseLost(self.lost_reason) from error

    def _new_lease(self) -> Object:
        body: Object = {
            "apiVersion": f"{LEASE.group}/{LEASE.versions[0]}",
            "kind": LEASE.name,
            "metadata": {"name": self._name, "namespace": self._namespace},
            "spec": {"leaseTransitions": 0, "acquireTime": self._current_timestamp()},
        }
        return self._renewal_body(body)

    def _takeover_body(self, lease: Object) -> Object:
        parse_lease_state(lease)  # raises Malformed: never take over an unreadable Lease
        body = self._renewal_body(lease)
        body["spec"]["acquireTime"] = self._current_timestamp()
        transitions = get_int(lease, "spec", "leaseTransitions")  # None if it has never had a holder
        body["spec"]["leaseTransitions"] = 0 if transitions is None else transitions + 1
        return body

    def _renewal_body(self, lease: Object) -> Object:
        """Return a copy of the Lease with this run as its holder, renewed now."""
        spec = {
            **get_dict(lease, "spec"),  # absent if another client created the Lease
            "holderIdentity": str(self.holder_identity),
            "leaseDurationSeconds": int(LEASE_DURATION.total_seconds()),
            "renewTime": self._current_timestamp(),
        }
        return {**lease, "metadata": dict(lease["metadata"]), "spec": spec}

    def _current_timestamp(self) -> str:
        return self._clock.now().strftime(_MICRO_TIME_FORMAT)


def _read_holder(lease: Object) -> str:
    """Return the identity of the run that holds the Lease. Empty if it is free."""
    return get_str(lease, "spec", "holderIdentity")


def _has_holder_or_state(lease: Object) -> bool:
    """Return whether the Lease has a holder or stored state.

    Every run leaves one of these, so a Lease with neither must have been recreated.
    """
    return bool(_read_holder(lease)) or parse_lease_state(lease) != LeaseState()


def _is_new_for(lease: Object, run: HolderIdentity) -> bool:
    """Return whether the Lease is as this run's first preflight left it, so that no history can have been lost."""
    return not get_str(lease, "spec", "renewTime") and is_request_of_run(parse_request_record(lease), run.uid)


def _set_state(body: Object, lease_state: LeaseState) -> None:
    suspended_until = lease_state.run_state.suspended_until if lease_state.run_state else None
    if suspended_until:
        # An old renewTime fires the alert for an unattended rollout. A suspended run has no pod to renew the
        # Lease, so renewTime is set ahead to the end of the suspension.
        body["spec"]["renewTime"] = suspended_until.astimezone(UTC).strftime(_MICRO_TIME_FORMAT)

    for key, value in encode_lease_state(lease_state).items():
        _set_annotation(body, key, value)


def _set_annotation(body: Object, key: str, value: str | None) -> None:
    annotations = dict(body["metadata"].get("annotations") or {})  # a copy, because the stored Lease shares them
    annotations.pop(key, None)
    if value is not None:
        annotations[key] = value
    body["metadata"]["annotations"] = annotations
