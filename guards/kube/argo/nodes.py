"""Read a Workflow's Argo nodes, and group them by the executions of the run's steps.

An *Argo node* is an entry of `status.nodes`, and has nothing to do with a Kubernetes Node. Its name is a path, such as
`run[1].workers[0].preflight`, in which each number is a position in a list of steps.

A step can be executed several times in one run, for example again after a suspension. Each execution has a node of type
Retry, and below it a node of type Pod for each attempt.
"""

import base64
import gzip
import json
import re
import zlib
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from guards.kube.argo.node_names import is_in_template_ref
from guards.kube.errors import Malformed
from guards.kube.fields import describe_object, get_dict, get_str, get_time
from guards.kube.ports import Object
from guards.shared.semaphore import QUEUE_TEMPLATES
from guards.shared.suspension import WAIT_STEP

STEP_NAMES = ("preflight", "control-plane", "workers", WAIT_STEP)
FAILED_PHASES = ("Failed", "Error")

_BRACKETED_INDEX = re.compile(r"\[(\d+)\]")


class _ExecutionKey(NamedTuple):
    """What the Retry node and the pods of one execution have in common. Keys sort in the order of execution."""

    position: tuple[int, ...]
    step_index: int
    """The step's index in `STEP_NAMES`."""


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


def find_queue_nodes(nodes: Iterable[Object]) -> list[Object]:
    """Return the Argo nodes that wait for the `maxConcurrentClusters` semaphore.

    A run in watch mode skips these nodes.
    """
    candidates = (node for node in nodes if get_str(node, "templateName") in QUEUE_TEMPLATES)
    return [node for node in candidates if get_str(node, "type") == "Steps"]


def count_attempts(workflow: Object, steps: Iterable[str]) -> int:
    """Count the pods started for these steps so far, including the current one."""
    pods = (node for node in list_argo_nodes(workflow) if get_str(node, "type") == "Pod")
    return sum(get_str(pod, "templateName") in steps for pod in pods)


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


def sort_by_start_time(nodes: Iterable[Object]) -> list[Object]:
    """Sort oldest first. Times are compared as text, so that a node without one ("None") comes last."""
    return sorted(nodes, key=lambda node: str(get_time(node, "startedAt")))
