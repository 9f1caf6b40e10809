"""What runs around each machine that has OSDs: `guards.storage.steps.System` for Ceph under Rook.

- With wiped disks, the step before the machine proves that Ceph can do without its OSDs. The step after it purges them,
  and waits until Rook has created as many new ones.
- With kept disks, the step before the machine sets `noout`, so that Ceph does not move their data. The step after it
  waits for the same OSDs to return, and clears the flag.
"""

from dataclasses import asdict, replace

from pydantic import TypeAdapter, ValidationError

from guards.kube.access import ANY_LABELS
from guards.kube.fields import string_map, text
from guards.shared.resources import CEPH_CLUSTERS
from guards.shared.storage import Disks
from guards.storage.capacity import Capacity
from guards.storage.rook import noout, operator, purge, successor
from guards.storage.rook.evidence import map_of, why_unproven
from guards.storage.rook.maps import Osd, osd_map
from guards.storage.rook.objects import (
    CEPH_CLUSTER,
    DEPLOYMENT,
    HOSTNAME,
    OSDS,
    OsdDeployment,
    Recorded,
    listed_nodes,
    osd_deployment,
)
from guards.storage.rook.toolbox import Toolbox, require_toolbox, toolbox_of
from guards.storage.rules import may_return
from guards.storage.steps import Action, Call, Record, Refused, node_named


def record(call: Call) -> Record:
    """Return the identities of the Ceph cluster, and of the OSDs that are pinned to the machine's Node."""
    namespace = call.entry.namespace
    node = call.values["node"]
    if not node:
        return {}

    labels = _read_node_labels(call, node)
    local_deployments = [deployment for deployment in _list_osd_deployments(call) if deployment.is_on(labels)]
    if not local_deployments:
        return {}

    require_toolbox(call)  # a drill only records, and must fail where the step would
    fsids = call.reader.list(CEPH_CLUSTER, namespace, ANY_LABELS, lambda item: text(item, "status", "ceph", "fsid"))
    uuids = [deployment.uuid for deployment in local_deployments]
    if len(fsids) != 1 or not fsids[0] or not all(uuids):
        raise Refused(
            f"the OSDs of Node {node} cannot be identified: {namespace} needs one CephCluster with status.ceph.fsid, "
            f"and ROOK_OSD_UUID in each OSD's Deployment. Next: run `kubectl -n {namespace} describe {CEPH_CLUSTERS}`"
        )

    hosts = {deployment.host for deployment in local_deployments}
    return asdict(Recorded(fsid=fsids[0], osds=sorted(uuids), hosts=sorted(hosts)))


def describe(record: Record) -> str:
    return f"the OSDs {', '.join(_parse_record(record).osds)}"


def prepare(call: Call, record: Record) -> list[Action]:
    """With kept disks, return the actions that set `noout`. Otherwise raise Refused if Ceph needs the OSDs."""
    recorded = _parse_record(record)
    toolbox = toolbox_of(call)
    current_map = map_of(toolbox, recorded.fsid)

    if call.entry.disks is Disks.KEPT:
        return noout.setting(toolbox, current_map, recorded.osds)
    if cause := why_unproven(toolbox, current_map, purge.leaving(call, recorded), call.sleep):
        raise Refused(
            f"Node {call.values['node']} must not be wiped: {cause}. Next: run {toolbox.by_hand('health detail')}; "
            "every pool needs min_size copies on other hosts"
        )
    return []


def discard(call: Call, record: Record) -> list[Action]:
    """Return the actions that purge the recorded OSDs or, once all are purged, remove their leftovers."""
    recorded = _parse_record(record)
    toolbox = toolbox_of(call)
    current_map = map_of(toolbox, recorded.fsid)
    deployments = _list_osd_deployments(call)
    if current_map.having(recorded.osds):
        return purge.purges(call, toolbox, current_map, recorded, deployments)
    return list(purge.leftovers(call, toolbox, current_map, recorded, deployments))


def await_return(call: Call, record: Record) -> None:
    """Raise Refused until each recorded OSD is running again, or has been purged by a person."""
    recorded = _parse_record(record)
    toolbox = toolbox_of(call)
    osds = map_of(toolbox, recorded.fsid).having(recorded.osds)
    missing = [osd for osd in osds if not _is_back(toolbox, osd)]
    if missing:
        raise successor.not_returned(_read_successor(call), missing, call.values["node"])


def _is_back(toolbox: Toolbox, osd: Osd) -> bool:
    if not osd.up:
        return False
    # The map can show a dead OSD as up for minutes, so the OSD itself must answer.
    return bool(toolbox.run("tell", str(osd), "version", partial=True).strip())


def capacity(call: Call, record: Record) -> list[Capacity]:
    """Count the OSDs that run on the successor."""
    recorded = _parse_record(record)
    new_node = _read_successor(call)
    osds = successor.capacity(new_node, map_of(toolbox_of(call), recorded.fsid), recorded)

    # The prepare job explains only a missing Deployment. One that exists has its own remedies.
    if osds.found < osds.wanted and len(new_node.local_deployments) < osds.wanted:
        return [replace(osds, evidence=operator.preparation(call))]
    return [osds]


def prompt(call: Call, record: Record) -> list[Action]:
    """Return the actions that make Rook look at the successor's empty disks again."""
    recorded = _parse_record(record)
    toolbox = toolbox_of(call)
    if may_return(call.entry, call.values):
        return []  # a kept OSD needs no new reconcile, and a purge is for a person to decide
    key_removals = purge.stale_keys(toolbox, map_of(toolbox, recorded.fsid), recorded)
    return [*key_removals, *operator.restart(call)]


def release(call: Call, record: Record | None) -> list[Action]:
    """Return the actions that clear our `noout` from the recorded OSDs, or from all if `record` is None."""
    if call.entry.disks is Disks.WIPED or record == {}:  # `prepare` has set no flag
        return []
    toolbox = toolbox_of(call)
    uuids = None if record is None else _parse_record(record).osds
    return noout.clearing(toolbox, osd_map(toolbox.read("osd", "dump")), uuids)


def _read_node_labels(call: Call, name: str) -> dict[str, str]:
    node = node_named(call, name)
    if node is None:
        call.say(f"Node {name} is gone; assuming that its hostname label was its name")
        return {HOSTNAME: name}
    return string_map(node, "labels")


def _read_successor(call: Call) -> successor.Successor:
    namespace = call.entry.namespace
    node = call.values.get("successor_node", "")
    return successor.Successor(
        namespace=namespace,
        node=node,
        labels=_read_node_labels(call, node) if node else {},
        deployments=_list_osd_deployments(call),
        listed=next(iter(call.reader.list(CEPH_CLUSTER, namespace, ANY_LABELS, listed_nodes)), None),
        discarded=not may_return(call.entry, call.values),
    )


def _list_osd_deployments(call: Call) -> list[OsdDeployment]:
    return call.reader.list(DEPLOYMENT, call.entry.namespace, OSDS, osd_deployment)


def _parse_record(record: Record) -> Recorded:
    try:
        return TypeAdapter(Recorded).validate_python(record)
    except ValidationError as error:
        raise Refused("the record names no OSDs. Next: handle this machine's OSDs by hand", final=True) from error
