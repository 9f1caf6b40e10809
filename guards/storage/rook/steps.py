"""What runs around each machine that has OSDs: `guards.storage.steps.StorageSystem` for Ceph under Rook.

- With wiped disks, the step before the machine proves that Ceph can do without its OSDs. The step after it purges them,
  and waits until Rook has created as many new ones.
- With kept disks, the step before the machine sets `noout`, so that Ceph does not move their data. The step after it
  waits for the same OSDs to return, and clears the flag. With the user's word, it purges those that do not return.

An OSD is the Ceph daemon for one disk, and the toolbox runs `ceph` commands. A `StorageRecord` is `RecordedOsds` as a
dict, which is stored between the two steps. It is empty for a machine without OSDs.

The step before the machine calls `record` and `prepare`. The step after it calls `discard` or
`await_return`, then `capacity`, `plan_disk_rescan` if OSDs stay missing, and finally `release`.
These functions only read: the step applies the actions that they return.
"""

from dataclasses import asdict, replace

from pydantic import TypeAdapter, ValidationError

from guards.kube.access import ANY_LABELS
from guards.kube.fields import get_metadata_map, get_str
from guards.kube.ports import Object
from guards.shared.argo.hooks import DATA_ELSEWHERE_INPUT
from guards.shared.messages.cli_hints import CEPH_CLUSTERS
from guards.shared.messages.remedies import inspection_remedy, safe_remedy
from guards.shared.storage import Disks
from guards.storage.capacity import Capacity
from guards.storage.rook import noout, operator, purge, successor
from guards.storage.rook.evidence import Osd, find_other_down_osds, find_removal_risk, parse_osd_map, read_osd_map
from guards.storage.rook.objects import (
    CEPH_CLUSTER,
    DEPLOYMENT,
    HOSTNAME_LABEL,
    OSD_SELECTOR,
    OsdDeployment,
    RecordedOsds,
    parse_osd_deployment,
    parse_storage_nodes,
)
from guards.storage.rook.toolbox import Toolbox, open_toolbox, require_toolbox
from guards.storage.rules import may_discard_copies
from guards.storage.steps import Refused, StepContext, StorageAction, StorageRecord, find_node


def record(call: StepContext) -> StorageRecord:
    """Return the identities of the Ceph cluster, and of the OSDs that are pinned to the machine's Node."""
    namespace = call.entry.namespace
    node_name = call.hook_values["node"]
    if not node_name:
        return {}

    labels = _read_node_labels(call, node_name)
    local_deployments = [deployment for deployment in _list_osd_deployments(call) if deployment.is_pinned_to(labels)]
    if not local_deployments:
        return {}

    require_toolbox(call)  # a drill only records, and must fail where the step would
    fsids = call.reader.list(CEPH_CLUSTER, namespace, ANY_LABELS, _parse_fsid)
    uuids = [deployment.uuid for deployment in local_deployments]
    has_one_fsid = len(fsids) == 1 and bool(fsids[0])
    if not has_one_fsid or not all(uuids):
        raise Refused(
            f"the OSDs of Node {node_name} cannot be identified: "
            f"{namespace} needs one CephCluster with status.ceph.fsid, "
            "and ROOK_OSD_UUID in each OSD's Deployment",
            remedies=[inspection_remedy("check the CephCluster", f"kubectl -n {namespace} describe {CEPH_CLUSTERS}")],
        )

    hosts = {deployment.crush_host for deployment in local_deployments}
    return asdict(RecordedOsds(fsid=fsids[0], osds=sorted(uuids), hosts=sorted(hosts)))


def _parse_fsid(ceph_cluster: Object) -> str:
    """Return the ID of the Ceph cluster, or "" if Rook has not reported it."""
    return get_str(ceph_cluster, "status", "ceph", "fsid")


def describe(record: StorageRecord) -> str:
    return f"the OSDs {', '.join(_parse_record(record).osds)}"


