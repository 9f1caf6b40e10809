"""Read-modify-write of an object that controllers also update, with retries on conflict."""

from collections.abc import Callable
from itertools import count

from guards.kube.access import Kind
from guards.kube.errors import Conflict
from guards.kube.ports import ManagementCluster, Object

MAX_WRITE_ATTEMPTS = 5
"""The maximum number of attempts to update an object when the API server reports a conflict.

A few are enough, because controllers update an object at most every few seconds.
"""


def update_with_retry(
    cluster: ManagementCluster, kind: Kind, namespace: str, name: str, change: Callable[[Object], Object | None]
) -> bool:
    """Fetch a Kubernetes object, pass it to the function `change`, and write back what that returns.

    Nothing is written if `change` returns None. Return whether the object was written.
    """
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
