"""Read the state of the rounds, and the results of their hooks, from a Workflow's status."""

import json
import re
from collections.abc import Iterator

from guards.core.rounds import Display, HookRun
from guards.core.workflow_size import FULL
from guards.kube.argo.event_output import input_of, output
from guards.kube.fields import items, text
from guards.kube.ports import Object
from guards.parameters import SCOPES
from guards.shared.hooks import CALL, LONGEST_RESULT, Phase, names_in_call, values_in_call
from guards.shared.log_tail import one_line
from guards.shared.refusal import OUTPUT, Refusal, parse_refusal
from guards.shared.remedies import Remedy
from guards.shared.stages import MACHINE, NUMBER, POOL, REFERENCED, ROUNDS

PHASES = {phase.template: phase for phase in Phase}
_BAD = ("Failed", "Error")
_IN_REFERENCE = re.compile(rf"\]\.{REFERENCED}[\[.(]")


def is_referenced(node: Object) -> bool:
    """Return whether the Argo node is part of a hook that calls a user's template through `templateRef`.

    Template names cannot show this, because a user's template may have the same name as one of this project's.
    """
    return bool(_IN_REFERENCE.search(text(node, "name")))


def template_of(node: Object) -> str:
    """Return the node's template name. Empty if the node is inside a `templateRef` hook."""
    return "" if is_referenced(node) else text(node, "templateName")


def display_of(workflow: Object, nodes: Object) -> Display:
    """Return the state of the Workflow's rounds.

    `nodes` are the Workflow's Argo nodes by ID. Raises Malformed.
    """
    running = {template_of(node) for node in nodes.values() if text(node, "phase") in ("Pending", "Running")}
    stored = items(workflow, "status", "storedWorkflowTemplateSpec", "templates")
    # Argo creates the rounds together with the step, whose pod can start before either node is stored.
    expected = running.isdisjoint(SCOPES) and any(text(each, "name") == ROUNDS for each in stored)
    return Display(
        active=expected or ROUNDS in running,
        shown=shown(nodes),
        hooks=tuple(hook_runs(nodes, text(workflow, "metadata", "name"))),
        failed=frozenset(_number(input_of(n, NUMBER)) for n in _of_template(nodes, MACHINE) if n["phase"] in _BAD),
        templates=frozenset(text(each, "name") for each in stored),
        full=bool(text(workflow, "status", "compressedNodes")) and len(json.dumps(workflow)) > FULL,
    )


def shown(nodes: Object) -> int:
    """Return the number of the latest round that Argo has started, or 0."""
    return max((_number(input_of(node, NUMBER)) for node in _of_template(nodes, MACHINE)), default=0)


def pools_shown(nodes: Object) -> list[str]:
    """Return the pools that have at least one round among the Workflow's Argo nodes.

    Each pool is given as `control-plane` or `workers/NAME`.
    """
    return sorted({input_of(node, POOL) for node in _of_template(nodes, MACHINE)})


def supervisor_of(nodes: Object, sequence: str, step: str) -> Object:
    """Return the Argo node of `step` (`control-plane` or `workers`). Empty until Argo has stored it.

    A Workflow can run this step several times, each time beside its own loop of rounds. `sequence` is the
    `id` input of the loop beside the wanted step.
    """
    groups = {text(node, "boundaryID") for node in _of_template(nodes, ROUNDS) if input_of(node, "id") == sequence}
    beside = (node for node in nodes.values() if text(node, "boundaryID") in groups and text(node, "type") == "Retry")
    return next((node for node in beside if template_of(node) == step), {})


def hook_runs(nodes: Object, run: str = "") -> Iterator[HookRun]:
    """Yield the result of each finished group of hooks in these Argo nodes. A group is, for example, one machine's
    `beforeMachine` hooks.

    If the Workflow's name is given as `run`, skip results that `argo resubmit --memoized` copied from another Workflow.
    """
    for node_id, node in nodes.items():
        phase = PHASES.get(template_of(node))
        if phase is None or text(node, "type") != "Steps" or text(node, "phase") not in ("Succeeded", *_BAD):
            continue
        call = input_of(node, CALL)
        values = values_in_call(call)
        if run and values.get("run", "") not in ("", run):  # copied by `argo resubmit --memoized`
            continue
        names = names_in_call(call)
        results = {name: output(node, name) for name in names}
        failure, remedies = _failure(nodes, node_id, phase)
        yield HookRun(
            round=_number(input_of(nodes.get(text(node, "boundaryID"), {}), NUMBER)),
            phase=phase,
            names=names,
            failure=failure,
            remedies=remedies,
            results={name: value for name, value in results.items() if len(value.encode()) <= LONGEST_RESULT},
            machine=values.get("machine", ""),
            successor=values.get("successor", ""),
        )


def _failure(nodes: Object, node_id: str, phase: Phase) -> tuple[str, tuple[Remedy, ...]]:
    """Describe the hook that failed in this hook phase, and return its remedies. Both are empty if all succeeded.

    The `afterRollout` hooks continue after a failure, so the Argo node that contains them can succeed although a hook
    failed.
    """
    node = nodes[node_id]
    if (found := _failed_hook(nodes, node_id, phase)) is None:
        return f"{phase} hooks failed ({text(node, 'message')})" if text(node, "phase") in _BAD else "", ()
    hook, last = found
    said = parse_refusal(output(last, OUTPUT)) or Refusal(one_line(text(last, "message")) or "no message", ())
    return f"{hook} failed ({said.cause})", said.remedies


def first_failed_hook(nodes: Object) -> tuple[str, str] | None:
    """Return the hook that failed first, such as `afterMachine hook purge`, and the ID of its last pod's Argo node.

    None if no hook has failed, or if that hook is a storage step, which states its cause itself.
    """
    groups = (key for key, node in nodes.items() if template_of(node) in PHASES and text(node, "type") == "Steps")
    failed = filter(None, (_failed_hook(nodes, key, PHASES[template_of(nodes[key])]) for key in groups))
    hook, last = min(failed, key=lambda each: text(each[1], "startedAt"), default=("", {}))
    return (hook, text(last, "id")) if text(last, "type") == "Pod" and not parse_refusal(output(last, OUTPUT)) else None


def _failed_hook(nodes: Object, node_id: str, phase: Phase) -> tuple[str, Object] | None:
    """Return the hook that failed in this hook phase, and the Argo node of its last failed pod or else its own."""
    node = nodes[node_id]
    if text(node, "phase") not in _BAD and phase is not Phase.AFTER_ROLLOUT:
        return None
    inside = [each for each in nodes.values() if text(each, "name").startswith(f"{text(node, 'name')}[")]
    steps = (each for each in inside if text(each, "boundaryID") == node_id and text(each, "type") != "StepGroup")
    failed = (each for each in steps if text(each, "phase") in _BAD and not text(each, "name").endswith(")"))
    if (hook := next(failed, None)) is None:
        return None
    pods = (each for each in inside if text(each, "name").startswith(text(hook, "name")) and each["type"] == "Pod")
    last = max(pods, key=lambda each: (text(each, "phase") in _BAD, text(each, "startedAt")), default=hook)
    return f"{phase} hook {text(hook, 'name').rpartition('.')[2]}", last


def _of_template(nodes: Object, name: str) -> list[Object]:
    return [node for node in nodes.values() if template_of(node) == name and text(node, "type") == "Steps"]


def _number(value: str) -> int:
    return int(value) if value.isdecimal() else 0
