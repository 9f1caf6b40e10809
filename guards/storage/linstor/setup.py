"""The settings under which a machine's copies would never be rebuilt, or its deletion would never end. No I/O.

The Piraeus operator runs a *satellite*, LINSTOR's agent, on each Node. The satellite's `deletionPolicy` determines what
happens to its replicas when the Node goes:

- `Retain`: LINSTOR keeps them, and expects a Node of the same name to return.
- `Delete`: LINSTOR forgets them, and its periodic *balancing* creates new ones.
- `Evacuate`: Piraeus delays the Machine's deletion until LINSTOR has moved them to other Nodes.

A *pool* here is a storage pool on a Node. A *hold* keeps that Node's machine from being removed.

The argument `disks` says whether a replacement wipes or keeps a machine's data disks.
`state.is_from_metrics` means that LINSTOR's API needs a client certificate, so its metrics were read instead.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from guards.checks.linstor.state import LinstorState, Node, Replica, Satellite, Volume
from guards.shared.durations import format_duration
from guards.shared.messages.cli_hints import LINSTOR_SATELLITES
from guards.shared.messages.remedies import Remedy, Step, inspection_remedy, safe_remedy
from guards.shared.storage import Disks
from guards.storage.copies import NodeHold
from guards.storage.linstor.holds import inspect_replicas_remedy, move_data_remedy, replica_count_remedy

_EVACUATION_HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/linstor-wait-for-complete-evacuation"
"""The annotation by which Piraeus keeps a Machine until its Node is empty."""
_SLOW_BALANCING_SECONDS = 1800
"""The delay of balancing, in seconds, above which there is a warning."""
_SATELLITE_CONFIG = "the LinstorSatelliteConfiguration"
_POLICY_FOR = {Disks.WIPED: "Delete", Disks.KEPT: "Retain"}  # the deletion policy that works without an evacuation

_PoolKey = tuple[str, str]  # the name of a node, and the name of a storage pool on it


def find_setup_holds(state: LinstorState, disks: Disks) -> Iterator[NodeHold]:
    """Yield a hold for each Node whose replacement could not finish under its deletion policy."""
    for node in state.nodes.values():
        yield from _check_node(node, disks)

    reserved_kib_by_source: dict[str, Counter[_PoolKey]] = defaultdict(Counter)  # by the node that is evacuated
    for volume in state.volumes:
        for replica in volume.diskful_replicas:
            if volume.is_replica_count_unknown:
                yield _unknown_count_hold(state, volume, replica)
            elif _deletion_policy(replica.node) == "Delete":
                yield from _check_rebuild(state, volume, replica)
            elif _deletion_policy(replica.node) == "Evacuate":
                yield from _check_evacuation(state, volume, replica, reserved_kib_by_source[replica.node.name], disks)


def find_warnings(state: LinstorState, disks: Disks, *, has_snapshots: bool) -> Iterator[tuple[str, str]]:
    """Yield the name and the text of each risk that is reported, but holds no machine."""
    if state.is_from_metrics:
        unchecked = "DRBD's connections, and settings made in LINSTOR itself"
        yield "linstor/api-tls", f"with apiTLS, only LINSTOR's metrics can be read. Not checked: {unchecked}"

    policies = {_deletion_policy(node) for node in state.nodes.values() if node.pools and node.has_kubernetes_node}
    if "Retain" in policies:
        yield "linstor/node-names", "with deletionPolicy Retain, each successor must get its predecessor's Node name"
    if "Delete" in policies:
        causes = "is deleted, gets a NoExecute taint that is not tolerated, or leaves the satellites' node selector"
        text = f"with deletionPolicy Delete, Piraeus drops the replicas of a Node that {causes}, also outside a run"
        yield "linstor/deleted-nodes", text

    # With that policy, only balancing replaces a dropped replica.
    if "Delete" in policies and state.balancing_delay_seconds > _SLOW_BALANCING_SECONDS:
        delay = format_duration(timedelta(seconds=state.balancing_delay_seconds))
        fix = "lower the controller's BalanceResourcesInterval and BalanceResourcesGracePeriod"
        yield "linstor/balancing-periods", f"LINSTOR may start each rebuild {delay} late; {fix}"

    if disks is Disks.WIPED and any(map(_may_skip_a_sync, state.volumes)):
        text = "LINSTOR skips the full first sync of a replica in a thin or ZFS pool"
        yield "linstor/first-sync", f"{text}; to copy every block, set DrbdOptions/ForceInitialSync"
    if disks is Disks.WIPED and has_snapshots:
        text = "a rebuilt replica may lack its snapshots, and a run then waits at the last Node that has one"
        yield "linstor/snapshots", text


def _check_node(node: Node, disks: Disks) -> Iterator[NodeHold]:
    """Yield the holds that follow from a node's satellite and pools, whichever volumes it has."""
    if _deletion_policy(node) == "Evacuate":  # Piraeus hooks the Machine even if the satellite has no pool
        yield _talos_control_plane_hold(node, disks)
        if not node.is_live:
            yield _offline_evacuation_hold(node, disks)

    if not node.pools:  # it has nothing to rebuild
        return
    if node.satellite is None or node.satellite.deletion_policy not in ("Retain", "Delete", "Evacuate"):
        text = f"{node.name} has no LinstorSatellite with a known deletionPolicy, so its pools may not come back"
        inspect = inspection_remedy("find out why", f"kubectl get {LINSTOR_SATELLITES}")
        yield _setup_hold(node, "linstor/satellite", text, inspect)
    elif node.satellite.deletion_policy == "Retain":
        yield from _check_retain_policy(node, disks)
    else:
        yield from _check_new_registration(node, node.satellite, disks)


