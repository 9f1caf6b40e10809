"""Read what a suspended run is waiting for, and which approvals operators have given.

While a run is suspended, its `wait` step keeps watching the cluster. For an approval, the run starts an Argo Suspend
node beside that step. An operator approves by resuming the Workflow, which makes the node succeed. The node's input
`key` says what was approved.

A node that has succeeded is not always an approval: the `wait` step can end it to cancel the request, and `argo
resubmit --memoized` copies it from another run.
"""

from dataclasses import dataclass
from datetime import datetime

from guards.core.verdict import Approval, Wait
from guards.kube.argo.nodes import (
    FAILED_PHASES,
    descendant_prefix,
    get_input,
    get_output,
    list_argo_nodes,
    node_position,
)
from guards.kube.fields import get_dict, get_list, get_str, get_time
from guards.kube.ports import Object
from guards.shared.argo.step_names import (
    APPROVAL_TEMPLATE,
    INDEFINITE,
    RELEASED_OUTPUT,
    RULE_KEY_PREFIX,
    SUSPEND_OUTPUT,
    WAIT_STEP,
    WAITING_TEMPLATE,
)


@dataclass(frozen=True, slots=True)
class Suspension:
    """A pause in a run: an active Argo Suspend node, or a `wait` step that waits for a window or a health check."""

    template_name: str  # of the Argo template that is waiting
    reason: str
    wait_key: str  # the IDs of the requested approvals, or `rule=ID` for a timed wait
    started_at: datetime | None

    @property
    def needs_approval(self) -> bool:
        return self.template_name == APPROVAL_TEMPLATE

    @property
    def rule(self) -> str:
        """The ID of the rule for which the run waits."""
        if self.needs_approval:
            return "approval"
        return self.wait_key.removeprefix(RULE_KEY_PREFIX)

    @property
    def spec_hash(self) -> str:
        """The hash of all pool specs when the approval was requested, which identifies the change to approve."""
        return self.wait_key.partition(":")[0]


def is_active_suspend_node(node: Object) -> bool:
    """Return whether this Argo node is a running Suspend node that waits for an approval."""
    return _is_approval(node) and get_str(node, "phase") == "Running"


def find_active_suspension(workflow: Object) -> Suspension | None:
    """Return the run's current suspension, or None if it has none or is being stopped. Raises Malformed."""
    if get_str(workflow, "spec", "shutdown"):
        return None

    nodes = list_argo_nodes(workflow)
    cancelled = _read_cancelled_requests(workflow)
    for node in nodes:
        if is_active_suspend_node(node) and get_input(node, "id") not in cancelled:
            return _parse_suspension(APPROVAL_TEMPLATE, node)

    # A timed wait, such as for a maintenance window, has a running `wait` step but no Suspend node.
    for node in nodes:
        is_running = _is_waiting_group(node) and get_str(node, "phase") == "Running"
        if is_running and get_input(node, SUSPEND_OUTPUT) != INDEFINITE:
            return _parse_suspension(WAIT_STEP, node)
    return None


def _parse_suspension(template_name: str, node: Object) -> Suspension:
    return Suspension(
        template_name=template_name,
        reason=get_input(node, "reason"),
        wait_key=get_input(node, "key"),
        started_at=get_time(node, "startedAt"),
    )


def can_suspend(workflow: Object) -> bool:
    """Return whether the Workflow's template has the steps needed to suspend a run and continue it later.

    A template without them would treat a suspended step as finished.
    """
    templates = get_list(workflow, "status", "storedWorkflowTemplateSpec", "templates")
    names = {get_str(template, "name") for template in templates}
    if not names:
        return True  # the Workflow has no stored template to check
    return WAIT_STEP in names and WAITING_TEMPLATE in names


def read_given_approvals(workflow: Object, without: str = "") -> frozenset[str]:
    """Return the IDs of the approvals that operators have given by resuming the Workflow.

    To ignore one approval request, pass the ID of its Argo Suspend node as `without`.
    """
    ignored = _read_cancelled_requests(workflow)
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
    """Return the approval that the run asked for in its latest `wait` step, or None. Raises Malformed."""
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
        is_void=request_id in _read_cancelled_requests(workflow) or _is_from_another_run(node, workflow),
    )


def _find_approval_of_latest_wait(nodes: list[Object]) -> Object | None:
    latest_wait = max(filter(_is_waiting_group, nodes), key=node_position, default={})
    child_prefix = descendant_prefix(latest_wait)
    for node in nodes:
        if _is_approval(node) and get_str(node, "name").startswith(child_prefix):
            return node
    return None


def _read_cancelled_requests(workflow: Object) -> set[str]:
    """Return the IDs of the approval requests that the run's own `wait` step cancelled. They do not count as approved.

    The IDs come from the outputs of the step's attempts. `argo retry` can delete an attempt, so the latest ID is also
    read from the Workflow's global outputs.
    """
    request_ids = set()
    for node in list_argo_nodes(workflow):
        if get_str(node, "templateName") == WAIT_STEP:
            request_ids.add(get_output(node, RELEASED_OUTPUT))
    request_ids.add(get_output(get_dict(workflow, "status"), RELEASED_OUTPUT))
    request_ids.discard("")  # the output is empty if nothing was cancelled
    return request_ids


def _is_waiting_group(node: Object) -> bool:
    """Return whether this Argo node groups a `wait` step with its Suspend node, if it has one."""
    return get_str(node, "type") == "Steps" and get_str(node, "templateName") == WAITING_TEMPLATE


def _is_approval(node: Object) -> bool:
    return get_str(node, "type") == "Suspend" and get_str(node, "templateName") == APPROVAL_TEMPLATE


def _is_from_another_run(node: Object, workflow: Object) -> bool:
    """Return whether `argo resubmit --memoized` copied the node from another run."""
    return get_input(node, "run") != get_str(workflow, "metadata", "uid")


def build_suspend_node(wait: Wait, run_uid: str, phase: str) -> Object:
    """Build the node by which Argo shows that a run waits: a Suspend node, or for a timed wait its group of steps.

    Simulated runs use it in place of a real node.
    """
    inputs = {"reason": str(wait.finding), "key": wait.suspension_key, "run": run_uid}
    return {
        "type": "Steps" if wait.until else "Suspend",
        "templateName": WAITING_TEMPLATE if wait.until else APPROVAL_TEMPLATE,
        "phase": phase,
        "inputs": {"parameters": [{"name": name, "value": value} for name, value in inputs.items()]},
    }
