"""Count the OSDs on the Node that replaces a Rook machine, and explain why it lacks one. No I/O.

Rook runs a prepare job on each Node, which turns empty disks into OSDs and finds existing ones. Each OSD then gets a
Deployment that is pinned to the Node's hostname. A replacement stays open until as many OSDs run as were recorded on
the old machine.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from guards.shared.messages.cli_hints import CEPH_CLUSTERS
from guards.shared.messages.remedies import Remedy, Step, inspection_remedy, safe_remedy
from guards.storage.capacity import Capacity
from guards.storage.rook.evidence import Osd, OsdMap, format_osds
from guards.storage.rook.objects import HOSTNAME_LABEL, OSD_SELECTOR, OsdDeployment, RecordedOsds, ceph_command
from guards.storage.steps import CopiesMissing

_UUID_PREFIX_LENGTH = 8

_DISK_WIPING_DOCS = "docs/storage.md#how-to-wipe-a-disk"


@dataclass(frozen=True, slots=True, kw_only=True)
class SuccessorNode:
    """The successor's Node, and what Rook's objects say about its OSDs."""

    namespace: str
    node_name: str  # empty after a scale-down
    labels: Mapping[str, str]
    all_osd_deployments: Sequence[OsdDeployment]
    storage_node_names: frozenset[str] | None
    """The CephCluster's `storage.nodes`. None if it does not choose its Nodes by name."""
    are_old_osds_discarded: bool
    """Whether the step has deleted the recorded Deployments. Otherwise their device paths may be stale."""

    @property
    def local_deployments(self) -> list[OsdDeployment]:
        return [deployment for deployment in self.all_osd_deployments if deployment.is_pinned_to(self.labels)]

    def kubectl_command(self, arguments: str) -> str:
        return f"kubectl -n {self.namespace} {arguments}"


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
    yield from _unlisted_node_remedies(successor)
    yield from _disk_remedies(successor, current_map, recorded, running)

    describe = f"kubectl describe node {successor.node_name}"
    yield inspection_remedy("see whether the Node's labels and taints fit the CephCluster's placement", describe)
    yield _restart_operator_remedy(successor)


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
        describe = successor.kubectl_command(f"describe deployment {_join_names(idle)}")
        yield inspection_remedy("find out why a new OSD is not up and in", describe)
    else:
        yield _skipped_disks_remedy(successor)


def _purged_osd_remedies(successor: SuccessorNode, purged: Sequence[OsdDeployment]) -> Iterator[Remedy]:
    """Yield the advice for Deployments on the successor whose OSDs Ceph no longer has."""
    names = _join_names(purged)
    delete = successor.kubectl_command(f"delete deployment {names}")
    if successor.are_old_osds_discarded:  # the step has deleted these Deployments, so Rook has created them again
        cause = "Rook has found a purged OSD again, so its disk was not wiped completely: look up its ROOK_BLOCK_PATH"
        yield inspection_remedy(cause, successor.kubectl_command(f"describe deployment {names}"))
        # The user may read this advice much later, when the device path and the Deployment's name can belong to
        # another OSD. So the disk is identified by its UUID.
        wipe = f"wipe only that disk on Node {successor.node_name} whose label has {_describe_uuids(purged)}"
        yield Remedy(f"{wipe} ({_DISK_WIPING_DOCS}), and delete its Deployment", delete)
    else:
        yield safe_remedy("delete the Deployment of the purged OSD, so that Rook looks at the disks again", delete)
        yield _skipped_disks_remedy(successor)


def _skipped_disks_remedy(successor: SuccessorNode) -> Remedy:
    text = (
        f"see why Rook skips each disk: it may be in use, filtered out, or not wiped completely ({_DISK_WIPING_DOCS})"
    )
    return inspection_remedy(text, _prepare_log_command(successor))


