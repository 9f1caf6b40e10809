"""Determine the result of the run's own Workflow from its nodes, as the exit hook sees them."""

import base64
import gzip
import json
import re
import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from datetime import timedelta

from guards.core.verdict import Decision, Finding, Result
from guards.exits import Exit
from guards.kube import legacy
from guards.kube.access import WORKFLOW
from guards.kube.argo.event_output import end_of, output
from guards.kube.argo.rounds import hook_runs, is_referenced, template_of
from guards.kube.errors import KubeError, Malformed, NotFound
from guards.kube.fields import describe, flag, instant, items, mapping, text
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import Phase
from guards.shared.semaphore import QUEUES
from guards.shared.stages import CONCLUDE, ROUNDS
from guards.shared.suspension import SUSPEND, WAIT

STEPS = ("preflight", "control-plane", "workers", WAIT)
SETTLE = timedelta(seconds=30)
"""The time allowed for Argo's controller to store the nodes that just finished. After that the outcome is unknown."""

_CODE = re.compile(r"exit code (\d{1,3})\)?:? ?(.*)", re.DOTALL)
_INDEX = re.compile(r"\[(\d+)\]")
_OURS = re.compile(rf"\]\.{ROUNDS}\[|\.onExit")
"""The pattern of Argo node names inside the exit handler or the per-machine steps.

Failures there are not those of user-added steps. The supervising step evaluates failures of the per-machine steps.
"""
_GOOD = ("Succeeded", "Skipped", "Omitted")
_BAD = ("Failed", "Error")
_DOES_WORK = ("Pod", "Retry", "HTTP", "Plugin")
"""The node types that can fail on their own. A group node only repeats the failure of a member."""
_NOTHING_TO_DO = (Decision.SUPERSEDED, Decision.BOOTSTRAPPING, Decision.CONVERGED, Decision.SCALING)
"""The preflight decisions with which a run succeeds immediately. Any other decision, or none, does not qualify."""


@dataclass(frozen=True, slots=True)
class Step:
    """The result of one step: its phase, and the message and outputs of its last attempt."""

    name: str
    phase: str
    message: str
    summary: str
    decision: str
    node: Object = field(default_factory=dict, compare=False, repr=False)
    """The Workflow node of the step's last attempt."""
    pods: int = field(default=0, compare=False)


def result_of_run(cluster: ManagementCluster, clock: Clock, parameters: Parameters) -> Result:
    """Return the run's exit code and status message. The code is also non-zero if the outcome cannot be determined."""
    where = f"Workflow {parameters.workflow_namespace}/{parameters.workflow_name}"
    if not parameters.workflow_name or not parameters.workflow_namespace or not parameters.workflow_uid:
        return Result(Exit.USAGE, "report needs --workflow-name, --workflow-namespace and --workflow-uid")
    until = clock.now() + SETTLE
    while True:
        try:
            result = judge(cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name), parameters)
        except NotFound:
            return Result(Exit.BUG, f"{where} does not exist: the outcome is not established")
        except KubeError as error:
            result, unknown = None, f"could not read {where}: {error}"
        else:
            unknown = f"{where}: its steps are not finished, the outcome is not established"
        if result is not None:
            return result
        if clock.now() >= until:
            return Result(
                Exit.BUG, f"{unknown}; check: argo get -n {parameters.workflow_namespace} {parameters.workflow_name}"
            )
        clock.wait(2)


def judge(workflow: Object, parameters: Parameters) -> Result | None:
    """Return the run's result from its nodes, or None while a step is unfinished. The first failed step decides."""
    if text(workflow, "metadata", "uid") != parameters.workflow_uid:
        return Result(Exit.BUG, f"Workflow {parameters.workflow_name} was recreated with another UID")
    result = without_slot(workflow) or _of_steps(workflow, parameters)
    if result is None or result.exit is Exit.DONE:
        result = _added_step_failure(workflow) or result
    return result and _with_after_rollout(workflow, result)


