"""The admission policy of enforce mode, evaluated against the API server's cached copy of the RolloutPermit."""

from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass
from datetime import datetime

from guards.kube.errors import Invalid
from guards.kube.ports import Object
from guards.shared.strict import HeldPools
from guards.simulator.records import MachineRecord, Pool, Record, SetRecord

ETCD_LEAVING = "controlplane.cluster.x-k8s.io/etcd-leaving"
ETCD_HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/tcp-cleanup"
KUBEADM_HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/kcp-cleanup"
DESIRED_REPLICAS = "machinedeployment.clusters.x-k8s.io/desired-replicas"


@dataclass(frozen=True, slots=True)
class Revision:
    """One version of the RolloutPermit in the simulated API server's history.

    `status` is None if the object was deleted.
    """

    seconds: float
    version: int
    status: Object | None


class Admission:
    """The simulated admission policy that gates one Cluster's machine removals, and its binding.

    Without a binding, every write is admitted. tests/support/admission/table.py keeps it in step with the real policy.
    """

    def __init__(self, seconds: Callable[[], float], wall: Callable[[], datetime]) -> None:
        self._seconds, self._wall = seconds, wall
        self.has_clock = True
        """False for the policy of an earlier release, which ignores every expiry."""
        self.bound = False
        self.gates_delete = False
        """Whether the simulated policy also gates Machine deletion, as it does for community Talos and kubeadm."""
        self.hook = ETCD_HOOK
        """The pre-terminate hook of the provider whose DELETE is gated."""
        self.exempt: set[str] = set()
        """The names of the pools that the simulated admission policy does not gate."""
        self.held = HeldPools()
        """The pools whose scale-down needs a permit too. See `strict.enable`."""
        self.lag = 0.0
        """Seconds until admission sees a write to the RolloutPermit."""
        self.frozen: Revision | None = None
        """The RolloutPermit version at which the simulated API server's cache is frozen, or None if the cache updates
        normally.

        To freeze the cache at its current version, set `frozen = cached`.
        """
        self.revisions: list[Revision] = []
        """Every write to the RolloutPermit, oldest first."""
        self.deliver: Callable[[Record], bool] = lambda record: True
        """Called when a write that needs a permit is admitted. It may delay the write, and returns if it is stored."""

    def store(self, version: int, status: Object | None) -> None:
        """Record a write to the RolloutPermit."""
        self.revisions.append(Revision(self._seconds(), version, deepcopy(status)))

    @property
    def cached(self) -> Revision:
        """Return the API server's cached copy of the RolloutPermit, which may lag behind the latest write."""
        arrived = (r for r in reversed(self.revisions) if r.seconds + self.lag <= self._seconds())
        return self.frozen or next(arrived, Revision(0, 0, None))

    def admits_leaving(self, machine: MachineRecord, *, delete: bool = False) -> bool:
        """Return whether the admission policy lets the provider take this control-plane Machine out of service.

        The provider does that by setting the Machine's etcd-leaving or update-in-progress annotation.
        """
        updating = machine.conditions.get("Updating")

        def is_unspent(entry: Object) -> bool:
            given = entry.get("grantedAt") or entry.get("at")
            return not (given and updating and updating.since >= datetime.fromisoformat(given))

        return self._decides(machine.deleted is not None or self._admits(machine, is_unspent, delete=delete))

    def admits_delete(self, machine: MachineRecord) -> bool:
        """Return whether the admission policy lets the control-plane provider delete this Machine."""
        if not self.gates_delete:
            return True
        is_free = self.hook not in machine.annotations or _is_remediated(machine)
        return self._decides(is_free or self.admits_leaving(machine, delete=True))

    def admits_replicas(self, machine_set: SetRecord, replicas: int, ready: int = 0) -> bool:
        """Return whether the controller may scale the MachineSet to `replicas`.

        `ready` is its number of Ready machines.
        """
        pool, existing = machine_set.deployment, machine_set.status.get("replicas")
        unfilled = isinstance(existing, int) and replicas >= existing
        scales_down = pool.name in self.held and replicas < machine_set.replicas and not unfilled
        removes = scales_down or replicas < min(machine_set.replicas, pool.replicas)

        def covers(entry: Object) -> bool:
            unchanged = entry.get("generation") == machine_set.generation and entry.get("ready", ready) == ready
            return unchanged and replicas >= entry["floor"]

        return self._decides(not removes or machine_set.deleted is not None or self._admits(machine_set, covers))

    def admits_current(self, pool: Pool, machine_set: str) -> bool:
        """Return whether the admission policy lets the MachineDeployment controller switch to this MachineSet, either
        by creating it or by giving it the highest revision.
        """
        status = self.cached.status or {}
        current = status.get("currentSets", {}).get(pool.name, machine_set)
        return self._decides(current == machine_set or self._is_open(pool) or self._is_untied(status))

    def _decides(self, is_valid: bool) -> bool:
        """Return whether a write that the policy matches is admitted.

        Without the RolloutPermit none is, not even in an exempt pool: the binding denies before the policy is asked.
        """
        return not self.bound or (self.cached.status is not None and is_valid)

    def _is_untied(self, status: Object) -> bool:
        permits = (each for each in _unrevoked(status) if each["kind"] == "MachineSet")
        return all(map(self._has_passed, (status.get("currentSetsExpireAt"), *(p.get("expiresAt") for p in permits))))

    def _has_passed(self, expiry: str | None) -> bool:
        return self.has_clock and expiry is not None and self._wall() >= datetime.fromisoformat(expiry)

    def _overrides(self, *, delete: bool) -> Object:
        """Return the overrides in effect. A DELETE has no clock, so one with an expiry does not admit it."""
        return {
            target: entry
            for target, entry in ((self.cached.status or {}).get("overrides") or {}).items()
            if not (self._has_passed(entry.get("expiresAt")) or (delete and self.has_clock and "expiresAt" in entry))
        }

    def _admits(self, record: Record, covers: Callable[[Object], bool], *, delete: bool = False) -> bool:
        entries = [
            p for p in _unrevoked(self.cached.status or {}) if delete or not self._has_passed(p.get("expiresAt"))
        ]
        if (own := self._overrides(delete=delete).get(f"{record.kind}/{record.name}")) is not None:
            entries.append({"uid": record.uid} | own)
        permitted = any(entry["uid"] == record.uid and covers(entry) for entry in entries)
        return self.deliver(record) if permitted else self._is_open(record.owner, delete=delete)

    def _is_open(self, owner: Record | None, *, delete: bool = False) -> bool:
        overrides = self._overrides(delete=delete)
        while owner is not None:
            if f"{owner.kind}/{owner.name}" in overrides or (isinstance(owner, Pool) and owner.name in self.exempt):
                return True
            owner = owner.owner
        return False

    def check_status(self, status: Object, old: Object) -> None:
        """Raise Invalid if the policy rejects this write to the RolloutPermit's status."""
        if not self.bound:
            return
        denied = "ValidatingAdmissionPolicy denied request:"
        if self.cached.status is None:
            raise Invalid(f"{denied} no params found for policy binding with `Deny` parameterNotFoundAction")
        if "probe" in status:
            deletes = " It gates the DELETE of the control-plane provider." if self.gates_delete else ""
            live = f"capi-rollout gate is live at resourceVersion {self.cached.version}."
            timed = self.has_clock and "currentSetsExpireAt" in status
            clock = f" Its clock reads {self._wall():%Y-%m-%dT%H:%M:%SZ}." if timed else ""
            raise Invalid(f"{denied} {live} It ties each permit to a spec.{clock}{deletes}")
        expiries = {(p["uid"], p.get("grantedAt")): p.get("expiresAt") for p in old.get("permits") or []}
        for permit in _unrevoked(status):
            before = expiries.get((permit["uid"], permit.get("grantedAt")))
            if self._has_passed(before) and permit.get("expiresAt") != before:
                raise Invalid(f"{denied} an expired permit cannot be renewed")


def _is_remediated(machine: MachineRecord) -> bool:
    """Return whether a MachineHealthCheck has handed the Machine to its owner."""
    found = map(machine.conditions.get, ("HealthCheckSucceeded", "OwnerRemediated"))
    return all(each is not None and each.status == "False" for each in found)


def _unrevoked(status: Object) -> list[Object]:
    return [permit for permit in status.get("permits") or [] if "revokedAt" not in permit]
