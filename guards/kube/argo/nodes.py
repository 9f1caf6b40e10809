"""Read a Workflow's Argo nodes, and group them into the run's steps and their attempts.

An *Argo node* is an entry of `status.nodes`, and has nothing to do with a Kubernetes Node. A step can be *executed*
several times in one run, for example again after a suspension. Each execution has a node of type Retry, and below it a
node of type Pod for each *attempt*.

`read_steps` gets from the raw status to the results in three stages:

1. `nodes_by_id` unpacks the nodes, which Argo stores as a flat mapping.
2. `list_executions` groups and orders them by their names. A name is a path, such as `run[1].workers[0].preflight`, in
   which each number is a position in a list of steps.
3. Each execution becomes a `StepResult`, and replaces the results that it makes obsolete. For example, of `preflight`,
   `workers`, `wait` and `workers` again, only `preflight` and the second `workers` remain.
"""

import base64
import gzip
import json
import re
import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from guards.kube.argo.rounds import is_in_template_ref
from guards.kube.errors import Malformed
from guards.kube.fields import describe_object, get_dict, get_list, get_str, get_time
from guards.kube.ports import Object
from guards.shared.semaphore import QUEUE_TEMPLATES
from guards.shared.suspension import WAIT_STEP

STEP_NAMES = ("preflight", "control-plane", "workers", WAIT_STEP)
FAILED_PHASES = ("Failed", "Error")

_BRACKETED_INDEX = re.compile(r"\[(\d+)\]")


@dataclass(frozen=True, slots=True)
class StepResult:
    """The result of one step: its phase, and the message and outputs of its last attempt."""

    name: str
    phase: str
    argo_message: str
    """Argo's message, such as `main: Error (exit code 3): ...`."""
    summary: str
    """The status message that the step itself wrote as an output."""
    decision: str
    argo_node: Object = field(default_factory=dict, compare=False, repr=False)
    """The Workflow node of the step's last attempt."""
    pod_count: int = field(default=0, compare=False)
    """The number of pods that Argo has started for this execution of the step."""


class _ExecutionKey(NamedTuple):
    """What the Retry node and the pods of one execution have in common. Keys sort in the order of execution."""

    position: tuple[int, ...]
    step_index: int
    """The step's index in `STEP_NAMES`."""


def find_queue_nodes(nodes: Iterable[Object]) -> list[Object]:
    """Return the Argo nodes that wait for the `maxConcurrentClusters` semaphore.

    A run in watch mode skips these nodes.
    """
    candidates = (node for node in nodes if get_str(node, "templateName") in QUEUE_TEMPLATES)
    return [node for node in candidates if get_str(node, "type") == "Steps"]


def read_steps(workflow: Object) -> list[StepResult]:
    """Return the latest result of each of the Workflow's steps, oldest first.

    If `preflight` runs again, the results before it are dropped. A `preflight` for the workers alone does not drop the
    control plane's results.
    """
    steps: list[StepResult] = []
    for name, nodes in list_executions(workflow):
        step = _build_step(name, nodes)
        if name == "preflight":
            steps = [earlier for earlier in steps if _outlasts_preflight(earlier, step)]
        elif any(earlier.name == name for earlier in steps):  # it runs again after a suspension
            steps = [earlier for earlier in steps if earlier.name not in (name, WAIT_STEP)]
        steps.append(step)
    return steps


def _outlasts_preflight(earlier: StepResult, preflight: StepResult) -> bool:
    """Return whether the result of an earlier step still counts after this preflight.

    A preflight normally starts the run afresh. The workers' preflight keeps the results of the control plane's part,
    except for that part's own preflight, which is kept only if it failed.
    """
    if not _is_workers_step(preflight) or _is_workers_step(earlier):
        return False
    return earlier.name != "preflight" or earlier.phase in FAILED_PHASES


def _is_workers_step(step: StepResult) -> bool:
    """Return whether the step ran in the workers' part of the run, as in `run[1].workers[0].preflight`."""
    return "].workers[" in get_str(step.argo_node, "name")


def count_attempts(workflow: Object, steps: Iterable[str]) -> int:
    """Count the pods started for these steps so far, including the current one."""
    pods = (node for node in list_argo_nodes(workflow) if get_str(node, "type") == "Pod")
    return sum(get_str(pod, "templateName") in steps for pod in pods)


def was_retried(workflow: Object, step: str) -> bool:
    """Return whether the step's latest execution has had more than one pod."""
    return any(latest.name == step and latest.pod_count > 1 for latest in read_steps(workflow))


def node_position(node: Object) -> tuple[int, ...]:
    """Return the bracketed numbers in an Argo node's name, such as (0, 2) for `run[0].workers[2]`.

    Sorting by them puts the nodes in the order in which Argo runs them.
    """
    return tuple(map(int, _BRACKETED_INDEX.findall(get_str(node, "name"))))


