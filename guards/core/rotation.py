"""Tell whether expiring certificates are the only reason why a control plane's machines are to be replaced.

Nobody has asked for such a *rotation*, so its run may do nothing else. The backstop asks before it starts the run, and
the run asks again at every poll, because a commit can arrive in between.
"""

from datetime import datetime, timedelta

from guards.core.model import Machine, Pool, Snapshot

_EXPIRING = "Certificates will expire soon"
"""The line in a Machine's UpToDate condition. KubeadmControlPlane lists every reason there, and in no field."""
_MIN_LIFETIME = timedelta(days=1)
"""If `certificatesExpiryDays` makes a machine due sooner than this, its successor is too, and no rotation would end."""


def rotation_due_since(snapshot: Snapshot, pool: Pool) -> datetime | None:
    """Return since when a rotation has been due. None if none is, or if any removal has another reason."""
    due_times = [due_at for machine in _outdated(snapshot, pool) if (due_at := _due_at(pool, machine))]
    return None if has_other_removals(snapshot, pool) else min(due_times, default=None)


def has_other_removals(snapshot: Snapshot, pool: Pool) -> bool:
    """Return whether the provider would remove a machine for anything but its certificates, such as a scale-down."""
    if sum(machine.deleting_since is None for machine in snapshot.machines_in_pool(pool)) > pool.replicas:
        return True
    return any(_due_at(pool, machine) is None for machine in _outdated(snapshot, pool))


def _outdated(snapshot: Snapshot, pool: Pool) -> list[Machine]:
    return [each for each in snapshot.machines_in_pool(pool) if each.outdated_reasons and each.deleting_since is None]


def _due_at(pool: Pool, machine: Machine) -> datetime | None:
    """Return when the certificates have outdated the machine, or None unless they alone are known to have."""
    expires_at, lead_time = machine.certificates_expire_at, pool.cert_rotation_lead_time
    if machine.outdated_reasons != (_EXPIRING,) or expires_at is None or not lead_time:
        return None
    return expires_at - lead_time if expires_at - machine.created_at - _MIN_LIFETIME >= lead_time else None