def prepare(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Raise Refused if Ceph needs the OSDs. With kept disks, return the actions that set `noout`."""
    recorded = _parse_record(record)
    toolbox = open_toolbox(call)
    osd_map = read_osd_map(toolbox, recorded.fsid)

    is_kept = call.entry.disks is Disks.KEPT
    leaving_uuids = purge.leaving_osd_uuids(call, recorded)
    # A faulty Node goes although Ceph is unhealthy, and takes its working OSDs with it.
    own_osds = osd_map.find_osds(recorded.osds)
    if call.hook_values.get(DATA_ELSEWHERE_INPUT):  # it covers no other machine's fault, which no check shows now
        is_in_doubt = bool(find_other_down_osds(osd_map, leaving_uuids))
    else:
        is_in_doubt = not all(osd.is_up for osd in own_osds)
    needs_evidence = not is_kept or (is_in_doubt and any(osd.is_up for osd in own_osds))
    if needs_evidence and (cause := find_removal_risk(toolbox, osd_map, leaving_uuids, call.sleep)):
        raise Refused(
            f"Node {call.hook_values['node']} must not be {'removed' if is_kept else 'wiped'}: {cause}",
            remedies=[toolbox.inspection("health detail", "check that every pool has min_size copies on other hosts")],
        )
    return noout.plan_set_noout(toolbox, osd_map, recorded.osds) if is_kept else []


def discard(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Return the actions that purge the lost OSDs or, once all are purged, remove their leftovers."""
    recorded = _parse_record(record)
    toolbox = open_toolbox(call)
    osd_map = read_osd_map(toolbox, recorded.fsid)
    if call.entry.disks is Disks.KEPT:
        returned = {osd.uuid for osd in osd_map.find_osds(recorded.osds) if _is_back(toolbox, osd)}
        recorded = replace(recorded, osds=[uuid for uuid in recorded.osds if uuid not in returned])

    deployments = _list_osd_deployments(call)
    if osd_map.find_osds(recorded.osds):
        return purge.plan_purges(call, toolbox, osd_map, recorded, deployments)
    return list(purge.plan_cleanup(call, toolbox, osd_map, recorded, deployments))


def await_return(call: StepContext, record: StorageRecord) -> None:
    """Raise Refused until each recorded OSD is running again, or has been purged by a person."""
    recorded = _parse_record(record)
    toolbox = open_toolbox(call)
    osds = read_osd_map(toolbox, recorded.fsid).find_osds(recorded.osds)
    missing = [osd for osd in osds if not _is_back(toolbox, osd)]
    if missing:
        raise successor.missing_osds_refusal(_read_successor(call), missing, call.hook_values["node"])


def _is_back(toolbox: Toolbox, osd: Osd) -> bool:
    if not osd.is_up:
        return False
    # The map can show a dead OSD as up for minutes, so the OSD itself must answer.
    return bool(toolbox.run("tell", str(osd), "version", partial=True).strip())


def capacity(call: StepContext, record: StorageRecord) -> list[Capacity]:
    """Count the OSDs that run on the successor."""
    recorded = _parse_record(record)
    successor_node = _read_successor(call)
    osd_map = read_osd_map(open_toolbox(call), recorded.fsid)
    measured = successor.measure_capacity(successor_node, osd_map, recorded)

    # Rook creates an OSD's Deployment after its prepare job has set up the disk, so that job can explain a missing one.
    lacks_deployment = len(successor_node.local_deployments) < measured.expected_count
    if measured.usable_count < measured.expected_count and lacks_deployment:
        return [replace(measured, evidence=operator.describe_prepare_job(call))]
    return [measured]


def plan_disk_rescan(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Return the actions that make Rook look at the successor's empty disks again."""
    recorded = _parse_record(record)
    toolbox = open_toolbox(call)
    if not may_discard_copies(call.entry, call.hook_values):
        return []  # a kept OSD needs no new reconcile, and a purge is for a person to decide
    key_removals = purge.plan_key_removals(toolbox, read_osd_map(toolbox, recorded.fsid), recorded)
    return [*key_removals, *operator.plan_restart(call)]


def release(call: StepContext, record: StorageRecord | None) -> list[StorageAction]:
    """Return the actions that clear our `noout` from the recorded OSDs, or from all if `record` is None."""
    if call.entry.disks is Disks.WIPED:  # `prepare` sets the flag only for kept disks
        return []
    if record == {}:  # the machine had no OSDs
        return []
    toolbox = open_toolbox(call)
    uuids = None if record is None else _parse_record(record).osds
    return noout.plan_clear_noout(toolbox, parse_osd_map(toolbox.read_json("osd", "dump")), uuids)


def _read_node_labels(call: StepContext, name: str) -> dict[str, str]:
    node = find_node(call, name)
    if node is None:
        call.log(f"Node {name} is gone; assuming that its hostname label was its name")
        return {HOSTNAME_LABEL: name}
    return get_metadata_map(node, "labels")


def _read_successor(call: StepContext) -> successor.SuccessorNode:
    namespace = call.entry.namespace
    node_name = call.hook_values.get("successor_node", "")
    labels = _read_node_labels(call, node_name) if node_name else {}
    deployments = _list_osd_deployments(call)
    storage_nodes_per_cluster = call.reader.list(CEPH_CLUSTER, namespace, ANY_LABELS, parse_storage_nodes)
    return successor.SuccessorNode(
        namespace=namespace,
        node_name=node_name,
        labels=labels,
        all_osd_deployments=deployments,
        storage_node_names=storage_nodes_per_cluster[0] if storage_nodes_per_cluster else None,
        are_old_osds_discarded=may_discard_copies(call.entry, call.hook_values),
    )


def _list_osd_deployments(call: StepContext) -> list[OsdDeployment]:
    return call.reader.list(DEPLOYMENT, call.entry.namespace, OSD_SELECTOR, parse_osd_deployment)


def _parse_record(record: StorageRecord) -> RecordedOsds:
    try:
        return TypeAdapter(RecordedOsds).validate_python(record)
    except ValidationError as error:
        raise Refused(
            "the record names no OSDs", final=True, remedies=[safe_remedy("handle this machine's OSDs by hand")]
        ) from error
