"""Remove the OSDs whose disks are wiped or gone, and then what is left of them.

An OSD is the Ceph daemon of one disk. *Purging* it makes Ceph forget it for good, so that is done only once it is
proved that all data has enough copies elsewhere. Once all recorded OSDs are purged, their leftovers go: the CRUSH
host that grouped them, their Deployments, and their authentication keys.

Ceph reuses the number of a purged OSD, so OSDs are identified by UUID throughout. `recorded.osds` has the UUIDs
that were read before the machine's removal. The toolbox runs `ceph` commands. The `plan_` functions only read, and
return actions for the caller to apply.
"""

from collections.abc import Iterator, Sequence
from functools import partial

from guards.shared.messages.remedies import Remedy, safe_remedy
from guards.shared.storage import Disks
from guards.storage.rook.evidence import Osd, OsdMap, find_other_down_osds, find_removal_risk, format_osds, read_osd_map
from guards.storage.rook.objects import DEPLOYMENT, OsdDeployment, RecordedOsds
from guards.storage.rook.successor import manual_purge_remedy
from guards.storage.rook.toolbox import Toolbox
from guards.storage.steps import MAX_EVIDENCE_AGE_SECONDS, Refused, StepContext, StorageAction


def leaving_osd_uuids(context: StepContext, recorded: RecordedOsds) -> list[str]:
    """Return the UUIDs of the OSDs on all machines that the replacement removes. The data must need none of them."""
    uuids = list(recorded.osds)
    for record in context.other_records:
        uuids += record.get("osds", ())
    return uuids


def plan_purges(
    context: StepContext,
    toolbox: Toolbox,
    osd_map: OsdMap,
    recorded: RecordedOsds,
    deployments: Sequence[OsdDeployment],
) -> list[StorageAction]:
    """Return actions to purge the recorded OSDs that Ceph still has. Raise Refused if one may be needed."""
    osds = osd_map.find_osds(recorded.osds)
    refusal_prefix = f"{format_osds(osds)} in {toolbox.namespace} not purged"

    # The pod of an OSD that has just started can be Ready before the map shows the OSD as up.
    running_uuids = {deployment.uuid for deployment in deployments if deployment.is_running}
    if running_osds := [osd for osd in osds if osd.is_up or osd.uuid in running_uuids]:
        cause = f"{refusal_prefix}: {format_osds(running_osds)} is running, so its disk survived"
        if context.entry.disks is Disks.KEPT:  # it has not answered yet
            raise Refused(cause, remedies=[toolbox.inspection("osd tree", "check the OSDs")])
        keep = safe_remedy("if replacements keep the disks, set `disks: kept`")
        raise Refused(cause, remedies=[keep, Remedy("purge the machine's other OSDs by hand")])
    if cause := find_removal_risk(toolbox, osd_map, leaving_osd_uuids(context, recorded), context.sleep):
        raise Refused(f"{refusal_prefix}: {cause}", remedies=[toolbox.inspection("health detail", "repair Ceph")])

    # An OSD on a PersistentVolumeClaim is left to the user, who is told so once all the others are purged.
    pvc_backed_uuids = {deployment.uuid for deployment in deployments if deployment.is_pvc_backed}
    purgeable = [osd for osd in osds if osd.uuid not in pvc_backed_uuids]
    if not purgeable:
        by_hand = manual_purge_remedy(toolbox.namespace, osds, "its claim may be deleted")
        raise Refused(f"{refusal_prefix}: its claim must go too, and the step deletes none", remedies=[by_hand])
    return [
        StorageAction(f"purge {osd} ({osd.uuid})", partial(_purge, context, toolbox, recorded, osd))
        for osd in purgeable
    ]


