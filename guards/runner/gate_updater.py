"""Prepare each write of a step to the RolloutPermit, and log what it has changed.

Beside its permits, the RolloutPermit stores a status message and the records of the replacements. They are derived
here and handed to `PermitWriter`, whose last checks thus depend on neither the wording nor the gate's rules.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from guards.core.advice.reports.gate_summary import summarize_gate
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.replacements.records import current_records
from guards.core.history import PermitChanged
from guards.core.permits import Gate, Permit
from guards.core.poll import Poll
from guards.core.replacements import ReplacementRecords
from guards.core.rollout.messages.machine_events import replacement_events
from guards.kube.permits import MAX_MESSAGE_CHARS, matches_stored_status
from guards.output.journal import Journal
from guards.runner.permit_writer import PermitGrant, PermitWriter, compare_grants
from guards.runner.renewal import PermitRenewal
from guards.runner.revocation import qualified_run_name


@dataclass
class GateUpdater:
    """Turns the permits that the gatekeeper has chosen into one write, and logs it."""

    writer: PermitWriter
    renewal: PermitRenewal
    journal: Journal

    def write(
        self, poll: Poll, permits: tuple[Permit, ...], set_names: Mapping[str, str], *, awaiting_grant: bool = False
    ) -> None:
        """Store the permits, the current MachineSets and the records of the replacements in one compare-and-swap.

        `set_names` has the up-to-date MachineSet of each MachineDeployment that has or is about to get a permit.
        `awaiting_grant` says that a later write will add a permit, so `set_names` must not expire before then.

        Raises what `PermitWriter.write` raises.
        """
        new_gate = self._build_gate(poll, permits, set_names, awaiting_grant=awaiting_grant)
        if matches_stored_status(new_gate):
            return
        self.writer.write(poll, new_gate)

        self.renewal.track(poll, permits)
        self.log_replacements(poll, new_gate.records)
        added_grants, revoked_grants = compare_grants(gate_of(poll.snapshot), new_gate)
        for permit in permits:
            grant = PermitGrant(permit, permit.granted_at)
            if grant in added_grants:
                self.log_permit(poll, permit, granted=True)
            elif grant in revoked_grants:
                self.log_permit(poll, permit, granted=False)

    def _build_gate(
        self, poll: Poll, permits: tuple[Permit, ...], set_names: Mapping[str, str], *, awaiting_grant: bool
    ) -> Gate:
        """Return the RolloutPermit as it should be after this write."""
        old_gate = gate_of(poll.snapshot)
        message = summarize_gate(poll, MAX_MESSAGE_CHARS)
        new_gate = replace(
            old_gate,
            permits=permits,
            current_set_names=set_names,
            last_writer_workflow=qualified_run_name(poll.parameters),
            message=message,
        )
        sets_expire_at = self.renewal.current_sets_expiry(poll, permits, awaiting_grant=awaiting_grant)
        return replace(new_gate, records=self._records_to_store(poll, new_gate), current_sets_expire_at=sets_expire_at)

    def _records_to_store(self, poll: Poll, new_gate: Gate) -> ReplacementRecords:
        old_gate = gate_of(poll.snapshot)
        if not self.writer.lease_has_last_copies(poll):
            # The record of an open replacement can be the only evidence that a machine has the last copy of some
            # data. Leave the records unchanged until the Lease lists that machine.
            return old_gate.records

        # `==` would miss a permit that is granted again, because it equals its revoked predecessor.
        if new_gate.permits is old_gate.permits:
            return current_records(poll)

        # A new permit is stored together with its replacement's record.
        poll_after_write = replace(poll, snapshot=replace(poll.snapshot, gate=new_gate))
        return current_records(poll_after_write)

    def log_permit(self, poll: Poll, permit: Permit, *, granted: bool) -> None:
        event = PermitChanged(
            at=poll.now, granted=granted, kind=permit.kind, name=permit.name, floor=permit.min_replicas
        )
        self.journal.log_line(poll.now, event.finding, event)

    def log_replacements(self, poll: Poll, new_records: ReplacementRecords) -> None:
        old_records = gate_of(poll.snapshot).records
        for event in replacement_events(poll, old_records, new_records):
            self.journal.log_line(poll.now, event.finding, event)
