"""A simulation of the sidero-community control-plane provider (v0.9).

Each reconcile first handles the pre-terminate hook: it removes a deleting Machine's etcd member and releases the hook.
It then creates or deletes at most one Machine, once its preflight checks pass. Like the siderolabs provider, it never
waits for a Machine to be Ready.

Source: sidero-community/cluster-api-control-plane-provider-talos, controllers/{scale,inplace}.go.
"""

from guards.shared.naming import UPDATE_IN_PROGRESS
from guards.simulator.admission import ETCD_HOOK
from guards.simulator.community_hook import handle_pre_terminate_hook
from guards.simulator.control_plane import (
    PROVIDER_RETRY_SECONDS,
    add_pre_terminate_hooks,
    find_outdated,
    is_etcd_healthy,
    max_surge_of,
    select_for_deletion,
)
from guards.simulator.control_plane_status import write_status
from guards.simulator.deletion import delete_machine
from guards.simulator.lifecycle import provision
from guards.simulator.machine_creation import create_machine
from guards.simulator.records import MachineRecord, PoolRecord
from guards.simulator.state import ClusterState
from guards.simulator.updates import start_update


def reconcile_community(world: ClusterState, pool: PoolRecord) -> None:
    """Simulate one reconcile of the community Talos control-plane provider.

    Do nothing, not even process the etcd pre-terminate hook, if the control plane is paused or the provider is down.
    """
    if world.is_paused(pool) or world.is_provider_down:
        return

    machines = world.machines(pool)
    add_pre_terminate_hooks(world, machines, ETCD_HOOK)
    handle_pre_terminate_hook(world, machines)
    # Members are matched by hostname, so the provider waits until every Machine has a Node.
    if all(machine.has_node_ref for machine in machines):
        world.etcd.remove_unknown_members({machine.hostname for machine in machines})

    scaling_message = _scale(world, pool, machines)
    write_status(world, pool, machines, resized=scaling_message)


def _scale(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord]) -> str:
    """Create or delete at most one control-plane Machine.

    Return the message of the Resized=False condition, or "" if no scaling is needed.
    """
    outdated = find_outdated(pool, machines)
    if pool.in_place and _try_update_in_place(world, machines, outdated):
        outdated = []  # no machine has to be replaced

    surge = max_surge_of(pool) if outdated else 0
    if len(machines) < pool.replicas + surge:
        return _scale_up(world, pool, machines)
    if outdated or len(machines) > pool.replicas:
        return _scale_down(world, pool, machines, outdated)
    return ""


def _scale_up(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord]) -> str:
    """Create a Machine if the preflight checks pass. Return the message of the Resized condition."""
    message = f"Scaling up control plane to {pool.replicas} replicas (actual {len(machines)})"
    if failure := _preflight_failure(world, machines):
        return f"{message}: {failure}"

    new_machine = create_machine(world, pool, pool.template, owner=pool)
    add_pre_terminate_hooks(world, [new_machine], ETCD_HOOK)
    provision(world, new_machine)
    return message


def _scale_down(
    world: ClusterState, pool: PoolRecord, machines: list[MachineRecord], outdated: list[MachineRecord]
) -> str:
    """Delete a Machine if the preflight checks and the gate allow it. Return the message of the Resized condition."""
    if len(machines) == 1:
        return "Cannot scale down control plane nodes to 0"

    leaving = select_for_deletion(machines, outdated)
    message = f"Scaling down control plane to {pool.replicas} replicas (actual {len(machines)})"
    if failure := _preflight_failure(world, machines, leaving):
        return f"{message}: {failure}"

    if all(machine.has_finished_boot for machine in machines):
        if world.admission.admits_delete(leaving):
            delete_machine(world, leaving)
        else:
            world.requeue(pool, PROVIDER_RETRY_SECONDS)
    return message


def _try_update_in_place(world: ClusterState, machines: list[MachineRecord], outdated: list[MachineRecord]) -> bool:
    """Start an in-place update of the oldest eligible machine. Return False if the machines must be replaced.

    A Machine counts as up to date as soon as its update has begun. The provider therefore starts the next update
    without waiting, as long as etcd is healthy.
    """
    if any(UPDATE_IN_PROGRESS in machine.annotations for machine in outdated):
        return True  # wait for the update that is in progress

    eligible = []
    for machine in outdated:
        keeps_infrastructure = machine.template.infrastructure == machine.pool.template.infrastructure
        if machine.has_node_ref and keeps_infrastructure:
            eligible.append(machine)
    if not eligible:
        return False

    oldest = min(eligible, key=lambda machine: machine.created_at)
    if is_etcd_healthy(world, machines):
        if world.admission.admits_leaving(oldest):
            start_update(world, oldest, oldest.pool.template)
        else:
            world.requeue(oldest.pool, PROVIDER_RETRY_SECONDS)
    return True


def _preflight_failure(world: ClusterState, machines: list[MachineRecord], leaving: MachineRecord | None = None) -> str:
    """Return why the provider's preflight checks fail, or "" if they pass. The `leaving` Machine needs no Node."""
    if deleting_names := sorted(machine.name for machine in machines if machine.deleted):
        return f"waiting for machines to be deleted: {', '.join(deleting_names)}"

    failures = []
    for machine in machines:
        if machine is not leaving and not machine.has_node_ref:
            failures.append(f'machine "{machine.name}" does not have a corresponding Node yet')
    if not is_etcd_healthy(world, machines):
        running_count = sum(member.is_up for member in world.etcd.voters)
        failures.append(f"etcd cluster is not healthy: expected to have {len(machines)} members, got {running_count}")
    return "; ".join(failures)
