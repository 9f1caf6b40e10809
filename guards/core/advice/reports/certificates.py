"""Warn if a control plane's certificates may expire before the rollout has replaced its machines.

Cluster API renews the certificates of a kubeadm control plane by replacing its machines (a rotation). The rotation is
"held" while it is paused or needs permits from a run. This module only reports the risk and leaves the decision to the
operator.
"""

from dataclasses import dataclass
from datetime import datetime

from guards.core.advice.remedies.other_runs import simulate_next_run, stop_run_step
from guards.core.gate.conditions.canary import canary_settings
from guards.core.gate.conditions.windows import earliest_start, required_window_time
from guards.core.gate.machines.accounting import is_pool_held
from guards.core.gate.machines.order import exclude_deleting, sort_by_deletion_order
from guards.core.gate.machines.outdated import outdated_machines_in
from guards.core.gate.replacements.checks import longest_stable_for
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy, Step, new_run_remedy
from guards.shared.naming import CERTIFICATE_NOTICE_PERIOD, WAIT_OVERDUE_AFTER


@dataclass(frozen=True, slots=True)
class CertificateRotation:
    """The pending replacement of control-plane machines whose certificates have a known expiry."""

    pool: Pool
    expires_at: datetime  # the earliest among those machines
    is_due: bool  # near enough to report; in an ordinary upgrade, the expiry is usually months away
    is_late: bool  # a machine would be replaced too late, given only the maintenance windows and the timed waits
    message: str  # such as "the certificates of cp-1 expire at ... unless it is replaced"


def find_held_rotation(poll: Poll) -> CertificateRotation | None:
    """Return the rotation that the gate or a pause holds, whatever the scope of the run."""
    snapshot = poll.snapshot
    # Without its RolloutPermit, the admission policy rejects every removal.
    is_rollout_permit_missing = snapshot.gate is not None and bool(snapshot.gate.not_found_message)
    for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        if not any(machine.certificates_expire_at for machine in snapshot.machines_in_pool(pool)):
            continue
        if is_pool_held(snapshot, pool) or is_rollout_permit_missing or is_paused(poll, pool):
            return _build_rotation(poll, pool)
    return None


def is_paused(poll: Poll, pool: Pool) -> bool:
    """Return whether the pool or its Cluster is paused."""
    return poll.snapshot.cluster.paused or pool.is_paused


def _build_rotation(poll: Poll, pool: Pool) -> CertificateRotation | None:
    """Describe the earliest expiry among the machines to replace. None if none of them has a known one."""
    now = poll.snapshot.server_time
    machines = _machines_to_replace(poll, pool)
    expiry_by_name = {}
    for machine in machines:
        if machine.certificates_expire_at:
            expiry_by_name[machine.name] = machine.certificates_expire_at
    if not expiry_by_name:
        return None

    expires_at = min(expiry_by_name.values())
    name = min(name for name, expiry in expiry_by_name.items() if expiry == expires_at)
    if expires_at <= now:
        message = f"the certificates of {name} expired at {_format_time(expires_at)}"
        return CertificateRotation(pool, expires_at, is_due=True, is_late=True, message=message)

    message = f"the certificates of {name} expire at {_format_time(expires_at)}"
    # The windows and the timed waits apply only to a pool that the gate holds.
    if is_pool_held(poll.snapshot, pool):
        late_reason = _why_late(poll, pool, machines)
        if late_reason:
            return CertificateRotation(pool, expires_at, is_due=True, is_late=True, message=f"{message}; {late_reason}")

    is_due = expires_at - now < max(pool.cert_rotation_lead_time, CERTIFICATE_NOTICE_PERIOD)
    return CertificateRotation(
        pool, expires_at, is_due=is_due, is_late=False, message=f"{message} unless it is replaced"
    )


