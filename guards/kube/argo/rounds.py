"""Read the state of the rounds, and the results of their hooks, from a Workflow's status.

A round is the group of Argo steps for one machine. Argo runs the round's hooks in pods of their own, so the supervising
step learns their results only by polling the Workflow. The Argo nodes are nested like this, and a node's `boundaryID`
names the Steps node that contains it:

    machine                   a Steps node, with the round's number as an input
      after-machine           a Steps node: the group of hooks of one phase
        smoke-test            one hook
          smoke-test(0)       the pod of its first attempt

A *hook phase* (`Phase`) is when hooks run, such as `afterMachine`. An Argo node's `phase` is its state, such as Failed.

The *supervising step* is `control-plane` or `workers`. `read_rounds_state` gives it everything in one value, including
the hooks' results from `read_hook_runs`. A failure is traced down the tree above: from the group to the hook that has
used up its retries, and on to that hook's last failed pod. The cause is Argo's message for the pod, unless the pod has
written a *refusal*: an output in which a built-in storage step states its cause and remedies as JSON.
"""

import json
import re
from collections.abc import Iterator
from typing import NamedTuple

from guards.core.rounds import HookRun, RoundsStatus
from guards.core.workflow_size import MAX_WORKFLOW_BYTES
from guards.kube.argo.event_output import get_input, get_output
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Object
from guards.parameters import SCOPES
from guards.shared.hooks import CALL_PARAMETER, MAX_HOOK_RESULT_BYTES, Phase, hook_names_in_call, shared_inputs_in_call
from guards.shared.log_tail import flatten_hook_message
from guards.shared.refusal import REFUSAL_OUTPUT, Refusal, parse_refusal
from guards.shared.remedies import Remedy
from guards.shared.stages import MACHINE_TEMPLATE, NUMBER_INPUT, POOL_INPUT, ROUNDS_TEMPLATE, TEMPLATE_REF_STEP

PHASES_BY_TEMPLATE = {phase.template: phase for phase in Phase}
_FAILED_PHASES = ("Failed", "Error")
_IN_TEMPLATE_REF = re.compile(rf"\]\.{TEMPLATE_REF_STEP}[\[.(]")


class _FailedHook(NamedTuple):
    title: str
    """The phase and the name, such as `afterMachine hook purge`."""
    node: Object
    """The Argo node of the hook's last failed pod, or the hook's own node if it had no pod."""


def is_in_template_ref(node: Object) -> bool:
    """Return whether the Argo node is part of a hook that calls a user's template through `templateRef`.

    Template names cannot show this, because a user's template may have the same name as one of this project's.
    """
    return bool(_IN_TEMPLATE_REF.search(get_str(node, "name")))


def own_template_name(node: Object) -> str:
    """Return the node's template name. Empty if the node is inside a `templateRef` hook."""
    return "" if is_in_template_ref(node) else get_str(node, "templateName")


def read_rounds_state(workflow: Object, nodes: Object) -> RoundsStatus:
    """Return the state of the Workflow's rounds.

    `nodes` are the Workflow's Argo nodes by ID. Raises Malformed.
    """
    running_templates = {
        own_template_name(node) for node in nodes.values() if get_str(node, "phase") in ("Pending", "Running")
    }
    stored_templates = get_list(workflow, "status", "storedWorkflowTemplateSpec", "templates")
    templates = frozenset(get_str(template, "name") for template in stored_templates)

    # Argo starts the supervising step and the rounds together, but the step's pod can read the Workflow before
    # Argo has stored the node of either. If no supervising step shows as running, the rounds are about to appear.
    rounds_are_starting = running_templates.isdisjoint(SCOPES) and ROUNDS_TEMPLATE in templates
    failed_rounds = [node for node in _steps_nodes(nodes, MACHINE_TEMPLATE) if node["phase"] in _FAILED_PHASES]
    return RoundsStatus(
        is_active=rounds_are_starting or ROUNDS_TEMPLATE in running_templates,
        last_started_round_number=latest_round_number(nodes),
        hook_runs=tuple(read_hook_runs(nodes, get_str(workflow, "metadata", "name"))),
        failed_round_numbers=frozenset(_round_number(node) for node in failed_rounds),
        template_names=templates,
        is_workflow_full=_is_near_size_limit(workflow),
    )


def _is_near_size_limit(workflow: Object) -> bool:
    """Return whether the Workflow is almost too large to store, although Argo already compresses its nodes."""
    is_compressed = bool(get_str(workflow, "status", "compressedNodes"))
    return is_compressed and len(json.dumps(workflow)) > MAX_WORKFLOW_BYTES


def latest_round_number(nodes: Object) -> int:
    """Return the number of the latest round that Argo has started, or 0."""
    return max((_round_number(node) for node in _steps_nodes(nodes, MACHINE_TEMPLATE)), default=0)


def pools_with_rounds(nodes: Object) -> list[str]:
    """Return the pools that have at least one round among the Workflow's Argo nodes.

    Each pool is given as `control-plane` or `workers/NAME`.
    """
    return sorted({get_input(node, POOL_INPUT) for node in _steps_nodes(nodes, MACHINE_TEMPLATE)})


def find_supervisor_node(nodes: dict[str, Object], sequence: str, step: str) -> Object:
    """Return the Argo node of `step` (`control-plane` or `workers`). Empty until Argo has stored it.

    A Workflow can run this step several times, each time beside its own loop of rounds. `sequence` is the
    `id` input of the loop beside the wanted step.
    """
    loops = [node for node in _steps_nodes(nodes, ROUNDS_TEMPLATE) if get_input(node, "id") == sequence]
    parents = {get_str(loop, "boundaryID") for loop in loops}
    for node in nodes.values():
        is_sibling = get_str(node, "boundaryID") in parents
        if is_sibling and get_str(node, "type") == "Retry" and own_template_name(node) == step:
            return node
    return {}