def list_executions(workflow: Object) -> list[tuple[str, list[Object]]]:
    """Return a (step name, Argo nodes) pair for each time that a step ran, oldest first.

    A step can appear several times, because it runs again after each suspension.
    """
    groups: dict[_ExecutionKey, list[Object]] = {}
    for node in list_argo_nodes(workflow):
        if _is_part_of_execution(node):
            step_index = STEP_NAMES.index(get_str(node, "templateName"))
            key = _ExecutionKey(node_position(node), step_index)
            groups.setdefault(key, []).append(node)
    return [(STEP_NAMES[key.step_index], groups[key]) for key in sorted(groups)]


def _is_part_of_execution(node: Object) -> bool:
    """Return whether the node stands for one of the run's steps. A skipped `preflight` or `wait` does not count."""
    name = get_str(node, "templateName")
    if name not in STEP_NAMES:
        return False
    is_optional = name in ("preflight", WAIT_STEP)
    was_skipped = is_optional and get_str(node, "phase") in ("Skipped", "Omitted")
    is_group_or_pause = get_str(node, "type") in ("Steps", "StepGroup", "Suspend")
    return not (was_skipped or is_group_or_pause)


def iter_step_pods(workflow: Object) -> Iterator[tuple[str, Object]]:
    """Yield the step name and the Argo Pod node of each attempt, oldest first. The exit handler is left out."""
    for step, nodes in list_executions(workflow):
        for node in sort_by_start_time(nodes):
            if get_str(node, "type") == "Pod":
                yield step, node


def list_argo_nodes(workflow: Object) -> list[Object]:
    """Return the Workflow's Argo nodes, except those inside a `templateRef` hook. Raises Malformed."""
    return [node for node in nodes_by_id(workflow).values() if not is_in_template_ref(node)]


def nodes_by_id(workflow: Object) -> Object:
    """Return all of the Workflow's nodes by ID, unpacking them if necessary.

    Argo compresses them (gzip, base64) if the Workflow would exceed 1 MiB. Raise Malformed if they cannot be unpacked
    or are offloaded to Argo's database: unreadable nodes must not be mistaken for none.
    """
    compressed = get_str(workflow, "status", "compressedNodes")
    nodes = get_dict(workflow, "status", "nodes")
    if not nodes and compressed:
        nodes = _decompress(compressed)

    if not nodes and get_str(workflow, "status", "offloadNodeStatusVersion"):
        raise Malformed(
            "the Workflow has its nodes in Argo's database, expected them in its status: set "
            "ALWAYS_OFFLOAD_NODE_STATUS=false in the workflow-controller"
        )
    if not all(isinstance(node, dict) for node in nodes.values()):
        raise Malformed(f"{describe_object(workflow)}: status.nodes has values that are not objects")
    return nodes


def _decompress(compressed: str) -> Object:
    try:
        nodes = json.loads(gzip.decompress(base64.b64decode(compressed)))
    except gzip.BadGzipFile as error:  # Argo 4.1 can also use zstd and brotli
        raise Malformed(
            "status.compressedNodes of the Workflow: not gzip (unset WORKFLOW_COMPRESSION_ALGORITHM in the "
            "workflow-controller), expected base64 of gzip of JSON"
        ) from error
    except (ValueError, OSError, EOFError, zlib.error) as error:
        raise Malformed(f"status.compressedNodes of the Workflow: {error}, expected base64 of gzip of JSON") from error
    return get_dict({"nodes": nodes}, "nodes")  # raises Malformed for JSON of the wrong type


def read_retried_step(retry: Object, nodes: Object) -> StepResult:
    """Return the step that has this Retry node. `nodes` are the Workflow's Argo nodes by ID."""
    child_ids = retry.get("children") or ()
    children = [nodes[child_id] for child_id in child_ids if child_id in nodes]
    name = get_str(retry, "templateName")
    attempt_nodes = [child for child in children if get_str(child, "templateName") == name]
    return _build_step(name, [retry, *attempt_nodes])


def _build_step(name: str, nodes: list[Object]) -> StepResult:
    """Build a step's result from its Argo nodes: one for each attempt, and a Retry node if it can be retried."""
    retry = next((node for node in nodes if get_str(node, "type") == "Retry"), None)
    attempts = sort_by_start_time(node for node in nodes if node is not retry)
    last_attempt = attempts[-1] if attempts else retry
    assert last_attempt is not None

    step_node = retry or last_attempt  # a failed attempt does not fail a step that Argo will retry
    parameters = get_list(last_attempt, "outputs", "parameters")
    outputs = {get_str(output, "name"): get_str(output, "value") for output in parameters}
    return StepResult(
        name=name,
        phase=get_str(step_node, "phase"),
        argo_message=get_str(last_attempt, "message") or get_str(step_node, "message"),
        summary=outputs.get("summary", ""),
        decision=outputs.get("decision", ""),
        argo_node=last_attempt,
        pod_count=sum(get_str(node, "type") == "Pod" for node in nodes),
    )


def sort_by_start_time(nodes: Iterable[Object]) -> list[Object]:
    """Sort oldest first. Times are compared as text, so that a node without one ("None") comes last."""
    return sorted(nodes, key=lambda node: str(get_time(node, "startedAt")))
