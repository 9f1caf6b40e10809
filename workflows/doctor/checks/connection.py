"""Check that runs have the access to each workload cluster that rollout.yaml needs."""

from collections.abc import Iterator

from workflows.doctor.access import ClusterAccess
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row


def check_accounts(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Report whether each cluster is connected, and whether each of its accounts works."""
    rows: list[ResultRow] = []
    for access in facts.cluster_access:
        rows += _check_cluster(access, enforced=facts.site.enforces(access.cluster))
    yield from rows or [good("not needed: no cluster is enforced or connected")]


def _check_cluster(access: ClusterAccess, *, enforced: bool) -> Iterator[ResultRow]:
    """Yield a warning if an enforced cluster is not known to be connected, and then a row for each account."""
    cluster = f"{access.cluster.namespace}/{access.cluster.name}"
    connect = f"capi-rollout connect --cluster {cluster}"

    if enforced and access.read_error:
        yield warning_row(f"could not be checked: {access.read_error}").for_cluster(cluster)
    elif enforced and not access.is_connected:
        yield warning_row(f"{cluster} is not connected, so runs do not verify its Nodes' heartbeats", connect)

    for review in access.account_reviews:
        subject = f"{cluster}: the account in Secret {review.account.kubeconfig_secret_name}"
        if review.unusable_reason:
            yield failure_row(f"{subject} {review.unusable_reason}", connect)
        elif review.read_error:
            yield warning_row(f"{subject} could not be reviewed from this machine: {review.read_error}")
        else:
            yield good(f"{subject} has the rights that it needs")
