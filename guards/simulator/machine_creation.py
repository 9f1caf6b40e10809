"""Creation of the API objects of a simulated Machine. `lifecycle` then boots it."""

from guards.simulator.records import MachineRecord, ObjectRecord, PoolRecord, Template
from guards.simulator.state import ClusterState


def create_machine(world: ClusterState, pool: PoolRecord, template: Template, owner: ObjectRecord) -> MachineRecord:
    """Create a Machine with its bootstrap configuration and infrastructure machine. No server is assigned yet."""
    name = world.next_machine_name(pool)
    labels = {"cluster.x-k8s.io/cluster-name": world.cluster.name} | _role_labels(pool, owner)
    # Cluster API gives all three objects one name. The Talos control-plane provider does not.
    config_name = infrastructure_name = name
    if pool.kind == "TalosControlPlane":
        config_name = f"{name}-config"
        infrastructure_name = f"{name}-metal"
    config = world.new_record(pool.bootstrap_kind, config_name, labels)
    infrastructure = world.new_record("MetalMachine", infrastructure_name, labels)

    machine = MachineRecord(
        kind="Machine",
        name=name,
        uid=world.make_uid("Machine", name),
        created_at=world.wall_clock(),
        labels=labels,
        owner=owner,
        pool=pool,
        template=template,
        plan=world.timings_by_machine.get(name) or world.default_machine_timings(name),
        bootstrap_config=config,
        infrastructure=infrastructure,
        observed_generation=0,
        hostname=name,
    )
    config.owner = infrastructure.owner = machine
    for record in (config, infrastructure, machine):
        world.add(record)
    return machine


def _role_labels(pool: PoolRecord, owner: ObjectRecord) -> dict[str, str]:
    if pool.scope == "control-plane":
        return {"cluster.x-k8s.io/control-plane": ""}
    return {"cluster.x-k8s.io/deployment-name": pool.name, "cluster.x-k8s.io/set-name": owner.name}
