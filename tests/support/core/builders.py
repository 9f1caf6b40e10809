"""Builders of snapshots for the pure decision tests: a healthy 3 + 3 cluster and small variations of it."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any

from guards.core.checkpoint import values_of, with_values
from guards.core.model import ClusterFacts, Machine, Pool, Snapshot, Strategy
from guards.core.observations import Downtime
from guards.core.poll import Poll
from guards.core.run_state import RunState
from guards.parameters import Parameters, Scope
from guards.shared.values import Ready, Reference

CP, WORKERS = Scope.CONTROL_PLANE, Scope.WORKERS
NOON = datetime(2026, 1, 1, 12, 0, tzinfo=UTC)
LONG_AGO = NOON - timedelta(days=30)


def after(seconds: float) -> datetime:
    return NOON + timedelta(seconds=seconds)


def parameters(**changes: object) -> Parameters:
    """Return run parameters under which remediation may also delete, so that its rules face both actions."""
    return Parameters.model_validate({"clusterName": "homelab", "remediate": "reboot-delete", **changes})


def make_run_state(started_at: datetime, **values: Any) -> RunState:
    """Return a run state with these values, whichever of its records holds them."""
    return with_values(RunState(started_at), **values)


def value_of(run_state: RunState, name: str) -> Any:
    return values_of(run_state, [name])[name]


def with_state(poll: Poll, **values: Any) -> Poll:
    """Return the poll with these values of its run state changed."""
    return replace(poll, run_state=with_values(poll.run_state, **values))


def machine(name: str, **changes: object) -> Machine:
    """Return a healthy, up-to-date machine; a name starting with `cp-` makes it a control-plane machine."""
    return Machine(**(_healthy(name) | changes))  # type: ignore[arg-type]


@cache
def _healthy(name: str) -> dict[str, object]:
    scope = CP if name.startswith("cp-") else WORKERS
    return {
        "name": name,
        "uid": f"uid-{name}",
        "scope": scope,
        "pool": "homelab-cp" if scope is CP else "homelab-workers",
        "orphan_reason": "",
        "created_at": LONG_AGO,
        "deleting_since": None,
        "deletion_message": "",
        "ready_status": Ready.TRUE,
        "ready_reason": "Ready",
        "ready_since": LONG_AGO,
        "is_status_stale": False,
        "has_only_legacy_conditions": False,
        "is_connection_down": False,
        "available_status": Ready.TRUE,
        "node_name": f"node-{name}",
        "infrastructure_ready": True,
        "outdated_reasons": (),
        "in_place_update_message": "",
        "unmet_condition_messages": (),
        "paused": False,
        "resource_version": "1",
    }


def old(name: str, **changes: object) -> Machine:
    return machine(name, **{"outdated_reasons": ("version v1.35.0, wanted v1.35.1",), **changes})


def down(name: str, **changes: object) -> Machine:
    return machine(name, **{"ready_status": Ready.FALSE, "ready_reason": "NotReady", **changes})


def deleting(name: str, since: datetime = NOON, **changes: object) -> Machine:
    return old(
        name, **{"deleting_since": since, "ready_status": Ready.FALSE, "deletion_message": "DrainingNode", **changes}
    )


def starting(name: str, created: datetime = NOON, **changes: object) -> Machine:
    """Return a replacement machine that has no Node yet."""
    facts = {"created_at": created, "node_name": "", "infrastructure_ready": False, "ready_status": Ready.UNKNOWN}
    return machine(name, **{**facts, "ready_since": None, "ready_reason": "", **changes})


def stale(name: str, **changes: object) -> Machine:
    """Return a machine whose Ready condition is Unknown because Cluster API cannot reach its Node."""
    facts = {
        "ready_status": Ready.UNKNOWN,
        "ready_reason": "ConnectionDown",
        "is_status_stale": True,
        "is_connection_down": True,
    }
    return machine(name, **{**facts, **changes})


def pool(scope: Scope = CP, **changes: object) -> Pool:
    control_plane = scope is CP
    base = Pool(
        kind="TalosControlPlane" if control_plane else "MachineDeployment",
        name="homelab-cp" if control_plane else "homelab-workers",
        uid=f"uid-{scope}",
        scope=scope,
        generation=1,
        replicas=3,
        strategy=Strategy("RollingUpdate", 0, None if control_plane else 1),
        paused_object_names=(),
        deleting=False,
        unfinished_reasons=(),
        unknown_state_reasons=(),
        min_ready_duration=timedelta(0),
        has_readiness_requirements=False,
        backs_off=changes.get("provider") != "talos",
    )
    return replace(base, **changes)  # type: ignore[arg-type]


CLUSTER = ClusterFacts(
    name="homelab",
    namespace="default",
    uid="uid-homelab",
    paused=False,
    deleting=False,
    rollout_annotations={},
    control_plane_ref=Reference("controlplane.cluster.x-k8s.io", "TalosControlPlane", "homelab-cp"),
    control_plane_initialized=True,
    remote_connection_status=Ready.TRUE,
    remote_connection_message="",
)

HEALTHY_CP = (machine("cp-1"), machine("cp-2"), machine("cp-3"))
HEALTHY_WORKERS = (machine("w-1"), machine("w-2"), machine("w-3"))


def snapshot(
    *machines: Machine,
    at: datetime = NOON,
    pools: tuple[Pool, ...] | None = None,
    cluster: ClusterFacts = CLUSTER,
    notes: tuple[str, ...] = (),
) -> Snapshot:
    """Return a snapshot of these machines; a scope with none of them gets three healthy machines."""
    scopes = {one.scope for one in machines}
    rest = (*(HEALTHY_CP if CP not in scopes else ()), *(HEALTHY_WORKERS if WORKERS not in scopes else ()))
    pools = (pool(CP), pool(WORKERS)) if pools is None else pools
    return Snapshot(
        taken_at=at, cluster=cluster, pools=pools, machines=(*machines, *rest), notes=notes, is_full_read=True
    )


def watched(seen: Snapshot) -> dict[str, Downtime]:
    """Return the `downtimes` of a run that has seen each failure of this snapshot for an hour."""
    failed = (m for m in seen.machines if m.ready_status is not Ready.TRUE)
    return {m.uid: Downtime(m.node_ready_since or m.created_at, timedelta(hours=1)) for m in failed}
