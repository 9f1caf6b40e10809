"""Prove, as of now, that Ceph's data does not depend on the OSDs (disk daemons) that are to be wiped or purged.

Ceph's stored status can look healthy when it is not. Without a manager, the monitors repeat the last known states of
the placement groups. A hung OSD stays `up`, and its groups stay `clean`. A group's epoch does not reveal stale data
either, because a group that has not changed keeps reporting an old epoch.

So every other OSD is asked to send new statistics, and answers with their sequence number. The placement groups are
read only after the manager has received all those reports.
"""

import re
from collections.abc import Callable, Collection

from guards.storage.rook.maps import OsdMap, groups, named, osd_map, others_down, why_needed
from guards.storage.rook.toolbox import Toolbox
from guards.storage.steps import Refused

_POLLS, _POLL_SECONDS = 8, 2
"""The manager takes in the OSDs' reports every 2 to 5 seconds."""


def why_unproven(toolbox: Toolbox, current: OsdMap, leaving: Collection[str], sleep: Callable[[float], None]) -> str:
    """Return why the OSDs with these UUIDs may still be needed. Empty if they are not."""
    if not toolbox.read("mgr", "stat")["available"]:
        return "no manager is active, so the states of the placement groups are unknown"
    if down := others_down(current, leaving):
        return f"{named(down)} of another machine is down"
    staying = [osd for osd in current.osds if osd.up and osd.uuid not in leaving]
    sent = _request_reports(toolbox)
    if silent := [osd for osd in staying if osd.number not in sent]:  # the map still shows a hung OSD as up
        return f"{named(silent)} of another machine does not answer"
    for _ in range(_POLLS):
        received = _received_reports(toolbox)
        if all(received.get(osd.number, 0) >= sent[osd.number] for osd in staying):
            return why_needed(current, groups(toolbox.read("pg", "ls")), {osd.number for osd in staying})
        sleep(_POLL_SECONDS)
    return "the manager has not received the current statistics of every OSD"


def _request_reports(toolbox: Toolbox) -> dict[int, int]:
    """Make every OSD send its statistics, and return the sequence number of each report, by OSD."""
    output = toolbox.run("tell", "osd.*", "flush_pg_stats", partial=True)  # it fails for the OSDs that are down
    answers = re.findall(r"^osd\.(\d+): (\d+)$", output, re.MULTILINE)
    return {int(osd): int(sequence) for osd, sequence in answers}


def _received_reports(toolbox: Toolbox) -> dict[int, int]:
    """Return the sequence number of the latest report that the manager has, by OSD."""
    return {stats["osd"]: stats["seq"] for stats in toolbox.read("pg", "dump", "osds").get("osd_stats", ())}


def map_of(toolbox: Toolbox, fsid: str) -> OsdMap:
    """Read the OSD map. Raise Refused if it is of another Ceph cluster than the recorded one."""
    current = osd_map(toolbox.read("osd", "dump"))
    if current.fsid != fsid:
        raise Refused(
            f"the toolbox in {toolbox.namespace} reaches Ceph cluster {current.fsid}, but the OSDs were recorded in "
            f"{fsid}. Next: compare {toolbox.by_hand('fsid')} with the CephCluster's status",
            final=True,
        )
    return current
