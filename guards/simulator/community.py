"""A simulation of the sidero-community control-plane provider (v0.9).

Each reconcile first handles the pre-terminate hook: it removes a deleting Machine's etcd member and releases the hook.
It then creates or deletes at most one Machine, once its preflight checks pass. Like the siderolabs provider, it never
waits for a Machine to be Ready.

Source: sidero-community/cluster-api-control-plane-provider-talos, controllers/{scale,preterminate,inplace}.go.
"""

from datetime import datetime, timedelta

from guards.shared.naming import UPDATE_IN_PROGRESS
from guards.simulator import stored
from guards.simulator.admission import ETCD_HOOK, ETCD_LEAVING
from guards.simulator.control_plane import (
    RETRY,
    add_hooks,
    etcd_healthy,
    next_to_go,
    outdated_in,
    surge_of,
    waiting_for_hook,
    write_status,
)
from guards.simulator.deletion import delete
from guards.simulator.etcd import quorum
from guards.simulator.lifecycle import provision, stamp
from guards.simulator.records import MachineRecord, Pool
from guards.simulator.state import State
from guards.simulator.updates import start_update
from guards.simulator.wire import instant

OBSERVED_AT = "controlplane.cluster.x-k8s.io/etcd-cleanup-observed-at"
FAIL_OPEN = timedelta(minutes=2)
"""The time after which the provider gives up removing an etcd member: the default of --etcd-cleanup-timeout."""
HOOK_RETRY = 15.0
EVENT_REFRESH = timedelta(minutes=30)
"""The interval at which client-go rewrites a recurring Kubernetes event. It writes the first repetition at once."""


def reconcile_community(world: State, pool: Pool) -> None:
    """Simulate one reconcile of the community Talos control-plane provider.

    Do nothing, not even process the etcd pre-terminate hook, if the control plane is paused or the provider is down.
    """
    if world.is_paused(pool) or world.provider_down:
        return
    machines = world.machines(pool)
    add_hooks(world, machines, ETCD_HOOK)
    _serve_hook(world, machines)
    if all(m.node_seen for m in machines):
        world.etcd.audit({m.hostname for m in machines})
    write_status(world, pool, machines, resized=_scale(world, pool, machines))


def _scale(world: State, pool: Pool, machines: list[MachineRecord]) -> str:
    """Create or delete at most one control-plane Machine.

    Return the message of the Resized=False condition, or "" if no scaling is needed.
    """
    outdated = outdated_in(pool, machines)
    if pool.in_place and _updates_in_place(world, machines, outdated):
        outdated = []
    counts = f"control plane to {pool.replicas} replicas (actual {len(machines)})"
    if len(machines) < pool.replicas + (surge_of(pool) if outdated else 0):
        if not (failure := _preflight(world, machines)):
            created = stamp(world, pool, pool.template, pool)
            add_hooks(world, [created], ETCD_HOOK)
            provision(world, created)
        return f"Scaling up {counts}: {failure}".removesuffix(": ")
    if not outdated and len(machines) <= pool.replicas:
        return ""
    if len(machines) == 1:
        return "Cannot scale down control plane nodes to 0"
    victim = next_to_go(machines, outdated)
    failure = _preflight(world, machines, victim)
    if not failure and all(m.booted for m in machines):
        if world.admission.admits_delete(victim):
            delete(world, victim)
        else:
            world.requeue(pool, RETRY)
    return f"Scaling down {counts}: {failure}".removesuffix(": ")


def _updates_in_place(world: State, machines: list[MachineRecord], outdated: list[MachineRecord]) -> bool:
    """Start an in-place update of the oldest eligible machine. Return False if the outdated machines must be replaced
    instead.

    A Machine counts as up to date as soon as its update has begun. The provider therefore starts the next update
    without waiting, as long as etcd is healthy.
    """
    if any(UPDATE_IN_PROGRESS in m.annotations for m in outdated):
        return True
    able = (m for m in outdated if m.node_seen and m.template.infrastructure == m.pool.template.infrastructure)
    oldest = min(able, key=lambda m: m.created, default=None)
    if oldest is not None and etcd_healthy(world, machines):
        if world.admission.admits_leaving(oldest):
            start_update(world, oldest, oldest.pool.template)
        else:
            world.requeue(oldest.pool, RETRY)
    return oldest is not None


