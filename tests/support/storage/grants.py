"""The RBAC decision of the stand-ins for a workload cluster."""

from collections.abc import Collection, Iterable

from guards.shared.workload_access import AccessRule


def is_granted(
    grants: Iterable[AccessRule], verb: str, group: str, resource: str, namespaces: Collection[str], name: str = ""
) -> bool:
    """Return whether a grant in one of `namespaces` allows the request. Include "" to accept a cluster-wide one."""
    for grant in grants:
        is_there = grant.namespace in namespaces and (not grant.names or name in grant.names)
        if is_there and grant.group == group and resource in grant.resources and verb in grant.verbs:
            return True
    return False
