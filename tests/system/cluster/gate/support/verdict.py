"""Replay watch events of Machines, MachineSets and a RolloutPermit. Pure, and independent of the product's code."""

from collections import Counter
from collections.abc import Iterable, Sequence
from copy import deepcopy
from dataclasses import dataclass
from itertools import groupby
from typing import Any

Object = dict[str, Any]
ETCD_LEAVING = "controlplane.cluster.x-k8s.io/etcd-leaving"
UPDATE_IN_PROGRESS = "in-place-updates.internal.cluster.x-k8s.io/update-in-progress"


@dataclass(frozen=True)
class Event:
    revision: int
    """The resourceVersion. All kinds share one etcd, so it orders the events of separate watches."""
    at: float
    body: Object
    deleted: bool = False


@dataclass(frozen=True)
class Departure:
    """The first irreversible step in the removal or the in-place update of a Machine."""

    machine: str
    pool: str
    at: float
    was_available: bool
    authority: str | None
    """The authorization for the removal: `permit`, `override`, or None if there was none."""
    down: int
    """The number of machines down in the cluster right after this removal."""
    in_place: bool = False


@dataclass(frozen=True)
class Grant:
    """A new entry in status.permits."""

    pool: str
    at: float
    down: int
    recovered_at: float | None
    """The time at which a machine last became available before this permit, or None if none did."""
    replacements: tuple[str, ...] = ()
    """The names of the replacement records stored in the same write as the permit."""


def condition(body: Object, kind: str) -> str:
    return next((row["status"] for row in body.get("status", {}).get("conditions", []) if row["type"] == kind), "")


def is_leaving(machine: Object) -> bool:
    metadata = machine["metadata"]
    return "deletionTimestamp" in metadata or metadata.get("annotations", {}).get(ETCD_LEAVING) == "true"


def is_updating(machine: Object) -> bool:
    return UPDATE_IN_PROGRESS in machine["metadata"].get("annotations", {})


def is_available(machine: Object) -> bool:
    return condition(machine, "Ready") == "True" and not (is_leaving(machine) or is_updating(machine))


def owner(body: Object) -> Object:
    return next(iter(body["metadata"].get("ownerReferences", [])), {})


def pool_of(body: Object) -> str:
    """Return the MachineDeployment or control plane of a Machine or MachineSet, by its name in the topology if any."""
    labels, key = body["metadata"]["labels"], "cluster.x-k8s.io/deployment-name"
    return labels.get(f"topology.{key}") or labels.get(key) or owner(body).get("name", "")


def _unrenewed(permit: Object) -> Object:
    return {key: value for key, value in permit.items() if key != "expiresAt"}


