"""Schedule the renewal of permits, so that they expire only if the run stops confirming them.

A permit expires after `PERMIT_LIFETIME`, so that a run which dies does not leave the gate open. A live run extends the
permit shortly before then, after it has listed the MachineSets and MachineDeployments again.

The RolloutPermit's `currentSets` *ties* a MachineDeployment to its up-to-date MachineSet: the admission policy keeps it
from switching to another one, so that a permit cannot be used for a newer spec that nobody has checked. The tie is
written before the permit, and has an expiry of its own.

Before a poll, the step's loop asks for `kinds_to_relist`. After it, the gatekeeper passes the stored permits to
`track`, writes `renewed_permits`, and polls again within `max_poll_delay`. Each write takes the tie's expiry from
`current_sets_expiry`, and ends with another call of `track`.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.core.gate.machines.accounting import WRITE_GRACE, find_pool_able_to_use, gate_of, outstanding_permits
from guards.core.gate.transitions import PERMIT_LIFETIME, renew_permits
from guards.core.permits import Permit
from guards.core.poll import Poll
from guards.kube.access import MACHINE_DEPLOYMENT, MACHINE_SET, Kind
from guards.kube.ports import Clock
from guards.runner.permit_writer import MAX_SNAPSHOT_AGE

_RENEW_BEFORE_EXPIRY = timedelta(seconds=30)
"""A permit is renewed once this much of its lifetime is left."""
_RENEWAL_POLL_INTERVAL = timedelta(seconds=5)
"""The longest time between polls while a renewal is due."""
_PENDING_TIE_LIFETIME = timedelta(minutes=3)
"""How long `currentSets` applies while its permit is not granted yet. It outlasts the back-off after a failed grant."""


@dataclass
class PermitRenewal:
    """The expiries of one step's permits. Not thread-safe."""

    clock: Clock
    is_expiry_enforced: bool = False
    """Whether the admission policy was last seen to enforce expiries. If not, permits are written without one."""
    _earliest_expiry: datetime | None = None
    """When the first usable permit expires, or None if there is nothing to renew."""
    _has_requested_relist: bool = False
    """Whether `kinds_to_relist` has asked the current poll for the fresh lists that a renewal needs."""

    @property
    def _server_now(self) -> datetime:
        return self.clock.now() + self.clock.server_ahead()

    def track(self, poll: Poll, permits: Iterable[Permit]) -> None:
        """Remember when the first of the stored `permits` expires, which decides when the next renewal is due."""
        self._earliest_expiry = min(_usable_permit_expiries(poll, permits), default=None)

    def max_poll_delay(self) -> timedelta:
        """Return how soon the next poll is needed, to renew a permit or to revoke an expired one."""
        if self._earliest_expiry is None:
            return timedelta.max
        time_until_due = self._earliest_expiry - self._server_now - _RENEW_BEFORE_EXPIRY
        return max(time_until_due, timedelta(0)) + _RENEWAL_POLL_INTERVAL

    def kinds_to_relist(self) -> frozenset[Kind]:
        """Begin a renewal if one is due, and return the kinds that the next poll must list again for it.

        `renewed_permits` then counts that poll's lists as fresh. Other polls trust their watches.
        """
        self._has_requested_relist = self._is_due
        if self._has_requested_relist:
            return frozenset({MACHINE_SET, MACHINE_DEPLOYMENT})
        return frozenset()

    @property
    def _is_due(self) -> bool:
        if self._earliest_expiry is None:
            return False
        return self._earliest_expiry - self._server_now <= _RENEW_BEFORE_EXPIRY

    def renewed_permits(self, poll: Poll, *, may_extend: bool) -> tuple[Permit, ...]:
        """Return the RolloutPermit's permits with their expiries up to date: the same tuple if none changes.

        `may_extend` tells whether the run may still grant them.
        """
        stored_permits = gate_of(poll.snapshot).permits
        if not (self.is_expiry_enforced and outstanding_permits(poll.snapshot)):
            return stored_permits

        has_listed_every_kind = poll.snapshot.is_full_read
        has_fresh_lists = has_listed_every_kind or self._has_requested_relist
        now = self._server_now
        should_extend = may_extend and has_fresh_lists and self._is_due
        updated_permits = renew_permits(poll, now, extend=should_extend)

        old_expiries = [permit.expires_at for permit in stored_permits]
        new_expiries = [permit.expires_at for permit in updated_permits]
        return stored_permits if new_expiries == old_expiries else updated_permits

    def are_current_sets_stored(self, poll: Poll, set_names: Mapping[str, str]) -> bool:
        """Return whether the pools were tied to `set_names` before this poll, and stay so until a grant is stored."""
        gate = gate_of(poll.snapshot)
        if set_names != gate.current_set_names:
            return False
        if not set_names or gate.current_sets_expire_at is None:
            return True  # there is no tie that could expire
        needed_until = poll.snapshot.server_time + MAX_SNAPSHOT_AGE + WRITE_GRACE
        return gate.current_sets_expire_at > needed_until

    def current_sets_expiry(self, poll: Poll, permits: Iterable[Permit], *, awaiting_grant: bool) -> datetime | None:
        """Return the expiry of the tie in `currentSets`, or None if the admission policy ignores expiries.

        The tie outlasts each permit by `WRITE_GRACE`, because a renewal that was admitted in time can take effect that
        late.

        `awaiting_grant` says that the permit for which the tie is made has not been written yet.
        """
        if not self.is_expiry_enforced:
            return None
        if awaiting_grant:
            return self._server_now + _PENDING_TIE_LIFETIME

        permit_expiries = [permit.expires_at for permit in permits if permit.revoked_at is None]
        needed_until = [expiry + WRITE_GRACE for expiry in permit_expiries if expiry is not None]
        return max([_capped_tie_expiry(poll), *needed_until])


def _capped_tie_expiry(poll: Poll) -> datetime:
    """Return the tie's expiry if no permit extends it: the stored one, but at most `PERMIT_LIFETIME` from now."""
    cap = poll.snapshot.server_time + PERMIT_LIFETIME
    stored_expiry = gate_of(poll.snapshot).current_sets_expire_at
    return cap if stored_expiry is None else min(stored_expiry, cap)


def _usable_permit_expiries(poll: Poll, permits: Iterable[Permit]) -> Iterator[datetime]:
    """Yield the expiry of each permit that Cluster API can still use. No other permit needs renewing."""
    for permit in permits:
        if permit.revoked_at is not None or not find_pool_able_to_use(permit, poll.snapshot):
            continue
        if permit.expires_at and not permit.has_expired(poll.snapshot.server_time):
            yield permit.expires_at
