"""A simulation of the sidero-community control-plane provider (v0.9).

Each reconcile first handles the pre-terminate hook: it removes a deleting Machine's etcd member and releases the hook.
If etcd cannot be asked or refuses, the provider retries until `_ETCD_CLEANUP_TIMEOUT`, and then lets the Machine go
anyway. If the removal would cost the quorum, it waits without limit.

It then creates or deletes at most one Machine, once its preflight checks pass. Like the siderolabs provider, it never
waits for a Machine to be Ready.

Source: sidero-community/cluster-api-control-plane-provider-talos, controllers/{scale,inplace,preterminate}.go.
"""

from datetime import datetime, timedelta
from enum import Enum, auto

from guards.shared.naming import UPDATE_IN_PROGRESS
from guards.simulator.admission import ETCD_HOOK, ETCD_LEAVING_ANNOTATION
from guards.simulator.controllers.control_plane import (
    COMMUNITY_FINALIZER,
    PROVIDER_RETRY_SECONDS,
    SIDEROLABS_FINALIZER,
    add_finalizer,
    add_pre_terminate_hooks,
    adopt_template,
    find_outdated,
    find_waiting_for_hook,
    is_etcd_healthy,
    max_surge_of,
    remove_leftover_members,
    select_for_deletion,
    write_status,
)
from guards.simulator.controllers.lifecycle import create_machine, delete_machine, provision, start_update
from guards.simulator.etcd import quorum_size
from guards.simulator.records import MachineRecord, PoolRecord
from guards.simulator.state import ClusterState
from guards.simulator.stored import emit_warning
from guards.simulator.wire.objects import format_timestamp

CLEANUP_STARTED_ANNOTATION = "controlplane.cluster.x-k8s.io/etcd-cleanup-observed-at"
_ETCD_CLEANUP_TIMEOUT = timedelta(minutes=2)  # the default of --etcd-cleanup-timeout
_HOOK_RETRY_SECONDS = 15.0


def reconcile_community(world: ClusterState, pool: PoolRecord) -> None:
    """Reconcile once. If the control plane is paused or the provider is down, not even the hook is handled."""
    if world.is_paused(pool) or world.is_provider_down:
        return

    add_finalizer(world, pool, COMMUNITY_FINALIZER, replacing=SIDEROLABS_FINALIZER)
    machines = world.machines(pool)
    add_pre_terminate_hooks(world, machines, ETCD_HOOK)
    _handle_pre_terminate_hook(world, machines)
    if not adopt_template(world, pool):
        return
    remove_leftover_members(world, machines)

    scaling_message = _scale(world, pool, machines)
    write_status(world, pool, machines, resized=scaling_message)


def _scale(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord]) -> str:
    """Create or delete at most one Machine. Return the message of Resized=False, or "" if no scaling is needed."""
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


class _Removal(Enum):
    DONE = auto()
    FAILED = auto()
    QUORUM_AT_RISK = auto()


def _handle_pre_terminate_hook(world: ClusterState, machines: list[MachineRecord]) -> None:
    """Remove the etcd member of the oldest deleting Machine, then release its pre-terminate hook."""
    leaving = find_waiting_for_hook(machines, ETCD_HOOK)
    if leaving is None:
        return
    if CLEANUP_STARTED_ANNOTATION not in leaving.annotations:
        leaving.annotations[CLEANUP_STARTED_ANNOTATION] = format_timestamp(world.wall_clock())
        world.touch(leaving)

    other_machines = [machine for machine in machines if machine is not leaving]
    removal = _remove_member(world, leaving, other_machines)
    if removal is _Removal.DONE:
        _release_hook(world, leaving)
    elif removal is _Removal.FAILED and _is_overdue(world, leaving):
        emit_warning(world, leaving, "EtcdCleanupOrphaned", "gave up removing the etcd member after 2m0s")
        _release_hook(world, leaving)
    else:
        world.requeue(leaving.pool, _HOOK_RETRY_SECONDS)


def _remove_member(world: ClusterState, leaving: MachineRecord, other_machines: list[MachineRecord]) -> _Removal:
    """Try to remove the etcd member of a deleting Machine. The last Machine needs no removal."""
    if not other_machines:
        return _Removal.DONE

    staying = [machine for machine in other_machines if ETCD_LEAVING_ANNOTATION not in machine.annotations]
    peers = [machine for machine in staying if machine.deleted is None]
    peer = min(peers, key=lambda machine: machine.name, default=None)  # the provider asks only this one
    if peer is None or not _runs_etcd(world, peer):
        return _Removal.FAILED
    if world.etcd.member_of(leaving) is None:
        return _Removal.DONE

    healthy = sum(_runs_etcd(world, machine) for machine in staying)
    remaining = len(world.etcd.members) - 1
    if healthy < quorum_size(remaining):
        del leaving.annotations[CLEANUP_STARTED_ANNOTATION]  # restarts the timeout, so that this hold never expires
        world.touch(leaving)
        note = (
            f'removing etcd member "{leaving.hostname}" would leave {healthy} healthy members of {remaining}, '
            f"below the quorum of {quorum_size(remaining)}; holding the deletion"
        )
        emit_warning(world, leaving, "EtcdQuorumAtRisk", note)
        return _Removal.QUORUM_AT_RISK

    leaving.annotations[ETCD_LEAVING_ANNOTATION] = "true"
    if world.etcd.remove(leaving):
        return _Removal.DONE
    return _Removal.FAILED


def _runs_etcd(world: ClusterState, machine: MachineRecord) -> bool:
    member = world.etcd.member_of(machine)
    talos_api_answers = machine.talos_api_faults.no_answer_reason is None
    return member is not None and member.is_up and talos_api_answers


def _is_overdue(world: ClusterState, leaving: MachineRecord) -> bool:
    started_at = datetime.fromisoformat(leaving.annotations[CLEANUP_STARTED_ANNOTATION])
    return world.wall_clock() - started_at > _ETCD_CLEANUP_TIMEOUT


def _release_hook(world: ClusterState, leaving: MachineRecord) -> None:
    del leaving.annotations[ETCD_HOOK]
    del leaving.annotations[CLEANUP_STARTED_ANNOTATION]
    world.touch(leaving)
