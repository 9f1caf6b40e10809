"""Write new and renewed permits to the RolloutPermit, after the last safety checks.

The gatekeeper chooses the permits, and `gate_updater` adds the message and the records. Cluster API may remove a
machine as soon as its permit is stored, so a new permit is written only if all of this is true immediately beforehand:

1. This run holds the Lease, and no other pod of the run has written to it since this pod last saw it.
2. The Lease has what a restarted pod could not find out again: which machines may have the last copy of some data, and
   which Talos installations the run may reboot.
3. The permit violates no safety invariant. This is a second check, independent of the rules that chose it.
4. The poll on which the permit is based is at most `MAX_SNAPSHOT_AGE` old.

A renewal repeats the part of the second check that concerns volumes.

A `Gate` is the parsed RolloutPermit. A revoked permit stays in it for a grace period, because a removal that was
already admitted can still take effect.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import NamedTuple

from guards.core.gate.machines.accounting import gate_of
from guards.core.invariants.check import Violation, find_permit_violations, find_renewal_violations
from guards.core.permits import Gate, Permit
from guards.core.poll import Poll
from guards.kube.lease.lock import LeaseLock
from guards.kube.permits import write_gate
from guards.kube.ports import Clock, ManagementCluster
from guards.runner.revocation import PermitWithheld

MAX_SNAPSHOT_AGE = timedelta(seconds=10)
"""The maximum age of the cluster snapshot on which a new permit may be based."""


class PermitGrant(NamedTuple):
    """One grant of a permit.

    A Machine that is updated in place stays, and can later get an equal permit. Only the time tells the two apart.
    """

    permit: Permit
    granted_at: datetime | None


class UnsafePermit(Exception):
    """Raised if the gate's rules have allowed a permit that violates an invariant. It is a bug; nothing was written."""


@dataclass
class PermitWriter:
    """Checks and writes one step's changes to the RolloutPermit."""

    cluster: ManagementCluster
    clock: Clock
    lock: LeaseLock

    def write(self, poll: Poll, new_gate: Gate) -> None:
        """Replace the RolloutPermit that the poll has read with `new_gate`, in one compare-and-swap.

        Raises PermitWithheld, UnsafePermit, LeaseLost if another run has the Lease, and KubeError.
        """
        old_gate = gate_of(poll.snapshot)
        added_grants, revoked_grants = compare_grants(old_gate, new_gate)

        # Revoking this run's own permits is always safe, and must not be delayed by a slow read of the Lease.
        is_same_writer = old_gate.last_writer_workflow == new_gate.last_writer_workflow
        only_revokes_own_permits = is_same_writer and revoked_grants and not added_grants
        with_new_expiry = _permits_with_new_expiry(old_gate, new_gate)
        if not only_revokes_own_permits:
            self._require_the_lease(grants_or_renews=bool(added_grants or with_new_expiry))
        for grant in added_grants:
            self._require_safe(poll, new_gate, grant.permit)
        for permit in with_new_expiry:
            _require_no_violation(permit, find_renewal_violations(poll.snapshot, poll.parameters, permit))
        new_gate = self._with_revocation_times(new_gate, revoked_grants)

        write_gate(self.cluster, new_gate)  # a Conflict if anybody has written it since this poll read it

    def _require_the_lease(self, *, grants_or_renews: bool) -> None:
        """Raise LeaseLost without the Lease. Withhold a grant or renewal if another pod of this run has written it."""
        if not grants_or_renews:
            self.lock.require_holder()
        elif not self.lock.confirm_unchanged():
            raise PermitWithheld("another process of this run has just written the Lease")

    def _require_safe(self, poll: Poll, new_gate: Gate, permit: Permit) -> None:
        """Raise PermitWithheld if a new permit must wait, or UnsafePermit if it violates an invariant."""
        if not self.lease_has_last_copies(poll):
            raise PermitWithheld("the Lease does not record yet which machines may hold a last copy")
        if not self._lease_has_installations(poll):
            raise PermitWithheld("the Lease does not record yet which installation the run may reboot")

        violations = find_permit_violations(
            poll.snapshot,
            poll.parameters,
            new_gate,
            permit,
            is_automatic=poll.run_state.workflow.is_automatic,
            last_copy_names=self.lock.lease_state.last_copy_names,
        )
        _require_no_violation(permit, violations)
        if age_on_both_clocks(self.clock, poll.now, poll.snapshot.server_clock_offset) > MAX_SNAPSHOT_AGE:
            raise PermitWithheld("the API server answers too slowly for current lists")

    def _with_revocation_times(self, gate: Gate, revoked_grants: set[PermitGrant]) -> Gate:
        """Return the gate with `revoked_grants` marked as revoked now.

        The time of the poll may be long past, and using it would shorten their grace period.
        """
        now = self.clock.now() + self.clock.server_ahead()
        permits = []
        for permit in gate.permits:
            is_revoked = PermitGrant(permit, permit.granted_at) in revoked_grants
            permits.append(replace(permit, revoked_at=now) if is_revoked else permit)
        return replace(gate, permits=tuple(permits))

    def lease_has_last_copies(self, poll: Poll) -> bool:
        """Return whether the Lease lists every machine that this run suspects of having the last copy of some data."""
        return poll.run_state.damage.last_copy_names <= self.lock.lease_state.last_copy_names

    def _lease_has_installations(self, poll: Poll) -> bool:
        """Return whether the Lease lists every Talos installation that this run has identified for a later reboot."""
        hosts = poll.run_state.hosts.freed_hosts.values()
        unsaved_installations = {host.installation_id for host in hosts if host.installation_id}
        stored_run_state = self.lock.lease_state.run_state
        if stored_run_state:
            unsaved_installations -= {host.installation_id for host in stored_run_state.hosts.freed_hosts.values()}
        return not unsaved_installations


def compare_grants(old_gate: Gate, new_gate: Gate) -> tuple[set[PermitGrant], set[PermitGrant]]:
    """Return the grants that `new_gate` adds, and those that it revokes."""
    old_grants = _unrevoked_grants(old_gate.permits)
    new_grants = _unrevoked_grants(new_gate.permits)
    return new_grants - old_grants, old_grants - new_grants


def _permits_with_new_expiry(old_gate: Gate, new_gate: Gate) -> list[Permit]:
    old_expiries = {permit.expires_at for permit in old_gate.permits}
    return [permit for permit in new_gate.permits if permit.expires_at not in old_expiries]


def _require_no_violation(permit: Permit, violations: list[Violation]) -> None:
    if violations:
        causes = "; ".join(f"{violation.invariant}: {violation.message}" for violation in violations)
        raise UnsafePermit(f"the permit for {permit} was withheld, because it violates an invariant ({causes})")


def _unrevoked_grants(permits: Iterable[Permit]) -> set[PermitGrant]:
    return {PermitGrant(permit, permit.granted_at) for permit in permits if permit.revoked_at is None}


def age_on_both_clocks(clock: Clock, read_at: datetime, server_ahead: timedelta) -> timedelta:
    """Return the time since `read_at` on the pod's clock or on the API server's, whichever is longer.

    `server_ahead` is how far the server's clock was ahead at that time. The pod's clock alone would miss the time
    during which its host was frozen, as a paused virtual machine is.
    """
    age_on_the_pod = clock.now() - read_at
    age_on_the_server = age_on_the_pod + clock.server_ahead() - server_ahead
    return max(age_on_the_pod, age_on_the_server)
