"""Read a Workflow's suspensions: what it is waiting for, and which approvals operators gave by resuming it.

To ask for approval, a run starts an Argo Suspend node, and beside it the `wait` step, which keeps watching the cluster.
An operator approves by resuming the Workflow, which makes the node succeed. The node's input `key` says what was
approved.

A node that has succeeded is not always an approval: the `wait` step can end it to cancel the request, and `argo
resubmit --memoized` copies it from another run.
"""

from dataclasses import dataclass
from datetime import datetime

from guards.core.verdict import Approval, Wait
from guards.kube import legacy
from guards.kube.argo.event_output import input_of, output
from guards.kube.argo.nodes import nodes_of, position
from guards.kube.fields import instant, items, mapping, text
from guards.kube.ports import Object
from guards.shared.suspension import APPROVAL, INDEFINITE, RELEASED, RULE_KEY, SUSPEND, WAIT, WAITING, WINDOW


@dataclass(frozen=True, slots=True)
class Suspension:
    """A pause in a run: an active Argo Suspend node, or a `wait` step that waits for a window or a health check."""

    step: str
    """The name of the Argo template that is waiting."""
    reason: str
    key: str
    """The IDs of the requested approvals, or `rule=ID` for a timed wait."""
    since: datetime | None
    watched: bool = False
    """Whether the `wait` step monitors the cluster during the suspension. Older WorkflowTemplates lack that step."""

    @property
    def needs_approval(self) -> bool:
        return self.step == APPROVAL

    @property
    def rule(self) -> str:
        """The ID of the rule for which the run waits."""
        if self.needs_approval:
            return "approval"
        if self.key.startswith(RULE_KEY):
            return self.key.removeprefix(RULE_KEY)
        return legacy.rule_of(self.reason)

    @property
    def spec(self) -> str:
        """Return the hash of all pool specs at the time this approval was requested.

        It identifies the change to approve.
        """
        return self.key.partition(":")[0]


def is_active(node: Object) -> bool:
    """Return whether this Argo node is a running Suspend node that waits for an approval or a maintenance window."""
    return _is_suspend_node(node) and text(node, "phase") == "Running"


def active(workflow: Object) -> Suspension | None:
    """Return the run's current suspension, or None if it has none or is being stopped. Raises Malformed."""
    if text(workflow, "spec", "shutdown"):
        return None

    nodes = nodes_of(workflow)
    cancelled = _cancelled_requests(workflow)
    for node in nodes:
        if is_active(node) and input_of(node, "id") not in cancelled:
            return _parse_suspension(text(node, "templateName"), node, watched=bool(input_of(node, "id")))

    # A timed wait, such as for a maintenance window, has a running `wait` step but no Suspend node.
    for node in nodes:
        is_running = _is_waiting_group(node) and text(node, "phase") == "Running"
        if is_running and input_of(node, SUSPEND) != INDEFINITE:
            return _parse_suspension(WAIT, node, watched=True)
    return None


def _parse_suspension(step: str, node: Object, *, watched: bool) -> Suspension:
    return Suspension(
        step=step,
        reason=input_of(node, "reason"),
        key=input_of(node, "key"),
        since=instant(node, "startedAt"),
        watched=watched,
    )


def approved(workflow: Object, without: str = "") -> frozenset[str]:
    """Return the IDs of the approvals that operators have given by resuming the Workflow.

    To ignore one approval request, pass the ID of its Argo Suspend node as `without`.
    """
    ignored = _cancelled_requests(workflow)
    if without:
        ignored.add(without)

    approvals: set[str] = set()
    for node in nodes_of(workflow):
        if not _is_approval(node) or _is_from_another_run(node, workflow):
            continue
        if text(node, "phase") == "Succeeded" and input_of(node, "id") not in ignored:
            approvals.update(input_of(node, "key").split())
    return frozenset(approvals)


def requested(workflow: Object) -> Approval | None:
    """Return the approval that the run asked for in its most recent `wait` step, or None if it asked for none.

    Raises Malformed.
    """
    nodes = nodes_of(workflow)
    latest_wait = max(filter(_is_waiting_group, nodes), key=position, default={})
    prefix = text(latest_wait, "name") + "["
    approvals = filter(_is_approval, nodes)
    node = next((approval for approval in approvals if text(approval, "name").startswith(prefix)), None)
    if node is None:
        return None

    phase = text(node, "phase")
    return Approval(
        id=input_of(node, "id"),
        key=input_of(node, "key"),
        resumed=phase == "Succeeded",
        rejected=phase in ("Failed", "Error") and not text(workflow, "spec", "shutdown"),
        void=input_of(node, "id") in _cancelled_requests(workflow) or _is_from_another_run(node, workflow),
    )


def can_suspend(workflow: Object) -> bool:
    """Return whether the Workflow's template has the steps needed to suspend a run and continue it later.

    A template without them would treat a suspended step as finished.
    """
    templates = items(workflow, "status", "storedWorkflowTemplateSpec", "templates")
    names = {text(template, "name") for template in templates}
    if not names:
        return True  # the Workflow has no stored template to check
    has_legacy_step = WINDOW in names
    return has_legacy_step or names >= {WAIT, WAITING}


def _cancelled_requests(workflow: Object) -> set[str]:
    """Return the IDs of the approval requests that the run's own `wait` step cancelled. They do not count as approved.

    The IDs come from the outputs of the step's attempts. `argo retry` can delete an attempt, so the latest ID is also
    read from the Workflow's global outputs.
    """
    attempts = (node for node in nodes_of(workflow) if text(node, "templateName") == WAIT)
    request_ids = {output(attempt, RELEASED) for attempt in attempts}
    request_ids.add(output(mapping(workflow, "status"), RELEASED))
    return request_ids - {""}


def _is_from_another_run(node: Object, workflow: Object) -> bool:
    """Return whether `argo resubmit --memoized` copied the node from another run."""
    return input_of(node, "run") != text(workflow, "metadata", "uid")


def _is_waiting_group(node: Object) -> bool:
    return text(node, "type") == "Steps" and text(node, "templateName") == WAITING


def _is_approval(node: Object) -> bool:
    return _is_suspend_node(node) and text(node, "templateName") == APPROVAL


def _is_suspend_node(node: Object) -> bool:
    return text(node, "type") == "Suspend" and text(node, "templateName") in (APPROVAL, WINDOW)


def node_for(wait: Wait, run_uid: str, phase: str) -> Object:
    """Build the Suspend node that Argo would create for a run that waits for a maintenance window or an approval.

    Simulated runs use it in place of a real node.
    """
    inputs = {"reason": str(wait.finding), "key": wait.suspension_key, "run": run_uid}
    return {
        "type": "Suspend",
        "templateName": WINDOW if wait.until else APPROVAL,
        "phase": phase,
        "inputs": {"parameters": [{"name": name, "value": value} for name, value in inputs.items()]},
    }
