"""The volumes for which Longhorn would block a Node's drain for ever. No I/O.

Longhorn blocks a drain with a PodDisruptionBudget for the Node's instance manager, and removes that budget once its
setting `node-drain-policy` is satisfied. A `longhorn` entry waives these budgets, because they normally go by
themselves. This module finds the cases in which they would stay.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.shared.remedies import Remedy, Risk, Step, safe_remedy
from guards.storage.copies import NodeHold
from guards.storage.longhorn.changes import merge_patch_command
from guards.storage.longhorn.holds import add_replica_remedy, make_volume_hold, volumes_with_replicas
from guards.storage.longhorn.profile import DRAIN_POLICY
from guards.storage.longhorn.state import LonghornState, Volume

# The values of Longhorn's setting `node-drain-policy` that can block a drain.
_DEFAULT_POLICY = "block-if-contains-last-replica"
_EVICTS_ALL = "block-for-eviction"
_EVICTS_LAST = "block-for-eviction-if-contains-last-replica"
_ALLOWS_IF_STOPPED = "allow-if-replica-is-stopped"


def find_blocked_drains(state: LonghornState, policy: str, *, kept: bool) -> Iterator[NodeHold]:
    """Yield a hold for each volume and Node whose drain would never end under this `node-drain-policy`.

    `kept` says that the entry has `disks: kept`.
    """
    policy = policy or _DEFAULT_POLICY
    for volume, replicas in volumes_with_replicas(state):
        nodes = {replica.node_name for replica in replicas if state.is_usable_copy(replica)}
        if policy in (_EVICTS_ALL, _EVICTS_LAST) and _can_move_replica(state, volume, nodes):
            continue  # Longhorn moves the replica, and then lets the drain finish

        if len(nodes) == 1:
            yield from _check_last_replica(state, volume, nodes.pop(), policy, kept=kept)
        elif policy == _EVICTS_ALL:
            text = f"has no Node to move a replica to, so with the {DRAIN_POLICY} {policy} the drain never ends"
            reset_policy = _set_policy_command(state, _DEFAULT_POLICY)
            fix = safe_remedy(f"set Longhorn's default {DRAIN_POLICY}, also in the chart's values", reset_policy)
            for node in sorted(nodes):
                yield _as_setup_hold(make_volume_hold(node, volume, text, fix))


def _check_last_replica(
    state: LonghornState, volume: Volume, node: str, policy: str, *, kept: bool
) -> Iterator[NodeHold]:
    """Yield a hold if the policy blocks the drain of the only Node that has a healthy replica of the volume."""
    # The replica of a detached volume is stopped, and that of a strict-local one stops when its workload is evicted.
    may_keep_running = volume.state != "detached" and not volume.is_strict_local

    if policy in (_DEFAULT_POLICY, _EVICTS_ALL, _EVICTS_LAST):
        text = "has its last replica here, which blocks the drain"
        remedies = (add_replica_remedy(state, volume), _accept_outage_remedy(state, volume))
        hold = make_volume_hold(node, volume, text, *remedies)
        if kept and policy == _DEFAULT_POLICY:
            # A waiver names its rule. Users may have waived this hold as `last-copy`, so it stays under that rule.
            yield hold
        else:
            yield _as_setup_hold(hold)
    elif policy == _ALLOWS_IF_STOPPED and may_keep_running:
        text = "has its last replica here, which blocks the drain while a workload on another Node can run it"
        stop = Remedy(f"accept that {volume} is unavailable, and stop its workload", loss=Risk.SAFEGUARDS)
        yield _as_setup_hold(make_volume_hold(node, volume, text, add_replica_remedy(state, volume), stop))


def _as_setup_hold(hold: NodeHold) -> NodeHold:
    """Move a hold from the rule `last-copy` to `storage-setup`, and mark it as only blocking the drain."""
    return replace(hold, rule="storage-setup", only_blocks_drain=True)


def _can_move_replica(state: LonghornState, volume: Volume, occupied_nodes: set[str]) -> bool:
    """Return whether a Node without a replica of the volume may get one. Free space and zones are not checked."""
    if volume.is_strict_local:
        return False
    for name, node in state.nodes.items():
        if name in occupied_nodes or not volume.node_tags.issubset(node.tags):
            continue
        if any(volume.disk_tags.issubset(disk.tags) for disk in state.usable_disks(name)):
            return True
    return False


def _accept_outage_remedy(state: LonghornState, volume: Volume) -> Remedy:
    """Return the remedy that allows the drain, at the cost of an outage of the volume.

    A workload that can move must be stopped first, or it would start the replica again from another Node.
    """
    first_steps = () if volume.is_strict_local else (Step(f"stop the workload of {volume}"),)
    text = f"accept that {volume} is unavailable, and allow the drain"
    return Remedy(text, _set_policy_command(state, _ALLOWS_IF_STOPPED), Risk.SAFEGUARDS, first_steps)


def _set_policy_command(state: LonghornState, policy: str) -> str:
    return merge_patch_command(state.namespace, "settings", DRAIN_POLICY, {"value": policy})
