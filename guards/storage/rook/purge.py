"""Remove the OSDs of a wiped machine, and then what is left of them."""

from collections.abc import Iterator, Sequence
from functools import partial

from guards.storage.rook.evidence import map_of, why_unproven
from guards.storage.rook.maps import Osd, OsdMap, named, others_down
from guards.storage.rook.objects import DEPLOYMENT, OsdDeployment, Recorded
from guards.storage.rook.toolbox import Toolbox
from guards.storage.steps import FRESH, Action, Call, Refused


def leaving(call: Call, recorded: Recorded) -> list[str]:
    """Return the UUIDs of the OSDs on all machines that the replacement removes. The data must need none of them."""
    return [*recorded.osds, *(uuid for record in call.others for uuid in record.get("osds", ()))]


def purges(
    call: Call, toolbox: Toolbox, current: OsdMap, recorded: Recorded, deployments: Sequence[OsdDeployment]
) -> list[Action]:
    """Return what purges the recorded OSDs that Ceph still has. Raise Refused if one may be alive or needed."""
    osds = current.having(recorded.osds)
    what, look = f"{named(osds)} in {toolbox.namespace} not purged", toolbox.by_hand("health detail")
    running = {each.uuid for each in deployments if each.running}
    if alive := [each for each in osds if each.up or each.uuid in running]:
        raise Refused(
            f"{what}: {named(alive)} is running, so its disk survived. Next: purge the others by hand; "
            "if replacements keep the disks, set `disks: kept`"
        )
    if cause := why_unproven(toolbox, current, leaving(call, recorded), call.sleep):
        raise Refused(f"{what}: {cause}. Next: repair Ceph, starting with {look}")
    claimed = {each.uuid for each in deployments if each.on_claim}
    if all(each.uuid in claimed for each in osds):
        raise Refused(
            f"{what}: its claim must go too, and the step deletes none. Next: run `kubectl rook-ceph -n "
            f"{toolbox.namespace} rook purge-osd {','.join(str(each.number) for each in osds)} --force`"
        )
    return [
        Action(f"purge {each} ({each.uuid})", partial(_purge, call, toolbox, recorded, each))
        for each in osds
        if each.uuid not in claimed
    ]


def _purge(call: Call, toolbox: Toolbox, recorded: Recorded, osd: Osd) -> None:
    """Archive an OSD's crash reports while its number is still its own, and purge it.

    `osd purge` waits for a manager, which forwards it as `purge-actual`. The monitors refuse that if the OSD is up.
    """
    crashes = [each["crash_id"] for each in toolbox.read("crash", "ls-new") if each["entity_name"] == str(osd)]
    current = map_of(toolbox, recorded.fsid)
    renumbered = [each.number for each in current.having([osd.uuid])] != [osd.number]
    if renumbered or others_down(current, leaving(call, recorded)):
        raise Refused(f"{osd} not purged: Ceph's OSDs changed just now. Next: run {toolbox.by_hand('osd tree')}")
    for crash in crashes:
        toolbox.run("crash", "archive", crash)
    toolbox.run("osd", "purge-actual", str(osd), "--yes-i-really-mean-it", within=FRESH)


def leftovers(
    call: Call, toolbox: Toolbox, current: OsdMap, recorded: Recorded, deployments: Sequence[OsdDeployment]
) -> Iterator[Action]:
    """Yield what removes the CRUSH hosts, Deployments and keys of purged OSDs.

    The hosts go first, because deleting a Deployment makes Rook's operator prepare the empty disks. Rook clears its own
    `noout` only from a host that has a Deployment. A purged OSD's pod creates its key anew whenever it restarts, and
    Ceph then refuses the new OSD that would get the same number.
    """
    in_use = {each.host for each in deployments if each.uuid not in recorded.osds}
    for bucket in toolbox.read("osd", "tree")["nodes"]:
        host = bucket["name"]
        if bucket["type"] != "host" or host not in recorded.hosts or host in in_use:
            continue
        if not bucket["children"]:  # its flags go with it
            yield Action(f"remove the empty CRUSH host {host}", partial(_change, toolbox, "crush", "rm", host))
        elif host in current.noout_buckets:
            yield Action(f"clear noout of CRUSH host {host}", partial(_change, toolbox, "unset-group", "noout", host))
    for each in deployments:
        if each.uuid in recorded.osds:
            delete = partial(call.changer().delete, DEPLOYMENT, toolbox.namespace, each.name, each.uid, each.version)
            yield Action(f"delete Deployment {toolbox.namespace}/{each.name}", delete)
    yield from stale_keys(toolbox, current, recorded)


def stale_keys(toolbox: Toolbox, current: OsdMap, recorded: Recorded) -> Iterator[Action]:
    """Yield what removes the keys of the numbers that the successor's OSDs will get."""
    keys = {each["entity"] for each in toolbox.read("auth", "ls")["auth_dump"]}
    for number in current.next_numbers(len(recorded.osds)):
        if f"osd.{number}" in keys:
            yield Action(f"remove the key of the purged osd.{number}", partial(_remove_key, toolbox, recorded, number))


def _remove_key(toolbox: Toolbox, recorded: Recorded, number: int) -> None:
    """Read the map again, because a new OSD may have got the number, and with it this key, since the first reading."""
    if all(each.number != number for each in map_of(toolbox, recorded.fsid).osds):
        toolbox.run("auth", "rm", f"osd.{number}", within=FRESH)


def _change(toolbox: Toolbox, *words: str) -> None:
    toolbox.run("osd", *words)
