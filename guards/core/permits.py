"""The content of a RolloutPermit: which removals the admission policy lets through."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Any

from guards.core.replacements import ReplacementRecords
from guards.shared.admission import ScaleDownGatedPools

MACHINE = "Machine"
MACHINE_SET = "MachineSet"
DEFAULT_OVERRIDE_LIFETIME = timedelta(hours=2)
"""It outlasts any back-off of a controller, and is enough to replace a few bare-metal machines."""


GO_AHEAD_LIFETIME = timedelta(seconds=60)
"""How long a run waits for a person to act on a go-ahead."""
MAX_DELETE_DELAY = timedelta(seconds=10)
"""The longest time from the request that reads a valid go-ahead to the DELETE. A later one could overlap another."""
ATTENDANCE_PERIOD = timedelta(minutes=2)
"""How far ahead `submit --replace` sets the time until which it promises to wait for the go-ahead."""


@dataclass(frozen=True, slots=True)
class Permit:
    """Permission for one API write that starts to remove or update a machine.

    The write starts the removal or in-place update of a control-plane Machine, scales a MachineSet down, or deletes a
    worker for a MachineHealthCheck. Two permits are equal if they allow the same write. Timestamps use the API server's
    clock.
    """

    kind: str
    name: str
    uid: str
    generation: int | None = None
    """The MachineSet's `metadata.generation`. None in a permit for a Machine.

    The permitted scale-down increments the generation, so the permit cannot be used twice.
    """
    min_replicas: int | None = None
    """The lowest `spec.replicas` to which this permit lets the MachineSet be scaled down.

    None in a permit for a Machine.
    """
    granted_at: datetime | None = field(default=None, compare=False)
    revoked_at: datetime | None = field(default=None, compare=False)
    required_ready_replicas: int | None = None
    """The number of Ready replicas that the MachineSet must have. None in a permit for a Machine.

    A different count means that a machine has failed or recovered since the permit was granted. Scaling down
    might then remove the wrong machine.
    """
    expires_at: datetime | None = field(default=None, compare=False)
    """When the admission policy stops accepting the permit.

    A run still counts an expired permit as usable until it is revoked. The policy ignores the expiry for a
    DELETE.
    """
    go_ahead_of: str = ""
    """For a *go-ahead*, the name of the Workflow that gives it. Otherwise empty.

    A go-ahead lets the person who has submitted that run delete one Machine. It is counted like any permit, but it is
    stored in a field that the admission policy does not read, so no controller can use it. It is never renewed.
    """

    def has_expired(self, now: datetime) -> bool:
        return self.expires_at is not None and self.expires_at <= now

    def __str__(self) -> str:
        if self.min_replicas is None:
            return f"{self.kind} {self.name}"
        return f"{self.kind} {self.name} (down to {self.min_replicas} replicas)"


@dataclass(frozen=True, slots=True)
class Override:
    """An operator's permission for Cluster API to remove machines without a permit.

    It covers one Machine, one scale-down of a MachineSet, one pool or the whole Cluster.
    """

    kind: str
    name: str
    created_by: str
    """Who has created the override."""
    reason: str
    created_at: datetime | None = None
    uid: str = ""
    """The target's UID. If empty, any object with this name matches."""
    generation: int | None = None
    min_replicas: int | None = None
    expires_at: datetime | None = None
    lasts_until_removed: bool = False
    """Whether it also admits the requests at which the policy has no clock, such as a DELETE, even after its expiry."""

    def has_expired(self, now: datetime) -> bool:
        return self.expires_at is not None and self.expires_at <= now

    @property
    def expiry_suffix(self) -> str:
        """Return " until TIME" or " without an end" for a message."""
        if self.expires_at is None:
            return " without an end"
        exception = " (for a DELETE, until it is removed)" if self.lasts_until_removed else ""
        return f" until {self.expires_at:%Y-%m-%d %H:%M:%S} UTC{exception}"

    @property
    def as_permit(self) -> Permit:
        """A permit for the same target, so that overrides and permits can be counted alike."""
        return Permit(
            self.kind,
            self.name,
            self.uid,
            generation=self.generation,
            min_replicas=self.min_replicas,
            granted_at=self.created_at,
        )


@dataclass(frozen=True, slots=True)
class Gate:
    """The status of a Cluster's RolloutPermit."""

    permits: tuple[Permit, ...] = ()
    overrides: tuple[Override, ...] = ()
    message: str = ""
    last_writer_workflow: str = ""
    """The `namespace/name` of the Workflow that last wrote the status."""
    not_found_message: str = ""
    """A message that the RolloutPermit or its CustomResourceDefinition is missing.

    Empty if the RolloutPermit exists.
    """
    records: ReplacementRecords = field(default_factory=ReplacementRecords)
    current_set_names: Mapping[str, str] = field(default_factory=dict)
    """The name of the up-to-date MachineSet of each MachineDeployment that has a permit, keyed by MachineDeployment
    name.

    While the permit is outstanding, the admission policy stops the MachineDeployment from switching to another
    MachineSet.
    """
    current_sets_expire_at: datetime | None = None
    """From this time on, `current_set_names` applies only while a permit is neither expired nor revoked."""
    held_pools: ScaleDownGatedPools = field(default_factory=ScaleDownGatedPools)
    """The MachineDeployments in which `protect: true` makes even a scale-down need a permit."""
    created_at: datetime | None = field(default=None, compare=False)
    raw_object: Mapping[str, Any] = field(default_factory=dict, compare=False, repr=False)
    """The RolloutPermit object as read, used as the base of a compare-and-swap. No decision depends on it."""

    @property
    def permits_and_overrides(self) -> tuple[Permit, ...]:
        """Return the permits, and the overrides as permits."""
        override_permits = tuple(override.as_permit for override in self.overrides)
        return self.permits + override_permits

    def valid_go_ahead(self, workflow_name: str, machine_uid: str, server_now: datetime) -> Permit | None:
        """Return the go-ahead under which a person may delete this Machine now, or None."""
        for permit in self.permits:
            is_for_it = bool(workflow_name) and (permit.go_ahead_of, permit.uid) == (workflow_name, machine_uid)
            if is_for_it and permit.revoked_at is None and permit.expires_at and not permit.has_expired(server_now):
                return permit
        return None


def revoke_permits(permits: Iterable[Permit], now: datetime, keep: Collection[Permit] = ()) -> tuple[Permit, ...]:
    """Return the permits with each one marked as revoked, except those in `keep`.

    Revoking a permit is safe in any cluster state.
    """
    updated = []
    for permit in permits:
        if permit.revoked_at or permit in keep:
            updated.append(permit)
        else:
            updated.append(replace(permit, revoked_at=now))
    return tuple(updated)
