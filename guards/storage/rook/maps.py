"""What Ceph says about its OSDs and placement groups, and whether the data survives without some OSDs. No I/O."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from guards.kube.ports import Object

_DOUBTFUL = frozenset({"stale", "laggy", "inconsistent", "recovery_unfound", "backfill_unfound"})
"""The states in which even an active placement group may lack a good copy."""


@dataclass(frozen=True, slots=True)
class Osd:
    number: int
    uuid: str
    up: bool
    has_data: bool
    """Whether Ceph expects data on it: it is `in`, and has been up once."""
    noout: bool

    def __str__(self) -> str:
        return f"osd.{self.number}"


@dataclass(frozen=True, slots=True)
class Pool:
    name: str
    min_size: int
    groups: int


@dataclass(frozen=True, slots=True)
class OsdMap:
    """The monitors' map. It shows a hung OSD as up for half a minute, or for 15 minutes if its peers died too."""

    fsid: str
    osds: tuple[Osd, ...]
    pools: Mapping[int, Pool]
    noout_buckets: frozenset[str]

    def having(self, uuids: Collection[str]) -> list[Osd]:
        return [each for each in self.osds if each.uuid in uuids]

    def next_numbers(self, count: int) -> list[int]:
        """Return the numbers that Ceph gives to so many new OSDs: the lowest free ones."""
        taken = {each.number for each in self.osds}
        return [number for number in range(len(taken) + count) if number not in taken][:count]


@dataclass(frozen=True, slots=True)
class Group:
    """A placement group."""

    name: str
    pool: int
    states: frozenset[str]
    complete: Mapping[int, str]
    """The OSDs that miss none of its objects, each with a name for its copy. Duplicates of a shard share a name."""
    unfound: bool


def osd_map(dump: Object) -> OsdMap:
    """Parse `ceph osd dump`."""
    osds = (
        Osd(each["osd"], each["uuid"], bool(each["up"]), bool(each["in"] and each["up_from"]), "noout" in each["state"])
        for each in dump["osds"]
    )
    pools = {each["pool"]: Pool(each["pool_name"], each["min_size"], each["pg_num"]) for each in dump["pools"]}
    flagged = frozenset(name for name, flags in dump["crush_node_flags"].items() if "noout" in flags)
    return OsdMap(dump["fsid"], tuple(osds), pools, flagged)


def groups(listing: Object) -> list[Group]:
    """Parse `ceph pg ls`. A manager that has not heard from all OSDs yet lists none."""
    return [_group(each) for each in listing.get("pg_stats", ())] if listing["pg_ready"] else []


def _group(stats: Object) -> Group:
    states = frozenset(stats["state"].split("+"))
    # As in `ceph osd ok-to-stop`. A shard of an erasure-coded pool is written as `OSD(SHARD)`.
    complete = stats["avail_no_missing"] if "degraded" in states else stats["acting"]
    copies = {int(osd): shard or osd for osd, _, shard in (str(each).partition("(") for each in complete)}
    pool = int(stats["pgid"].partition(".")[0])
    return Group(stats["pgid"], pool, states, copies, stats["stat_sum"]["num_objects_unfound"] > 0)


def others_down(current: OsdMap, leaving: Collection[str]) -> list[Osd]:
    """Return the OSDs that should have data and are down, apart from those with these UUIDs."""
    return [each for each in current.osds if each.has_data and not each.up and each.uuid not in leaving]


def why_needed(current: OsdMap, found: Sequence[Group], staying: Collection[int]) -> str:
    """Return why the data may need more than the `staying` OSDs. Empty if every pool has `min_size` copies on them."""
    for number, pool in current.pools.items():
        own = [each for each in found if each.pool == number]
        if len(own) < pool.groups:
            return f"the manager knows {len(own)} of the {pool.groups} placement groups of pool {pool.name}"
        for group in own:
            what = f"placement group {group.name} of pool {pool.name}"
            if "active" not in group.states or group.states & _DOUBTFUL:
                return f"{what} is {'+'.join(sorted(group.states))}"
            if group.unfound:
                return f"{what} has unfound objects"
            if (left := len({copy for osd, copy in group.complete.items() if osd in staying})) < pool.min_size:
                return f"{what} has {left} complete copies on other OSDs, and needs {pool.min_size}"
    return ""


def named(osds: Iterable[Osd]) -> str:
    return ", ".join(map(str, osds))
