"""Polls of a 3 + 3 cluster in enforce mode, with the records, checks and machine states that the gate decides on."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

from guards.core.gate.machines.removals import Loss, Removal
from guards.core.gate.machines.roster import group_machines_by_pool
from guards.core.model import Machine, Pool
from guards.core.permits import MACHINE, Gate, Permit
from guards.core.poll import Poll
from guards.core.readings import CheckReading
from guards.core.replacements import Cause, Replacement, ReplacementRecords
from guards.shared.check_specs import Check, PrometheusCheck, encode_checks
from guards.shared.values import Ready
from tests.support.core.builders import (
    CLUSTER,
    CP,
    NOON,
    WORKERS,
    after,
    machine,
    make_run_state,
    parameters,
    pool,
    snapshot,
    starting,
    watched,
)

CP_KEY, WORKERS_KEY = "control-plane", "workers/homelab-workers"
CP_POOL, WORKER_POOL = pool(CP), pool(WORKERS)
CP_2, CP_3, W_2, W_3 = map(machine, ("cp-2", "cp-3", "w-2", "w-3"))
AHEAD = timedelta(hours=5)
"""How far the API server's clock, which shows `NOON` at every poll, is ahead of the pod's.

The offset makes a test fail if the two clocks are mixed up.
"""


def ago(seconds: float) -> datetime:
    """Return an instant before the poll, by the API server's clock."""
    return after(-seconds)


def make_poll(
    *machines: Machine,
    pools: tuple[Pool, ...] = (CP_POOL, WORKER_POOL),
    records: Iterable[Replacement] = (),
    roster: Mapping[str, str | None] = {},
    stored_uid: str = CLUSTER.uid,
    permits: Iterable[Permit] = (),
    checks: Mapping[Check, CheckReading | None] = {},
    soak: Mapping[str, str] = {},
    cluster: Mapping[str, Any] = {},
    run_state: Mapping[str, Any] = {},
    **settings: object,
) -> Poll:
    """Return a Poll of the described cluster. A scope with no given machines is healthy.

    Each pool's stored machine list matches its current machines, unless `roster` gives other entries for the pool, or
    None for no stored list.
    """
    readings = {check: reading for check, reading in checks.items() if reading}
    seen = snapshot(*machines, at=NOON - AHEAD, pools=pools, cluster=replace(CLUSTER, **cluster))
    seen = replace(seen, server_clock_offset=AHEAD, check_readings=readings)
    canary = json.dumps({key: {"soak": time} for key, time in soak.items()}) if soak else ""
    asked = parameters(**{"enforce": True, "checks": encode_checks(checks), "canary": canary, **settings})
    poll = Poll(seen, make_run_state(**{"started_at": seen.taken_at, "downtimes": watched(seen), **run_state}), asked)
    entries = {group.pool_key: " ".join(group.roster_entries) for group in group_machines_by_pool(poll)} | dict(roster)
    rosters = {key: frozenset(text.split()) for key, text in entries.items() if text is not None}
    gate = Gate(permits=tuple(permits), records=ReplacementRecords(tuple(records), rosters, stored_uid))
    return replace(poll, snapshot=replace(seen, gate=gate))


def ready(name: str, seconds: float, **changes: object) -> Machine:
    """Return a machine that has been Ready for `seconds`."""
    return machine(name, **{"ready_since": ago(seconds), **_node(Ready.TRUE, seconds), **changes})


def failed(name: str, seconds: float, **changes: object) -> Machine:
    """Return a machine whose Node has not been Ready for `seconds`."""
    return ready(name, seconds, **{"ready_status": Ready.FALSE, **_node(Ready.FALSE, seconds), **changes})


def hostless(name: str, seconds: float = 100, **changes: object) -> Machine:
    """Return a machine of this age without a Node, providerID or address."""
    return starting(name, ago(seconds), has_host=False, **changes)


def _node(status: Ready, seconds: float) -> dict[str, object]:
    return {"node_ready_status": status, "node_ready_since": ago(seconds)}


def permit(name: str, granted: float = 60) -> Permit:
    return Permit(MACHINE, name, f"uid-{name}", granted_at=ago(granted))


def removal(*machines: Machine, loss: Loss = Loss.HEALTHY) -> Removal:
    return Removal(permit("any"), machines, loss)


def opened(name: str, **changes: Any) -> Replacement:
    """Return the replacement record of a machine that has a permit but has not been removed yet."""
    key = CP_KEY if name.startswith("cp-") else WORKERS_KEY
    return Replacement(**{"name": name, "pool_key": key, "cause": Cause.PERMIT, "opened_at": ago(9000), **changes})


def vacant(name: str = "w-0", **changes: Any) -> Replacement:
    """Return the replacement record of a machine that has been removed and has no replacement yet."""
    return opened(
        name, **{"removed_machine_name": name, "removal_started_at": ago(8000), "gone_at": ago(7000), **changes}
    )


def succeeded(name: str, successor: str, **changes: Any) -> Replacement:
    """Return the replacement record of a removed machine whose replacement has been Ready."""
    return vacant(name, **{"successor_name": successor, "successor_was_ready": True, **changes})


def check(name: str = "ceph", stable_for: int = 60, **changes: Any) -> Check:
    return Check(name, stable_for, PrometheusCheck("https://prometheus.example.org", "up"), **changes)


def passing(seconds: float, started: float = 0) -> CheckReading:
    """Return the reading of a check that has passed for `seconds`, last evaluated `started` seconds ago."""
    return CheckReading(ago(started) - AHEAD, "1", ago(seconds) - AHEAD, AHEAD)


CEPH, FAILING = check(), CheckReading(NOON - AHEAD, "0")
BEHIND = (machine("cp-1", version="v1.35.0"), CP_2, CP_3)
UPGRADING = (pool(CP, version="v1.35.1"), WORKER_POOL)
"""Pools that, with the `BEHIND` machines, make Cluster API create no worker until the control plane is upgraded."""


def soaking(seconds: float = 100, **facts: Any) -> Poll:
    """Return a Poll at which w-1, which replaced w-0, has been available for `seconds` of a 10-minute soak."""
    return make_poll(
        ready("w-1", seconds), W_2, W_3, **{"records": [succeeded("w-0", "w-1")], "soak": {"": "10m"}, **facts}
    )
