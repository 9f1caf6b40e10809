"""Build one poll of a cluster in enforce mode from a short description.

`poll(w="old+broken old new")` has the workers w-1 to w-3 in these states. The pools are the control plane `cp` and the
MachineDeployments `w` and, if it is given, `x`. Each MachineDeployment has an old and a new MachineSet.
"""

from dataclasses import replace
from datetime import timedelta

from guards.core.gate.machines.roster import group_machines_by_pool
from guards.core.heartbeats import Heartbeats, LeaseRenewal, NodeLease
from guards.core.model import Machine, MachineSet, Pool, Snapshot
from guards.core.permits import MACHINE, MACHINE_SET, Gate, Override, Permit
from guards.core.poll import Poll
from guards.core.replacements import Cause, Replacement, ReplacementRecords
from guards.shared.values import Ready
from tests.support.core import builders
from tests.support.core.builders import CLUSTER, CP, LONG_AGO, NOON, WORKERS, after, make_run_state

OLD, NEW = "old old old", "new new new"
VERSION = "v1.35.1"
SOAK = '{"": {"soak": "10m"}}'
OBSERVED = {"cluster": {"remote_connection_since": LONG_AGO}}
"""A cluster whose Nodes Cluster API has seen all along, so that an `unbooted` worker is known to be empty."""


def _not_ready(seconds, **changes):
    since = after(-seconds)
    down = {
        "ready_status": Ready.FALSE,
        "ready_since": since,
        "node_ready_status": Ready.FALSE,
        "node_ready_since": since,
    }
    return down | {"has_failed_health_condition": True} | changes


STATES = {
    "new": {},
    "old": {"outdated_reasons": ("another template",)},
    "v1.34": {"version": "v1.34.0"},
    "v1.9": {"version": "v1.9.0"},
    "just-ready": {"ready_since": after(-2)},
    "rebooting": _not_ready(60),
    "broken": _not_ready(660),
    "off": _not_ready(
        660, ready_status=Ready.UNKNOWN, node_ready_status=Ready.UNKNOWN, has_failed_health_condition=False
    ),
    "degraded": _not_ready(60, node_ready_status=Ready.TRUE),
    "unmet": {"unmet_condition_messages": ("StorageSettled is False",)},
    "hostless": _not_ready(60, node_name="", has_host=False),
    "nodeless": _not_ready(660, node_name=""),
    "unbooted": _not_ready(660, was_never_available=True, was_node_never_ready=True, created_at=after(-700)),
    "unavailable": {"available_status": Ready.FALSE},
    "stale": {"ready_status": Ready.UNKNOWN, "is_status_stale": True},
    "deleting": {"deleting_since": after(-5)},
    "leaving": {"is_leaving_etcd": True},
    "updating": {"in_place_update_message": "in progress", "update_changed_at": after(-10)},
    "updated": {"update_changed_at": after(-10)},
    "marked": {"has_delete_annotation": True},
    "orphaned": {"pool": "", "orphan_reason": "has no owner", "machine_set_uid": ""},
}


def _machines(pool: str, description: str) -> list[Machine]:
    found = []
    for number, states in enumerate(description.split(), 1):
        facts = {"pool": pool, "version": VERSION, "node_ready_status": Ready.TRUE, "node_ready_since": LONG_AGO}
        if pool != "cp":
            facts["machine_set_uid"] = f"uid-{pool}-{'old' if 'old' in states else 'new'}"
        for state in states.split("+"):
            facts |= STATES[state]
        found.append(builders.machine(f"{pool}-{number}", **facts))
    return found


def machine_set(name: str, replicas: int, generation: int = 1, **changes) -> MachineSet:
    return MachineSet(name, f"uid-{name}", generation, replicas, **{"is_outdated": "old" in name} | changes)


def sets(old: int, new: int, generation: int = 1, **changes) -> dict:
    """Return pool fields that give the old and the new MachineSet of MachineDeployment `w` these replica counts."""
    return {"machine_sets": (machine_set("w-old", old, generation, **changes), machine_set("w-new", new))}


