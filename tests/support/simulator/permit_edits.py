"""Read and edit the simulated RolloutPermit, as an operator would."""

from copy import deepcopy
from datetime import UTC, datetime

from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.ports import Object
from guards.shared.naming import permit_name
from guards.simulator import Simulation
from guards.simulator.permits import write_status
from guards.simulator.state import ClusterState
from guards.simulator.stored import StoredObject


def delete(world: ClusterState) -> None:
    """Delete the simulated RolloutPermit, leaving the admission policy's binding in place."""
    world.remove(_record(world))
    world.admission.store(world.latest_resource_version, None)


def status(world: ClusterState) -> Object:
    """Return a copy of the simulated RolloutPermit's current status."""
    return deepcopy(world.admission.permit_revisions[-1].status or {})


def patch(world: ClusterState, **fields: object) -> None:
    """Replace top-level status fields, as a person with kubectl does."""
    write_status(world, _record(world), status(world) | fields)


def override(world: ClusterState, target: str, **fields: object) -> None:
    """Add an operator's override to the simulated RolloutPermit, so that `target` (`Kind/name`) needs no permit."""
    entry = {"by": "alice", "reason": "repair"} | fields
    patch(world, overrides=status(world).get("overrides", {}) | {target: entry})


def _record(world: ClusterState) -> StoredObject:
    record = world.find(ROLLOUT_PERMIT.name, permit_name(world.cluster.name))
    assert isinstance(record, StoredObject), "there is no RolloutPermit"
    return record


def stop_policy_clock(cluster: Simulation) -> None:
    """Make the admission policy read a time long ago, so that nothing expires."""
    cluster.admission._wall_clock = lambda: datetime(2001, 1, 1, tzinfo=UTC)
