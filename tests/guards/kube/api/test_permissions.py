"""The permissions that a run checks before its first wait, and how missing ones are reported."""

from typing import Any

import pytest

from guards.kube import access
from guards.kube.api.permissions import missing_lease_permissions, missing_permissions, used_kinds
from guards.parameters import Parameters, Scope

ALWAYS = {access.CLUSTER, access.MACHINE, access.MACHINE_HEALTH_CHECK}
CONTROL_PLANE = {access.TALOS_CONTROL_PLANE, access.TALOS_CONFIG}
WORKERS = {access.MACHINE_DEPLOYMENT, access.MACHINE_SET}


class Reviewer:
    """A fake access reviewer that allows only the given (verb, group, resource, namespace, name) tuples."""

    def __init__(self, *allowed: tuple[str, ...]) -> None:
        self._allowed = allowed

    def allowed(self, *asked: str) -> bool:
        return asked in self._allowed


def reviewer(*allowed: tuple[str, ...]) -> Any:
    return Reviewer(*allowed)


@pytest.mark.parametrize(
    ("scope", "kinds"),
    [
        (Scope.ALL, ALWAYS | CONTROL_PLANE | WORKERS),
        (Scope.CONTROL_PLANE, ALWAYS | CONTROL_PLANE),
        (Scope.WORKERS, ALWAYS | WORKERS),
    ],
)
def test_run_needs_read_access_only_to_the_resource_kinds_of_its_scope(scope: Scope, kinds: set[access.Kind]) -> None:
    found = used_kinds(Parameters(cluster_name="homelab", scope=scope))
    assert (set(found), len(found)) == (kinds, len(kinds))


def test_missing_permission_is_named_by_verb_resource_and_namespace() -> None:
    only_list = reviewer(("list", access.CAPI_GROUP, "machines", "fleet", ""))
    denied = ["get machines.cluster.x-k8s.io in fleet", "watch machines.cluster.x-k8s.io in fleet"]
    assert missing_permissions(only_list, [access.MACHINE], "fleet") == denied
    named = missing_permissions(reviewer(), [access.MACHINE], "fleet", ["delete"], "w-1")
    assert named == ["delete machines.cluster.x-k8s.io w-1 in fleet"]


def test_rbac_check_includes_the_lease_name_for_get_and_update_but_not_for_create() -> None:
    parameters = Parameters(cluster_name="homelab", cluster_namespace="fleet")
    leases, lease = "leases.coordination.k8s.io", "capi-rollout-homelab"
    everything = [f"create {leases} in fleet", f"get {leases} {lease} in fleet", f"update {leases} {lease} in fleet"]
    assert missing_lease_permissions(reviewer(), parameters, ("create", "get", "update")) == everything
    assert missing_lease_permissions(reviewer(), parameters, ("get",)) == everything[1:2]
    granted = reviewer(
        ("create", access.COORDINATION_GROUP, "leases", "fleet", ""),
        *((verb, access.COORDINATION_GROUP, "leases", "fleet", lease) for verb in ("get", "update")),
    )
    assert missing_lease_permissions(granted, parameters, ("create", "get", "update")) == []
