"""Check that the namespaces and ServiceAccounts of an installation exist."""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from workflows.doctor import expected
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, NAMESPACE, SERVICE_ACCOUNT
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.manifests import rbac

APPLY_MANAGEMENT_OVERLAY = "kubectl apply -k overlay/management/capi-rollout"
"""The command that applies the exported Roles, admission policies and other objects of the management overlay."""


def check_namespaces(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that the namespaces of the runs, the trigger and the Clusters exist."""
    names = expected.expected_namespaces(facts.site)
    missing = [name for name in names if facts.get(NAMESPACE, ALL_NAMESPACES, name) is None]
    for name in missing:
        yield failure_row(f"namespace {name} does not exist", f"kubectl create namespace {name}")
    if not missing:
        yield good(", ".join(names))


def check_account(facts: DoctorFacts, name: str) -> ResultRow:
    """Check that the ServiceAccount exists, and has every permission that the exported Roles grant it."""
    namespace = rbac.service_account_namespace(facts.site, name)
    if facts.get(SERVICE_ACCOUNT, namespace, name) is None:
        if name in rbac.user_service_account_names(facts.site):
            create = f"kubectl -n {namespace} create serviceaccount {name}"
            return warning_row(f"ServiceAccount {namespace}/{name} of a hook does not exist", create)
        return failure_row(f"ServiceAccount {namespace}/{name} does not exist", APPLY_MANAGEMENT_OVERLAY)

    missing = facts.missing_permissions_of(name)
    if missing:
        return failure_row(f"{name} cannot {join_truncated(missing)}", APPLY_MANAGEMENT_OVERLAY)
    return good(f"{name} has its permissions")
