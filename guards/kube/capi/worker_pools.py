"""Build a Pool from each MachineDeployment and its MachineSets. A worker is outdated if its MachineSet is.

A Cluster has a topology if a ClusterClass manages it. A new Kubernetes version is then set on the Cluster, and is
pending for a pool until Cluster API passes it on.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import datetime

from guards.core.model import MachineSet, Pool, Topology
from guards.kube.capi import machine_sets, topology
from guards.kube.capi.base_pool import build_base_pool, name_paused_objects
from guards.kube.capi.control_planes.kubeadm import KUBEADM
from guards.kube.capi.machines import ParsedMachine
from guards.kube.capi.parsed_objects import ParsedObjects
from guards.kube.capi.rows import ParsedPool
from guards.kube.capi.templates import describe_revert_values, template_fingerprint
from guards.parameters import Scope


@dataclass(frozen=True, slots=True)
class WorkerOwners:
    """The Cluster's MachineDeployments and MachineSets, indexed by UID."""

    deployments: Mapping[str, ParsedPool]
    sets: Mapping[str, ParsedPool]
    sets_by_deployment: Mapping[str, list[ParsedPool]]
    """The MachineSets of each MachineDeployment, by the MachineDeployment's UID."""
    outdated: machine_sets.OutdatedReasons
    """The reasons why each MachineSet's machines are outdated, by MachineSet UID."""


def index_worker_owners(objects: ParsedObjects, now: datetime) -> WorkerOwners:
    """Index the Cluster's MachineDeployments and MachineSets, and determine what is outdated."""
    deployments = {row.uid: row for row in objects.deployments if row.cluster_name == objects.cluster.name}
    sets = {row.uid: row for row in objects.machine_sets if is_owned_by(row, "MachineDeployment", deployments)}
    sets_by_deployment: dict[str, list[ParsedPool]] = {uid: [] for uid in deployments}
    for machine_set in sets.values():
        sets_by_deployment[machine_set.owner.uid].append(machine_set)

    outdated: dict[str, tuple[str, ...]] = {}
    for uid, deployment in deployments.items():
        outdated |= machine_sets.find_outdated_reasons(deployment, sets_by_deployment[uid], now)
    return WorkerOwners(
        deployments=deployments,
        sets=sets,
        sets_by_deployment=sets_by_deployment,
        outdated=outdated,
    )


def build_worker_pool(deployment: ParsedPool, owners: WorkerOwners, cluster_topology: Topology | None) -> Pool:
    """Build a MachineDeployment's Pool, including any upgrade that a ClusterClass has yet to apply to it."""
    sets = owners.sets_by_deployment[deployment.uid]
    pending_upgrade = topology.pending_worker_upgrade(
        cluster_topology, deployment.topology_name, deployment.template.version
    )
    pending_template = ""
    if cluster_topology and pending_upgrade:
        upgraded = replace(deployment.template, version=cluster_topology.version)
        pending_template = template_fingerprint(upgraded, deployment.rollout_after)
    return replace(
        build_base_pool(deployment, Scope.WORKERS),
        paused_object_names=name_paused_objects(deployment, *sets),
        unfinished_reasons=machine_sets.find_unfinished_reasons(deployment, sets, owners.outdated),
        machine_sets=tuple(_sets_oldest_first(deployment, owners)),
        is_topology_managed=cluster_topology is not None and bool(deployment.topology_name),
        pending_upgrade_message=pending_upgrade,
        infrastructure_provider=(
            deployment.template.infrastructure_ref.group,
            deployment.template.infrastructure_ref.kind,
        ),
        pending_template_fingerprint=pending_template,
        joins_with_kubeadm=deployment.template.bootstrap_ref.kind == KUBEADM.bootstrap_template.name,
        template_fingerprint=template_fingerprint(deployment.template, deployment.rollout_after),
        spec_parts={"template": template_fingerprint(deployment.template, rollout_after=None)},
        blocked_reason=_why_blocked(deployment, sets),
    )


def is_owned_by(row: ParsedMachine | ParsedPool, kind: str, owners: Mapping[str, ParsedPool]) -> bool:
    return row.owner.kind == kind and row.owner.uid in owners


def _sets_oldest_first(deployment: ParsedPool, owners: WorkerOwners) -> Iterator[MachineSet]:
    sets = owners.sets_by_deployment[deployment.uid]

    # For an in-place update, the current MachineSet lists the old sets whose Machines move to it. An outdated set
    # may still have such a list from an earlier rollout.
    move_sources: set[str] = set()
    for machine_set in sets:
        if not owners.outdated[machine_set.uid]:
            move_sources.update(machine_set.source_machine_set_names)

    for machine_set in sorted(sets, key=lambda machine_set: (machine_set.created_at, machine_set.name)):
        yield MachineSet(
            name=machine_set.name,
            uid=machine_set.uid,
            generation=machine_set.generation,
            replicas=machine_set.replicas,
            is_outdated=bool(owners.outdated[machine_set.uid]),
            updates_in_place=machine_set.name in move_sources,
            ready_replicas=machine_set.ready_replicas,
            outdated_template_values=describe_revert_values(machine_set.template, deployment.template),
        )


def _why_blocked(deployment: ParsedPool, sets: list[ParsedPool]) -> str:
    """Return why the pool cannot create a Machine, preferring the reason of a MachineSet that lacks one."""
    for machine_set in sets:
        if machine_set.blocked_reason and machine_set.replicas > machine_set.status_replicas:
            return machine_set.blocked_reason
    return deployment.blocked_reason