def _offline_evacuation_hold(node: Node, disks: Disks) -> NodeHold:
    text = f"Piraeus evacuates only a satellite that is online, so the deletion of {node.name} would never end"
    fix = safe_remedy(
        f"bring {node.name} back, or set deletionPolicy: {_POLICY_FOR[disks]} for it in {_SATELLITE_CONFIG}"
    )
    return _setup_hold(node, "linstor/offline-evacuation", text, fix)


def _talos_control_plane_hold(node: Node, disks: Disks) -> NodeHold:
    """Return the hold for evacuating a Node that the Talos provider deletes before its Machine.

    Piraeus finds a Machine only through its Node, so it would never remove its deletion hooks. The hold is returned
    for any Node, and `only_if_node_deleted_early` limits it to the machines whose Node is deleted first.
    """
    text = (
        f"the Talos provider deletes Node {node.name} before Piraeus can evacuate it, so the deletion would never end, "
        "and etcd would stay one member short"
    )
    fix = safe_remedy(f"set deletionPolicy: {_POLICY_FOR[disks]} for the control-plane Nodes in {_SATELLITE_CONFIG}")
    return replace(_setup_hold(node, "linstor/control-plane", text, fix), only_if_node_deleted_early=True)


def _check_retain_policy(node: Node, disks: Disks) -> Iterator[NodeHold]:
    """Yield a hold if the policy `Retain` would leave a wiped pool unusable.

    Piraeus builds a volume group or zpool only for a pool that LINSTOR does not know yet.
    """
    lost_pools = [pool.name for pool in node.pools.values() if not pool.is_directory]
    if disks is Disks.WIPED and lost_pools:
        pool_names = ", ".join(lost_pools)
        text = f"with deletionPolicy Retain, nothing rebuilds the wiped storage pool {pool_names} of {node.name}"
        fix = safe_remedy(
            f"set deletionPolicy: Delete, or Evacuate for workers, in {_SATELLITE_CONFIG} (docs/storage.md#linstor)"
        )
        yield _setup_hold(node, "linstor/retain", text, fix)


def _check_new_registration(node: Node, satellite: Satellite, disks: Disks) -> Iterator[NodeHold]:
    """Yield the holds for a node whose successor registers with LINSTOR as a new node.

    With `Delete` and `Evacuate`, LINSTOR forgets the node, and the successor gets only what Piraeus sets up.
    """
    lost_pools = []
    for pool in node.pools.values():
        needs_devices = disks is Disks.WIPED and not pool.is_directory
        created_pools = satellite.pools_with_devices if needs_devices else satellite.pool_names
        if pool.name not in created_pools:
            lost_pools.append(pool.name)
    if lost_pools:
        pool_names = ", ".join(lost_pools)
        text = f"Piraeus would not create the storage pool {pool_names} of {node.name} on its successor"
        devices = ", with source.hostDevices" if disks is Disks.WIPED else ""
        fix = safe_remedy(f"list {pool_names} under storagePools in {_SATELLITE_CONFIG}{devices}")
        yield _setup_hold(node, "linstor/pools", text, fix)

    if satellite.deletion_policy == "Delete" and disks is Disks.KEPT:
        text = f"with deletionPolicy Delete, LINSTOR forgets the replicas on the kept disks of {node.name}"
        fix = safe_remedy(f"set deletionPolicy: Retain, or Evacuate for workers, in {_SATELLITE_CONFIG}")
        yield _setup_hold(node, "linstor/delete", text, fix)

    if satellite.deletion_policy == "Evacuate":
        # Machines are not read here. `exempting_annotation` lifts this hold for a Machine that does have the hook.
        text = f"Piraeus has set no deletion hook on the Machine of {node.name}, so it would go before its evacuation"
        fix = safe_remedy(
            "use Piraeus 2.10 or later, and set its CLUSTER_API_KUBECONFIG if another cluster has the Machines"
        )
        yield replace(_setup_hold(node, "linstor/hooks", text, fix), exempting_annotation=_EVACUATION_HOOK)


def _unknown_count_hold(state: LinstorState, volume: Volume, replica: Replica) -> NodeHold:
    text = f"no StorageClass gives the placementCount of {volume}, so a run cannot tell when it is rebuilt"
    remedies = [inspect_replicas_remedy(state, volume)]
    if volume.claim_name:  # a resource that was made by hand has no class
        # Manual placement has left the group's count at zero. A count below that of any volume would cost it a replica.
        group = [other for other in state.volumes if other.resource_group_name == volume.resource_group_name]
        remedies.append(replica_count_remedy(state, volume, max(2, *(len(other.diskful_replicas) for other in group))))
    return _setup_hold(replica.node, volume.name, text, *remedies)


