"""Prove, as of now, that Ceph's data does not depend on the OSDs (disk daemons) that are to be wiped or purged.

Ceph's stored status can look healthy when it is not. Without a manager, the monitors repeat the last known states of
the placement groups. A hung OSD stays `up`, and its groups stay `clean`. A group's epoch does not reveal stale data
either, because a group that has not changed keeps reporting an old epoch.

So every other OSD is asked to send new statistics, and answers with their sequence number. The placement groups are
read only after the manager has received all those reports.
"""

import re
from collections.abc import Callable, Collection

from guards.storage.rook.maps import (
    OsdMap,
    find_data_risk,
    find_other_down_osds,
    format_osds,
    parse_osd_map,
    parse_placement_groups,
)
from guards.storage.rook.toolbox import Toolbox
from guards.storage.steps import Refused

_NO_REPORT = 0
"""The sequence number for an OSD from which the manager has no report."""
_MAX_POLLS = 8
_POLL_SECONDS = 2
"""The manager takes in the OSDs' reports every 2 to 5 seconds."""


def find_removal_risk(
    toolbox: Toolbox, current_map: OsdMap, leaving_uuids: Collection[str], sleep: Callable[[float], None]
) -> str:
    """Return why the OSDs with these UUIDs may still be needed. Empty if they are not."""
    if not toolbox.read_json("mgr", "stat")["available"]:
        return "no manager is active, so the states of the placement groups are unknown"
    if down := find_other_down_osds(current_map, leaving_uuids):
        return f"{format_osds(down)} of another machine is down"

    remaining_osds = [osd for osd in current_map.osds if osd.is_up and osd.uuid not in leaving_uuids]
    sent_sequences = _request_reports(toolbox)
    unresponsive = [osd for osd in remaining_osds if osd.number not in sent_sequences]
    if unresponsive:  # the map still shows a hung OSD as up
        return f"{format_osds(unresponsive)} of another machine does not answer"

    awaited_sequences = {osd.number: sent_sequences[osd.number] for osd in remaining_osds}
    if not _wait_for_reports(toolbox, awaited_sequences, sleep):
        return "the manager has not received the current statistics of every OSD"

    placement_groups = parse_placement_groups(toolbox.read_json("pg", "ls"))
    return find_data_risk(current_map, placement_groups, {osd.number for osd in remaining_osds})


def _wait_for_reports(toolbox: Toolbox, sequences: dict[int, int], sleep: Callable[[float], None]) -> bool:
    """Wait until the manager has each OSD's report with the given sequence number. Return False on a timeout."""
    for _ in range(_MAX_POLLS):
        received = _received_reports(toolbox)
        if all(received.get(osd, _NO_REPORT) >= sequence for osd, sequence in sequences.items()):
            return True
        sleep(_POLL_SECONDS)
    return False


def _request_reports(toolbox: Toolbox) -> dict[int, int]:
    """Make every OSD send its statistics, and return the sequence number of each report, by OSD."""
    output = toolbox.run("tell", "osd.*", "flush_pg_stats", partial=True)  # it fails for the OSDs that are down
    answers = re.findall(r"^osd\.(\d+): (\d+)$", output, re.MULTILINE)
    return {int(osd): int(sequence) for osd, sequence in answers}


def _received_reports(toolbox: Toolbox) -> dict[int, int]:
    """Return the sequence number of the latest report that the manager has, by OSD."""
    return {stats["osd"]: stats["seq"] for stats in toolbox.read_json("pg", "dump", "osds").get("osd_stats", ())}


def read_osd_map(toolbox: Toolbox, fsid: str) -> OsdMap:
    """Read the OSD map. Raise Refused if it is of another Ceph cluster than the recorded one."""
    current_map = parse_osd_map(toolbox.read_json("osd", "dump"))
    if current_map.fsid != fsid:
        raise Refused(
            f"the toolbox in {toolbox.namespace} reaches Ceph cluster {current_map.fsid}, but the OSDs were recorded "
            f"in {fsid}. Next: compare {toolbox.format_command('fsid')} with the CephCluster's status",
            final=True,
        )
    return current_map
