"""Read the latest result of each of a run's steps from the Workflow's Argo nodes, and whether Argo will retry it.

A step that runs again replaces the results that it makes obsolete. For example, of `preflight`, `workers`, `wait` and
`workers` again, only `preflight` and the second `workers` remain.

Whether a step is retried is read from its last pod, because its Retry node does not show that in time. If a pod is lost
together with its `wait` container, Argo leaves that node Running for up to 20 minutes: it looks at the Workflow again
only after another change, or at its next resync.
"""

from dataclasses import dataclass, field

from guards.exits import RETRIED_IN_A_FAILED_POD
from guards.kube.argo.nodes import FAILED_PHASES, list_executions, sort_by_start_time
from guards.kube.argo.progress import mark_progress_complete
from guards.kube.fields import get_list, get_str
from guards.kube.ports import ManagementCluster, Object
from guards.shared.argo.step_names import WAIT_STEP


@dataclass(frozen=True, slots=True)
class StepResult:
    """The result of one step: its phase, and the message and outputs of its last attempt."""

    name: str
    phase: str
    argo_message: str  # such as `main: Error (exit code 3): ...`
    summary: str  # the status message that the step itself wrote as an output
    decision: str
    argo_node: Object = field(default_factory=dict, compare=False, repr=False)  # of the last attempt
    pod_count: int = field(default=0, compare=False)  # the pods that Argo has started for this execution


def read_steps(workflow: Object) -> list[StepResult]:
    """Return the latest result of each of the Workflow's steps, oldest first.

    If `preflight` runs again, the results before it are dropped, unless it is for the workers alone.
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
    if earlier.name == "preflight":
        return earlier.phase in FAILED_PHASES
    return True


def _is_workers_step(step: StepResult) -> bool:
    """Return whether the step ran in the workers' part of the run, as in `run[1].workers[0].preflight`."""
    return "].workers[" in get_str(step.argo_node, "name")


def was_retried(workflow: Object, step: str) -> bool:
    """Return whether the step's latest execution has had more than one pod."""
    return any(latest.name == step and latest.pod_count > 1 for latest in read_steps(workflow))


def read_retried_step(retry: Object, nodes: Object) -> StepResult:
    """Return the step that has this Retry node. `nodes` are the Workflow's Argo nodes by ID."""
    name = get_str(retry, "templateName")
    attempts = []
    for child_id in retry.get("children") or ():
        if child_id in nodes and get_str(nodes[child_id], "templateName") == name:
            attempts.append(nodes[child_id])
    return _build_step(name, [retry, *attempts])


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


def has_failed_permanently(step: StepResult) -> bool:
    """Return whether the step has failed, and Argo will not retry it."""
    if step.phase in FAILED_PHASES:
        return True
    if get_str(step.argo_node, "phase") != "Failed":  # an attempt that ends as Error is always retried
        return False

    exit_code = get_str(step.argo_node, "outputs", "exitCode") or "-1"  # Argo's value for none
    retried_codes = [str(int(code)) for code in RETRIED_IN_A_FAILED_POD]
    return exit_code not in retried_codes


def awaits_retry(step: StepResult) -> bool:
    """Return whether the step's last pod has failed, and Argo has yet to start the next."""
    return get_str(step.argo_node, "phase") in FAILED_PHASES and not has_failed_permanently(step)


def wake_argo(cluster: ManagementCluster, namespace: str, step: StepResult) -> None:
    """Make Argo reconcile the Workflow now if the step's pod was lost, so that the step is retried soon.

    Any write to the pod's WorkflowTaskResult has that effect. This one resets the pod's progress estimate, which is
    obsolete anyway.
    """
    if get_str(step.argo_node, "phase") in FAILED_PHASES and step.argo_node.get("taskResultSynced") is False:
        mark_progress_complete(cluster, namespace, get_str(step.argo_node, "id"))
