"""Keep Ceph from rebuilding the data of OSDs that will return, and undo only that.

When an OSD stays down, Ceph marks it `out` and copies its data to other OSDs. With `disks: kept` that work is wasted,
so the flag `noout` prevents it during the replacement.

The flag is set on each OSD and not on their host, because Rook clears it from any host that it does not see draining.

An administrator may have set `noout` too, and a run must not clear such a flag. So a run *marks* each of its own flags
with a key in Ceph's key-value store. The key is written before the flag is set, and removed after it is cleared.

The flag raises the warning OSD_FLAGS, which would fail the health check, so the run mutes that warning. Ceph ends the
mute when anybody sets a further flag, or when the last flag is cleared.
"""

from collections.abc import Collection
from functools import partial

from guards.kube.ports import Object
from guards.storage.rook.evidence import Osd, OsdMap
from guards.storage.rook.toolbox import Toolbox
from guards.storage.steps import StorageAction

_MARK_PREFIX = "capi-rollout/noout/"
"""The prefix of the keys. The OSD's UUID follows."""
_MUTE_DURATION = "24h"
"""The mute expires, so that a flag which a killed run has left behind shows in Ceph's health again."""


def plan_set_noout(toolbox: Toolbox, current_map: OsdMap, uuids: Collection[str]) -> list[StorageAction]:
    """Return the actions that set `noout` on the OSDs with these UUIDs, and mute Ceph's warning about the flag."""
    # A flag that somebody else has set gets no mark, so that it is not cleared later.
    unflagged = [osd for osd in current_map.find_osds(uuids) if not osd.has_noout_flag]
    actions = []
    for osd in unflagged:
        set_flag = partial(_set_flag, toolbox, osd)
        actions.append(StorageAction(f"set noout on {osd} ({osd.uuid})", set_flag))

    marked_osds = current_map.find_osds(_read_marked_uuids(toolbox))
    flagged_earlier = [osd for osd in marked_osds if osd.has_noout_flag]
    needs_mute = bool(unflagged)
    if flagged_earlier and not needs_mute:
        # An earlier attempt may have ended between setting the flag and muting the warning.
        needs_mute = not _read_flag_warning(toolbox).get("muted")

    if needs_mute:
        expected_messages = {f"{osd} has flags noout" for osd in (*flagged_earlier, *unflagged)}
        actions.append(StorageAction("mute the warning about it", partial(_mute_warning, toolbox, expected_messages)))
    return actions


def plan_clear_noout(toolbox: Toolbox, current_map: OsdMap, uuids: Collection[str] | None) -> list[StorageAction]:
    """Return the actions that clear our `noout` from the OSDs with these UUIDs, or from all if `uuids` is None."""
    marked = _read_marked_uuids(toolbox)
    if uuids is not None:
        marked = [uuid for uuid in marked if uuid in uuids]
    return [
        StorageAction(f"clear noout of OSD {uuid}", partial(_clear_flag, toolbox, current_map, uuid)) for uuid in marked
    ]


def _read_marked_uuids(toolbox: Toolbox) -> list[str]:
    """Return the UUIDs of the OSDs whose flag is marked as set by a run."""
    return [key.removeprefix(_MARK_PREFIX) for key in toolbox.read_json("config-key", "dump", _MARK_PREFIX)]


def _read_flag_warning(toolbox: Toolbox) -> Object:
    return dict(toolbox.read_json("health", "detail")["checks"].get("OSD_FLAGS", {}))


def _set_flag(toolbox: Toolbox, osd: Osd) -> None:
    toolbox.run("config-key", "set", _MARK_PREFIX + osd.uuid, str(osd))
    toolbox.run("osd", "set-group", "noout", str(osd))


def _mute_warning(toolbox: Toolbox, expected_messages: set[str]) -> None:
    """Mute the warning, unless it is also about somebody else's flag."""
    messages = {detail["message"] for detail in _read_flag_warning(toolbox).get("detail", ())}
    if messages and messages <= expected_messages:
        toolbox.run("health", "mute", "OSD_FLAGS", _MUTE_DURATION)


def _clear_flag(toolbox: Toolbox, current_map: OsdMap, uuid: str) -> None:
    for osd in current_map.find_osds([uuid]):  # none if the OSD has been purged
        toolbox.run("osd", "unset-group", "noout", str(osd))
    toolbox.run("config-key", "rm", _MARK_PREFIX + uuid)