def _with_after_rollout(workflow: Object, result: Result) -> Result:
    """Return the result extended with any failure of an `afterRollout` hook, or of the step that starts them."""
    nodes = nodes_by_id(workflow)
    failures = [each.failure for each in hook_runs(nodes) if each.phase is Phase.AFTER_ROLLOUT and each.failure]
    ended = ((template_of(node), text(node, "type"), text(node, "phase")) for node in nodes.values())
    if any(name == CONCLUDE and kind == "Retry" and phase in _BAD for name, kind, phase in ended):
        failures.append(f"the {Phase.AFTER_ROLLOUT} hooks could not be started")
    if not failures:
        return result
    logs = f"argo logs -n {text(workflow, 'metadata', 'namespace')} {text(workflow, 'metadata', 'name')}"
    failure = Finding("hook", f"{failures[0]}; check: {logs}")
    if result.exit is Exit.DONE:
        return Result(Exit.REFUSED, f"{result.sentence}; but {failure}")
    return replace(result, sentence=f"{result.reason.rstrip('.')}; also, {failure}")


def _added_step_failure(workflow: Object) -> Result | None:
    """Return the failure of a step that the user has added to the template, unless the entrypoint tolerated it."""
    nodes, name = nodes_by_id(workflow), text(workflow, "metadata", "name")
    if any(text(node, "name") == name and text(node, "phase") == "Succeeded" for node in nodes.values()):
        return None
    retries = (node for node in nodes.values() if text(node, "type") == "Retry")
    attempt_ids = {child for node in retries for child in node.get("children") or ()}
    failed = oldest_first(
        node
        for node_id, node in nodes.items()
        if text(node, "phase") in _BAD
        and text(node, "type") in _DOES_WORK
        and text(node, "templateName") not in STEPS
        and node_id not in attempt_ids
        and not _OURS.search(text(node, "name"))
    )
    if not failed:
        return None
    last = failed[-1]  # the run went on after earlier failures
    seen = f"step {text(last, 'displayName')} ended as {text(last, 'phase')}: {text(last, 'message') or 'no message'}"
    return Result(Exit.BUG, f"{seen}; next: argo logs -n {text(workflow, 'metadata', 'namespace')} {name}")


def queue_nodes(nodes: Iterable[Object]) -> list[Object]:
    """Return the nodes that wait for the fleet's semaphore. A run in watch mode skips them."""
    return [node for node in nodes if text(node, "templateName") in QUEUES and text(node, "type") == "Steps"]


def without_slot(workflow: Object) -> Result | None:
    """Return the result of a run that ended while waiting for the `maxConcurrentClusters` semaphore, else None.

    Raises Malformed.
    """
    failed = (node for node in queue_nodes(nodes_of(workflow)) if text(node, "phase") in _BAD)
    if (node := next((each for each in failed if not each.get("children")), None)) is None:
        return None
    if text(workflow, "spec", "shutdown"):
        stopped = "the run was stopped in the queue, so the rollout stays held"
        return Result(Exit.INTERRUPTED, f"{stopped}; next: submit another run")
    why = text(node, "message")
    return Result(Exit.CONTRACT, f"Argo gave the run no slot: {why}; next: capi-rollout doctor")


def _of_steps(workflow: Object, parameters: Parameters) -> Result | None:
    steps = read_steps(workflow)
    if failed := next((step for step in steps if step.phase in _BAD), None):
        result = _failure(failed)
        by_stop = text(workflow, "spec", "shutdown") and result.exit in (Exit.INTERRUPTED, Exit.BUG)
        return _stopped_while_waiting(parameters) if failed.name == WAIT and by_stop else result
    if not steps or any(step.phase not in _GOOD for step in steps):
        return None
    if yielded := next((step for step in steps if step.decision == Decision.SUPERSEDED), None):
        return Result(Exit.DONE, yielded.summary, Decision.SUPERSEDED)
    if any(output(step.node, SUSPEND) for step in steps):
        return _stopped_while_waiting(parameters)
    return _of_finished([step for step in steps if step.phase == "Succeeded"])


