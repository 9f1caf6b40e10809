"""Checks a step's RBAC permissions in the management cluster, so that a missing one fails the step at its start."""

from collections.abc import Iterable
from contextlib import suppress

from guards.kube.access import CLUSTER, READ_VERBS, WORKFLOW, Kind
from guards.kube.api.permissions import (
    is_cluster_unlisted,
    missing_lease_permissions,
    missing_permissions,
    missing_permit_permissions,
    used_kinds,
)
from guards.kube.capi.control_planes import registry
from guards.kube.errors import Forbidden, NotFound
from guards.kube.fields import get_str
from guards.kube.ports import ManagementCluster
from guards.parameters import Parameters
from guards.runner.poller import Poller
from guards.shared.remedies import safe_remedy
from guards.steps.environment import Environment

UNLISTED_CLUSTER_MESSAGE = (
    "Cluster {} is not in the exported rollout.yaml, so it has no Lease: watch mode, no remediation, and no state "
    "is kept between pods or runs; next: add it to clusters in rollout.yaml, capi-rollout export, and sync"
)


def require_step_permissions(environment: Environment, parameters: Parameters, poller: Poller) -> None:
    """Raise Forbidden unless the step may read its Workflow and the Cluster's objects, and use the RolloutPermit."""
    namespace = parameters.workflow_namespace
    if namespace:
        poller.call_with_retries(lambda: require_permissions(environment, [WORKFLOW], namespace, ["get"]))
    poller.call_with_retries(lambda: _raise_if_missing(_missing_reads(environment.cluster, parameters)))
    poller.call_with_retries(lambda: _raise_if_missing(missing_permit_permissions(environment.cluster, parameters)))


def has_lease(environment: Environment, parameters: Parameters, poller: Poller, verbs: Iterable[str]) -> bool:
    """Return whether the run uses a Lease. Only Clusters that are listed in the config file have one.

    Raise Forbidden if the Cluster is listed but RBAC denies one of `verbs` on its Lease. The caller must first check
    that the Cluster exists.
    """
    missing = poller.call_with_retries(lambda: missing_lease_permissions(environment.cluster, parameters, verbs))
    if not missing:
        return True

    is_unlisted = poller.call_with_retries(lambda: is_cluster_unlisted(environment.cluster, parameters))
    if is_unlisted:
        message = UNLISTED_CLUSTER_MESSAGE.format(parameters.cluster_name)
        environment.journal.log_line(environment.clock.now(), message)
        return False
    raise _permission_error(missing)


def require_permissions(
    environment: Environment, kinds: Iterable[Kind], namespace: str, verbs: Iterable[str] = READ_VERBS
) -> None:
    _raise_if_missing(missing_permissions(environment.cluster, kinds, namespace, verbs))


def _missing_reads(cluster: ManagementCluster, parameters: Parameters) -> list[str]:
    """Return the RBAC read permissions that the step needs but lacks.

    Permissions on the configured control-plane provider's kinds are not required if the Cluster has another kind of
    control plane.
    """
    adapter = registry.adapter_for_provider(parameters.control_plane_provider)
    namespace = parameters.cluster_namespace
    provider_kinds = adapter.kinds if adapter else ()
    missing = missing_permissions(cluster, used_kinds(parameters, provider_kinds), namespace)
    if missing and adapter:
        with suppress(Forbidden, NotFound):
            cluster_object = cluster.get(CLUSTER, namespace, parameters.cluster_name)
            actual_kind = get_str(cluster_object, "spec", "controlPlaneRef", "kind")
            if actual_kind != adapter.kind.name:
                return missing_permissions(cluster, used_kinds(parameters, provider=()), namespace)
    return missing


def _raise_if_missing(missing: list[str]) -> None:
    if missing:
        raise _permission_error(missing)


def _permission_error(missing: list[str]) -> Forbidden:
    apply_roles = safe_remedy("apply the Roles", "kubectl apply -k overlay/management/capi-rollout")
    return Forbidden("; ".join(missing)).advising(apply_roles)
