"""Find the groups of hooks among a Workflow's Argo nodes, and trace a group's failure to its pod.

The nodes are nested like this, and a node's `boundaryID` names the Steps node that contains it:

    after-machine           a Steps node: the group of `afterMachine` hooks
      smoke-test            one hook
        smoke-test(0)       the pod of its first attempt

The cause of a failure is Argo's message for the pod, unless a built-in storage step has output its own `Refusal`.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.kube.argo.event_output import get_output
from guards.kube.argo.node_names import descendant_prefix, own_template_name
from guards.kube.argo.nodes import FAILED_PHASES
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.hooks import Phase
from guards.shared.log_tail import flatten_hook_message
from guards.shared.refusal import REFUSAL_OUTPUT, Refusal, parse_refusal
from guards.shared.remedies import Remedy

PHASES_BY_TEMPLATE = {phase.template: phase for phase in Phase}


class _FailedHook(NamedTuple):
    title: str
    """The phase and the name, such as `afterMachine hook purge`."""
    node: Object
    """The Argo node of the hook's last failed pod, or the hook's own node if it had no pod."""


def iter_hook_groups(nodes: Object) -> Iterator[tuple[str, Phase]]:
    """Yield the Argo node ID and the hook phase of each group of hooks."""
    for node_id, node in nodes.items():
        hook_phase = PHASES_BY_TEMPLATE.get(own_template_name(node))
        if hook_phase is not None and get_str(node, "type") == "Steps":
            yield node_id, hook_phase


def describe_hook_failure(nodes: Object, group_id: str, hook_phase: Phase) -> tuple[str, tuple[Remedy, ...]]:
    """Describe the hook that failed in this hook phase, and return its remedies. Both are empty if all succeeded.

    The `afterRollout` hooks continue after a failure, so the Argo node that contains them can succeed although a hook
    failed.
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


def first_failed_hook(nodes: Object) -> tuple[str, str] | None:
    """Return the hook that failed first, such as `afterMachine hook purge`, and the ID of its last pod's Argo node.

    None if no hook has failed, if that hook had no pod, or if it is a storage step, which states its cause itself.
    """
    failed_hooks = []
    for group_id, hook_phase in iter_hook_groups(nodes):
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
    """Return the hook that failed in this group of hooks, or None."""
    group = nodes[group_id]
    continues_after_failure = hook_phase is Phase.AFTER_ROLLOUT
    if get_str(group, "phase") not in FAILED_PHASES and not continues_after_failure:
        return None

    prefix = descendant_prefix(group)
    descendants = [node for node in nodes.values() if get_str(node, "name").startswith(prefix)]
    hook_node = next((node for node in descendants if _is_failed_hook_of(node, group_id)), None)
    if hook_node is None:
        return None

    hook_path = get_str(hook_node, "name")
    hook_subtree = (node for node in descendants if get_str(node, "name").startswith(hook_path))
    pods = [node for node in hook_subtree if node["type"] == "Pod"]
    failed_pods = [pod for pod in pods if get_str(pod, "phase") in FAILED_PHASES]
    last_attempt = max(failed_pods or pods, key=lambda pod: get_str(pod, "startedAt"), default=hook_node)
    hook_name = hook_path.rpartition(".")[2]
    return _FailedHook(title=f"{hook_phase} hook {hook_name}", node=last_attempt)


def _is_failed_hook_of(node: Object, group_id: str) -> bool:
    """Return whether the node is a hook of this group that has failed after all its retries."""
    if get_str(node, "boundaryID") != group_id or get_str(node, "type") == "StepGroup":
        return False
    is_attempt = get_str(node, "name").endswith(")")  # such as `purge(0)`, whose retry may have succeeded
    return get_str(node, "phase") in FAILED_PHASES and not is_attempt
