"""Prove, as of now, that Ceph's data does not depend on the OSDs that are to be wiped or purged.

An OSD is `up` while it runs, and `in` while Ceph assigns data to it. Each placement group of a pool has copies, or
erasure-coded *shards*, on several OSDs, and serves requests only while it has the pool's `min_size` of them.

Ceph's stored status can look healthy when it is not. Without a manager, the monitors repeat the last known states of
the placement groups. A hung OSD stays `up`, and its groups stay `clean`. A group's epoch does not reveal stale data
either, because a group that has not changed keeps reporting an old epoch.

So every other OSD is asked to send new statistics, and answers with their sequence number. The placement groups are
read only after the manager has received all those reports.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from guards.kube.ports import Object
from guards.storage.rook.toolbox import Toolbox
from guards.storage.steps import Refused

_NO_REPORT = 0  # the sequence number for an OSD from which the manager has no report
_MAX_POLLS = 8
_POLL_SECONDS = 2  # the manager takes in the OSDs' reports every 2 to 5 seconds

_DOUBTFUL_STATES = frozenset({"stale", "laggy", "inconsistent", "recovery_unfound", "backfill_unfound"})
"""The states in which even an active placement group may lack a good copy."""


@dataclass(frozen=True, slots=True)
class Osd:
    number: int
    uuid: str
    is_up: bool
    has_data: bool  # whether Ceph expects data on it: it is `in`, and has been up once
    has_noout_flag: bool  # whether it has the flag that keeps Ceph from moving its data elsewhere while it is down

    def __str__(self) -> str:
        return f"osd.{self.number}"


@dataclass(frozen=True, slots=True)
class CephPool:
    name: str
    min_size: int
    placement_group_count: int


@dataclass(frozen=True, slots=True)
class OsdMap:
    """The monitors' map. It shows a hung OSD as up for half a minute, or for 15 minutes if its peers died too."""

    fsid: str
    osds: tuple[Osd, ...]
    pools_by_id: Mapping[int, CephPool]
    noout_buckets: frozenset[str]  # the names of the CRUSH buckets, such as hosts, that have the flag `noout`

    def find_osds(self, uuids: Collection[str]) -> list[Osd]:
        """Return the OSDs that have one of these UUIDs."""
        return [osd for osd in self.osds if osd.uuid in uuids]

    def next_free_osd_numbers(self, count: int) -> list[int]:
        """Return the numbers that Ceph gives to the next `count` new OSDs: the lowest free ones."""
        taken = {osd.number for osd in self.osds}
        candidates = range(len(taken) + count)  # at least `count` of these are free
        free_numbers = [number for number in candidates if number not in taken]
        return free_numbers[:count]


@dataclass(frozen=True, slots=True)
class PlacementGroup:
    """A part of a pool's objects. Its name is `POOL.GROUP`, such as `2.1f`."""

    name: str
    pool_id: int
    states: frozenset[str]
    complete_copies_by_osd: Mapping[int, str]
    """What each OSD that misses no object holds: a shard's ID, or the OSD's own number for a full copy."""
    has_unfound_objects: bool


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

    placement_groups = _parse_placement_groups(toolbox.read_json("pg", "ls"))
    return _find_data_risk(current_map, placement_groups, {osd.number for osd in remaining_osds})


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
            f"in {fsid}",
            remedies=[toolbox.inspection("fsid", "compare the toolbox's cluster with the CephCluster's status")],
            final=True,
        )
    return current_map


def parse_osd_map(dump: Object) -> OsdMap:
    """Parse `ceph osd dump`."""
    osds = (_parse_osd(row) for row in dump["osds"])
    pools = {row["pool"]: CephPool(row["pool_name"], row["min_size"], row["pg_num"]) for row in dump["pools"]}
    noout_buckets = frozenset(name for name, flags in dump["crush_node_flags"].items() if "noout" in flags)
    return OsdMap(fsid=dump["fsid"], osds=tuple(osds), pools_by_id=pools, noout_buckets=noout_buckets)


def _parse_osd(row: Object) -> Osd:
    return Osd(
        number=row["osd"],
        uuid=row["uuid"],
        is_up=bool(row["up"]),
        has_data=bool(row["in"] and row["up_from"]),
        has_noout_flag="noout" in row["state"],
    )


def _parse_placement_groups(listing: Object) -> list[PlacementGroup]:
    """Parse `ceph pg ls`."""
    if not listing["pg_ready"]:  # the manager has not heard from all OSDs yet
        return []
    return [_parse_group(stats) for stats in listing.get("pg_stats", ())]


def _parse_group(stats: Object) -> PlacementGroup:
    states = frozenset(stats["state"].split("+"))

    # The OSDs with a complete copy are chosen as in `ceph osd ok-to-stop`.
    holders = stats["avail_no_missing"] if "degraded" in states else stats["acting"]
    copies = {}
    for holder in holders:  # `OSD`, or `OSD(SHARD)` in an erasure-coded pool
        osd, _, shard = str(holder).partition("(")
        copies[int(osd)] = shard or osd

    pool = int(stats["pgid"].partition(".")[0])
    return PlacementGroup(
        name=stats["pgid"],
        pool_id=pool,
        states=states,
        complete_copies_by_osd=copies,
        has_unfound_objects=stats["stat_sum"]["num_objects_unfound"] > 0,
    )


def find_other_down_osds(current_map: OsdMap, leaving_uuids: Collection[str]) -> list[Osd]:
    """Return the OSDs that should have data and are down, apart from those with these UUIDs."""
    return [osd for osd in current_map.osds if osd.has_data and not osd.is_up and osd.uuid not in leaving_uuids]


def _find_data_risk(current_map: OsdMap, all_groups: Sequence[PlacementGroup], remaining_osds: Collection[int]) -> str:
    """Return why the data may need more than `remaining_osds`. Empty if every pool has `min_size` copies on them."""
    for number, pool in current_map.pools_by_id.items():
        pool_groups = [group for group in all_groups if group.pool_id == number]
        if len(pool_groups) < pool.placement_group_count:
            return (
                f"the manager knows {len(pool_groups)} of the {pool.placement_group_count} "
                f"placement groups of pool {pool.name}"
            )
        for group in pool_groups:
            if risk := _find_group_risk(group, pool, remaining_osds):
                return f"placement group {group.name} of pool {pool.name} {risk}"
    return ""


def _find_group_risk(group: PlacementGroup, pool: CephPool, remaining_osds: Collection[int]) -> str:
    """Return why the placement group is not safe with only `remaining_osds`, or "" if it is."""
    if "active" not in group.states or group.states & _DOUBTFUL_STATES:
        return f"is {'+'.join(sorted(group.states))}"
    if group.has_unfound_objects:
        return "has unfound objects"

    # Duplicates of a shard count once.
    copies = {copy for osd, copy in group.complete_copies_by_osd.items() if osd in remaining_osds}
    if len(copies) < pool.min_size:
        return f"has {len(copies)} complete copies on other OSDs, and needs {pool.min_size}"
    return ""


def format_osds(osds: Iterable[Osd]) -> str:
    return ", ".join(map(str, osds))
