"""The simulated Machine lifecycle up to deletion: creation, provisioning, boot, join, Ready and reboot.

Each stage schedules the next, with the duration from the machine's plan. `observe` writes the status, as the Machine
controller does.
"""

from collections.abc import Callable
from datetime import timedelta

from guards.simulator.conditions import (
    MIN_READY,
    Verdict,
    connection_down,
    kept,
    machine_conditions,
    node_verdicts,
    transition,
)
from guards.simulator.records import MachineRecord, Node, Pool, Record, Template
from guards.simulator.state import State
from guards.simulator.timing import NEVER

CONDITIONS_GRACE = timedelta(minutes=5)
"""How long Cluster API keeps the last node conditions without contact (--remote-conditions-grace-period)."""

NODE_GRACE = 50.0
"""Seconds without a heartbeat until Kubernetes marks a Node Unknown (--node-monitor-grace-period)."""

RETRY = 10.0
"""Seconds until a controller or a starting etcd member retries a failed operation."""


def stamp(world: State, pool: Pool, template: Template, owner: Record) -> MachineRecord:
    """Create a Machine with its bootstrap configuration and infrastructure machine. No server is assigned yet."""
    name = world.next_name(pool)
    labels = {"cluster.x-k8s.io/cluster-name": world.cluster.name} | _role_labels(pool, owner)
    alone = pool.kind != "TalosControlPlane"  # Cluster API gives all three objects one name, CACPPT does not
    config = world.record(pool.bootstrap, name if alone else f"{name}-config", labels)
    infrastructure = world.record("MetalMachine", name if alone else f"{name}-metal", labels)
    machine = MachineRecord(
        kind="Machine", name=name, uid=world.uid("Machine", name), created=world.wall(), labels=labels, owner=owner,
        pool=pool, template=template, plan=world.plans.get(name) or world.usual_plan(name),
        config=config, infrastructure=infrastructure, observed=0, hostname=name,
    )  # fmt: skip
    config.owner = infrastructure.owner = machine
    for record in (config, infrastructure, machine):
        world.add(record)
    return machine


def _role_labels(pool: Pool, owner: Record) -> dict[str, str]:
    if pool.scope == "control-plane":
        return {"cluster.x-k8s.io/control-plane": ""}
    return {"cluster.x-k8s.io/deployment-name": pool.name, "cluster.x-k8s.io/set-name": owner.name}


def provision(world: State, machine: MachineRecord) -> None:
    """Start provisioning a new Machine as soon as its pool has a free server."""
    _then(world, machine, machine.plan.notice, lambda: _noticed(world, machine))
    world.servers.claim(machine)


def power_on(world: State, machine: MachineRecord) -> None:
    """Install and boot a machine that has been assigned a server."""
    plan = machine.plan
    _then(world, machine, plan.notice + plan.bootstrap + plan.provision, lambda: _provisioned(world, machine))


def _then(world: State, machine: MachineRecord, seconds: float, step: Callable[[], None]) -> None:
    """Schedule the next startup step, which is skipped if the machine is deleted or rebooted first."""
    boots = machine.boots
    world.engine.after(seconds, lambda: None if machine.deleted or machine.boots != boots else step())


def _noticed(world: State, machine: MachineRecord) -> None:
    observe(world, machine)
    _then(world, machine, machine.plan.bootstrap, lambda: _bootstrapped(world, machine))


def _bootstrapped(world: State, machine: MachineRecord) -> None:
    machine.bootstrap_ready = True
    world.touch(machine.config)
    observe(world, machine)


def _provisioned(world: State, machine: MachineRecord) -> None:
    machine.infrastructure_ready, machine.booted_at = True, world.now()
    world.touch(machine.infrastructure)
    observe(world, machine)
    _then(world, machine, machine.plan.boot, lambda: _joined(world, machine))


def _joined(world: State, machine: MachineRecord) -> None:
    machine.node = Node(name=machine.hostname, boot_id=_boot_id(world, machine))
    observe(world, machine)
    if machine.pool.scope == "control-plane":
        world.etcd.join(machine)
    _then(world, machine, machine.plan.settle, lambda: _settled(world, machine))
    _then(world, machine, machine.plan.ready, lambda: _ready(world, machine))


def _boot_id(world: State, machine: MachineRecord) -> str:
    return world.uid("boot", f"{machine.name}/{machine.boots}" if machine.boots else machine.name)


def _settled(world: State, machine: MachineRecord) -> None:
    if machine.pool.scope == "control-plane" and not world.etcd.promote(machine):
        _then(world, machine, RETRY, lambda: _settled(world, machine))
        return
    machine.booted = True
    world.poke(machine.pool)