def _preflight(world: State, machines: list[MachineRecord], victim: MachineRecord | None = None) -> str:
    if deleting := sorted(m.name for m in machines if m.deleted):
        return f"waiting for machines to be deleted: {', '.join(deleting)}"
    others = [m for m in machines if m is not victim]
    failures = [f'machine "{m.name}" does not have a corresponding Node yet' for m in others if not m.node_seen]
    if not etcd_healthy(world, machines):
        running = sum(member.up for member in world.etcd.voters)
        failures.append(f"etcd cluster is not healthy: expected to have {len(machines)} members, got {running}")
    return "; ".join(failures)


def _serve_hook(world: State, machines: list[MachineRecord]) -> None:
    """Remove the etcd member of the oldest deleting Machine, then release its pre-terminate hook."""
    victim = waiting_for_hook(machines, ETCD_HOOK)
    if victim is None:
        return
    if OBSERVED_AT not in victim.annotations:
        victim.annotations[OBSERVED_AT] = instant(world.wall())
        world.touch(victim)
    if _remove_member(world, victim, [m for m in machines if m is not victim]):
        del victim.annotations[ETCD_HOOK], victim.annotations[OBSERVED_AT]
        world.touch(victim)
    else:
        world.requeue(victim.pool, HOOK_RETRY)


def _remove_member(world: State, victim: MachineRecord, others: list[MachineRecord]) -> bool:
    """Try to remove the etcd member of `victim`, a deleting Machine.

    Return whether its pre-terminate hook can be released.
    """
    if not others:
        return True
    staying = [m for m in others if ETCD_LEAVING not in m.annotations]
    peer = next((m for m in sorted(staying, key=lambda m: m.name) if m.deleted is None), None)
    if peer is None or not _runs_etcd(world, peer):
        return _fails_open(world, victim)
    if world.etcd.member_of(victim) is None:
        return True
    healthy, left = sum(_runs_etcd(world, m) for m in staying), len(world.etcd.members) - 1
    if healthy < quorum(left):
        del victim.annotations[OBSERVED_AT]
        world.touch(victim)
        note = (
            f'removing etcd member "{victim.hostname}" would leave {healthy} healthy members of {left}, '
            f"below the quorum of {quorum(left)}; holding the deletion"
        )
        _warn(world, victim, "EtcdQuorumAtRisk", note)
        return False
    victim.annotations[ETCD_LEAVING] = "true"
    return world.etcd.remove(victim) or _fails_open(world, victim)


def _runs_etcd(world: State, machine: MachineRecord) -> bool:
    member = world.etcd.member_of(machine)
    return member is not None and member.up and machine.apid.silence is None


def _fails_open(world: State, victim: MachineRecord) -> bool:
    expired = world.wall() - datetime.fromisoformat(victim.annotations[OBSERVED_AT]) > FAIL_OPEN
    if expired:
        _warn(world, victim, "EtcdCleanupOrphaned", "gave up removing the etcd member after 2m0s")
    return expired


def _warn(world: State, machine: MachineRecord, reason: str, note: str) -> None:
    name, now = f"{machine.name}.{reason.lower()}", f"{world.wall():%Y-%m-%dT%H:%M:%S.%fZ}"
    event = world.find("Event", name)
    if not isinstance(event, stored.Stored):
        event = stored.Stored(
            kind="Event", name=name, uid=world.uid("Event", name), created=world.wall(), namespace=world.namespace,
            body={},
        )  # fmt: skip
        regarding = {"kind": "Machine", "namespace": world.namespace, "name": machine.name, "uid": machine.uid}
        body = {"type": "Warning", "reason": reason, "note": note, "eventTime": now, "regarding": regarding}
        stored.store(world, event, {"metadata": {}, **body})
        return
    series = event.body.get("series")
    if series is None or world.wall() - datetime.fromisoformat(series["lastObservedTime"]) >= EVENT_REFRESH:
        event.body["series"] = {"count": series["count"] + 1 if series else 2, "lastObservedTime": now}
        world.touch(event)
