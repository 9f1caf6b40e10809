"""Check that runs have the access to each workload cluster that rollout.yaml needs."""

from collections.abc import Iterator

from workflows.doctor.access import Access
from workflows.doctor.facts import Facts
from workflows.doctor.rows import Row, bad, good, unknown


def accounts(facts: Facts) -> Iterator[Row]:
    """Report whether each cluster is connected, and whether each of its accounts works."""
    rows: list[Row] = []
    for access in facts.access:
        rows += _check_cluster(access, enforced=facts.site.enforces(access.cluster))
    yield from rows or [good("not needed: no cluster is enforced or connected")]


def _check_cluster(access: Access, *, enforced: bool) -> Iterator[Row]:
    """Yield a warning if an enforced cluster is not known to be connected, and then a row for each account."""
    cluster = f"{access.cluster.namespace}/{access.cluster.name}"
    connect = f"capi-rollout connect --cluster {cluster}"

    if enforced and access.unknown:
        yield unknown(f"could not be checked: {access.unknown}").about(cluster)
    elif enforced and not access.connected:
        yield unknown(f"{cluster} is not connected, so runs do not verify its Nodes' heartbeats", connect)

    for review in access.reviews:
        subject = f"{cluster}: the account in Secret {review.account.secret}"
        if review.fault:
            yield bad(f"{subject} {review.fault}", connect)
        elif review.unknown:
            yield unknown(f"{subject} could not be reviewed from this machine: {review.unknown}")
        else:
            yield good(f"{subject} has the rights that it needs")
