"""What runs around each machine: `guards.storage.steps.StorageSystem` for LINSTOR.

Piraeus and LINSTOR rebuild the replicas by themselves, but only if LINSTOR no longer expects the old Node back, and if
the new Node has storage pools to put replicas in. So the steps record the names of the Node's storage pools, and
afterwards wait for both.
"""

from collections.abc import Iterator

from guards.checks.linstor.reading import read_state
from guards.checks.linstor.state import LinstorState, Node, Replica, Volume
from guards.shared.messages.cli_hints import LINSTOR_SATELLITES
from guards.shared.messages.remedies import Remedy, inspection_remedy, safe_remedy
from guards.storage.capacity import Capacity
from guards.storage.steps import Refused, StepContext, StorageAction, StorageRecord

_MAX_NAMED_VOLUMES = 5


def record(call: StepContext) -> StorageRecord:
    """Return the names of the storage pools on the machine's Node."""
    node = read_state(call.reader, call.entry.namespace).nodes.get(call.hook_values["node"])
    return {"pools": sorted(node.pools)} if node and node.pools else {}


def describe(record: StorageRecord) -> str:
    return f"the storage pools {', '.join(_parse_pool_names(record))}"


def prepare(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Return no actions, because LINSTOR needs no preparation for a machine's removal."""
    return []


def discard(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Wait until Piraeus has dropped or moved the old Node's replicas, as its `deletionPolicy` says."""
    await_return(call, record)
    return []


def await_return(call: StepContext, record: StorageRecord) -> None:
    """Raise Refused while LINSTOR still has replicas on the old Node.

    A successor with the same Node name passes at once. `capacity` then waits for its pools, and the health check for
    the data.
    """
    state = read_state(call.reader, call.entry.namespace)
    _require_no_leftover_replicas(state, call.hook_values["node"], call.hook_values["successor_node"])


def capacity(call: StepContext, record: StorageRecord) -> list[Capacity]:
    """Count the recorded storage pools that are usable on the successor."""
    state = read_state(call.reader, call.entry.namespace)
    return [_measure_capacity(state, _parse_pool_names(record), call.hook_values["successor_node"])]


def plan_disk_rescan(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Return no actions, because Piraeus sets up the successor's storage pools without being asked."""
    return []


def release(call: StepContext, record: StorageRecord | None) -> list[StorageAction]:
    """Return no actions, because `prepare` leaves nothing to undo."""
    return []


def _parse_pool_names(record: StorageRecord) -> list[str]:
    pools = record.get("pools")
    if isinstance(pools, list) and pools and all(isinstance(name, str) for name in pools):
        return pools
    raise Refused(
        "The record of the LINSTOR node is invalid",
        final=True,
        remedies=[safe_remedy("check the node's storage pools by hand")],
    )


def _require_no_leftover_replicas(state: LinstorState, old_node: str, successor: str) -> None:
    """Raise Refused if the successor has a new Node name, and LINSTOR still has replicas on `old_node`.

    LINSTOR counts those replicas as present, so it would never rebuild them elsewhere.
    """
    if old_node == successor:
        return

    leftover_count = 0
    last_copies = []
    for volume in state.volumes:
        for replica in volume.replicas:
            if replica.node.name != old_node:
                continue
            leftover_count += 1
            if _is_last_copy(volume, replica):
                last_copies.append(volume.name)
    if not leftover_count:
        return

    cause = (
        f"LINSTOR still has {leftover_count} replicas on {old_node}, whose machine is gone, and does not replace them"
    )
    inspect = inspection_remedy(f"list the replicas on {old_node}", state.cli_command(f"resource list -n {old_node}"))
    if last_copies:
        rescue = safe_remedy(f"start the host with its disks under the Node name {old_node}")
        names = ", ".join(last_copies[:_MAX_NAMED_VOLUMES])
        raise Refused(f"{cause}; they are the last of {names}", remedies=(inspect, rescue))

    forget_command = state.cli_command(f"node lost {old_node}")
    forget = Remedy(f"if the disks of {old_node} do not return, drop its replicas", forget_command)
    raise Refused(cause, remedies=(inspect, forget))


def _is_last_copy(volume: Volume, replica: Replica) -> bool:
    if not replica.has_disk:
        return False
    if not volume.uses_drbd:  # the disks of such a volume are not copies of each other
        return True
    return all(copy is replica for copy in volume.complete_replicas)


def _measure_capacity(state: LinstorState, recorded_pools: list[str], successor: str) -> Capacity:
    """Count the recorded pools that work on the successor. They count by name, as a resource group selects them."""
    node = state.nodes.get(successor)
    usable = set()
    if node and node.is_live:
        usable = {pool.name for pool in node.pools.values() if pool.usable}

    missing = [name for name in recorded_pools if name not in usable]
    return Capacity(
        unit=f"usable LINSTOR storage pools on Node {successor}",
        usable_count=len(recorded_pools) - len(missing),
        expected_count=len(recorded_pools),
        shortage_remedies=tuple(_shortage_remedies(state, node, successor, missing)),
        evidence=f"it lacks {', '.join(missing)}" if missing else "",
    )


def _shortage_remedies(state: LinstorState, node: Node | None, name: str, missing: list[str]) -> Iterator[Remedy]:
    """Yield how to find out why the Node `name` lacks the `missing` storage pools."""
    describe = f"kubectl describe {LINSTOR_SATELLITES} {name}"
    if node is None or not node.is_live:
        advice = f"find out why the satellite of {name} is not online, such as a missing DRBD module"
        yield inspection_remedy(advice, describe)
        return

    if broken := [pool for pool in missing if pool in node.pools]:
        pools = state.cli_command(f"storage-pool list -n {name}")
        yield inspection_remedy(f"create or repair the volume group or zpool of {', '.join(broken)}", pools)
    if absent := [pool for pool in missing if pool not in node.pools]:
        advice = f"check that the hostDevices of {', '.join(absent)} exist on {name} and are empty"
        yield inspection_remedy(advice, describe)
