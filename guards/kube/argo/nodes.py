"""Read a Workflow's Argo nodes: where each belongs, its parameters, and the events that its step has stored.

An *Argo node* is an entry of `status.nodes`, and has nothing to do with a Kubernetes Node. Its name is a path, such as
`run[1].workers[0].preflight`, in which each number is a position in a list of steps.

A step can be executed several times in one run, for example again after a suspension. Each execution has a node of type
Retry, and below it a node of type Pod for each attempt.

Each step stores what it saw as a JSON list in its output `events`, so that the history of a run outlives its pods. An
entry's `type` selects its class. The last entry is the `end` event, with the exit code and the status message.
"""

import base64
import gzip
import json
import re
import zlib
from collections.abc import Iterable, Iterator
from datetime import datetime
from functools import cache
from typing import NamedTuple, get_args

from pydantic import TypeAdapter, ValidationError

from guards.core.history import Ended, Event
from guards.kube.errors import Malformed
from guards.kube.fields import describe_object, get_dict, get_list, get_str, get_time
from guards.kube.migrations.remedies import migrate_remedies
from guards.kube.ports import Object
from guards.output.event_log import EVENTS_OUTPUT
from guards.shared.argo.stages import TEMPLATE_REF_STEP
from guards.shared.argo.step_names import QUEUE_TEMPLATES, WAIT_STEP

STEP_NAMES = ("preflight", "control-plane", "workers", WAIT_STEP)
FAILED_PHASES = ("Failed", "Error")

_BRACKETED_INDEX = re.compile(r"\[(\d+)\]")
_IN_TEMPLATE_REF = re.compile(rf"\]\.{TEMPLATE_REF_STEP}[\[.(]")

_EVENT_CLASSES = {event_class.type: event_class for event_class in get_args(Event)}
_TIME_FIELDS = ("at", "created", "ready")  # the fields in which an event can hold a time; no class has to have all


class _ExecutionKey(NamedTuple):
    """What the Retry node and the pods of one execution have in common. Keys sort in the order of execution."""

    position: tuple[int, ...]
    step_index: int  # in `STEP_NAMES`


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


def is_in_template_ref(node: Object) -> bool:
    """Return whether the Argo node is part of a hook that calls a user's template through `templateRef`.

    Template names cannot show this, because a user's template may have the same name as one of this project's.
    """
    return bool(_IN_TEMPLATE_REF.search(get_str(node, "name")))


def own_template_name(node: Object) -> str:
    """Return the node's template name. Empty if the node is inside a `templateRef` hook."""
    return "" if is_in_template_ref(node) else get_str(node, "templateName")


def iter_template_nodes(nodes: Object, template: str, node_type: str) -> Iterator[Object]:
    """Yield the Argo nodes of this type that run one of this project's templates. `nodes` has all nodes by ID."""
    for node in nodes.values():
        if own_template_name(node) == template and get_str(node, "type") == node_type:
            yield node


def descendant_prefix(node: Object) -> str:
    """Return how the names of all nodes below this one start. Argo names a child `PARENT[INDEX].STEP`."""
    return get_str(node, "name") + "["


def get_output(node: Object, name: str) -> str:
    """Return an output parameter; empty if Argo collected none."""
    return _find_parameter(node, "outputs", name)


def get_input(node: Object, name: str) -> str:
    """Return an input parameter; empty if the node has none of this name."""
    return _find_parameter(node, "inputs", name)


def _find_parameter(node: Object, section: str, name: str) -> str:
    for parameter in get_list(node, section, "parameters"):
        if get_str(parameter, "name") == name:
            return get_str(parameter, "value")
    return ""


def find_queue_nodes(nodes: Iterable[Object]) -> list[Object]:
    """Return the Argo nodes that wait for the `maxConcurrentClusters` semaphore. A run in watch mode skips them."""
    queue_nodes = []
    for node in nodes:
        if get_str(node, "templateName") in QUEUE_TEMPLATES and get_str(node, "type") == "Steps":
            queue_nodes.append(node)
    return queue_nodes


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
    """Return a (step name, Argo nodes) pair for each execution of a step, oldest first."""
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


def read_node_events(node: Object) -> list[Event]:
    """Return the events in a node's `events` output, without unknown types. Empty if it is missing or invalid."""
    return _decode_events(_load_json_rows(node))


def read_end_event(node: Object) -> Ended | None:
    """Return the `end` event, with the exit code and status message, from an Argo node's `events` output, or None."""
    last_row = _load_json_rows(node)[-1:]  # no event follows the end, so the others need not be decoded
    for event in _decode_events(last_row):
        if isinstance(event, Ended):
            return event
    return None


def _load_json_rows(node: Object) -> list[Object]:
    """Return the JSON objects in the node's `events` output. Empty if the output is missing or invalid."""
    try:
        rows = json.loads(get_output(node, EVENTS_OUTPUT) or "[]")
    except ValueError, RecursionError:
        return []
    if isinstance(rows, list) and all(isinstance(row, dict) for row in rows):
        return rows
    return []


def _decode_events(rows: list[Object]) -> list[Event]:
    """Convert JSON objects to events, skipping unknown types. If any known event is invalid, return none."""
    events = []
    for row in rows:
        if str(row.get("type")) not in _EVENT_CLASSES:
            continue
        try:
            event = _event_validator(row["type"]).validate_python(migrate_remedies(row))
        except ValidationError, RecursionError:
            return []
        if _lacks_time_zone(event):
            return []
        events.append(event)
    return events


def _lacks_time_zone(event: Event) -> bool:
    for name in _TIME_FIELDS:
        time = getattr(event, name, None)
        if isinstance(time, datetime) and time.tzinfo is None:
            return True
    return False


@cache
def _event_validator(event_type: str) -> TypeAdapter[Event]:
    return TypeAdapter(_EVENT_CLASSES[event_type])