def _purge(context: StepContext, toolbox: Toolbox, recorded: RecordedOsds, osd: Osd) -> None:
    """Archive an OSD's crash reports, and purge it.

    The reports go first, because they name the OSD by its number, which a new OSD can get after the purge.

    The usual `osd purge` waits for a manager, which forwards it to the monitors as `purge-actual`. This function sends
    that command directly. The monitors still refuse it if the OSD is up.
    """
    new_crashes = toolbox.read_json("crash", "ls-new")
    crash_ids = [crash["crash_id"] for crash in new_crashes if crash["entity_name"] == str(osd)]
    osd_map = read_osd_map(toolbox, recorded.fsid)

    # The command takes a number, which Ceph reuses, so the number must still belong to the recorded UUID.
    current_numbers = [match.number for match in osd_map.find_osds([osd.uuid])]
    has_lost_number = current_numbers != [osd.number]
    if has_lost_number or find_other_down_osds(osd_map, leaving_osd_uuids(context, recorded)):
        raise Refused(
            f"{osd} not purged: Ceph's OSDs changed just now",
            remedies=[toolbox.inspection("osd tree", "check the OSDs")],
        )

    for crash_id in crash_ids:
        toolbox.run("crash", "archive", crash_id)
    toolbox.run("osd", "purge-actual", str(osd), "--yes-i-really-mean-it", within=MAX_EVIDENCE_AGE_SECONDS)


def plan_cleanup(
    context: StepContext,
    toolbox: Toolbox,
    osd_map: OsdMap,
    recorded: RecordedOsds,
    deployments: Sequence[OsdDeployment],
) -> Iterator[StorageAction]:
    """Yield the actions that remove the CRUSH hosts, Deployments and keys of purged OSDs."""
    # The hosts go first, because deleting a Deployment makes Rook's operator prepare the empty disks.
    hosts_in_use = {deployment.crush_host for deployment in deployments if deployment.uuid not in recorded.osds}
    yield from _plan_host_cleanup(toolbox, osd_map, set(recorded.hosts) - hosts_in_use)

    namespace = toolbox.namespace
    for deployment in deployments:
        if deployment.uuid in recorded.osds:
            client = context.get_write_client()
            delete = partial(
                client.delete, DEPLOYMENT, namespace, deployment.name, deployment.uid, deployment.resource_version
            )
            yield StorageAction(f"delete Deployment {namespace}/{deployment.name}", delete)

    yield from plan_key_removals(toolbox, osd_map, recorded)


def _plan_host_cleanup(toolbox: Toolbox, osd_map: OsdMap, unused_hosts: set[str]) -> Iterator[StorageAction]:
    """Yield the actions that remove each unused CRUSH host, or clear its `noout` if it still has OSDs."""
    for bucket in toolbox.read_json("osd", "tree")["nodes"]:
        host = bucket["name"]
        if bucket["type"] != "host" or host not in unused_hosts:
            continue
        if not bucket["children"]:  # its flags go with it
            remove_host = partial(_run_osd_command, toolbox, "crush", "rm", host)
            yield StorageAction(f"remove the empty CRUSH host {host}", remove_host)
        elif host in osd_map.noout_buckets:  # Rook clears its own flag only from a host that has a Deployment
            clear_flag = partial(_run_osd_command, toolbox, "unset-group", "noout", host)
            yield StorageAction(f"clear noout of CRUSH host {host}", clear_flag)


def plan_key_removals(toolbox: Toolbox, osd_map: OsdMap, recorded: RecordedOsds) -> Iterator[StorageAction]:
    """Yield the actions that remove the keys of the numbers that the successor's OSDs will get.

    A purged OSD's pod recreates its key whenever it restarts, and Ceph then refuses a new OSD with the same number.
    """
    keys = {key["entity"] for key in toolbox.read_json("auth", "ls")["auth_dump"]}
    for number in osd_map.next_free_osd_numbers(len(recorded.osds)):
        if f"osd.{number}" in keys:
            yield StorageAction(
                f"remove the key of the purged osd.{number}", partial(_remove_key, toolbox, recorded, number)
            )


def _remove_key(toolbox: Toolbox, recorded: RecordedOsds, number: int) -> None:
    """Remove the authentication key of an OSD number, unless an OSD has that number.

    Read the map again, because a new OSD may have got the number, and with it this key, since the first reading.
    """
    if all(osd.number != number for osd in read_osd_map(toolbox, recorded.fsid).osds):
        toolbox.run("auth", "rm", f"osd.{number}", within=MAX_EVIDENCE_AGE_SECONDS)


def _run_osd_command(toolbox: Toolbox, *words: str) -> None:
    """Run `ceph osd ...` and drop its output, because a StorageAction returns nothing."""
    toolbox.run("osd", *words)