def _iter_hook_groups(nodes: Object) -> Iterator[tuple[str, Phase]]:
    """Yield the Argo node ID and the hook phase of each group of hooks."""
    for node_id, node in nodes.items():
        hook_phase = PHASES_BY_TEMPLATE.get(own_template_name(node))
        if hook_phase is not None and get_str(node, "type") == "Steps":
            yield node_id, hook_phase


def read_hook_runs(nodes: Object, run: str = "") -> Iterator[HookRun]:
    """Yield the result of each finished group of hooks, such as one machine's `beforeMachine` hooks.

    If the Workflow's name is given as `run`, skip results that `argo resubmit --memoized` copied from another Workflow.
    """
    for group_id, hook_phase in _iter_hook_groups(nodes):
        group = nodes[group_id]
        if get_str(group, "phase") not in ("Succeeded", *_FAILED_PHASES):
            continue

        call = get_input(group, CALL_PARAMETER)  # names the hooks to run, and holds their inputs
        inputs = shared_inputs_in_call(call)
        is_from_another_run = inputs.get("run", "") not in ("", run)
        if run and is_from_another_run:
            continue

        names = hook_names_in_call(call)
        outputs = {name: get_output(group, name) for name in names}
        failure, remedies = _describe_failure(nodes, group_id, hook_phase)
        round_node = nodes.get(get_str(group, "boundaryID"), {})
        yield HookRun(
            round_number=_round_number(round_node),
            phase=hook_phase,
            hook_names=names,
            failure_message=failure,
            remedies=remedies,
            results=_drop_oversized(outputs),
            machine_name=inputs.get("machine", ""),
            successor_name=inputs.get("successor", ""),
        )


def _drop_oversized(outputs: dict[str, str]) -> dict[str, str]:
    return {name: text for name, text in outputs.items() if len(text.encode()) <= MAX_HOOK_RESULT_BYTES}


def _describe_failure(nodes: Object, group_id: str, phase: Phase) -> tuple[str, tuple[Remedy, ...]]:
    """Describe the hook that failed in this hook phase, and return its remedies. Both are empty if all succeeded.

    The `afterRollout` hooks continue after a failure, so the Argo node that contains them can succeed although a hook
    failed.
    """
    if hook := _find_failed_hook(nodes, group_id, phase):
        refusal = parse_refusal(get_output(hook.node, REFUSAL_OUTPUT))
        if refusal is None:
            message = flatten_hook_message(get_str(hook.node, "message"))
            refusal = Refusal(message or "no message", remedies=())
        return f"{hook.title} failed ({refusal.cause})", refusal.remedies

    group = nodes[group_id]
    if get_str(group, "phase") in _FAILED_PHASES:
        return f"{phase} hooks failed ({get_str(group, 'message')})", ()
    return "", ()


def first_failed_hook(nodes: Object) -> tuple[str, str] | None:
    """Return the hook that failed first, such as `afterMachine hook purge`, and the ID of its last pod's Argo node.

    None if no hook has failed, or if that hook is a storage step, which states its cause itself.
    """
    failed_hooks = []
    for group_id, hook_phase in _iter_hook_groups(nodes):
        if hook := _find_failed_hook(nodes, group_id, hook_phase):
            failed_hooks.append(hook)
    if not failed_hooks:
        return None

    earliest_hook = min(failed_hooks, key=lambda hook: get_str(hook.node, "startedAt"))
    if get_str(earliest_hook.node, "type") != "Pod":
        return None
    if parse_refusal(get_output(earliest_hook.node, REFUSAL_OUTPUT)):
        return None
    return earliest_hook.title, get_str(earliest_hook.node, "id")


def _find_failed_hook(nodes: Object, group_id: str, phase: Phase) -> _FailedHook | None:
    """Return the hook that failed in this group of hooks, or None."""
    group = nodes[group_id]
    continues_after_failure = phase is Phase.AFTER_ROLLOUT
    if get_str(group, "phase") not in _FAILED_PHASES and not continues_after_failure:
        return None

    prefix = get_str(group, "name") + "["  # as in `after-machine[0].smoke-test`
    descendants = [node for node in nodes.values() if get_str(node, "name").startswith(prefix)]
    hook = next((node for node in descendants if _is_failed_hook_of(node, group_id)), None)
    if hook is None:
        return None

    hook_path = get_str(hook, "name")
    hook_nodes = (node for node in descendants if get_str(node, "name").startswith(hook_path))
    pods = [node for node in hook_nodes if node["type"] == "Pod"]
    failed_pods = [pod for pod in pods if get_str(pod, "phase") in _FAILED_PHASES]
    last_failed = max(failed_pods or pods, key=lambda pod: get_str(pod, "startedAt"), default=hook)
    hook_name = hook_path.rpartition(".")[2]
    return _FailedHook(title=f"{phase} hook {hook_name}", node=last_failed)


def _is_failed_hook_of(node: Object, group_id: str) -> bool:
    """Return whether the node is a hook of this group that has failed after all its retries."""
    if get_str(node, "boundaryID") != group_id or get_str(node, "type") == "StepGroup":
        return False
    is_attempt = get_str(node, "name").endswith(")")  # such as `purge(0)`, whose retry may have succeeded
    return get_str(node, "phase") in _FAILED_PHASES and not is_attempt


def _steps_nodes(nodes: Object, name: str) -> list[Object]:
    """Return the Argo nodes of type Steps that run the named template."""
    return [node for node in nodes.values() if own_template_name(node) == name and get_str(node, "type") == "Steps"]


def _round_number(node: Object) -> int:
    value = get_input(node, NUMBER_INPUT)
    return int(value) if value.isdecimal() else 0
