"""The gate's admission policy, evaluated against the API server's cached copy of the RolloutPermit.

Before a simulated controller removes a machine, it calls one of the `admits_` methods, where a real one would send a
request. The write is admitted if its pool is exempt, or if one of the `Grants` covers it: a permit, which a run grants,
or an override, which an operator sets. Policy decisions pass through `_apply_binding`, because a missing binding or
RolloutPermit takes precedence over them.
"""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime

from guards.kube.errors import Invalid
from guards.kube.ports import Object
from guards.shared.admission import ScaleDownGatedPools
from guards.simulator.records import MachineRecord, MachineSetRecord, ObjectRecord, PoolRecord
from guards.simulator.wire.objects import copy_json

ETCD_LEAVING_ANNOTATION = "controlplane.cluster.x-k8s.io/etcd-leaving"
ETCD_HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/tcp-cleanup"
KUBEADM_HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/kcp-cleanup"
DESIRED_REPLICAS_ANNOTATION = "machinedeployment.clusters.x-k8s.io/desired-replicas"
_MOVED_ANNOTATION = "clusterctl.cluster.x-k8s.io/delete-for-move"


@dataclass(frozen=True, slots=True)
class PermitRevision:
    """One version of the RolloutPermit in the simulated API server's history."""

    written_at_second: float
    resource_version: int
    status: Object | None  # None if the object was deleted


@dataclass(frozen=True, slots=True)
class Grants:
    """The permits and overrides that are in effect for one request."""

    permits: list[Object]
    overrides: Object  # by KIND/NAME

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


