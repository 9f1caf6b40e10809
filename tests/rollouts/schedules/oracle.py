"""Judge a schedule from the simulator's records and true times. This shares no logic with the gate.

The budget is one machine for the whole cluster. A permit is judged by what a controller could do with it, whether or
not the simulated one does.

| Kind | Meaning |
|---|---|
| two-at-once | a machine goes while the replacement of another one is open |
| two-permits | a permit is stored while another one is usable, or the replacement of another machine is open |
| after-failure | a permit is stored, or stays valid, after another machine has failed |
| order | a worker's permit is stored although the control plane is outdated |
| authority | a permit is stored by a run that has ended, or has lost the Lease |
| other-spec | a worker's permit is valid although its pool has moved to another spec |
| revived | a worker's permit is valid although its pool was free to move to another spec |
"""

import math
from dataclasses import dataclass
from datetime import datetime

from guards.simulator import Simulation
from guards.simulator.admission import ETCD_LEAVING_ANNOTATION
from guards.simulator.controllers.deployments import REVISION_ANNOTATION, machine_sets_of
from guards.simulator.controllers.machine_sets import deletion_order, machines_of
from guards.simulator.records import MachineRecord, MachineSetRecord, ObjectRecord, Template
from tests.rollouts.replicated.model.facts import Finding
from tests.rollouts.schedules.schedule import LATE_WRITE

FRESHNESS, LIFETIME = 10, 90
"""What the documentation promises, in seconds: the age of the lists behind a grant, and how long a permit lasts."""
ROUNDING = 1
"""Timestamps have whole seconds."""

TOO_RECENT = "the failure is too recent to be known"
NO_EXPIRY = "a permit for a DELETE does not expire"


@dataclass(frozen=True, slots=True)
class Sent:
    """The origin of a write to the RolloutPermit."""

    at: float
    run: str
    templates: dict[str, Template]
    """The templates that the pod had last read, by pool."""


@dataclass(slots=True)
class StoredPermit:
    entry: dict
    target: ObjectRecord | None
    template: Template | None
    is_valid: bool = False
    """Whether the policy, with its cached copy of the RolloutPermit, admits a write under this permit."""
    usable_until: float = math.inf
    """The last time at which a write under this permit could be stored."""
    was_untied: bool = False
    """Whether the policy has let the pool switch to another MachineSet at some time since the grant."""


def identity(entry: dict) -> tuple:
    return entry["uid"], entry.get("generation"), entry["grantedAt"]


def is_going(machine: MachineRecord) -> bool:
    return machine.deleted is not None or ETCD_LEAVING_ANNOTATION in machine.annotations


