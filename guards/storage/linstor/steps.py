"""The hooks around each machine: `guards.storage.steps.StorageSystem` for LINSTOR.

Piraeus and LINSTOR rebuild the replicas by themselves. The steps only record the names of the Node's storage pools, and
afterwards wait until the successor has the same pools.
"""

from guards.checks.linstor.reading import read_state
from guards.storage.capacity import Capacity
from guards.storage.linstor.successor import measure_capacity, require_no_leftover_replicas
from guards.storage.steps import Refused, StepContext, StorageAction, StorageRecord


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
    require_no_leftover_replicas(state, call.hook_values["node"], call.hook_values["successor_node"])


def capacity(call: StepContext, record: StorageRecord) -> list[Capacity]:
    """Count the recorded storage pools that are usable on the successor."""
    state = read_state(call.reader, call.entry.namespace)
    return [measure_capacity(state, _parse_pool_names(record), call.hook_values["successor_node"])]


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
    raise Refused("The record of the LINSTOR node is invalid. Next: check its storage pools by hand", final=True)
