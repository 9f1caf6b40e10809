"""What `gate open`, `gate close` and the backstop write to a RolloutPermit: overrides, revocations, their history."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime

from guards.core.permits import MACHINE, MACHINE_SET, Gate, Override, Permit, revoke_permits
from guards.kube.fields import get_dict, get_list
from guards.kube.permits import format_timestamp, serialize_permits, with_status
from guards.kube.ports import Object

MAX_HISTORY_ENTRIES = 20  # of `status.overrideHistory`


@dataclass(frozen=True, slots=True)
class Author:
    """The user, reason and time recorded with a change to the gate."""

    user: str
    reason: str
    changed_at: datetime

    @property
    def status_fields(self) -> Object:
        return {"by": self.user, "reason": self.reason, "at": f"{self.changed_at:%Y-%m-%dT%H:%M:%SZ}"}


def with_gate_opened(
    gate: Gate,
    targets: tuple[Permit, ...],
    author: Author,
    until: datetime | None = None,
    *,
    admits_deletes: bool = False,
) -> Object:
    """Return the RolloutPermit as `gate open` writes it, with an override added for each of `targets`.

    An override lets machines be removed without a permit from a run, indefinitely or `until` it expires. One that
    expires admits a DELETE only with `admits_deletes`, and then until it is removed.
    """
    overrides = dict(get_dict(dict(gate.raw_object), "status", "overrides"))
    fields = author.status_fields
    if until:
        fields["expiresAt"] = format_timestamp(until)

    lasting = {"untilRemoved": True} if until and admits_deletes else {}
    for target in targets:
        overrides[_override_key(target)] = fields | lasting | _override_limits(target)

    history = _extend_history(gate, "open", targets, fields)
    return with_status(gate, {"overrides": overrides, "overrideHistory": history})


def with_gate_closed(
    gate: Gate,
    closed: tuple[Override, ...],
    abandoned: tuple[Permit, ...],
    author: Author,
    *,
    release_sets: bool = False,
) -> Object:
    """Return the RolloutPermit without the `closed` overrides, and with the `abandoned` permits revoked.

    An override for a single machine is kept as a revoked permit. A controller may have just used it, so a run must
    still count that machine as being removed.

    `release_sets` also clears `status.currentSets`, the field that makes the gate reject MachineSets for a newer pool
    spec.
    """
    overrides = [override.as_permit for override in closed]
    single_use_overrides = [permit for permit in overrides if permit.uid and permit.kind in (MACHINE, MACHINE_SET)]
    permits_to_keep = [permit for permit in gate.permits if permit not in abandoned]
    permits = revoke_permits(gate.permits, author.changed_at, keep=permits_to_keep)
    permits += revoke_permits(single_use_overrides, author.changed_at)

    history = _extend_history(gate, "close", (*overrides, *abandoned), author.status_fields)
    closed_keys = set(map(_override_key, overrides))
    stored = get_dict(dict(gate.raw_object), "status", "overrides")
    remaining = {key: entry for key, entry in stored.items() if key not in closed_keys}
    fields = {"overrides": remaining, **serialize_permits(permits), "overrideHistory": history}
    if not release_sets:
        return with_status(gate, fields)

    body = with_status(gate, fields | {"currentSets": {}})
    body["status"].pop("currentSetsExpireAt", None)
    return body


def _override_limits(target: Permit) -> Object:
    """Return the fields that tie an override to one object and one scale-down. A whole pool has none."""
    limits: Object = {}
    if target.uid:
        limits["uid"] = target.uid
    if target.generation is not None:
        limits["generation"] = target.generation
    if target.min_replicas is not None:
        limits["floor"] = target.min_replicas
    return limits


def _override_key(target: Permit) -> str:
    return f"{target.kind}/{target.name}"


def _extend_history(gate: Gate, action: str, targets: Iterable[Permit], fields: Object) -> list[Object]:
    """Return `status.overrideHistory` with an entry added for each target, and without the oldest beyond the limit."""
    history = list(get_list(dict(gate.raw_object), "status", "overrideHistory"))
    for target in targets:
        history.append({"action": action, "target": _override_key(target), **fields})
    return history[-MAX_HISTORY_ENTRIES:]
