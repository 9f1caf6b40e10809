"""Read the results of hooks from a Workflow's Argo nodes, and trace a failure to its pod.

The nodes are nested like this, and a node's `boundaryID` names the Steps node that contains it:

    machine                   a Steps node: the round
      after-machine           a Steps node: the group of `afterMachine` hooks
        smoke-test            one hook
          smoke-test(0)       the pod of its first attempt

A group's input says which hooks were called, and it has one output for each. The cause of a failure is Argo's message
for the pod, unless a built-in storage step has output its own `Refusal`.
"""

import json
import re
from collections.abc import Iterator
from datetime import datetime
from typing import NamedTuple

from guards.core.rounds import HookRun
from guards.kube.argo.nodes import (
    FAILED_PHASES,
    descendant_prefix,
    get_input,
    get_output,
    is_in_template_ref,
    own_template_name,
)
from guards.kube.argo.unstarted import CANNOT_START_PREFIX, MAX_CAUSE_CHARS, pending_duration
from guards.kube.fields import get_dict, get_list, get_str
from guards.kube.migrations.remedies import migrate_remedies
from guards.kube.ports import Object
from guards.shared.argo.hooks import (
    CALL_PARAMETER,
    HOOK_TEMPLATE_PREFIX,
    MAX_HOOK_RESULT_BYTES,
    Phase,
    hook_names_in_call,
    shared_inputs_in_call,
)
from guards.shared.argo.stages import NUMBER_INPUT
from guards.shared.messages.log_tail import flatten_hook_message
from guards.shared.messages.refusal import REFUSAL_OUTPUT, Refusal
from guards.shared.messages.remedies import Remedy
from guards.shared.messages.text import printable
from guards.shared.stored import type_adapter

PHASES_BY_TEMPLATE = {phase.template: phase for phase in Phase}

_HOOK_NODE_NAME = re.compile(rf"\.({'|'.join(PHASES_BY_TEMPLATE)})\[\d+\]\.([a-z0-9-]+)")
"""Captures the phase and the hook in an Argo node's name, as in `.after-machine[0].smoke-test`."""


def read_hook_runs(nodes: Object, run: str = "") -> Iterator[HookRun]:
    """Yield the result of each finished group of hooks, such as one machine's `beforeMachine` hooks.

    If the Workflow's name is given as `run`, skip results that `argo resubmit --memoized` copied from another Workflow.
    """
    for group_id, hook_phase in _iter_hook_groups(nodes):
        group = nodes[group_id]
        if get_str(group, "phase") not in ("Succeeded", *FAILED_PHASES):
            continue

        call = get_input(group, CALL_PARAMETER)  # names the hooks to run, and holds their inputs
        inputs = shared_inputs_in_call(call)
        is_from_another_run = inputs.get("run", "") not in ("", run)
        if run and is_from_another_run:
            continue

        names = hook_names_in_call(call)
        results = {}
        for name in names:
            output = get_output(group, name)
            if len(output.encode()) <= MAX_HOOK_RESULT_BYTES:
                results[name] = output
        failure, remedies = _describe_hook_failure(nodes, group_id, hook_phase)
        round_node = nodes.get(get_str(group, "boundaryID"), {})
        yield HookRun(
            round_number=read_round_number(round_node),
            phase=hook_phase,
            hook_names=names,
            failure_message=failure,
            remedies=remedies,
            results=results,
            machine_name=inputs.get("machine", ""),
            successor_name=inputs.get("successor", ""),
        )


def read_round_number(node: Object) -> int:
    value = get_input(node, NUMBER_INPUT)
    return int(value) if value.isdecimal() else 0


class _FailedHook(NamedTuple):
    title: str  # the phase and the name, such as `afterMachine hook purge`
    node: Object  # see `_last_attempt`


def _iter_hook_groups(nodes: Object) -> Iterator[tuple[str, Phase]]:
    for node_id, node in nodes.items():
        hook_phase = PHASES_BY_TEMPLATE.get(own_template_name(node))
        if hook_phase is not None and get_str(node, "type") == "Steps":
            yield node_id, hook_phase


