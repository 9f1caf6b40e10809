"""Explain why OSDs (Ceph's disk daemons) have not returned after a replacement that kept the disks. No I/O."""

from collections.abc import Sequence

from guards.shared.remedies import Remedy, Step, inspection_remedy, safe_remedy
from guards.storage.rook.maps import Osd, format_osds
from guards.storage.rook.objects import OSD_SELECTOR, OsdDeployment, ceph_command
from guards.storage.rook.successor import (
    SuccessorNode,
    describe_uuids,
    join_names,
    prepare_log_command,
    restart_operator_remedy,
    unlisted_node_remedies,
)
from guards.storage.steps import Refused


def missing_osds_refusal(successor: SuccessorNode, missing: Sequence[Osd], old_node: str) -> Refused:
    """Return why kept OSDs are not back. Purging is offered only if nothing known keeps them from their disks."""
    cause = f"{format_osds(missing)} of Node {old_node} has not returned"
    uuids = {osd.uuid for osd in missing}
    deployments = [deployment for deployment in successor.all_osd_deployments if deployment.uuid in uuids]
    pinned_elsewhere = [deployment for deployment in deployments if not deployment.is_pinned_to(successor.labels)]

    if successor.node_name and pinned_elsewhere:  # after a scale-down, there is no Node to move them to
        cause += f": its Deployment is pinned to the old hostname, but the successor is Node {successor.node_name}"
        return Refused(cause, remedies=[_move_osds_remedy(successor, pinned_elsewhere)])

    add_node = list(unlisted_node_remedies(successor))
    if not deployments and add_node:
        return Refused(f"{cause}, and has no Deployment", remedies=add_node)

    remedies = _inspect_or_purge_remedies(successor, missing, deployments)
    return Refused(cause, remedies=remedies)


def _inspect_or_purge_remedies(
    successor: SuccessorNode, missing: Sequence[Osd], deployments: Sequence[OsdDeployment]
) -> list[Remedy]:
    """Return the advice for OSDs that are missing for no known reason."""
    numbers = ",".join(str(osd.number) for osd in missing)
    if deployments:
        pods = successor.kubectl_command(f"describe pods -l '{OSD_SELECTOR},osd in ({numbers})'")
        remedies = [inspection_remedy("find out why it does not start", pods)]
    else:
        remedies = [
            inspection_remedy("see whether Rook finds its disk", prepare_log_command(successor)),
            restart_operator_remedy(successor),
        ]

    purge = f"kubectl rook-ceph -n {successor.namespace} rook purge-osd {numbers} --force"
    conditions = f"`ceph osd dump` still shows it with {describe_uuids(missing)}, and every placement group is active"
    remedies.append(Remedy(f"only if its disk is certainly lost, {conditions}, purge {format_osds(missing)}", purge))
    return remedies


def _move_osds_remedy(successor: SuccessorNode, pinned: Sequence[OsdDeployment]) -> Remedy:
    """Return the remedy that moves kept OSDs to a successor with another hostname.

    Their Deployments must be deleted, because Rook neither changes a Deployment's Node nor creates a second one.
    """
    steps: list[Step] = []
    for remedy in unlisted_node_remedies(successor):
        steps += remedy.steps
    delete = successor.kubectl_command(f"delete deployment {join_names(pinned)}")
    steps += [Step("delete the Deployment, which keeps the data, so that Rook finds the disk on the new Node", delete)]
    hosts = sorted({deployment.crush_host for deployment in pinned})
    remove = " && ".join(ceph_command(successor.namespace, f"osd crush rm {host}") for host in hosts)
    return safe_remedy("once the OSD is up, remove the empty CRUSH host", remove, *steps)