class Admission:
    """The simulated admission policy that gates one Cluster's machine removals, and its binding.

    Without a binding, every write is admitted. tests/support/admission/table.py keeps it in step with the real policy.
    """

    def __init__(self, seconds: Callable[[], float], wall: Callable[[], datetime]) -> None:
        """Take two clocks: the elapsed simulated seconds, and the API server's wall-clock time."""
        self._seconds = seconds
        self._wall_clock = wall
        self.has_binding = False  # without one, the policy is not in effect
        self.gates_delete = True  # false for a policy of an earlier release, which may not match the provider
        self.exempt_pool_names: set[str] = set()
        self.held = ScaleDownGatedPools()  # the pools whose scale-down needs a permit too
        self.cache_lag_seconds = 0.0  # until admission sees a write to the RolloutPermit
        self.frozen_revision: PermitRevision | None = None
        """The revision at which the API server's cache is stuck, or None. Assign `cached_revision` to freeze it."""
        self.permit_revisions: list[PermitRevision] = []  # every write, oldest first
        self.should_store_write: Callable[[ObjectRecord], bool] = lambda record: True
        """Called when a write that needs a permit is admitted. Tests return False to delay the write."""

    def store(self, version: int, status: Object | None) -> None:
        """Record a write to the RolloutPermit."""
        self.permit_revisions.append(PermitRevision(self._seconds(), version, copy_json(status)))

    @property
    def cached_revision(self) -> PermitRevision:
        """Return the API server's cached copy of the RolloutPermit, which may lag behind the latest write."""
        if self.frozen_revision:
            return self.frozen_revision
        for revision in reversed(self.permit_revisions):
            if revision.written_at_second + self.cache_lag_seconds <= self._seconds():
                return revision
        return PermitRevision(written_at_second=0, resource_version=0, status=None)

    def admits_leaving(self, machine: MachineRecord) -> bool:
        """Return whether the admission policy lets the provider take this control-plane Machine out of service.

        The provider does that by setting the Machine's etcd-leaving or update-in-progress annotation.
        """
        return self._admits_removal(machine, self._unexpired_grants())

    def admits_delete(self, machine: MachineRecord) -> bool:
        """Return whether the admission policy lets the control-plane provider delete this Machine.

        A permit is needed only if the Machine has a provider's pre-terminate hook, and is neither remediated nor moved.
        """
        if not self.gates_delete:
            return True
        has_hook = ETCD_HOOK in machine.annotations or KUBEADM_HOOK in machine.annotations
        if has_hook and _MOVED_ANNOTATION not in machine.annotations and not _is_marked_for_remediation(machine):
            return self._admits_removal(machine, self._grants_for_delete())
        return self._apply_binding(is_valid=True)

    def admits_worker_delete(self, machine: MachineRecord) -> bool:
        """Return whether the admission policy lets a MachineSet delete its Machine.

        A worker that it has begun to remediate needs a permit, unless it has never had a Node.
        """
        if machine.deleted is not None or not is_remediation_due(machine) or not machine.has_node_ref:
            return self._apply_binding(is_valid=True)

        status = self.cached_revision.status or {}
        grants = self._grants_for_delete()
        is_released = machine.uid in status.get("released", [])
        is_permitted = grants.allow_removal(machine) or _is_permitted_worker(status, machine)
        return self._apply_binding(is_released or is_permitted or self._is_ungated(machine.pool, grants))

    def _admits_removal(self, machine: MachineRecord, grants: Grants) -> bool:
        if machine.deleted is not None:
            return self._apply_binding(is_valid=True)
        if grants.allow_removal(machine):
            return self._apply_binding(self.should_store_write(machine))
        return self._apply_binding(self._is_ungated(machine.owner, grants))

    def admits_replicas(self, machine_set: MachineSetRecord, replicas: int, ready: int = 0) -> bool:
        """Return whether the controller may scale the MachineSet, which has `ready` Ready machines, to `replicas`."""
        if not self._needs_permit_to_scale(machine_set, replicas):
            return self._apply_binding(is_valid=True)

        grants = self._unexpired_grants()
        if grants.allow_scale_down(machine_set, replicas, ready):
            return self._apply_binding(self.should_store_write(machine_set))
        return self._apply_binding(self._is_ungated(machine_set.owner, grants))

    def _needs_permit_to_scale(self, machine_set: MachineSetRecord, replicas: int) -> bool:
        """Return whether this is a step of a rollout, or a scale-down that removes machines of a pool in `held`."""
        if machine_set.deleted is not None or replicas >= machine_set.replicas:
            return False

        pool = machine_set.deployment
        is_rollout_step = replicas < pool.replicas
        if is_rollout_step:
            return True

        machine_count = machine_set.status.get("replicas")
        keeps_all_machines = isinstance(machine_count, int) and replicas >= machine_count
        return pool.name in self.held and not keeps_all_machines

    def admits_switch_to(self, pool: PoolRecord, machine_set: str) -> bool:
        """Return whether the controller may switch to this MachineSet, by creating it or by raising its revision."""
        status = self.cached_revision.status or {}
        # Without an entry, any set will do.
        recorded_set_name = status.get("currentSets", {}).get(pool.name, machine_set)
        if recorded_set_name == machine_set:
            return self._apply_binding(is_valid=True)
        may_switch = self._is_ungated(pool, self._unexpired_grants()) or self._current_sets_expired(status)
        return self._apply_binding(may_switch)

    def _apply_binding(self, is_valid: bool) -> bool:
        """Return whether a write is admitted, given whether it passes the policy's validation.

        Without a binding every write is admitted. If the RolloutPermit is missing, the binding denies every write
        before the policy is evaluated, even in an exempt pool.
        """
        if not self.has_binding:
            return True
        if self.cached_revision.status is None:
            return False
        return is_valid

    def _current_sets_expired(self, status: Object) -> bool:
        """Return whether `currentSets` and all worker permits have expired.

        Until then, a MachineDeployment may not switch to another MachineSet than the one in `currentSets`, so that a
        permit cannot be used for a newer spec.
        """
        expiries = [status.get("currentSetsExpireAt")]
        for permit in _unrevoked_permits(status):
            if permit["kind"] == "MachineSet":
                expiries.append(permit.get("expiresAt"))
        return all(self._has_expired(expiry) for expiry in expiries)

    def _has_expired(self, expiry: str | None) -> bool:
        if expiry is None:
            return False
        return self._wall_clock() >= datetime.fromisoformat(expiry)

    def _unexpired_grants(self) -> Grants:
        status = self.cached_revision.status or {}
        overrides = status.get("overrides") or {}
        return Grants(
            permits=[permit for permit in _unrevoked_permits(status) if not self._has_expired(permit.get("expiresAt"))],
            overrides={key: entry for key, entry in overrides.items() if not self._has_expired(entry.get("expiresAt"))},
        )

    def _grants_for_delete(self) -> Grants:
        """Return all permits, even expired ones, and the overrides that never expire or last until they are removed.

        The real policy reads the time from the written object. A DELETE writes none, so no expiry can be checked.
        """
        status = self.cached_revision.status or {}
        overrides = status.get("overrides") or {}
        overrides = {
            key: entry for key, entry in overrides.items() if "expiresAt" not in entry or entry.get("untilRemoved")
        }
        return Grants(_unrevoked_permits(status), overrides)

    def _is_ungated(self, owner: ObjectRecord | None, grants: Grants) -> bool:
        """Return whether this owner, or one above it, is exempt or has an override."""
        while owner is not None:
            is_exempt = isinstance(owner, PoolRecord) and owner.name in self.exempt_pool_names
            if is_exempt or f"{owner.kind}/{owner.name}" in grants.overrides:
                return True
            owner = owner.owner
        return False

    def validate_permit_status(self, status: Object, old: Object) -> None:
        """Raise Invalid if the policy rejects this write to the RolloutPermit's status."""
        if not self.has_binding:
            return

        prefix = "ValidatingAdmissionPolicy denied request:"
        if self.cached_revision.status is None:
            raise Invalid(f"{prefix} no params found for policy binding with `Deny` parameterNotFoundAction")
        if "probe" in status:  # a run tests the gate with this write, which is always denied
            raise Invalid(f"{prefix} {self._answer_to_probe(status)}")
        if self._renews_expired_permit(status, old):
            raise Invalid(f"{prefix} an expired permit cannot be renewed")

    def _renews_expired_permit(self, status: Object, old: Object) -> bool:
        """Return whether the write changes an expiry that has passed. A permit with a new `grantedAt` is a new one."""
        old_expiries = {}
        for permit in old.get("permits") or []:
            old_expiries[permit["uid"], permit.get("grantedAt")] = permit.get("expiresAt")
        for permit in _unrevoked_permits(status):
            old_expiry = old_expiries.get((permit["uid"], permit.get("grantedAt")))
            if self._has_expired(old_expiry) and permit.get("expiresAt") != old_expiry:
                return True
        return False

    def _answer_to_probe(self, status: Object) -> str:
        """Return the denial from which a run learns that the gate is live, and what it can do."""
        version = self.cached_revision.resource_version
        answer = f"capi-rollout gate is live at resourceVersion {version}. It ties each permit to a spec."
        if "currentSetsExpireAt" in status:
            answer += f" Its clock reads {self._wall_clock():%Y-%m-%dT%H:%M:%SZ}."
        if self.gates_delete:
            answer += " It gates the DELETE of every control-plane provider."
        return answer


def _is_marked_for_remediation(machine: MachineRecord) -> bool:
    """Return whether a MachineHealthCheck has handed the Machine to its owner."""
    return machine.has_condition("HealthCheckSucceeded", "False") and machine.has_condition("OwnerRemediated", "False")


def is_remediation_due(machine: MachineRecord) -> bool:
    """Return whether the Machine's MachineSet has begun to delete it for a MachineHealthCheck."""
    is_marked = machine.has_condition("OwnerRemediated", "False")
    return is_marked and machine.conditions["OwnerRemediated"].reason == "MachineDeleting"


def _is_permitted_worker(status: Object, machine: MachineRecord) -> bool:
    """Return whether a run has permitted a scale-down of the worker's MachineSet, and expects it to take this one."""
    record = status.get("replacements", {}).get(machine.name)
    if record is None or "departedAt" in record or machine.owner is None:
        return False
    owner = machine.owner.kind, machine.owner.name
    return any((permit["kind"], permit["name"]) == owner for permit in _unrevoked_permits(status))


def _unrevoked_permits(status: Object) -> list[Object]:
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