def _check_rebuild(state: LinstorState, volume: Volume, replica: Replica) -> Iterator[NodeHold]:
    """Yield a hold if nothing would replace this replica under the policy `Delete`.

    Once LINSTOR has forgotten a node, only balancing adds a replica, up to the count of the volume's resource group.
    """
    if not volume.uses_drbd:  # the precondition `last-copy` already holds its Node
        return

    permanent_replicas = [
        peer
        for peer in volume.diskful_replicas
        if peer.active and not peer.is_disk_being_removed and not peer.has_temporary_disk
    ]
    replica_count = len(permanent_replicas)
    if not volume.is_auto_balanced:
        text = f"BalanceResourcesEnabled is false for {volume}, so nothing would replace its replica"
        enable_command = state.cli_command(
            f"resource-definition set-property {volume.resource_name} BalanceResourcesEnabled true"
        )
        fix = safe_remedy(f"turn balancing on for {volume}", enable_command)
        if state.is_from_metrics:  # a run would not see the command's effect
            remove_property = Step(f"remove that property from the LinstorCluster and the StorageClass of {volume}")
            fix = safe_remedy(fix.text, enable_command, remove_property)
        yield _setup_hold(replica.node, volume.name, text, fix)
    elif replica_count > volume.desired_copies:  # manual placement does not set the count
        text = (
            f"{volume} has {replica_count} replicas, "
            f"but LINSTOR would rebuild only the {volume.desired_copies} of its group"
        )
        remedies = [replica_count_remedy(state, volume, replica_count)]
        if volume.desired_copies > 1:  # one replica would be a last copy
            remedies.append(safe_remedy(f"wait until balancing has trimmed {volume}"))
        yield _setup_hold(replica.node, volume.name, text, *remedies)


def _check_evacuation(
    state: LinstorState, volume: Volume, replica: Replica, reserved_kib: Counter[_PoolKey], disks: Disks
) -> Iterator[NodeHold]:
    """Yield a hold if the policy `Evacuate` could not move this replica to another node.

    Piraeus waits until the node is empty, and LINSTOR only logs a replica that it cannot move.

    `reserved_kib` has the KiB that the node's other replicas take on each node and pool. This replica is added to it.
    """
    never_ends = f"so the deletion of {replica.node.name} would never end"
    if not volume.uses_drbd:
        text = f"an evacuation does not move {volume}, which does not use DRBD, {never_ends}"
        yield _setup_hold(replica.node, volume.name, text, move_data_remedy(volume))
        return

    other_copies = [copy for copy in volume.complete_replicas if copy is not replica]
    if len(other_copies) >= volume.desired_copies:  # the volume has enough copies without this replica
        return

    free_kib = _free_kib_by_pool(state, volume, reserved_kib)
    roomiest_pool = max(free_kib, key=lambda pool: free_kib[pool]) if free_kib else None
    if roomiest_pool and free_kib[roomiest_pool] >= replica.allocated_kib:
        reserved_kib[roomiest_pool] += replica.allocated_kib
    else:
        text = f"no other Node can take a replica of {volume}, {never_ends}"
        add_node = safe_remedy(f"add a Node with room for {volume}")
        change_policy = safe_remedy(f"set deletionPolicy: {_POLICY_FOR[disks]} in {_SATELLITE_CONFIG}")
        yield _setup_hold(replica.node, volume.name, text, add_node, change_policy)


def _free_kib_by_pool(state: LinstorState, volume: Volume, reserved_kib: Counter[_PoolKey]) -> dict[_PoolKey, int]:
    """Return the free KiB of each node and pool that may take the volume. `replicasOnDifferent` is not evaluated."""
    free_kib = {}
    for node in state.nodes.values():
        if not node.is_live or not node.accepts_new_replicas:
            continue
        if any(
            replica.node is node for replica in volume.diskful_replicas
        ):  # a node has at most one replica of a volume
            continue
        for pool in node.pools.values():
            is_allowed = not volume.allowed_pool_names or pool.name in volume.allowed_pool_names
            if pool.usable and is_allowed:
                free_kib[node.name, pool.name] = pool.free_kib - reserved_kib[node.name, pool.name]
    return free_kib


def _may_skip_a_sync(volume: Volume) -> bool:
    """Return whether a rebuilt replica of the volume could become UpToDate without a full sync."""
    if not volume.uses_drbd or volume.forces_initial_sync:
        return False
    for replica in volume.diskful_replicas:
        if any(pool.skips_first_sync for pool in replica.node.pools.values() if pool.name in replica.pool_names):
            return True
    return False


def _deletion_policy(node: Node) -> str:
    """Return the `deletionPolicy` of the node's satellite, or "" if it has no satellite."""
    return node.satellite.deletion_policy if node.satellite else ""


def _setup_hold(node: Node, name: str, text: str, *remedies: Remedy) -> NodeHold:
    """Return a hold on the node. `name` identifies the setting or the volume that causes it."""
    return NodeHold(node.name, name, text, remedies=remedies, rule="storage-setup")
