"""The part of the periodic `backstop` step that withdraws the permissions which have outlived their purpose.

The admission policy has no clock at a DELETE. There it still accepts the permit of a run that has died, and an
override that has expired. So each pass revokes the former, and removes the latter.

This needs only the RolloutPermit and the Lease, so it also works for a Cluster that the rest of the pass cannot read.
The write is a compare-and-swap, which fails if a run or a person has written since the read. It strands no machine:
the gate holds only the first write of a removal, and a machine leaves etcd after that write.
"""

from collections.abc import Iterator
from datetime import datetime

from guards.core.permits import MACHINE, Gate, Permit
from guards.kube.access import LEASE, ROLLOUT_PERMIT
from guards.kube.errors import Conflict, Forbidden, KubeError, NotFound
from guards.kube.fields import get_time
from guards.kube.gate_edits import Author, with_gate_closed
from guards.kube.lease.bodies import LEASE_DURATION
from guards.kube.lease.holder import read_holder, still_held_reason
from guards.kube.permits import read_gate
from guards.kube.ports import Clock, ManagementCluster
from guards.runner.backstop.reports import BackstopReport, error_report
from guards.shared.naming import BACKSTOP_NAME, lease_name

_CONFLICT_TRIES = 3


def withdraw_permissions(api: ManagementCluster, clock: Clock, clusters: tuple[str, ...]) -> Iterator[BackstopReport]:
    """Clean up the gate of each Cluster, given as NAMESPACE/NAME. An error in one does not stop the others."""
    for key in clusters:
        namespace, _, name = key.partition("/")
        try:
            if changes := _withdraw_with_retries(api, clock, namespace, name):
                yield BackstopReport(f"Cluster {key}: {', '.join(changes)}", is_noteworthy=True)
        except KubeError as error:
            yield error_report(f"Cluster {key}: an expired override or an abandoned permit may remain", error)


def _withdraw_with_retries(api: ManagementCluster, clock: Clock, namespace: str, name: str) -> list[str]:
    for _ in range(_CONFLICT_TRIES - 1):
        try:
            return _withdraw(api, clock, namespace, name)
        except Conflict:
            continue
    return _withdraw(api, clock, namespace, name)


def _withdraw(api: ManagementCluster, clock: Clock, namespace: str, name: str) -> list[str]:
    """Read the gate, decide and write once. Describe what has changed."""
    try:
        gate = read_gate(api, namespace, name)
    except Forbidden:  # a Cluster in watch mode has no gate. For any other, the visit reports this error.
        return []

    now = clock.now() + clock.server_ahead()
    expired = tuple(override for override in gate.overrides if override.has_expired(now))
    abandoned = _find_abandoned_permits(api, gate, namespace, name, now)
    if not (expired or abandoned):
        return []

    author = Author(BACKSTOP_NAME, "it has expired, or its run has ended", clock.now() + clock.server_ahead())
    api.update_status(ROLLOUT_PERMIT, namespace, with_gate_closed(gate, expired, abandoned, author))
    return [
        *(f"removed the expired override of {override.kind} {override.name}" for override in expired),
        *(f"revoked the permit of {permit}, which no run confirms" for permit in abandoned),
    ]


def _find_abandoned_permits(
    api: ManagementCluster, gate: Gate, namespace: str, name: str, now: datetime
) -> tuple[Permit, ...]:
    """Return the permits that no run confirms, except those that the policy is certain to let expire.

    The Lease is read after the gate, so a live run that has granted one of them is seen to hold it.
    """
    unrevoked = (permit for permit in gate.permits if permit.revoked_at is None and not permit.go_ahead_of)
    lasting = tuple(permit for permit in unrevoked if permit.kind == MACHINE or permit.expires_at is None)
    try:
        return () if lasting and _has_live_run(api, namespace, name, now) else lasting
    except KubeError:  # a live run would have renewed its permits
        return tuple(permit for permit in lasting if permit.has_expired(now))


def _has_live_run(api: ManagementCluster, namespace: str, cluster_name: str, now: datetime) -> bool:
    """Return whether a Workflow that has not ended holds the Cluster's Lease, and keeps renewing it."""
    name = lease_name(cluster_name)
    try:
        lease = api.get(LEASE, namespace, name)
    except NotFound:
        return False
    holder = read_holder(lease)
    renewed_at = get_time(lease, "spec", "renewTime")
    # A suspended run has no pod, and sets that time ahead.
    if not holder or renewed_at is None or abs(now - renewed_at) >= LEASE_DURATION:
        return False
    return still_held_reason(api, holder, namespace=namespace, name=name) is not None