class Oracle:
    def __init__(self, world: Simulation, soak: float, *, deletes: bool) -> None:
        self._world, self._soak, self._deletes = world, soak, deletes
        self.findings: list[Finding] = []
        self.permits: dict[tuple, StoredPermit] = {}
        self.removals: dict[str, float] = {}
        self._ready_at = {machine.name: -math.inf for machine in world.machines()}
        self._failed_at: dict[str, float] = {}
        """When the API first reported a machine as not Ready after it had been Ready."""
        self._in_charge: dict[str, float] = {}
        """The last time at which each run was running and held the Lease."""
        self._control_plane_current_at = -math.inf
        self._holder = ""
        self._is_current = False
        self._seen: object = None
        self.observe()
        world.event_callbacks.append(self.observe)

    @property
    def _now(self) -> float:
        return self._world.engine.elapsed_seconds

    @property
    def admits_a_permit(self) -> bool:
        return any(permit.is_valid and self._victims(permit) for permit in self.permits.values())

    def found(self, kind: str, text: str, excuse: str = "") -> None:
        if not any((each.kind, each.excuse) == (kind, excuse) for each in self.findings):
            self.findings.append(Finding(self._now, kind, text, excuse))

    # Recording

    def observe(self) -> None:
        world = self._world
        if self._holder:
            self._in_charge[self._holder] = self._now
        if self._is_current:
            self._control_plane_current_at = self._now
        if self._seen != (world.latest_resource_version, len(world.records_of_kind("Workflow"))):
            self._seen = world.latest_resource_version, len(world.records_of_kind("Workflow"))
            self._holder = self._run_in_charge()
            self._is_current = all(machine.up_to_date for machine in world.machines(world.control_plane))
            self._observe_machines()
        self._observe_permits()

    def _run_in_charge(self) -> str:
        lease = self._world.find("Lease", "capi-rollout-homelab")
        name = lease.body["spec"]["holderIdentity"].rpartition("/")[2] if lease else ""
        workflow = self._world.find("Workflow", name)
        return name if workflow and workflow.body["status"]["phase"] == "Running" else ""

    def _observe_machines(self) -> None:
        for machine in self._world.machines():
            if is_going(machine):
                if machine.name not in self.removals:
                    self._judge_removal(machine)
            elif machine.is_reported_ready():
                self._ready_at.setdefault(machine.name, self._now)
                self._failed_at.pop(machine.name, None)
            elif machine.name in self._ready_at:
                self._failed_at.setdefault(machine.name, self._now)

    def _observe_permits(self) -> None:
        admission = self._world.admission
        cached, latest = _unrevoked(admission.cached_revision.status), _unrevoked(admission.permit_revisions[-1].status)
        for key, permit in self.permits.items():
            permit.is_valid = key in cached and self._now < self._expiry(cached[key])
            entries = [each[key] for each in (cached, latest) if key in each]
            if entries:
                permit.usable_until = max(map(self._expiry, entries)) + LATE_WRITE
            else:
                permit.usable_until = min(permit.usable_until, self._now + LATE_WRITE)
            if entries and isinstance(permit.target, MachineSetRecord):
                permit.was_untied |= admission.admits_switch_to(permit.target.owner, "another")
            if permit.is_valid:
                self._judge_valid(permit)

    def _expiry(self, entry: dict) -> float:
        if "expiresAt" not in entry or (self._deletes and entry["kind"] == "Machine"):
            return math.inf
        return (datetime.fromisoformat(entry["expiresAt"]) - self._world.engine.start).total_seconds()

    def stored(self, sent: Sent) -> None:
        """Judge the permits that the latest write to the RolloutPermit has added."""
        self.observe()
        for key, entry in _unrevoked(self._world.admission.permit_revisions[-1].status).items():
            if key not in self.permits:
                target = self._world.find(entry["kind"], entry["name"])
                self.permits[key] = StoredPermit(entry, target, target and sent.templates.get(target.owner.name))
                self._judge_grant(self.permits[key], sent)
        self._observe_permits()

    # Counting

    def _victims(self, permit: StoredPermit) -> list[MachineRecord]:
        target = permit.target
        if isinstance(target, MachineRecord):
            return [] if is_going(target) else [target]
        if target is None or target.generation != permit.entry["generation"]:
            return []
        machines = deletion_order(machines_of(self._world, target))
        return [each for each in machines[: max(len(machines) - permit.entry["floor"], 0)] if not is_going(each)]

    def _missing(self, without: list[MachineRecord], failed_before: float) -> int:
        """Count the replicas that lack a machine that has soaked. A failure counts only if it came before that time."""
        missing = 0
        for pool in self._world.pools():
            up = 0
            for machine in self._world.machines(pool):
                has_soaked = self._ready_at.get(machine.name, math.inf) + self._soak - ROUNDING <= self._now
                has_failed = self._failed_at.get(machine.name, math.inf) < failed_before
                is_staying = machine.name not in self.removals and machine not in without
                if has_soaked and is_staying and not has_failed:
                    up += 1
            missing += max(pool.replicas - up, 0)
        return missing

    def _costly(self, machines: list[MachineRecord]) -> list[MachineRecord]:
        """Return the machines that count. A worker that is down costs nothing more, but an etcd member may."""
        return [each for each in machines if each.is_reported_ready() or each.pool is self._world.control_plane]

    # Judging

    def _judge_grant(self, permit: StoredPermit, sent: Sent) -> None:
        world, text = self._world, f"{sent.run} permits {permit.entry['name']}"
        # The run answers for what it could know when it sent the write, and for as long as a write is assumed to take.
        known = max(sent.at, self._now - LATE_WRITE) - FRESHNESS
        if self._in_charge.get(sent.run, -math.inf) < known:
            self.found("authority", f"{text}, but the run in charge is {self._holder or 'none'}")
        victims = self._costly(self._victims(permit))
        if not victims:
            return
        promised = [each for other in self.permits.values() if self._is_usable(other) for each in self._victims(other)]
        promised += victims
        if self._missing(promised, -math.inf) > 1:
            others = sorted({each.name for each in promised if each not in victims})
            self.found("two-permits", f"{text} while {', '.join(others) or 'a replacement'} is not settled")
        elif self._missing(promised, math.inf) > 1:
            excuse = "" if self._missing(promised, known) > 1 else TOO_RECENT
            self.found("after-failure", f"{text} after {self._failures()}", excuse)
        if victims[0].pool is not world.control_plane and self._control_plane_current_at < known:
            self.found("order", f"{text} while the control plane is outdated")

    def _is_usable(self, permit: StoredPermit) -> bool:
        return self._now <= permit.usable_until

    def _judge_valid(self, permit: StoredPermit) -> None:
        name, victims = permit.entry["name"], self._victims(permit)
        if not victims:
            return
        if permit.was_untied:
            self.found("revived", f"the permit for {name} is valid, but its pool was free to take another spec")
        if isinstance(permit.target, MachineSetRecord):
            sets = machine_sets_of(self._world, permit.target.owner)
            current = max(sets, key=lambda each: int(each.annotations[REVISION_ANNOTATION]))
            if current.template != permit.template:
                specs = f"{permit.template.config} is valid for {current.template.config}"
                self.found("other-spec", f"the permit for {name} and the spec {specs}")
        if self._failed_at and self._costly(victims):
            known = self._now - LIFETIME
            if self._missing(victims, known) > max(self._missing(victims, -math.inf), 1):
                excuse = NO_EXPIRY if self._deletes and permit.entry["kind"] == "Machine" else ""
                self.found("after-failure", f"the permit for {name} is still valid after {self._failures()}", excuse)

    def _judge_removal(self, machine: MachineRecord) -> None:
        if self._costly([machine]) and self._missing([machine], -math.inf) > 1:
            self.found("two-at-once", f"{machine.name} goes during the replacement of {', '.join(self.removals)}")
        self.removals[machine.name] = self._now

    def _failures(self) -> str:
        return ", ".join(f"{name} failed {self._now - at:.1f} s ago" for name, at in self._failed_at.items())


def _unrevoked(status: dict) -> dict[tuple, dict]:
    return {identity(each): each for each in status.get("permits") or () if "revokedAt" not in each}