def _of_finished(steps: list[Step]) -> Result | None:
    """Return the result of a run whose steps all succeeded, or None if more steps must follow.

    A preflight can also follow the control plane. If it finds the workers converged, the rollout is complete.
    """
    for index, step in enumerate(steps):
        if step.name == "preflight" and step.decision in _NOTHING_TO_DO:
            if index and step.decision == Decision.CONVERGED:
                return Result(Exit.DONE, " · ".join(each.summary for each in steps[: index + 1]))
            return Result(Exit.DONE, step.summary, Decision(step.decision))
    if not steps or steps[-1].name == "preflight":
        return None
    return Result(Exit.DONE, " · ".join(step.summary for step in steps if step.summary and step.name != "preflight"))


def _stopped_while_waiting(parameters: Parameters) -> Result:
    stopped = "the run was stopped while it was suspended, so the rollout stays held"
    again = cli_hint("submit", parameters.cluster_name, parameters.cluster_namespace)
    return Result(Exit.INTERRUPTED, f"{stopped}; next: {again}")


def read_steps(workflow: Object) -> list[Step]:
    """Return the results of the Workflow's steps, oldest first, omitting executions that were later repeated.

    A preflight restarts the run. Inside the workers' scope, it restarts only that scope.
    """
    found: list[Step] = []
    for name, nodes in executions(workflow):
        step = _step(name, nodes)
        if name == "preflight":
            outside = [each for each in found if _is_of_workers(step) and not _is_of_workers(each)]
            found = [each for each in outside if each.name != name or each.phase in _BAD]
        elif any(each.name == name for each in found):
            found = [each for each in found if each.name not in (name, WAIT)]
        found.append(step)
    return found


def _is_of_workers(step: Step) -> bool:
    return "].workers[" in text(step.node, "name")


def attempts(workflow: Object, steps: Iterable[str]) -> int:
    """Count the pods started for these steps so far, including the current one."""
    return sum(text(node, "type") == "Pod" and text(node, "templateName") in steps for node in nodes_of(workflow))


def retried(workflow: Object, step: str) -> bool:
    """Return whether the step's latest execution has had more than one pod."""
    return any(each.name == step and each.pods > 1 for each in read_steps(workflow))


def position(node: Object) -> tuple[int, ...]:
    """Return the indices in the node's path. They sort the nodes in the order in which Argo runs them."""
    return tuple(map(int, _INDEX.findall(text(node, "name"))))


def executions(workflow: Object) -> list[tuple[str, list[Object]]]:
    """Return the step and the nodes of each execution, oldest first. A step is executed again after each wait."""
    found: dict[tuple[tuple[int, ...], int], list[Object]] = {}
    for node in nodes_of(workflow):
        name = text(node, "templateName")
        optional = name in ("preflight", WAIT) and text(node, "phase") in ("Skipped", "Omitted")
        if name in STEPS and text(node, "type") not in ("Steps", "StepGroup", "Suspend") and not optional:
            found.setdefault((position(node), STEPS.index(name)), []).append(node)
    return [(STEPS[key[1]], found[key]) for key in sorted(found)]


def pods_of(workflow: Object) -> Iterator[tuple[str, Object]]:
    """Yield the step and the node of each attempt, oldest first. The exit hook is not among them."""
    for step, nodes in executions(workflow):
        yield from ((step, pod) for pod in oldest_first(nodes) if text(pod, "type") == "Pod")


def nodes_of(workflow: Object) -> list[Object]:
    """Return the Workflow's Argo nodes, except those inside a `templateRef` hook. Raises Malformed."""
    return [node for node in nodes_by_id(workflow).values() if not is_referenced(node)]


def nodes_by_id(workflow: Object) -> Object:
    """Return all of the Workflow's nodes by ID, unpacking them if necessary.

    Argo compresses them (gzip, base64) if the Workflow would exceed 1 MiB. Raise Malformed if they cannot be unpacked
    or are offloaded to Argo's database: unreadable nodes must not be mistaken for none.
    """
    packed = text(workflow, "status", "compressedNodes")
    found = mapping(workflow, "status", "nodes") or (_unpacked(packed) if packed else {})
    if not found and text(workflow, "status", "offloadNodeStatusVersion"):
        raise Malformed(
            "the Workflow has its nodes in Argo's database, expected them in its status: set "
            "ALWAYS_OFFLOAD_NODE_STATUS=false in the workflow-controller"
        )
    if not all(isinstance(node, dict) for node in found.values()):
        raise Malformed(f"{describe(workflow)}: status.nodes has values that are not objects")
    return found


