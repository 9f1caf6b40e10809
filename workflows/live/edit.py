"""Read-modify-write of an object that controllers also update, with retries on conflict."""

from collections.abc import Callable
from itertools import count

from guards.kube.access import Kind
from guards.kube.errors import Conflict
from guards.kube.ports import ManagementCluster, Object

MAX_WRITE_ATTEMPTS = 5  # a few are enough, because controllers update an object at most every few seconds


def update_with_retry(
    cluster: ManagementCluster, kind: Kind, namespace: str, name: str, change: Callable[[Object], Object | None]
) -> bool:
    """Fetch an object, and write back what `change` makes of it, unless that is None. Return whether it was written."""
    for attempt in count(1):
        changed = change(cluster.get(kind, namespace, name))
        if changed is None:
            return False
        try:
            cluster.update(kind, namespace, changed)
        except Conflict:
            if attempt == MAX_WRITE_ATTEMPTS:
                raise
        else:
            break
    return True
