"""Read-modify-write of an object that controllers also update, with retries on conflict."""

from collections.abc import Callable
from itertools import count

from guards.kube.access import Kind
from guards.kube.errors import Conflict
from guards.kube.ports import ManagementCluster, Object

TRIES = 5
"""Number of attempts on conflict. Other writers update the object every few seconds at most."""


def edit(
    cluster: ManagementCluster, kind: Kind, namespace: str, name: str, change: Callable[[Object], Object | None]
) -> bool:
    """Apply `change` to the current object and write the result, unless it is None. Return whether it was written."""
    for attempt in count(1):
        changed = change(cluster.get(kind, namespace, name))
        if changed is None:
            return False
        try:
            cluster.update(kind, namespace, changed)
        except Conflict:
            if attempt == TRIES:
                raise
        else:
            break
    return True
