"""Find the failure of a step that the user has added to the WorkflowTemplate.

With `customize`, users can put steps of their own into a run. Unlike the built-in steps, those store no result, so
their failure shows only in the Workflow's Argo nodes.
"""

import re

from guards.kube.argo.node_names import own_template_name
from guards.kube.argo.nodes import FAILED_PHASES, STEP_NAMES, nodes_by_id, sort_by_start_time
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.ending_steps import ENDING_TEMPLATE
from guards.shared.stages import ROUNDS_TEMPLATE
from guards.shared.trials import TRIALS_TEMPLATE

_BUILT_IN_NODE_NAME = re.compile(rf"\]\.({ROUNDS_TEMPLATE}|{TRIALS_TEMPLATE}|talosctl)\[|\.onExit")
"""Matches the Argo nodes to skip when searching for a failed step that the user added to the Workflow.

These are the exit handler, and the steps that run hooks and display progress. Failures of hook and progress steps are
handled by the `control-plane` or `workers` step.
"""

_WORKING_NODE_TYPES = ("Pod", "Retry", "HTTP", "Plugin")
"""The Argo node types that can fail on their own.

A node that only groups others, such as Steps, just repeats their failure.
"""


def find_failed_added_step(workflow: Object) -> Object | None:
    """Return the Argo node of the added step whose failure has ended the run, or None.

    A failure is ignored if the Workflow's entrypoint succeeded anyway, or is still running its last step.
    """
    nodes = nodes_by_id(workflow)
    if _has_reached_its_end(nodes, get_str(workflow, "metadata", "name")):
        return None

    # Only its Retry node shows whether a step has failed for good, so single attempts do not count.
    attempt_ids: set[str] = set()
    for node in nodes.values():
        if get_str(node, "type") == "Retry":
            attempt_ids.update(node.get("children") or ())

    failed_nodes = []
    for node_id, node in nodes.items():
        is_final_failure = get_str(node, "phase") in FAILED_PHASES and node_id not in attempt_ids
        if is_final_failure and _is_added_step(node):
            failed_nodes.append(node)
    if not failed_nodes:
        return None
    return sort_by_start_time(failed_nodes)[-1]  # the run went on after earlier failures


def _has_reached_its_end(nodes: Object, workflow_name: str) -> bool:
    """Return whether the entrypoint has succeeded, or has started its last step without failing."""
    # Argo names the entrypoint's node after the Workflow.
    entrypoints = (node for node in nodes.values() if get_str(node, "name") == workflow_name)
    entrypoint: Object = next(entrypoints, {})
    phase = get_str(entrypoint, "phase")
    has_started_last_step = any(_is_last_step(node) for node in nodes.values())
    if phase in FAILED_PHASES:
        return False
    return phase == "Succeeded" or has_started_last_step


def _is_last_step(node: Object) -> bool:
    return own_template_name(node) == ENDING_TEMPLATE and get_str(node, "type") == "Steps"


def _is_added_step(node: Object) -> bool:
    """Return whether the Argo node belongs to a user's step, and does work of its own."""
    if get_str(node, "type") not in _WORKING_NODE_TYPES:
        return False
    if get_str(node, "templateName") in STEP_NAMES:
        return False
    return not _BUILT_IN_NODE_NAME.search(get_str(node, "name"))