def missing_osds_refusal(successor: SuccessorNode, missing: Sequence[Osd], old_node: str) -> CopiesMissing:
    """Return why kept OSDs are not back. A manual purge is offered only if no other cause is known."""
    cause = f"{format_osds(missing)} of Node {old_node} has not returned"
    uuids = {osd.uuid for osd in missing}
    deployments = [deployment for deployment in successor.all_osd_deployments if deployment.uuid in uuids]
    pinned_elsewhere = [deployment for deployment in deployments if not deployment.is_pinned_to(successor.labels)]

    if successor.node_name and pinned_elsewhere:  # after a scale-down, there is no Node to move them to
        cause += f": its Deployment is pinned to the old hostname, but the successor is Node {successor.node_name}"
        return CopiesMissing(cause, _move_osds_remedy(successor, pinned_elsewhere))

    add_node = list(_unlisted_node_remedies(successor))
    if not deployments and add_node:
        return CopiesMissing(f"{cause}, and has no Deployment", *add_node)

    *inspections, purge = _inspect_or_purge_remedies(successor, missing, deployments)
    return CopiesMissing(cause, *inspections, by_hand=purge)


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
            inspection_remedy("see whether Rook finds its disk", _prepare_log_command(successor)),
            _restart_operator_remedy(successor),
        ]

    return [*remedies, manual_purge_remedy(successor.namespace, missing, "its disk is certainly lost")]


def manual_purge_remedy(namespace: str, osds: Sequence[Osd], condition: str) -> Remedy:
    """Return the purge by hand. Its command takes numbers, which Ceph reuses, so the operator must compare UUIDs."""
    numbers = ",".join(str(osd.number) for osd in osds)
    checks = f"`ceph osd dump` still shows it with {_describe_uuids(osds)}, and every placement group is active"
    command = f"kubectl rook-ceph -n {namespace} rook purge-osd {numbers} --force"
    return Remedy(f"only if {condition}, {checks}, purge {format_osds(osds)}", command)


def _move_osds_remedy(successor: SuccessorNode, pinned: Sequence[OsdDeployment]) -> Remedy:
    """Return the remedy that moves kept OSDs to a successor with another hostname.

    Their Deployments must be deleted, because Rook neither changes a Deployment's Node nor creates a second one.
    """
    steps: list[Step] = []
    for remedy in _unlisted_node_remedies(successor):
        steps += remedy.steps
    delete = successor.kubectl_command(f"delete deployment {_join_names(pinned)}")
    steps += [Step("delete the Deployment, which keeps the data, so that Rook finds the disk on the new Node", delete)]
    hosts = sorted({deployment.crush_host for deployment in pinned})
    remove = " && ".join(ceph_command(successor.namespace, f"osd crush rm {host}") for host in hosts)
    return safe_remedy("once the OSD is up, remove the empty CRUSH host", remove, *steps)


def _unlisted_node_remedies(successor: SuccessorNode) -> Iterator[Remedy]:
    """Yield the remedy if the CephCluster chooses its Nodes by name, and omits the successor."""
    if not successor.node_name or successor.storage_node_names is None:
        return
    hostname = successor.labels.get(HOSTNAME_LABEL, successor.node_name)
    if successor.storage_node_names.isdisjoint({hostname, successor.node_name}):
        text = f"add {hostname} to the CephCluster's spec.storage.nodes, which does not list it"
        yield safe_remedy(text, successor.kubectl_command(f"edit {CEPH_CLUSTERS}"))


def _prepare_log_command(successor: SuccessorNode) -> str:
    """Return the command that shows why the successor's prepare job has skipped disks.

    It searches the whole log, because the reason can be anywhere. It leaves out the jobs of other Nodes, which rightly
    skip the disks that already have an OSD.
    """
    pods = f"get pods -o name -l app=rook-ceph-osd-prepare --field-selector spec.nodeName={successor.node_name}"
    return (
        f"{successor.kubectl_command(pods)} | xargs -rn1 {successor.kubectl_command('logs')} | grep -e skipping -e fail"
    )


def _describe_uuids(osds: Sequence[Osd | OsdDeployment]) -> str:
    prefixes = [osd.uuid[:_UUID_PREFIX_LENGTH] for osd in osds]
    return f"a UUID that begins with {' or '.join(prefixes)}"


def _join_names(deployments: Sequence[OsdDeployment]) -> str:
    return " ".join(deployment.name for deployment in deployments)


def _restart_operator_remedy(successor: SuccessorNode) -> Remedy:
    restart = successor.kubectl_command("rollout restart deployment rook-ceph-operator")
    return safe_remedy("restart Rook's operator, so that it looks at the disks again", restart)
