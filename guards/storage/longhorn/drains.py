"""The volumes for which Longhorn would block a Node's drain for ever. No I/O.

The entry waives the instance managers' PodDisruptionBudgets, so nothing else would report these.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.shared.remedies import Remedy, Risk, Step, safe
from guards.storage.copies import LastCopy
from guards.storage.longhorn.changes import merge_command
from guards.storage.longhorn.holds import hold, in_use, spread
from guards.storage.longhorn.profile import DRAIN_POLICY
from guards.storage.longhorn.state import State, Volume

_DEFAULT = "block-if-contains-last-replica"
_EVICTS_ALL, _EVICTS_LAST = "block-for-eviction", "block-for-eviction-if-contains-last-replica"
_IF_STOPPED = "allow-if-replica-is-stopped"


def blocked_drains(state: State, policy: str, *, kept: bool) -> Iterator[LastCopy]:
    """With kept disks and the default policy, the block is reported as `last-copy`, which existing waivers name."""
    for volume, replicas in in_use(state):
        copies = {each.node for each in replicas if state.is_copy(each)}
        moves = policy in (_EVICTS_ALL, _EVICTS_LAST) and _has_another_home(state, volume, copies)
        if moves:
            continue
        if len(copies) == 1 and policy in ("", _DEFAULT, _EVICTS_ALL, _EVICTS_LAST):
            text = "has its last replica here, which blocks the drain"
            found = hold(copies.pop(), volume, text, spread(state, volume), _outage(state, volume))
            yield found if kept and policy in ("", _DEFAULT) else _as_setup(found)
        elif len(copies) == 1 and policy == _IF_STOPPED and volume.state != "detached" and not volume.strict_local:
            text = "has its last replica here, which blocks the drain while a workload on another Node can run it"
            stop = Remedy(f"accept that {volume} is unavailable, and stop its workload", loss=Risk.SAFEGUARDS)
            yield _as_setup(hold(copies.pop(), volume, text, spread(state, volume), stop))
        elif policy == _EVICTS_ALL:
            text = f"has no Node to move a replica to, so with the {DRAIN_POLICY} {policy} the drain never ends"
            fix = safe(f"set Longhorn's default {DRAIN_POLICY}, also in the chart's values", _setting(state, _DEFAULT))
            yield from (_as_setup(hold(node, volume, text, fix)) for node in sorted(copies))


def _as_setup(found: LastCopy) -> LastCopy:
    return replace(found, rule="storage-setup", only_blocks_drain=True)


def _has_another_home(state: State, volume: Volume, taken: set[str]) -> bool:
    """Return whether a Node without a replica of the volume may get one. Free space and zones are not judged."""
    return not volume.strict_local and any(
        volume.node_tags <= set(node.tags) and volume.disk_tags <= set(disk.spec.get("tags") or ())
        for name, node in state.nodes.items()
        if name not in taken
        for disk in state.usable_disks(name)
    )


def _outage(state: State, volume: Volume) -> Remedy:
    """A workload that can move would start the replica again from another Node."""
    first = () if volume.strict_local else (Step(f"stop the workload of {volume}"),)
    text = f"accept that {volume} is unavailable, and allow the drain"
    return Remedy(text, _setting(state, _IF_STOPPED), Risk.SAFEGUARDS, first)


def _setting(state: State, policy: str) -> str:
    return merge_command(state.namespace, "settings", DRAIN_POLICY, {"value": policy})