class Verdict:
    """The removals, permits and peak downtime of one cluster, computed by replaying watch events.

    "Down" is measured against the initial size of each pool, so missing replicas count.
    """

    def __init__(self, initial: Iterable[Object], events: Iterable[Event]) -> None:
        self.objects = {body["metadata"]["uid"]: body for body in initial}
        self.departures: list[Departure] = []
        self.grants: list[Grant] = []
        self.recovered_at: float | None = None
        self.sizes = Counter(map(pool_of, self.machines))
        self._admitted: dict[str, list[str | None]] = {}
        """For each MachineSet UID, the authorization (permit, override or None) of each scale-down whose Machine has
        not been removed yet.
        """
        self.most_down = self.down
        self.most_machines = self.sizes.copy()
        self.most_outstanding = len(self.outstanding)
        self.revision = 0
        """That of the latest event."""
        self._replay(events)

    def after(self, events: Iterable[Event]) -> Verdict:
        """Return the verdict after further events, none of which may be older than `revision`."""
        later = deepcopy(self, {id(body): body for body in self.objects.values()})  # the bodies never change
        later._replay(events)
        return later

    @property
    def machines(self) -> list[Object]:
        return [body for body in self.objects.values() if body["kind"] == "Machine"]

    @property
    def status(self) -> Object:
        """The status of the RolloutPermit."""
        return next((body.get("status", {}) for body in self.objects.values() if body["kind"] == "RolloutPermit"), {})

    @property
    def replacements(self) -> Object:
        """The records of unfinished machine replacements in the RolloutPermit's status, by name."""
        return self.status.get("replacements", {})

    @property
    def down(self) -> int:
        return (self.sizes - Counter(map(pool_of, filter(is_available, self.machines)))).total()

    @property
    def outstanding(self) -> list[Object]:
        """The permits that are neither revoked nor used, even if they have expired."""
        return [row for row in self.status.get("permits", []) if "revokedAt" not in row and self._is_unused(row)]

    @property
    def order(self) -> list[str]:
        """Pools in the order in which they lost available machines; a pool that was interrupted appears again."""
        return [pool for pool, _ in groupby(each.pool for each in self.departures if each.was_available)]

    def violations(self, *, order: Sequence[str] | None = None, down: int = 1, exempt: Sequence[str] = ()) -> list[str]:
        """Return one line per permit, budget or order violation.

        `exempt` names Machines whose removal needs no permit.
        """
        unpermitted = [each.machine for each in self.departures if not each.authority and each.machine not in exempt]
        found = [f"unpermitted: {machine}" for machine in unpermitted]
        if self.most_down > down:
            found.append(f"budget: {self.most_down} machines were down at once")
        if order is not None and self.order != list(order):
            found.append(f"order: {', '.join(self.order)}")
        return found

    def _is_unused(self, permit: Object) -> bool:
        if not (target := self.objects.get(permit["uid"])):
            return False
        if target["kind"] == "Machine":
            return not is_leaving(target)
        return permit["generation"] == target["metadata"]["generation"]

    def _replay(self, events: Iterable[Event]) -> None:
        for event in sorted(events, key=lambda event: event.revision):
            self._take(event)
            self.revision = event.revision

    def _take(self, event: Event) -> None:
        new, uid = event.body, event.body["metadata"]["uid"]
        old, outstanding = self.objects.pop(uid, None), []
        if not event.deleted:
            self.objects[uid] = new
        if new["kind"] == "RolloutPermit":
            outstanding = self.outstanding
            known = [_unrenewed(row) for row in (old or {}).get("status", {}).get("permits", [])]
            pools = [pool_of(self.objects[row["uid"]]) for row in outstanding if _unrenewed(row) not in known]
            records = tuple(self.replacements)
            self.grants += [Grant(pool, event.at, self.down, self.recovered_at, records) for pool in pools]
        elif old and new["kind"] == "MachineSet":
            self._scaled(old, new["spec"]["replicas"])
        elif old:
            self._machine_changed(old, event)
        self.most_machines |= Counter(map(pool_of, self.machines))
        self.most_down = max(self.most_down, self.down)
        self.most_outstanding = max(self.most_outstanding, len(outstanding))

    def _scaled(self, old: Object, replicas: int) -> None:
        admitted = self._admitted.setdefault(old["metadata"]["uid"], [])
        if replicas > old["spec"]["replicas"]:
            admitted.clear()
        admitted += [self._authority(old, replicas)] * (old["spec"]["replicas"] - replicas)

    def _machine_changed(self, old: Object, event: Event) -> None:
        if is_available(event.body) and not is_available(old):
            self.recovered_at = event.at
        in_place = is_updating(event.body) and not is_updating(old)
        if is_leaving(old) or not (event.deleted or is_leaving(event.body) or in_place):
            return
        scale_downs = self._admitted.get(owner(old).get("uid", ""))
        authority = scale_downs.pop(0) if scale_downs else self._authority(old)
        name = old["metadata"]["name"]
        self.departures.append(
            Departure(name, pool_of(old), event.at, is_available(old), authority, self.down, in_place)
        )

    def _authority(self, old: Object, replicas: int | None = None) -> str | None:
        metadata, overrides = old["metadata"], self.status.get("overrides", {})

        def covers(entry: Object) -> bool:
            fits = replicas is None or (
                entry.get("generation") == metadata["generation"] and replicas >= entry["floor"]
            )
            return fits and entry.get("uid", metadata["uid"]) == metadata["uid"] and "revokedAt" not in entry

        if any(map(covers, self.status.get("permits", []))):
            return "permit"
        single = overrides.get(f"{old['kind']}/{metadata['name']}")
        wide = {f"{owner(old).get('kind')}/{pool_of(old)}", f"Cluster/{old['spec']['clusterName']}"}
        return "override" if (single and covers(single)) or wide & overrides.keys() else None
