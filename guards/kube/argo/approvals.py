"""Read from a Workflow which approvals its run has requested, and which of them operators have given.

To ask for approval, a run starts an Argo Suspend node, and beside it the `wait` step, which keeps watching the cluster.
An operator approves by resuming the Workflow, which makes the node succeed. The node's input `key` says what was
approved.

A node that has succeeded is not always an approval: the `wait` step can end it to cancel the request, and `argo
resubmit --memoized` copies it from another run.
"""

from guards.core.verdict import Approval
from guards.kube.argo.event_output import get_input, get_output
from guards.kube.argo.node_names import descendant_prefix
from guards.kube.argo.nodes import FAILED_PHASES, list_argo_nodes, node_position
from guards.kube.fields import get_dict, get_str
from guards.kube.ports import Object
from guards.shared.suspension import APPROVAL_TEMPLATE, RELEASED_OUTPUT, WAIT_STEP, WAITING_TEMPLATE


def read_given_approvals(workflow: Object, without: str = "") -> frozenset[str]:
    """Return the IDs of the approvals that operators have given by resuming the Workflow.

    To ignore one approval request, pass the ID of its Argo Suspend node as `without`.
    """
    ignored = read_cancelled_requests(workflow)
    if without:
        ignored.add(without)

    approvals: set[str] = set()
    for node in list_argo_nodes(workflow):
        if not _is_approval(node) or _is_from_another_run(node, workflow):
            continue
        if get_str(node, "phase") == "Succeeded" and get_input(node, "id") not in ignored:
            approvals.update(get_input(node, "key").split())
    return frozenset(approvals)


def find_requested_approval(workflow: Object) -> Approval | None:
    """Return the approval that the run asked for in its most recent `wait` step, or None if it asked for none.

    Raises Malformed.
    """
    node = _find_approval_of_latest_wait(list_argo_nodes(workflow))
    if node is None:
        return None

    phase = get_str(node, "phase")
    request_id = get_input(node, "id")
    return Approval(
        id=request_id,
        key=get_input(node, "key"),
        is_resumed=phase == "Succeeded",
        # Stopping the whole Workflow also fails the node, but is not a rejection.
        is_rejected=phase in FAILED_PHASES and not get_str(workflow, "spec", "shutdown"),
        is_void=request_id in read_cancelled_requests(workflow) or _is_from_another_run(node, workflow),
    )


def _find_approval_of_latest_wait(nodes: list[Object]) -> Object | None:
    latest_wait = max(filter(is_waiting_group, nodes), key=node_position, default={})
    child_prefix = descendant_prefix(latest_wait)
    for node in nodes:
        if _is_approval(node) and get_str(node, "name").startswith(child_prefix):
            return node
    return None


def read_cancelled_requests(workflow: Object) -> set[str]:
    """Return the IDs of the approval requests that the run's own `wait` step cancelled. They do not count as approved.

    The IDs come from the outputs of the step's attempts. `argo retry` can delete an attempt, so the latest ID is also
    read from the Workflow's global outputs.
    """
    attempts = (node for node in list_argo_nodes(workflow) if get_str(node, "templateName") == WAIT_STEP)
    request_ids = {get_output(attempt, RELEASED_OUTPUT) for attempt in attempts}
    request_ids.add(get_output(get_dict(workflow, "status"), RELEASED_OUTPUT))
    request_ids.discard("")  # the output is empty if nothing was cancelled
    return request_ids


def is_waiting_group(node: Object) -> bool:
    """Return whether this Argo node groups a `wait` step with its Suspend node, if it has one."""
    return get_str(node, "type") == "Steps" and get_str(node, "templateName") == WAITING_TEMPLATE


def _is_approval(node: Object) -> bool:
    return get_str(node, "type") == "Suspend" and get_str(node, "templateName") == APPROVAL_TEMPLATE


def _is_from_another_run(node: Object, workflow: Object) -> bool:
    """Return whether `argo resubmit --memoized` copied the node from another run."""
    return get_input(node, "run") != get_str(workflow, "metadata", "uid")
