"""Read the state of the rounds from a Workflow's status.

A round is the group of Argo steps for one machine. Argo runs the rounds in a loop beside the supervising step
(`control-plane` or `workers`), which can follow them only by reading the Workflow.
"""

import json

from guards.core.rounds import MAX_WORKFLOW_BYTES, RoundsStatus
from guards.kube.argo.hooks import read_hook_runs, read_round_number
from guards.kube.argo.nodes import FAILED_PHASES, get_input, iter_template_nodes, own_template_name
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Object
from guards.parameters import SCOPES
from guards.shared.argo.stages import MACHINE_TEMPLATE, POOL_INPUT, ROUNDS_TEMPLATE


def read_rounds_state(workflow: Object, nodes: Object) -> RoundsStatus:
    """Return the state of the Workflow's rounds. `nodes` are its Argo nodes by ID. Raises Malformed."""
    running_templates = set()
    for node in nodes.values():
        if get_str(node, "phase") in ("Pending", "Running"):
            running_templates.add(own_template_name(node))
    stored_templates = get_list(workflow, "status", "storedWorkflowTemplateSpec", "templates")
    templates = frozenset(get_str(template, "name") for template in stored_templates)

    # Argo starts the supervising step and the rounds together, but the step's pod can read the Workflow before
    # Argo has stored the node of either. If no supervising step shows as running, the rounds are about to appear.
    rounds_are_starting = running_templates.isdisjoint(SCOPES) and ROUNDS_TEMPLATE in templates
    failed_rounds = [node for node in _round_nodes(nodes) if node["phase"] in FAILED_PHASES]
    return RoundsStatus(
        is_active=rounds_are_starting or ROUNDS_TEMPLATE in running_templates,
        last_started_round_number=latest_round_number(nodes),
        hook_runs=tuple(read_hook_runs(nodes, get_str(workflow, "metadata", "name"))),
        failed_round_numbers=frozenset(read_round_number(node) for node in failed_rounds),
        template_names=templates,
        is_workflow_full=_is_near_size_limit(workflow),
    )


def _is_near_size_limit(workflow: Object) -> bool:
    """Return whether the Workflow is almost too large to store, although Argo already compresses its nodes."""
    is_compressed = bool(get_str(workflow, "status", "compressedNodes"))
    return is_compressed and len(json.dumps(workflow)) > MAX_WORKFLOW_BYTES


def latest_round_number(nodes: Object) -> int:
    """Return the number of the latest round that Argo has started, or 0."""
    return max((read_round_number(node) for node in _round_nodes(nodes)), default=0)


def pools_with_rounds(nodes: Object) -> list[str]:
    """Return the pools that have at least one round, each as `control-plane` or `workers/NAME`."""
    return sorted({get_input(node, POOL_INPUT) for node in _round_nodes(nodes)})


def find_supervisor_node(nodes: dict[str, Object], sequence: str, step: str) -> Object:
    """Return the Argo node of `step` (`control-plane` or `workers`). Empty until Argo has stored it.

    A Workflow can run this step several times, each time beside its own loop of rounds. `sequence` is the
    `id` input of the loop beside the wanted step.
    """
    parents = set()
    for loop in iter_template_nodes(nodes, ROUNDS_TEMPLATE, "Steps"):
        if get_input(loop, "id") == sequence:
            parents.add(get_str(loop, "boundaryID"))
    for node in nodes.values():
        is_sibling = get_str(node, "boundaryID") in parents
        if is_sibling and get_str(node, "type") == "Retry" and own_template_name(node) == step:
            return node
    return {}


def _round_nodes(nodes: Object) -> list[Object]:
    return list(iter_template_nodes(nodes, MACHINE_TEMPLATE, "Steps"))
