"""Read the results of finished hooks from a Workflow's Argo nodes.

The hooks of one phase, such as `afterMachine`, are grouped under a Steps node. Its input says which hooks were called,
and it has one output for each. Its `boundaryID` is the node of the round: the steps for one machine.
"""

from collections.abc import Iterator

from guards.core.rounds import HookRun
from guards.kube.argo.event_output import get_input, get_output
from guards.kube.argo.hook_groups import describe_hook_failure, iter_hook_groups
from guards.kube.argo.nodes import FAILED_PHASES
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.hooks import CALL_PARAMETER, MAX_HOOK_RESULT_BYTES, hook_names_in_call, shared_inputs_in_call
from guards.shared.stages import NUMBER_INPUT


def read_hook_runs(nodes: Object, run: str = "") -> Iterator[HookRun]:
    """Yield the result of each finished group of hooks, such as one machine's `beforeMachine` hooks.

    If the Workflow's name is given as `run`, skip results that `argo resubmit --memoized` copied from another Workflow.
    """
    for group_id, hook_phase in iter_hook_groups(nodes):
        group = nodes[group_id]
        if get_str(group, "phase") not in ("Succeeded", *FAILED_PHASES):
            continue

        call = get_input(group, CALL_PARAMETER)  # names the hooks to run, and holds their inputs
        inputs = shared_inputs_in_call(call)
        is_from_another_run = inputs.get("run", "") not in ("", run)
        if run and is_from_another_run:
            continue

        names = hook_names_in_call(call)
        outputs = {name: get_output(group, name) for name in names}
        failure, remedies = describe_hook_failure(nodes, group_id, hook_phase)
        round_node = nodes.get(get_str(group, "boundaryID"), {})
        yield HookRun(
            round_number=read_round_number(round_node),
            phase=hook_phase,
            hook_names=names,
            failure_message=failure,
            remedies=remedies,
            results=_drop_oversized(outputs),
            machine_name=inputs.get("machine", ""),
            successor_name=inputs.get("successor", ""),
        )


def read_round_number(node: Object) -> int:
    value = get_input(node, NUMBER_INPUT)
    return int(value) if value.isdecimal() else 0


def _drop_oversized(outputs: dict[str, str]) -> dict[str, str]:
    return {name: text for name, text in outputs.items() if len(text.encode()) <= MAX_HOOK_RESULT_BYTES}