def _describe_hook_failure(nodes: Object, group_id: str, hook_phase: Phase) -> tuple[str, tuple[Remedy, ...]]:
    """Describe the hook that failed in this hook phase, and return its remedies. Both are empty if all succeeded.

    The `afterRollout` hooks continue after a failure, so their group can succeed although a hook failed.
    """
    if hook := _find_failed_hook(nodes, group_id, hook_phase):
        refusal = parse_refusal(get_output(hook.node, REFUSAL_OUTPUT))
        if refusal is None:
            message = flatten_hook_message(get_str(hook.node, "message"))
            refusal = Refusal(message or "no message", remedies=())
        return f"{hook.title} failed ({refusal.cause})", refusal.remedies

    group = nodes[group_id]
    if get_str(group, "phase") in FAILED_PHASES:
        return f"{hook_phase} hooks failed ({get_str(group, 'message')})", ()
    return "", ()


def parse_refusal(text: str) -> Refusal | None:
    """Parse the output of a storage step. Return None if it is empty or has another format.

    A user's hook may have an unrelated output that is also named `refusal`.
    """
    try:
        return type_adapter(Refusal).validate_python(migrate_remedies(json.loads(text))) if text else None
    except ValueError, RecursionError:
        return None


def first_failed_hook(nodes: Object) -> tuple[str, str] | None:
    """Return the hook that failed first, such as `afterMachine hook purge`, and the ID of its last pod's Argo node.

    None if no hook has failed, if that hook had no pod, or if it is a storage step, which states its cause itself.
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


def _find_failed_hook(nodes: Object, group_id: str, hook_phase: Phase) -> _FailedHook | None:
    group = nodes[group_id]
    continues_after_failure = hook_phase is Phase.AFTER_ROLLOUT
    if get_str(group, "phase") not in FAILED_PHASES and not continues_after_failure:
        return None

    prefix = descendant_prefix(group)
    descendants = [node for node in nodes.values() if get_str(node, "name").startswith(prefix)]
    hook_node = next((node for node in descendants if _is_failed_hook_of(node, group_id)), None)
    if hook_node is None:
        return None

    hook_name = get_str(hook_node, "name").rpartition(".")[2]
    return _FailedHook(title=f"{hook_phase} hook {hook_name}", node=_last_attempt(hook_node, descendants))


def _last_attempt(hook_node: Object, nodes: list[Object]) -> Object:
    """Return the Argo node of the hook's last failed pod, or else of its last pod, or else the hook's own node."""
    hook_path = get_str(hook_node, "name")
    pods = []
    for node in nodes:
        if get_str(node, "name").startswith(hook_path) and node["type"] == "Pod":
            pods.append(node)
    failed_pods = [pod for pod in pods if get_str(pod, "phase") in FAILED_PHASES]
    return max(failed_pods or pods, key=lambda pod: get_str(pod, "startedAt"), default=hook_node)


def _is_failed_hook_of(node: Object, group_id: str) -> bool:
    """Return whether the node is a hook of this group that has failed after all its retries."""
    if get_str(node, "boundaryID") != group_id or get_str(node, "type") == "StepGroup":
        return False
    is_attempt = get_str(node, "name").endswith(")")  # such as `purge(0)`, whose retry may have succeeded
    return get_str(node, "phase") in FAILED_PHASES and not is_attempt


def describe_unscheduled_hook(workflow: Object, nodes: Object, now: datetime) -> str:
    """Describe a hook whose pod is still unscheduled after the hook's timeout. Empty if there is none.

    The kubelet enforces that timeout, so a pod that never gets a Node would not fail by itself.
    """
    spec = get_dict(workflow, "status", "storedWorkflowTemplateSpec")
    templates = {get_str(template, "name"): template for template in get_list(spec, "templates")}
    for node in nodes.values():
        if not _is_hook(node) or get_str(node, "hostNodeName"):
            continue

        if is_in_template_ref(node):  # such a hook gets its timeout from the spec's defaults
            template = get_dict(spec, "templateDefaults")
        else:
            template = templates.get(node["templateName"], {})
        timeout_seconds = str(template.get("activeDeadlineSeconds"))
        name_match = _HOOK_NODE_NAME.search(get_str(node, "name"))
        if not name_match or not timeout_seconds.isdecimal():
            continue

        if pending_duration(node, now).total_seconds() > int(timeout_seconds):
            cause = printable(get_str(node, "message"), MAX_CAUSE_CHARS) or "it is not scheduled"
            phase_template, hook_name = name_match.groups()
            return f"{PHASES_BY_TEMPLATE[phase_template]} hook {hook_name} failed ({CANNOT_START_PREFIX}{cause})"
    return ""


def is_failed_hook(node: Object) -> bool:
    return _is_hook(node) and get_str(node, "phase") in FAILED_PHASES


def _is_hook(node: Object) -> bool:
    return get_str(node, "templateName").startswith(HOOK_TEMPLATE_PREFIX) or is_in_template_ref(node)
