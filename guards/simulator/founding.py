"""Creation of the simulated cluster's initial state, in which every machine is already in service."""

from collections.abc import Mapping
from dataclasses import replace

from guards.simulator import lifecycle, machine_creation
from guards.simulator.deployments import create_machine_set
from guards.simulator.records import ClusterRecord, Condition, ObjectRecord, PoolRecord, Template
from guards.simulator.state import KUBEADM, ClusterState

INITIAL_TEMPLATE = Template(version="v1.35.0", config="1", infrastructure="metal-1")
CREATION_INTERVAL_SECONDS = 600
"""Seconds between the creation of two initial machines."""


def create_cluster(world: ClusterState, name: str, control_plane: str) -> ClusterRecord:
    """Add a Cluster whose workload API is reachable. `control_plane` is the name of its control plane."""
    kind = "KubeadmControlPlane" if world.provider == KUBEADM else "TalosControlPlane"
    cluster = ClusterRecord(
        kind="Cluster",
        name=name,
        uid=world.make_uid("Cluster", name),
        created_at=world.wall_clock(),
        control_plane=control_plane,
        control_plane_kind=kind,
        remote_connection_probe=Condition("True", "ProbeSucceeded", "", world.wall_clock()),
    )
    cluster.labels["cluster.x-k8s.io/cluster-name"] = name
    world.add(cluster)
    return cluster


def create_control_plane(world: ClusterState, replicas: int, version: str) -> PoolRecord:
    """Add the control plane that the Cluster references, with Ready machines."""
    template = replace(INITIAL_TEMPLATE, version=version)
    pool = _create_pool(
        world,
        kind=world.cluster.control_plane_kind,
        name=world.cluster.control_plane,
        replicas=replicas,
        template=template,
    )
    _create_machines(world, pool, owner=pool)
    return pool


def create_workers(world: ClusterState, workers: Mapping[str, int], version: str) -> None:
    """Create the initial MachineDeployments from a mapping of name to replicas."""
    for deployment, replicas in workers.items():
        template = replace(INITIAL_TEMPLATE, version=version, config=f"{deployment}-1")
        pool = _create_pool(world, kind="MachineDeployment", name=deployment, replicas=replicas, template=template)
        machine_set = create_machine_set(world, pool, replicas)
        _create_machines(world, pool, owner=machine_set)


def _create_pool(world: ClusterState, kind: str, name: str, replicas: int, template: Template) -> PoolRecord:
    """Add a pool and its templates, without any machines."""
    labels = {"cluster.x-k8s.io/cluster-name": world.cluster.name}
    pool = PoolRecord(
        kind=kind,
        name=name,
        uid=world.make_uid(kind, name),
        created_at=world.wall_clock(),
        labels=labels,
        owner=world.cluster,
        replicas=replicas,
        template=template,
        bootstrap_kind="KubeadmConfig" if world.provider == KUBEADM else "TalosConfig",
    )
    world.add(pool)
    world.add_templates(pool)
    return pool


def _create_machines(world: ClusterState, pool: PoolRecord, owner: ObjectRecord) -> None:
    """Fill the pool with Ready machines. Their ages differ, because controllers replace the oldest first."""
    for _ in range(pool.replicas):
        world.engine.elapsed_seconds += CREATION_INTERVAL_SECONDS
        machine = machine_creation.create_machine(world, pool, pool.template, owner)
        lifecycle.put_into_service(world, machine)