def _pool(name: str, machines: list[Machine], changes: dict) -> Pool:
    facts = {"name": name, "uid": f"uid-{name}", "version": VERSION}
    if name == "cp":
        return builders.pool(CP, **facts | {"etcd_healthy": True} | changes)
    owners = [m.machine_set_uid for m in machines if m.deleting_since is None]
    own = tuple(machine_set(each, owners.count(f"uid-{each}")) for each in (f"{name}-old", f"{name}-new"))
    return builders.pool(WORKERS, **facts | {"machine_sets": own, "template_fingerprint": "b"} | changes)


def make_poll(
    *, cp=NEW, w=NEW, x=None, cp_pool=(), w_pool=(), x_pool=(), permits=(), overrides=(), records=(), missing="",
    cluster=(), run_state=(), whole=True, **parameters,
) -> Poll:  # fmt: skip
    """Build a Poll from a short description of each pool's machines, such as `w="old+broken old new"`.

    The stored machine list matches the pools, so no replacement record is inferred. With `cp_pool=None`, the control
    plane is of an unsupported kind.
    """
    described = {"cp": (cp, cp_pool), "w": (w, w_pool)} | ({} if x is None else {"x": (x, x_pool)})
    machines = [machine for name, (states, _) in described.items() for machine in _machines(name, states)]
    pools = tuple(_pool(name, machines, dict(each)) for name, (_, each) in described.items() if each is not None)
    snapshot = Snapshot(NOON, replace(CLUSTER, **dict(cluster)), pools, tuple(machines), is_full_read=whole)
    remembered = make_run_state(
        **{"started_at": after(-3600), "downtimes": builders.watched(snapshot)} | dict(run_state)
    )
    poll = Poll(snapshot, remembered, builders.parameters(**{"enforce": True} | parameters))
    stored = ReplacementRecords(
        tuple(records), {group.pool_key: group.roster_entries for group in group_machines_by_pool(poll)}, CLUSTER.uid
    )
    return with_gate(poll, Gate(tuple(permits), tuple(overrides), not_found_message=missing, records=stored))


def with_gate(poll: Poll, gate: Gate | None) -> Poll:
    return replace(poll, snapshot=replace(poll.snapshot, gate=gate))


def with_snapshot(poll: Poll, **changes) -> Poll:
    return replace(poll, snapshot=replace(poll.snapshot, **changes))


def with_machine(poll: Poll, name: str, **changes) -> Poll:
    machines = (replace(each, **changes) if each.name == name else each for each in poll.snapshot.machines)
    return with_snapshot(poll, machines=tuple(machines))


def heartbeats(*nodes: str, **changes) -> Heartbeats:
    """Return a read of the Node Leases in which these Nodes have just renewed theirs."""
    beats = {node: LeaseRenewal(NodeLease(node, "now", timedelta(seconds=40)), NOON, witnessed=True) for node in nodes}
    return replace(Heartbeats(NOON, beats), **changes)


def pool_of(poll: Poll, name: str) -> Pool:
    return next(pool for pool in poll.snapshot.pools if pool.name == name)


def machine_of(poll: Poll, name: str) -> Machine:
    return next(machine for machine in poll.snapshot.machines if machine.name == name)


def permit(name: str, floor: int | None = None, *, revoked: float | None = None, **changes) -> Permit:
    """Return a permit for a Machine, or for a MachineSet if `floor` is given, revoked `revoked` seconds ago if set."""
    kind, generation = (MACHINE, None) if floor is None else (MACHINE_SET, 1)
    revoked_at = None if revoked is None else NOON - timedelta(seconds=revoked)
    return replace(Permit(kind, name, f"uid-{name}", generation, floor, after(-100), revoked_at), **changes)


def override(kind: str, name: str, **changes) -> Override:
    return Override(kind, name, "alice", "a reason", **changes)


def record(pool: str, successor: str = "", **changes) -> Replacement:
    """Return the replacement record of the already deleted machine `<pool>-0`."""
    name, then = f"{pool}-0", after(-1800)
    fields = {
        "removed_machine_name": name,
        "removal_started_at": then,
        "gone_at": then,
        "successor_name": successor,
        "successor_was_ready": True,
    }
    key = CP if pool == "cp" else f"workers/{pool}"
    return Replacement(name=name, pool_key=key, cause=Cause.PERMIT, opened_at=then, **fields | changes)


def cases(table: dict) -> dict:
    """Return the arguments of `pytest.mark.parametrize` for a table whose keys are the test IDs."""
    return {"argvalues": list(table.values()), "ids": list(table)}
