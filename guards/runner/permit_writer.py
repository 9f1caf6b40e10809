"""The one place that writes a new permit, and the conditions that it checks immediately before the write."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime

from guards.core.explain.findings import summary
from guards.core.gate.conditions.records import records
from guards.core.gate.machines.accounting import gate_of
from guards.core.history import PermitChanged
from guards.core.invariants import violations
from guards.core.permits import Gate, Permit
from guards.core.poll import Poll
from guards.core.replacements import Records
from guards.core.rollout.messages.machine_events import replacement_events
from guards.kube.permits import MESSAGE_LIMIT, is_stored, write_gate
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.runner.renewal import FRESH, Renewal
from guards.runner.revocation import Withheld, run_name
from guards.runner.session import LeaseSession

Grant = tuple[Permit, datetime | None]
"""A permit with the time of its grant. A Machine that was updated in place can get an equal permit again."""


class UnsafePermit(Exception):
    """The holds have allowed a permit that violates an invariant. Nothing was written."""


@dataclass
class PermitWriter:
    cluster: ManagementCluster
    clock: Clock
    journal: Journal
    session: LeaseSession
    renewal: Renewal

    def write(
        self, poll: Poll, permits: tuple[Permit, ...], sets: Mapping[str, str], *, awaiting_grant: bool = False
    ) -> None:
        """Store the permits, the current MachineSets and the records of the replacements in one compare-and-swap.

        Raises Withheld, UnsafePermit, Lost if another run has the Lease, and KubeError.
        """
        old = gate_of(poll.snapshot)
        new = self._next_status(poll, permits, sets, awaiting_grant=awaiting_grant)
        if is_stored(new):
            return
        before = _grants(old.permits)
        after = _grants(new.permits)
        self._require_the_lease(old, new)
        for permit, _ in after - before:
            self._require_safe(poll, new, permit)
        new = self._with_revocation_times(new, before - after)

        write_gate(self.cluster, new)  # a Conflict if anybody has written it since this poll read it

        self.renewal.track(poll, permits)
        self.log_replacements(poll, new.records)
        for permit in permits:
            grant = (permit, permit.granted_at)
            if (grant in before) != (grant in after):
                self.log_permit(poll, permit, granted=grant in after)

    def _next_status(
        self, poll: Poll, permits: tuple[Permit, ...], sets: Mapping[str, str], *, awaiting_grant: bool
    ) -> Gate:
        old = gate_of(poll.snapshot)
        message = summary(poll, MESSAGE_LIMIT)
        new = replace(old, permits=permits, current_sets=sets, run=run_name(poll.parameters), message=message)
        until = self.renewal.tied_until(poll, permits, awaiting_grant=awaiting_grant)
        if not self.lease_has_last_copies(poll):
            # An open record can be the only evidence of a last copy, so none is closed before the Lease has that.
            return replace(new, current_sets_expire_at=until)
        # A new permit opens its record in the same write. It can equal a revoked one, so compare identity.
        if permits is not old.permits:
            poll = replace(poll, snapshot=replace(poll.snapshot, gate=new))
        return replace(new, records=records(poll), current_sets_expire_at=until)

    def _require_the_lease(self, old: Gate, new: Gate) -> None:
        before = _grants(old.permits)
        after = _grants(new.permits)
        only_revokes_its_own = after < before and old.run == new.run  # that must not wait for a slow Lease
        is_only_writer = only_revokes_its_own or self.session.fence.confirm()
        grants = bool(after - before)
        renews = bool({permit.expires_at for permit in new.permits} - {permit.expires_at for permit in old.permits})
        if (grants or renews) and not is_only_writer:
            raise Withheld("another process of this run has just written the Lease")

    def _require_safe(self, poll: Poll, new: Gate, permit: Permit) -> None:
        if not self.lease_has_last_copies(poll):
            raise Withheld("the Lease does not record yet which machines may hold a last copy")
        if not self._lease_has_installations(poll):
            raise Withheld("the Lease does not record yet which installation the run may reboot")
        violated = violations(poll.snapshot, poll.parameters, new, permit)
        if violated:
            causes = "; ".join(f"{violation.invariant}: {violation.text}" for violation in violated)
            raise UnsafePermit(f"the permit for {permit} was withheld, because it violates an invariant ({causes})")
        if self.clock.now() - poll.now > FRESH:
            raise Withheld("the API server answers too slowly for current lists")

    def _with_revocation_times(self, gate: Gate, ended: set[Grant]) -> Gate:
        """Date these revocations from now. Their grace must not begin at the poll, which may be long ago."""
        now = self.clock.now() + self.clock.server_ahead()
        permits = []
        for permit in gate.permits:
            has_ended = (permit, permit.granted_at) in ended
            permits.append(replace(permit, revoked_at=now) if has_ended else permit)
        return replace(gate, permits=tuple(permits))

    def lease_has_last_copies(self, poll: Poll) -> bool:
        return poll.run_state.last_copies <= self.session.fence.lease_state.last_copies

    def _lease_has_installations(self, poll: Poll) -> bool:
        progress = self.session.fence.lease_state.progress
        stored = {host.installation for host in progress.freed_hosts.values()} if progress else set()
        return all(host.installation in stored for host in poll.run_state.freed_hosts.values() if host.installation)

    def log_permit(self, poll: Poll, permit: Permit, *, granted: bool) -> None:
        event = PermitChanged(poll.now, granted, permit.kind, permit.name, permit.floor)
        self.journal.line(poll.now, event.finding, event)

    def log_replacements(self, poll: Poll, after: Records) -> None:
        for event in replacement_events(poll, gate_of(poll.snapshot).records, after):
            self.journal.line(poll.now, event.finding, event)


def _grants(permits: Iterable[Permit]) -> set[Grant]:
    return {(permit, permit.granted_at) for permit in permits if permit.revoked_at is None}
