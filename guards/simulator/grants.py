"""Which removals the entries of a RolloutPermit allow in the simulator.

An entry is either a permit, which a run grants, or an override, which an operator sets.
"""

from dataclasses import dataclass
from datetime import datetime

from guards.kube.ports import Object
from guards.simulator.records import MachineRecord, MachineSetRecord, ObjectRecord


@dataclass(frozen=True, slots=True)
class Grants:
    """The permits and overrides that are in effect for one request."""

    permits: list[Object]
    overrides: Object
    """The overrides by KIND/NAME."""

    def allow_removal(self, machine: MachineRecord) -> bool:
        """Return whether an unused entry names this control-plane Machine."""
        return any(_is_unspent(entry, machine) for entry in self._entries_for(machine))

    def allow_scale_down(self, machine_set: MachineSetRecord, replicas: int, ready: int) -> bool:
        """Return whether an entry names this MachineSet, with a `floor` of at most `replicas`."""
        return any(_covers_scale_down(entry, machine_set, replicas, ready) for entry in self._entries_for(machine_set))

    def _entries_for(self, record: ObjectRecord) -> list[Object]:
        entries = list(self.permits)
        override = self.overrides.get(f"{record.kind}/{record.name}")
        if override is not None:
            # An override without a UID applies to whichever object has the name.
            entries.append({"uid": record.uid} | override)
        return [entry for entry in entries if entry["uid"] == record.uid]


def unrevoked_permits(status: Object) -> list[Object]:
    return [permit for permit in status.get("permits") or [] if "revokedAt" not in permit]


def _covers_scale_down(entry: Object, machine_set: MachineSetRecord, replicas: int, ready: int) -> bool:
    # An entry is void if the MachineSet's spec or its Ready count has changed since the grant.
    if entry.get("generation") != machine_set.generation:
        return False
    if "ready" in entry and entry["ready"] != ready:
        return False
    lowest_permitted: int = entry["floor"]
    return replicas >= lowest_permitted


def _is_unspent(entry: Object, machine: MachineRecord) -> bool:
    updating = machine.conditions.get("Updating")
    granted_at = entry.get("grantedAt") or entry.get("at")  # of a permit, or of an override
    if not granted_at or not updating:
        return True
    # If an in-place update has begun or ended since the grant, that update has used the permit.
    return updating.last_transition_at < datetime.fromisoformat(granted_at)
