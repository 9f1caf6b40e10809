"""What Ceph says about its OSDs and placement groups, and whether the data survives without some OSDs. No I/O.

An OSD is the daemon that serves one disk. It is `up` while it runs, and `in` while Ceph assigns data to it. A Ceph pool
is divided into placement groups. Each group has copies, or erasure-coded *shards*, on several OSDs, and serves requests
only while it has the pool's `min_size` of them.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from guards.kube.ports import Object

_DOUBTFUL_STATES = frozenset({"stale", "laggy", "inconsistent", "recovery_unfound", "backfill_unfound"})
"""The states in which even an active placement group may lack a good copy."""


@dataclass(frozen=True, slots=True)
class Osd:
    number: int
    uuid: str
    is_up: bool
    has_data: bool
    """Whether Ceph expects data on it: it is `in`, and has been up once."""
    has_noout_flag: bool
    """Whether it has the flag that keeps Ceph from moving its data elsewhere while it is down."""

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
    noout_buckets: frozenset[str]
    """The names of the CRUSH buckets, such as hosts, that have the flag `noout`."""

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


def parse_placement_groups(listing: Object) -> list[PlacementGroup]:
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


def find_data_risk(current_map: OsdMap, all_groups: Sequence[PlacementGroup], remaining_osds: Collection[int]) -> str:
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