def _unpacked(packed: str) -> Object:
    try:
        found = json.loads(gzip.decompress(base64.b64decode(packed)))
    except gzip.BadGzipFile as error:  # Argo 4.1 can also use zstd and brotli
        raise Malformed(
            "status.compressedNodes of the Workflow: not gzip (unset WORKFLOW_COMPRESSION_ALGORITHM in the "
            "workflow-controller), expected base64 of gzip of JSON"
        ) from error
    except (ValueError, OSError, EOFError, zlib.error) as error:
        raise Malformed(f"status.compressedNodes of the Workflow: {error}, expected base64 of gzip of JSON") from error
    return mapping({"nodes": found}, "nodes")


def why_not_running(workflow: Object, parameters: Parameters, step: str) -> str | None:
    """Return why this pod may no longer act, such as a finished step or a stopped Workflow, or None if it may."""
    where = f"Workflow {parameters.workflow_namespace}/{parameters.workflow_name}"
    if text(workflow, "metadata", "uid") != parameters.workflow_uid:
        return f"{where} was recreated with another UID"
    phase, shutdown = text(workflow, "status", "phase"), text(workflow, "spec", "shutdown")
    if phase != "Running" or shutdown:
        return f"{where} is {shutdown or phase or 'without a phase'}, must be Running"
    if is_suspended(workflow):
        return f"{where} is suspended"
    ours = next((each for each in read_steps(workflow) if each.name == step), None)
    if ours is None or ours.phase not in ("Running", "Pending"):
        return f"{where}: step {step} is {ours.phase if ours else 'not among its nodes'}, must be Running"
    return None


def is_suspended(workflow: Object) -> bool:
    """Return whether the Workflow has Argo's Suspend set, which does not affect running pods. Raises Malformed."""
    return flag(workflow, "spec", "suspend")


def _step(name: str, nodes: list[Object]) -> Step:
    """Build a Step from its nodes. With a retryStrategy, a step is one Retry node plus one node per attempt."""
    over = next((node for node in nodes if text(node, "type") == "Retry"), None)
    attempts = oldest_first(node for node in nodes if node is not over)
    last = attempts[-1] if attempts else over
    assert last is not None
    outputs = {text(row, "name"): text(row, "value") for row in items(last, "outputs", "parameters")}
    return Step(
        name=name,
        phase=text(over or last, "phase"),
        message=text(last, "message") or text(over or last, "message"),
        summary=outputs.get("summary", ""),
        decision=outputs.get("decision", ""),
        node=last,
        pods=sum(text(node, "type") == "Pod" for node in nodes),
    )


def oldest_first(nodes: Iterable[Object]) -> list[Object]:
    return sorted(nodes, key=lambda node: str(instant(node, "startedAt")))


def _failure(step: Step) -> Result:
    seen = f"{step.name} ended as {step.phase}: {step.message or 'without a message'}"
    return of_message(step.message, step.node) or Result(Exit.BUG, seen)


def of_message(message: str, node: Object | None = None) -> Result | None:
    """Return a failed pod's result, or None unless `message` (`main: Error (exit code 3): …`) has a known exit code.

    The exit code always comes from Argo. The reason and the commands come from the node's `end` event, if it has the
    same code.
    """
    match = _CODE.search(message)
    if match is None or int(match[1]) not in set(Exit) or int(match[1]) == Exit.DONE:
        return None
    code, end = Exit(int(match[1])), end_of(node or {})
    if end is not None and end.exit == code:
        return Result(code, end.message, commands=end.commands)
    reason, commands = legacy.split_commands(match[2].strip() or f"ended with exit code {match[1]}")
    return Result(code, reason, commands=commands)
