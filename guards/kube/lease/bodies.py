"""Build and compare the Lease objects that the lock writes. Nothing here makes a request."""

from dataclasses import replace
from datetime import UTC, timedelta

from guards.core.lease_state import LastRun, LeaseState
from guards.kube.access import LEASE
from guards.kube.fields import get_dict, get_int
from guards.kube.lease.annotations import OUTCOME_KEY, REQUEST_KEY, encode_lease_state, parse_lease_state
from guards.kube.lease.holder import HolderIdentity
from guards.kube.ports import Clock, Object

LEASE_DURATION = timedelta(seconds=60)
_MICRO_TIME_FORMAT = "%Y-%m-%dT%H:%M:%S.%fZ"


def for_creation(namespace: str, name: str, run: HolderIdentity, clock: Clock) -> Object:
    """Return a new Lease that `run` holds."""
    body: Object = {
        "apiVersion": f"{LEASE.group}/{LEASE.versions[0]}",
        "kind": LEASE.name,
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"leaseTransitions": 0, "acquireTime": _timestamp(clock)},
    }
    return for_renewal(body, run, clock)


def for_takeover(lease: Object, run: HolderIdentity, clock: Clock) -> Object:
    """Return a copy of a free or abandoned Lease, acquired by `run` now."""
    parse_lease_state(lease)  # raises Malformed: never take over an unreadable Lease
    body = for_renewal(lease, run, clock)
    body["spec"]["acquireTime"] = _timestamp(clock)
    transitions = get_int(lease, "spec", "leaseTransitions")  # None if it has never had a holder
    body["spec"]["leaseTransitions"] = 0 if transitions is None else transitions + 1
    return body


def for_renewal(lease: Object, run: HolderIdentity, clock: Clock) -> Object:
    """Return a copy of the Lease with `run` as its holder, renewed now."""
    spec = {
        **get_dict(lease, "spec"),  # absent if another client created the Lease
        "holderIdentity": str(run),
        "leaseDurationSeconds": int(LEASE_DURATION.total_seconds()),
        "renewTime": _timestamp(clock),
    }
    return {**lease, "metadata": dict(lease["metadata"]), "spec": spec}


def for_release(lease: Object, run: HolderIdentity, clock: Clock, outcome: LastRun | None) -> Object:
    """Return a copy of the Lease without a holder. `outcome` completes the run's entry if that has no exit code."""
    body = for_renewal(lease, run, clock)
    body["spec"]["holderIdentity"] = ""
    stored = parse_lease_state(lease).last_run
    if outcome is None or stored is None:
        return body

    if stored.run_uid == run.uid and stored.exit is None:
        last_run = replace(
            outcome,
            pool_generations=stored.pool_generations,
            earlier_failed_run=stored.earlier_failed_run,
        )
        encoded = encode_lease_state(LeaseState(last_run=last_run))
        _set_annotation(body, OUTCOME_KEY, encoded[OUTCOME_KEY])
    return body


def set_state(body: Object, lease_state: LeaseState) -> None:
    """Store the state in a body that `for_renewal` has returned."""
    suspended_until = lease_state.run_state.suspension.suspended_until if lease_state.run_state else None
    if suspended_until:
        # An old renewTime fires the alert for an unattended rollout. A suspended run has no pod to renew the
        # Lease, so renewTime is set ahead to the end of the suspension.
        body["spec"]["renewTime"] = suspended_until.astimezone(UTC).strftime(_MICRO_TIME_FORMAT)

    for key, value in encode_lease_state(lease_state).items():
        _set_annotation(body, key, value)


def differs_only_in_request(before: Object, after: Object) -> bool:
    """Return whether the request annotation is the only difference in the spec and annotations of two Leases."""
    old = get_dict(before, "metadata", "annotations")
    new = get_dict(after, "metadata", "annotations")
    changed = {key for key in old | new if old.get(key) != new.get(key)}
    return changed == {REQUEST_KEY} and get_dict(before, "spec") == get_dict(after, "spec")


def _set_annotation(body: Object, key: str, value: str | None) -> None:
    annotations = dict(body["metadata"].get("annotations") or {})  # a copy, because the stored Lease shares them
    annotations.pop(key, None)
    if value is not None:
        annotations[key] = value
    body["metadata"]["annotations"] = annotations


def _timestamp(clock: Clock) -> str:
    return clock.now().strftime(_MICRO_TIME_FORMAT)
