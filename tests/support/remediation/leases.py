"""Helpers that create a Lease before a step starts."""

from collections.abc import Mapping
from typing import Any

from guards.core.lease_state import LeaseState
from guards.kube.access import LEASE
from guards.kube.lease.annotations import encode_lease_state
from guards.simulator.simulation import RUN_NAMESPACE, Simulation
from tests.support.remediation.bench import LEASE_NAME

OTHER = f"{RUN_NAMESPACE}/other/uid-2"


def put_lease(world: Simulation, kept: Mapping[str, str] | LeaseState, holder: str = "") -> None:
    """Create a Lease with these annotations or this LeaseState, released unless `holder` is given."""
    rows = (
        {key: value for key, value in encode_lease_state(kept).items() if value}
        if isinstance(kept, LeaseState)
        else kept
    )
    spec = {
        "holderIdentity": holder, "leaseDurationSeconds": 60, "leaseTransitions": 0,
        "acquireTime": "2026-01-05T00:00:00.000000Z", "renewTime": "2026-01-05T00:00:00.000000Z",
    }  # fmt: skip
    metadata = {"name": LEASE_NAME, "namespace": "default", "annotations": dict(rows)}
    world.create(
        LEASE,
        "default",
        {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec},
    )


def put_bare_lease(world: Simulation, spec: dict[str, Any] | None) -> None:
    """Create a minimal Lease as a user would commit it to Git, without a spec if `spec` is None."""
    bare = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": LEASE_NAME}}
    world.create(LEASE, "default", bare if spec is None else {**bare, "spec": spec})


def held_by_another(world: Simulation, **kept: str) -> None:
    """Create a Lease that another running Workflow holds."""
    world.put_workflow("other", "uid-2")
    put_lease(world, kept, OTHER)


def stored(world: Simulation) -> dict[str, Any]:
    """Return the Lease's annotations."""
    return dict(world.get(LEASE, "default", LEASE_NAME)["metadata"].get("annotations", {}))
