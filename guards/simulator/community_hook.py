"""The pre-terminate hook with which the simulated sidero-community provider takes a deleting Machine out of etcd.

If etcd cannot be asked or refuses, the provider retries until `ETCD_CLEANUP_TIMEOUT`, and then lets the Machine go
anyway. If the removal would cost the quorum, it waits without limit.

Source: sidero-community/cluster-api-control-plane-provider-talos, controllers/preterminate.go.
"""

from datetime import datetime, timedelta
from enum import Enum, auto

from guards.simulator.admission import ETCD_HOOK, ETCD_LEAVING_ANNOTATION
from guards.simulator.control_plane import find_waiting_for_hook
from guards.simulator.etcd import quorum_size
from guards.simulator.events import emit_warning
from guards.simulator.records import MachineRecord
from guards.simulator.state import ClusterState
from guards.simulator.wire import format_timestamp

CLEANUP_STARTED_ANNOTATION = "controlplane.cluster.x-k8s.io/etcd-cleanup-observed-at"
ETCD_CLEANUP_TIMEOUT = timedelta(minutes=2)
"""The time after which the provider gives up removing an etcd member: the default of --etcd-cleanup-timeout."""
HOOK_RETRY_SECONDS = 15.0


class _Removal(Enum):
    """The outcome of an attempt to remove an etcd member."""

    DONE = auto()
    FAILED = auto()
    QUORUM_AT_RISK = auto()


def handle_pre_terminate_hook(world: ClusterState, machines: list[MachineRecord]) -> None:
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
        world.requeue(leaving.pool, HOOK_RETRY_SECONDS)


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
    return world.wall_clock() - started_at > ETCD_CLEANUP_TIMEOUT


def _release_hook(world: ClusterState, leaving: MachineRecord) -> None:
    del leaving.annotations[ETCD_HOOK]
    del leaving.annotations[CLEANUP_STARTED_ANNOTATION]
    world.touch(leaving)
