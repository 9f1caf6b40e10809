"""Move the stored permits towards the desired ones, with at most one write for each poll.

A revocation is written at once, and a renewal shortly before the permit expires. A grant can take several polls:

1. A MachineDeployment is tied to its up-to-date MachineSet: the RolloutPermit names that set, and the admission
   policy keeps the MachineDeployment from switching to another.
2. All objects are listed again, so that the grant does not rely on cached ones.
3. A test request proves that the admission policy is being enforced.
4. If the run's Workflow is still running, `PermitWriter` makes its last checks and writes the permit.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto

from guards.core.gate import commands
from guards.core.gate.conditions.preconditions import are_preconditions_current
from guards.core.gate.machines.accounting import gate_of, outstanding_permits
from guards.core.gate.plan import current_set_names, permits_to_grant
from guards.core.gate.transitions import compute_expiry, grant_permits, revoke_unwanted_permits
from guards.core.permits import Gate, Permit
from guards.core.poll import Poll
from guards.kube.ports import Clock, ManagementCluster
from guards.runner.back_off import BackOff
from guards.runner.gate_probe import probe_policy
from guards.runner.own_workflow import OwnWorkflowReader
from guards.runner.permit_writer import PermitWriter
from guards.runner.renewal import PermitRenewal
from guards.runner.revocation import PermitWithheld
from guards.runner.session import LeaseSession


class NextPoll(Enum):
    """What the reconciler needs from the next poll."""

    AS_USUAL = auto()
    RELIST_NOW = auto()
    """A grant is pending, and needs new lists of all objects."""


@dataclass(frozen=True, slots=True)
class _DesiredState:
    """What the RolloutPermit should contain after this poll."""

    permits: tuple[Permit, ...]
    kept: tuple[Permit, ...]
    """The desired permits that are already granted, and have not expired."""
    set_names: Mapping[str, str]
    """The MachineSet to which each MachineDeployment with a desired permit must be tied."""

    @property
    def needs_a_grant(self) -> bool:
        return any(permit not in self.kept for permit in self.permits)


@dataclass
class PermitReconciler:
    """Chooses one step's writes to the RolloutPermit. Not thread-safe."""

    cluster: ManagementCluster
    clock: Clock
    session: LeaseSession
    writer: PermitWriter
    renewal: PermitRenewal
    workflow_reader: OwnWorkflowReader
    back_off: BackOff
    _has_seen_enforced_policy: bool = False
    no_expiry_reason: str = ""
    """Why permits get no expiry, if a probe has found a reason."""

    def reconcile(self, poll: Poll) -> NextPoll:
        """Make the most urgent write. If it fails or is withheld, start a back-off."""
        desired = self._desired_state(poll)
        gate = gate_of(poll.snapshot)
        is_past_back_off = self.back_off.is_over(poll)
        # `on_failure` catches a failed or withheld write, so execution then continues after this block.
        with self.back_off.on_failure(self.clock):
            # Revoke unwanted permits first, even during a back-off.
            if len(desired.kept) < len(outstanding_permits(poll.snapshot)):
                permits = revoke_unwanted_permits(poll, desired.kept)
                self.writer.write(poll, permits, desired.set_names, awaiting_grant=desired.needs_a_grant)
                return NextPoll.RELIST_NOW if desired.needs_a_grant else NextPoll.AS_USUAL

            # A renewal waits neither for another grant nor for the back-off, or its permit would expire meanwhile.
            if desired.needs_a_grant or self.back_off.last_failure:
                renewed = self._renewed_permits(poll)
                if renewed is not gate.permits:  # the same tuple means that no expiry has changed
                    self.writer.write(poll, renewed, gate.current_set_names, awaiting_grant=desired.needs_a_grant)
                    return NextPoll.RELIST_NOW if desired.needs_a_grant and is_past_back_off else NextPoll.AS_USUAL

            if is_past_back_off:
                return self._grant_or_renew(poll, desired)
        return NextPoll.AS_USUAL  # a back-off has just begun, or is not over yet

    def _desired_state(self, poll: Poll) -> _DesiredState:
        """Return the permits that should exist now, and which of them are already granted."""
        now = poll.snapshot.server_time
        outstanding = outstanding_permits(poll.snapshot)
        permits = permits_to_grant(poll, self.session.scope)
        if outstanding and self.workflow_reader.is_unreadable:
            permits = ()  # somebody may have suspended the Workflow

        # In the last second of a maintenance window, a permit would have expired when it is stored.
        permits = tuple(permit for permit in permits if compute_expiry(poll, permit) > now)
        kept = tuple(permit for permit in outstanding if permit in permits and not permit.has_expired(now))
        return _DesiredState(permits, kept, current_set_names(poll, permits))

    def _grant_or_renew(self, poll: Poll, desired: _DesiredState) -> NextPoll:
        """Grant the missing permits, or else renew the existing ones.

        A worker's grant typically takes two polls. The first ties the MachineDeployment to its MachineSet. The second
        has fresh lists, so it probes the policy and writes the permit.
        """
        gate = gate_of(poll.snapshot)
        # A restarted pod may find a permit before it has probed the policy. To renew that permit, it must first learn
        # whether the policy enforces expiries.
        inherits_a_permit = bool(outstanding_permits(poll.snapshot)) and not self._has_seen_enforced_policy
        has_fresh_lists = poll.snapshot.is_full_read
        if has_fresh_lists or self.back_off.last_failure or inherits_a_permit:
            self._require_enforced_policy(gate)

        if desired.needs_a_grant:
            # Tie the MachineSets before the objects are listed again. Otherwise a commit that arrives after the
            # listing could use the permit for a spec that no rule has checked.
            if not self.renewal.are_current_sets_stored(poll, desired.set_names):
                self.writer.write(poll, gate.permits, desired.set_names, awaiting_grant=True)
                return NextPoll.RELIST_NOW
            if not has_fresh_lists or not are_preconditions_current(poll):
                return NextPoll.RELIST_NOW
            self.workflow_reader.require_rolling()
            permits = grant_permits(poll, desired.permits, expiring=self.renewal.is_expiry_enforced)
            self.writer.write(poll, permits, desired.set_names)
        elif not gate.not_found_message:  # the RolloutPermit exists
            self.writer.write(poll, self._renewed_permits(poll), desired.set_names)

        self.back_off.reset()
        return NextPoll.AS_USUAL

    def _renewed_permits(self, poll: Poll) -> tuple[Permit, ...]:
        return self.renewal.renewed_permits(poll, may_extend=not self.workflow_reader.has_step_ended)

    def _require_enforced_policy(self, gate: Gate) -> None:
        """Raise PermitWithheld unless the admission policy is in effect. Note whether it enforces expiries."""
        policy = probe_policy(self.cluster, self.clock, gate, self.session.parameters)
        if policy.inactive_reason:
            raise PermitWithheld(policy.inactive_reason, commands.CHECK_INSTALLATION)
        self._has_seen_enforced_policy = True
        self.no_expiry_reason = policy.no_expiry_reason or ""
        self.renewal.is_expiry_enforced = not policy.no_expiry_reason
