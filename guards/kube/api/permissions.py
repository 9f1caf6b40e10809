"""Find the RBAC permissions that the caller lacks, so that a run fails at its start instead of hours later."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Protocol

from guards.kube.access import (
    CLUSTER,
    LEASE,
    LEASE_CREATE_VERBS,
    LEASE_NAMED_VERBS,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_HEALTH_CHECK,
    MACHINE_SET,
    READ_VERBS,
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
    """Return the kinds that a run of this scope reads, except infrastructure machines, whose kind is discovered.

    `provider` holds the kinds of the control plane and of its bootstrap configuration.
    """
    kinds = [CLUSTER, MACHINE, MACHINE_HEALTH_CHECK]
    if parameters.reads(Scope.CONTROL_PLANE):
        kinds += provider
    if parameters.reads(Scope.WORKERS):
        kinds += [MACHINE_DEPLOYMENT, MACHINE_SET]
    return tuple(kinds)


def missing_permissions(
    cluster: Reviewer, kinds: Iterable[Kind], namespace: str, verbs: Iterable[str] = READ_VERBS, name: str = ""
) -> list[str]:
    """Return one entry per denied verb and resource, such as `list machines.cluster.x-k8s.io in default`.

    `name` restricts the check to one object, for Roles that are bound to names.
    """
    missing = []
    for kind in kinds:
        target = f"{kind.resource} {name}".rstrip()
        for verb in verbs:
            if not cluster.allowed(verb, kind.group, kind.plural, namespace, name):
                missing.append(f"{verb} {target} in {namespace or 'all namespaces'}")
    return missing


def missing_permit_permissions(cluster: Reviewer, parameters: Parameters) -> list[str]:
    """Return the RBAC permissions on the Cluster's RolloutPermit that a gated run lacks."""
    if not parameters.enforce:
        return []

    namespace = parameters.cluster_namespace
    name = permit_name(parameters.cluster_name)
    status = replace(ROLLOUT_PERMIT, plural=f"{ROLLOUT_PERMIT.plural}/status")
    missing = missing_permissions(cluster, [ROLLOUT_PERMIT], namespace, ["get"], name)
    return missing + missing_permissions(cluster, [status], namespace, ["update"], name)


def is_cluster_unlisted(cluster: Reviewer, parameters: Parameters) -> bool:
    """Return whether this Cluster is missing from the config file, judging by the caller's RBAC permissions.

    The generated Role grants access only to the Leases of listed Clusters. Return True if the caller may create Leases
    but may not access this Cluster's. With the gate, always return False.
    """
    if parameters.enforce:
        return False
    namespace = parameters.cluster_namespace
    name = lease_name(parameters.cluster_name)
    if any(cluster.allowed(verb, LEASE.group, LEASE.plural, namespace, name) for verb in LEASE_NAMED_VERBS):
        return False
    return not missing_permissions(cluster, [LEASE], namespace, LEASE_CREATE_VERBS)


def missing_lease_permissions(cluster: ManagementCluster, parameters: Parameters, verbs: Iterable[str]) -> list[str]:
    """Return the permissions on the Cluster's Lease that the caller lacks, among `verbs`."""
    namespace = parameters.cluster_namespace
    name = lease_name(parameters.cluster_name)
    requested_verbs = set(verbs)
    # RBAC cannot restrict `create` to a name, so that verb is checked for the whole namespace.
    unnamed_verbs = [verb for verb in LEASE_CREATE_VERBS if verb in requested_verbs]
    named_verbs = [verb for verb in LEASE_NAMED_VERBS if verb in requested_verbs]

    missing = missing_permissions(cluster, [LEASE], namespace, unnamed_verbs)
    return missing + missing_permissions(cluster, [LEASE], namespace, named_verbs, name)