def _ready(world: State, machine: MachineRecord) -> None:
    if machine.node is not None and not machine.node.off and machine.plan.ready != NEVER:
        machine.node.status, machine.node.message = "True", ""
    observe(world, machine)


def settle(world: State, machine: MachineRecord) -> None:
    """Put a new Machine into service immediately, as is done for the cluster's initial machines."""
    machine.server = machine.address = world.servers.new()
    machine.bootstrap_ready = machine.infrastructure_ready = machine.booted = True
    machine.booted_at = world.now()
    machine.node = Node(name=machine.hostname, boot_id=_boot_id(world, machine), status="True", message="")
    if machine.pool.scope == "control-plane":
        world.etcd.found(machine)
    observe(world, machine)


def reboot(world: State, machine: MachineRecord) -> None:
    """Reboot the machine: it is offline for a while, then boots again. This fixes it unless it is in `world.broken`."""
    machine.boots += 1
    machine.away, machine.booted = True, False
    world.reboots.setdefault(machine.uid, []).append(world.now())
    lose_node(world, machine)
    _then(world, machine, machine.plan.reboot, lambda: _returned(world, machine))


def lose_node(world: State, machine: MachineRecord) -> None:
    """Stop the Node's heartbeat. It is down at once, and turns Unknown after the grace period."""
    world.poke(machine.pool)
    if machine.node is not None:
        machine.node.off = True
        world.engine.after(NODE_GRACE, lambda: _silent(world, machine))


def _silent(world: State, machine: MachineRecord) -> None:
    if machine.node is not None and machine.node.off:
        machine.node.status, machine.node.message = "Unknown", "Kubelet stopped posting node status."
        observe(world, machine)


def _returned(world: State, machine: MachineRecord) -> None:
    if not machine.away:
        return  # the machine lost power during the reboot
    machine.away, machine.etcd_stopped, machine.booted_at = False, False, world.now()
    world.etcd.give_back(machine)
    healed = machine.name not in world.broken
    if healed:
        machine.plan = machine.plan.healed(world.usual_plan(machine.name))
    if machine.node is None:
        _then(world, machine, machine.plan.boot, lambda: _joined(world, machine))
        return
    machine.node = Node(name=machine.hostname, boot_id=_boot_id(world, machine), removed=machine.node.removed)
    world.touch(machine)  # at least the boot ID has changed
    observe(world, machine)
    _then(world, machine, machine.plan.settle, lambda: _settled(world, machine))
    if healed:
        _then(world, machine, machine.plan.ready, lambda: _ready(world, machine))


def observe(world: State, machine: MachineRecord) -> None:
    """Update the Machine's status as the Machine controller does. If it is paused, write only the Paused condition."""
    if not world.exists(machine):
        return
    if world.is_paused(machine):
        paused = transition(machine.conditions, {"Paused": ("True", "Paused", "")}, world.wall())
        if machine.conditions and machine.conditions.get("Paused") != paused["Paused"]:
            machine.conditions = machine.conditions | paused
            world.touch(machine)
        return
    if world.engine.seconds < machine.lag_until:
        return  # `hold_back` has scheduled another update for when the lag ends
    verdicts = machine_conditions(machine, world.wall(), _node_verdicts(world, machine))
    fresh = transition(machine.conditions, verdicts, world.wall())
    seen = machine.node.name if machine.node and world.workload_reachable else machine.node_seen
    if (fresh, seen, machine.generation) == (machine.conditions, machine.node_seen, machine.observed):
        return
    if seen and not machine.node_seen:
        machine.node_seen_at = world.wall()
    machine.conditions, machine.node_seen, machine.observed = fresh, seen, machine.generation
    if fresh["Available"].reason == MIN_READY:
        world.engine.after(machine.pool.min_ready + 1, lambda: observe(world, machine))
    world.touch(machine)
    world.poke(machine.pool)


def _node_verdicts(world: State, machine: MachineRecord) -> tuple[Verdict, Verdict]:
    """Return the simulated Machine's NodeReady and NodeHealthy conditions.

    If the workload cluster is unreachable, both keep their last values for a grace period and then report
    ConnectionDown.
    """
    lost_at = world.cluster.contact_lost_at
    if lost_at is None:
        return node_verdicts(machine)
    if not has_lost_contact(world) and (last := kept(machine)) is not None:
        return last
    return connection_down(lost_at)


def has_lost_contact(world: State) -> bool:
    """Return whether the workload cluster has been unreachable for so long that Cluster API reports ConnectionDown."""
    lost_at = world.cluster.contact_lost_at
    return lost_at is not None and world.now() - lost_at > CONDITIONS_GRACE
