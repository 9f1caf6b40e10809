"""Read from a Workflow's status whether it holds a cluster's Argo mutex, or which Workflow it waits for.

Each cluster has one mutex, so that its runs execute one at a time. Argo lists it in `status.synchronization`:

    mutex:  NAMESPACE/Mutex/NAME
    holder: NAMESPACE/WORKFLOW            if a whole Workflow holds it
    holder: NAMESPACE/WORKFLOW/NODE-ID    if only one of its templates does

Argo does not document these formats, so tests/system/cluster/gate/test_library.py checks them against a real Argo.
"""

from guards.kube.argo.nodes import nodes_by_id
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Object
from guards.shared.naming import LOCK_NAMESPACE


def _holders(workflow: Object, state: str, namespace: str, cluster: str) -> list[str]:
    """Return the holders of the cluster's mutex that the Workflow lists under `state`: `holding` or `waiting`."""
    key = f"{LOCK_NAMESPACE}/Mutex/{namespace}/{cluster}"
    rows = get_list(workflow, "status", "synchronization", "mutex", state)
    return [get_str(row, "holder") for row in rows if get_str(row, "mutex") == key]


def holds_mutex(workflow: Object, namespace: str, cluster: str) -> bool:
    """Return whether the Workflow, or one of its templates, holds the cluster's mutex."""
    return bool(_holders(workflow, "holding", namespace, cluster))


def find_blocking_workflow(workflow: Object, namespace: str, cluster: str) -> str:
    """Return the NAMESPACE/NAME of the Workflow that holds the mutex while `workflow` waits for it, or else ""."""
    holders = _holders(workflow, "waiting", namespace, cluster)
    if not holders:
        return ""
    return "/".join(holders[0].split("/")[:2])


def holds_mutex_during_node(workflow: Object, node_name: str, namespace: str, cluster: str) -> bool:
    """Return whether the Workflow keeps the cluster's mutex until its Argo node of this name has ended."""
    for holder in _holders(workflow, "holding", namespace, cluster):
        node_ids = holder.split("/")[2:]  # what follows NAMESPACE/WORKFLOW
        if not node_ids:
            return True  # the whole Workflow holds the mutex

        # Only a template that encloses the node counts. One in a parallel branch can release the mutex earlier.
        holder_node = nodes_by_id(workflow).get(node_ids[0], {})
        holder_name = get_str(holder_node, "name")
        if holder_name and _encloses(holder_name, node_name):
            return True
    return False


def _encloses(outer: str, inner: str) -> bool:
    """Return whether the Argo node named `inner` is `outer` or lies below it, as `run[0].drain` lies below `run`."""
    return inner == outer or inner.startswith((f"{outer}.", f"{outer}[", f"{outer}("))
