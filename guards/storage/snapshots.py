"""Hold a wipe for the snapshots that a storage system does not report, but that Kubernetes knows.

A rebuilt replica or a cloned database has the data of its volume, but not the snapshots on the wiped disk.
"""

import shlex
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import NotServed
from guards.kube.fields import get_str, is_deleting, require_str
from guards.kube.ports import Object
from guards.shared.messages.remedies import Remedy, Risk
from guards.storage.copies import NodeHold

WAIVER_PREFIX = "snapshot/"
"""The start of the waiver name of each hold for unreported snapshots."""
_CONTENT = Kind("VolumeSnapshotContent", "snapshot.storage.k8s.io", "volumesnapshotcontents", ("v1",))


@dataclass(frozen=True, slots=True)
class VolumeSnapshot:
    """A VolumeSnapshotContent, with the name of the VolumeSnapshot that has or had it."""

    content_name: str
    namespace: str
    name: str
    driver: str
    volume_handle: str  # of the volume that it was taken from; empty if it was imported


def read_volume_snapshots(reader: Client) -> list[VolumeSnapshot]:
    """Return the snapshots that may be on the machines. Raises KubeError."""
    try:
        return [snapshot for snapshot in reader.list(_CONTENT, CLUSTER_WIDE, ANY_LABELS, _parse_content) if snapshot]
    except NotServed:  # the CRD is optional
        return []


def _parse_content(content: Object) -> VolumeSnapshot | None:
    is_uploaded = get_str(content, "status", "snapshotHandle").lower().startswith("s3://")  # a backup of LINSTOR's
    if is_uploaded or is_deleting(content):
        return None
    return VolumeSnapshot(
        content_name=require_str(content, "metadata", "name"),
        namespace=get_str(content, "spec", "volumeSnapshotRef", "namespace"),
        name=get_str(content, "spec", "volumeSnapshotRef", "name"),
        driver=get_str(content, "spec", "driver"),
        volume_handle=get_str(content, "spec", "source", "volumeHandle"),
    )


def hold_for_snapshot(snapshot: VolumeSnapshot, node_names: Iterable[str]) -> Iterator[NodeHold]:
    """Yield a hold on each Node that may have the snapshot."""
    name = f"{snapshot.namespace}/{snapshot.name}"
    text = f"back up VolumeSnapshot {name}, and then delete it, and its VolumeSnapshotContent if that is retained"
    command = shlex.join(["kubectl", "-n", snapshot.namespace, "delete", "volumesnapshot", snapshot.name])
    for node_name in node_names:
        cause = f"VolumeSnapshot {name} (content {snapshot.content_name}) may have its only copy on Node {node_name}"
        yield NodeHold(node_name, WAIVER_PREFIX + name, cause, remedies=(Remedy(text, command, loss=Risk.DATA),))
