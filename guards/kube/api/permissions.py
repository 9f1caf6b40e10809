"""Find the RBAC permissions that the caller lacks, so that a run fails at its start instead of hours later."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Protocol

from guards.kube.access import (
    CLUSTER,
    LEASE,
    LEASE_CREATE,
    LEASE_NAMED,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_HEALTH_CHECK,
    MACHINE_SET,
    READ,
    ROLLOUT_PERMIT,
    TALOS_CONFIG,
    TALOS_CONTROL_PLANE,
    Kind,
)
from guards.kube.ports import ManagementCluster
from guards.parameters import Parameters, Scope
from guards.shared.naming import lease_name, permit_name


class Reviewer(Protocol):
    """The interface for access reviews. `ManagementCluster` implements it for the caller's own permissions."""

    def allowed(self, verb: str, group: str, resource: str, namespace: str, name: str = "") -> bool: ...


def used_kinds(
    parameters: Parameters, provider: tuple[Kind, ...] = (TALOS_CONTROL_PLANE, TALOS_CONFIG)
) -> tuple[Kind, ...]:
    """Return the kinds that a run of this scope reads, except infrastructure machines, whose kind is discovered."""
    control_plane = provider if parameters.reads(Scope.CONTROL_PLANE) else ()
    workers = (MACHINE_DEPLOYMENT, MACHINE_SET) if parameters.reads(Scope.WORKERS) else ()
    return (CLUSTER, MACHINE, MACHINE_HEALTH_CHECK, *control_plane, *workers)


def missing_permissions(
    cluster: Reviewer, kinds: Iterable[Kind], namespace: str, verbs: Iterable[str] = READ, name: str = ""
) -> list[str]:
    """Return one entry per denied verb and resource, such as `list machines.cluster.x-k8s.io in default`.

    `name` restricts the check to one object, for Roles that are bound to names.
    """
    asked = [(verb, kind) for kind in kinds for verb in verbs]
    return [
        f"{verb} {kind.resource} {name}".rstrip() + f" in {namespace or 'all namespaces'}"
        for verb, kind in asked
        if not cluster.allowed(verb, kind.group, kind.plural, namespace, name)
    ]


def missing_on_permit(cluster: Reviewer, parameters: Parameters) -> list[str]:
    """Return the RBAC permissions on the Cluster's RolloutPermit that a run in enforce mode lacks."""
    namespace, name = parameters.cluster_namespace, permit_name(parameters.cluster_name)
    status = replace(ROLLOUT_PERMIT, plural=f"{ROLLOUT_PERMIT.plural}/status")
    needed = ((ROLLOUT_PERMIT, "get"), (status, "update")) if parameters.enforce else ()
    return [each for kind, verb in needed for each in missing_permissions(cluster, [kind], namespace, [verb], name)]


def is_unlisted(cluster: Reviewer, parameters: Parameters) -> bool:
    """Return whether this Cluster is missing from the config file, judging by the caller's RBAC permissions.

    The generated Role grants access only to the Leases of listed Clusters. Return True if the caller may create Leases
    but may not access this Cluster's. In enforce mode, always return False.
    """
    namespace, name = parameters.cluster_namespace, lease_name(parameters.cluster_name)
    if parameters.enforce or any(cluster.allowed(v, LEASE.group, LEASE.plural, namespace, name) for v in LEASE_NAMED):
        return False
    return not missing_permissions(cluster, [LEASE], namespace, LEASE_CREATE)


def missing_on_lease(cluster: ManagementCluster, parameters: Parameters, verbs: Iterable[str]) -> list[str]:
    """Return the permissions on the Cluster's Lease that the caller lacks, among `verbs`."""
    name, wanted = lease_name(parameters.cluster_name), set(verbs)
    return [
        missing
        for possible, named in ((LEASE_CREATE, ""), (LEASE_NAMED, name))
        for missing in missing_permissions(
            cluster, [LEASE], parameters.cluster_namespace, [verb for verb in possible if verb in wanted], named
        )
    ]
