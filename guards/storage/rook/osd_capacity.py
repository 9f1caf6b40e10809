"""Count the OSDs (Ceph's disk daemons) on a replacement Node, and advise on a shortage. No I/O.

A replacement stays open until as many OSDs run as were recorded on the old machine.
"""

from collections.abc import Iterator, Sequence

from guards.shared.remedies import Remedy, inspection_remedy, safe_remedy
from guards.storage.capacity import Capacity
from guards.storage.rook.maps import OsdMap
from guards.storage.rook.objects import OsdDeployment, RecordedOsds
from guards.storage.rook.successor import (
    SuccessorNode,
    describe_uuids,
    join_names,
    prepare_log_command,
    restart_operator_remedy,
    unlisted_node_remedies,
)

DISK_WIPING_DOCS = "docs/storage.md#how-to-wipe-a-disk"


def measure_capacity(successor: SuccessorNode, current_map: OsdMap, recorded: RecordedOsds) -> Capacity:
    """Count the new OSDs that take data on the successor, and the recorded ones that are back."""
    local_uuids = {deployment.uuid for deployment in successor.local_deployments}
    new_uuids = local_uuids.difference(recorded.osds)
    running = [osd for osd in current_map.find_osds(recorded.osds) if osd.is_up]
    running += [osd for osd in current_map.find_osds(new_uuids) if osd.is_up and osd.has_data]

    running_uuids = {osd.uuid for osd in running}
    causes = tuple(_shortage_remedies(successor, current_map, recorded, running_uuids))
    return Capacity(
        unit=f"OSDs running on Node {successor.node_name}",
        usable_count=len(running),
        expected_count=len(recorded.osds),
        shortage_remedies=causes,
    )


def _shortage_remedies(
    successor: SuccessorNode, current_map: OsdMap, recorded: RecordedOsds, running: set[str]
) -> Iterator[Remedy]:
    """Yield what to do about each likely cause of a missing OSD, the likeliest first."""
    yield from unlisted_node_remedies(successor)
    yield from _disk_remedies(successor, current_map, recorded, running)

    describe = f"kubectl describe node {successor.node_name}"
    yield inspection_remedy("see whether the Node's labels and taints fit the CephCluster's placement", describe)
    yield restart_operator_remedy(successor)


def _disk_remedies(
    successor: SuccessorNode, current_map: OsdMap, recorded: RecordedOsds, running: set[str]
) -> Iterator[Remedy]:
    """Yield the advice for a disk that has no running OSD. `running` has the UUIDs of the OSDs that work.

    The disk may have the Deployment of a purged OSD, that of a new OSD that does not start, or no Deployment at all.
    """
    idle = [deployment for deployment in successor.local_deployments if deployment.uuid not in running]
    purged_uuids = set(recorded.osds) - {osd.uuid for osd in current_map.osds}
    purged = [deployment for deployment in idle if deployment.uuid in purged_uuids]

    if purged:
        yield from _purged_osd_remedies(successor, purged)
    elif idle:
        describe = successor.kubectl_command(f"describe deployment {join_names(idle)}")
        yield inspection_remedy("find out why a new OSD is not up and in", describe)
    else:
        yield _skipped_disks_remedy(successor)


def _purged_osd_remedies(successor: SuccessorNode, purged: Sequence[OsdDeployment]) -> Iterator[Remedy]:
    """Yield the advice for Deployments on the successor whose OSDs Ceph no longer has."""
    names = join_names(purged)
    delete = successor.kubectl_command(f"delete deployment {names}")
    if successor.are_old_osds_discarded:  # the step has deleted these Deployments, so Rook has created them again
        cause = "Rook has found a purged OSD again, so its disk was not wiped completely: look up its ROOK_BLOCK_PATH"
        yield inspection_remedy(cause, successor.kubectl_command(f"describe deployment {names}"))
        # The user may read this advice much later, when the device path and the Deployment's name can belong to
        # another OSD. So the disk is identified by its UUID.
        wipe = f"wipe only that disk on Node {successor.node_name} whose label has {describe_uuids(purged)}"
        yield Remedy(f"{wipe} ({DISK_WIPING_DOCS}), and delete its Deployment", delete)
    else:
        yield safe_remedy("delete the Deployment of the purged OSD, so that Rook looks at the disks again", delete)
        yield _skipped_disks_remedy(successor)


def _skipped_disks_remedy(successor: SuccessorNode) -> Remedy:
    text = f"see why Rook skips each disk: it may be in use, filtered out, or not wiped completely ({DISK_WIPING_DOCS})"
    return inspection_remedy(text, prepare_log_command(successor))
