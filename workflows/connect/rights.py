"""Ask a workload cluster what an account may do."""

from collections.abc import Iterable
from dataclasses import replace

from guards.kube.api.permissions import Reviewer
from guards.shared.workload_access import Grant
from workflows.connect.accounts import described


def missing_rights(account: Reviewer, grants: Iterable[Grant]) -> list[str]:
    """Return each request that a required grant should allow and the account may not make. Raises KubeError."""
    return [
        described(replace(grant, verbs=(verb,), resources=(resource,), names=(name,) if name else ()))
        for grant in grants
        if not grant.advisory
        for verb in grant.verbs
        for resource in grant.resources
        for name in grant.names or ("",)
        if not account.allowed(verb, grant.group, resource, grant.namespace, name)
    ]
