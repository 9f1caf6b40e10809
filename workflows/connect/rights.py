"""Ask a workload cluster what an account may do."""

from collections.abc import Iterable
from dataclasses import replace
from itertools import product

from guards.kube.api.permissions import Reviewer
from guards.shared.workload_access import AccessRule
from workflows.connect.accounts import describe_grant


def find_missing_permissions(account: Reviewer, grants: Iterable[AccessRule]) -> list[str]:
    """Return each request that a required grant should allow and the account may not make. Raises KubeError."""
    missing = []
    for grant in grants:
        if grant.advisory:
            continue
        names = grant.names or ("",)  # an empty name asks about every object
        for verb, resource, name in product(grant.verbs, grant.resources, names):
            if not account.allowed(verb, grant.group, resource, grant.namespace, name):
                denied = replace(grant, verbs=(verb,), resources=(resource,), names=(name,) if name else ())
                missing.append(describe_grant(denied))
    return missing