def _machines_to_replace(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the machines that the provider wants to replace, in its order."""
    remaining = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    machines = sort_by_deletion_order(poll.snapshot, pool, remaining)
    return [machine for machine in machines if machine.outdated_reasons or _needs_rotation(poll, pool, machine)]


def _needs_rotation(poll: Poll, pool: Pool, machine: Machine) -> bool:
    """Return whether the machine's certificates expire within the pool's rotation period.

    The provider normally marks such a machine as outdated. A paused provider does not, so its rule is repeated here.
    """
    if not pool.cert_rotation_lead_time or machine.certificates_expire_at is None:
        return False
    return machine.certificates_expire_at - poll.snapshot.server_time < pool.cert_rotation_lead_time


def _why_late(poll: Poll, pool: Pool, machines: list[Machine]) -> str:
    """Schedule the machines one after another, and describe the first that misses its date. Empty if none does."""
    next_start_at = poll.snapshot.server_time
    for wait in poll.run_state.waiting.waits:
        if wait.until and wait.pool == pool.reference:
            next_start_at = max(next_start_at, wait.until)

    delay_between_machines = max(canary_settings(poll, pool).soak, longest_stable_for(poll, pool))
    for machine in machines:
        start = earliest_start(poll, pool, next_start_at)
        if start is None:
            return ""  # no maintenance window fits; the `no-window` failure already reports the expiry
        end = start + required_window_time(poll, pool)
        # Leave a margin: an unplanned wait, such as a failing check, is reported only after `WAIT_OVERDUE_AFTER`.
        if machine.certificates_expire_at and end + WAIT_OVERDUE_AFTER > machine.certificates_expire_at:
            # Only the day is shown, so that the text does not change at every poll.
            return f"the replacement of {machine.name} is expected on {end:%Y-%m-%d}, which is too late"
        next_start_at = end + delay_between_machines
    return ""


def _format_time(instant: datetime) -> str:
    return f"{instant:%Y-%m-%d %H:%M} UTC"


def describe_due_expiry(poll: Poll) -> str:
    """Return a note on certificates that expire soon, to append to another message. Empty if none do."""
    rotation = find_held_rotation(poll)
    return rotation.message if rotation and rotation.is_due else ""


def rotation_finding(poll: Poll, rotation: CertificateRotation, *, active: bool) -> Finding:
    """Return the finding that reports the expiry. Set `active` if a run is in progress and would have to be stopped."""
    remedies = _rotation_remedies(poll, rotation, active=active)
    return Finding("certificates", rotation.message, subject=rotation.pool.reference, remedies=remedies)


def _rotation_remedies(poll: Poll, rotation: CertificateRotation, *, active: bool) -> tuple[Remedy, ...]:
    """Return how to start a run that replaces the machines before their certificates expire.

    A pending approval, a failing check and a pause are left out, because their own findings have the remedies.
    """
    if not (rotation.is_due and is_pool_held(poll.snapshot, rotation.pool)):
        return ()

    worker_pools = poll.snapshot.pools_in_scope(Scope.WORKERS)
    if not (active or rotation.is_late) and any(outdated_machines_in(poll.snapshot, pool) for pool in worker_pools):
        submit = commands.submit(
            simulate_next_run(poll), scope=Scope.CONTROL_PLANE, acknowledge=poll.parameters.acknowledges
        )
        return (new_run_remedy(submit, text=f"roll out only {rotation.pool}, and leave the workers waiting"),)

    steps = []
    if changes := _speed_up_changes(poll, rotation):
        steps.append(Step(f"{' or '.join(changes)} in rollout.yaml, export and apply"))
    elif poll.parameters.covers(Scope.CONTROL_PLANE):
        return ()  # another run would be no faster than this one

    if active:
        steps.append(stop_run_step(poll))
    acknowledge = active or poll.parameters.acknowledges
    submit = commands.submit(simulate_next_run(poll), acknowledge=acknowledge)
    return (new_run_remedy(submit, *steps, text=f"start a run that rolls out {rotation.pool}"),)


def _speed_up_changes(poll: Poll, rotation: CertificateRotation) -> list[str]:
    """Return the changes to the config file that would speed up a late rotation."""
    if not rotation.is_late:
        return []
    changes = []
    if poll.parameters.windows:
        changes.append("add an earlier or longer window to `windows`")
    if canary_settings(poll, rotation.pool).soak:
        changes.append("shorten `soak`")
    return changes
