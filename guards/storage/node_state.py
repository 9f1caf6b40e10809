"""Read what the storage steps need to know about a Node of the workload cluster."""

from guards.kube.fields import creation_time, get_list, get_str, get_time, require_str
from guards.storage.conditions import ready_condition
from guards.storage.rules import NodeState
from guards.storage.steps import StepContext, find_node


def read_node_state(context: StepContext, name: str) -> NodeState | None:
    """Return the identity and the readiness of a Node, or None if it does not exist."""
    node = find_node(context, name)
    if node is None:
        return None

    ready = ready_condition(get_list(node, "status", "conditions"))
    status = get_str(ready, "status")
    # The kubelet's clock sets the transition, and may be behind.
    created_at = creation_time(node)
    transition_at = get_time(ready, "lastTransitionTime") or created_at
    since = max(created_at, transition_at)
    return NodeState(
        uid=require_str(node, "metadata", "uid"),
        boot_id=get_str(node, "status", "nodeInfo", "bootID"),
        is_reporting=status in ("True", "False"),
        ready_since=since if status == "True" else None,
    )
