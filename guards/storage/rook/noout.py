"""Keep Ceph from rebuilding the data of OSDs that will return, and undo only that.

When an OSD stays down, Ceph marks it `out` and copies its data to other OSDs. With `disks: kept` that work is wasted,
so the flag `noout` prevents it during the replacement.

The flag is set on each OSD, because Rook clears it from any CRUSH host that it does not see draining. A key in the
monitors' store marks it as ours: written before the flag, and removed after it.

The flag's warning is muted. Ceph drops that mute when anybody sets a further flag, and when ours is gone.
"""

from collections.abc import Collection
from functools import partial

from guards.kube.ports import Object
from guards.storage.rook.maps import Osd, OsdMap
from guards.storage.rook.toolbox import Toolbox
from guards.storage.steps import Action

MARK = "capi-rollout/noout/"
"""The prefix of the keys. The OSD's UUID follows."""
MUTED_FOR = "24h"
"""After this, the flag of a run that was killed shows in Ceph's health."""


def setting(toolbox: Toolbox, current: OsdMap, uuids: Collection[str]) -> list[Action]:
    """Return what sets the flag on these OSDs, and mutes its warning."""
    # A flag that somebody else has set gets no mark, so that it is not cleared later.
    unflagged = [osd for osd in current.having(uuids) if not osd.noout]
    actions = [Action(f"set noout on {osd} ({osd.uuid})", partial(_set, toolbox, osd)) for osd in unflagged]
    flagged_earlier = [osd for osd in current.having(_marked(toolbox)) if osd.noout]
    # An earlier attempt may have ended between setting the flag and muting the warning.
    if unflagged or (flagged_earlier and not _warning(toolbox).get("muted")):
        expected = {f"{osd} has flags noout" for osd in (*flagged_earlier, *unflagged)}
        actions.append(Action("mute the warning about it", partial(_mute, toolbox, expected)))
    return actions


def clearing(toolbox: Toolbox, current: OsdMap, uuids: Collection[str] | None) -> list[Action]:
    """Return what clears our flag from these OSDs, or from all (None)."""
    marked = _marked(toolbox)
    if uuids is not None:
        marked = [uuid for uuid in marked if uuid in uuids]
    return [Action(f"clear noout of OSD {uuid}", partial(_clear, toolbox, current, uuid)) for uuid in marked]


def _marked(toolbox: Toolbox) -> list[str]:
    """Return the UUIDs of the OSDs whose flag is marked as set by a run."""
    return [key.removeprefix(MARK) for key in toolbox.read("config-key", "dump", MARK)]


def _warning(toolbox: Toolbox) -> Object:
    return dict(toolbox.read("health", "detail")["checks"].get("OSD_FLAGS", {}))


def _set(toolbox: Toolbox, osd: Osd) -> None:
    toolbox.run("config-key", "set", MARK + osd.uuid, str(osd))
    toolbox.run("osd", "set-group", "noout", str(osd))


def _mute(toolbox: Toolbox, expected: set[str]) -> None:
    """Mute the warning, unless it is also about somebody else's flag."""
    messages = {detail["message"] for detail in _warning(toolbox).get("detail", ())}
    if messages and messages <= expected:
        toolbox.run("health", "mute", "OSD_FLAGS", MUTED_FOR)


def _clear(toolbox: Toolbox, current: OsdMap, uuid: str) -> None:
    for osd in current.having([uuid]):
        toolbox.run("osd", "unset-group", "noout", str(osd))
    toolbox.run("config-key", "rm", MARK + uuid)
