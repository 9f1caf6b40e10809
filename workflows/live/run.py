"""Parse a Cluster's Workflows into runs, and choose the one that the CLI reports on.

`parse_run` is the entry point. A *node* here is Argo's record of a step or a pod in the Workflow's status, and never a
Kubernetes Node. An active run can stand still in several ways, which `Run` keeps apart:

- Another Workflow holds its mutex (`mutex_holder`).
- Other clusters use up `maxConcurrentClusters` (`queued_since`).
- A pod cannot start, for example because its image cannot be pulled (`blocked_reason`, `has_pod_start_failure`).
- The run has suspended itself until an approval, a window or a check lets it continue (`suspension`).
- Somebody has suspended the Workflow (`is_suspended_in_argo`).
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from guards.core.observations import Shown
from guards.core.request_record import Origin
from guards.core.verdict import Decision, Result
from guards.kube.argo import suspensions
from guards.kube.argo.backstop import read_origin
from guards.kube.argo.history import count_replaced_machines, count_updated_machines
from guards.kube.argo.hooks import PHASES_BY_TEMPLATE, first_failed_hook
from guards.kube.argo.nodes import STEP_NAMES, iter_step_pods, list_argo_nodes, nodes_by_id
from guards.kube.argo.run_status import is_suspended, stops_after_machine
from guards.kube.argo.shown import read_shown
from guards.kube.argo.shutdowns import was_removed_from_queue
from guards.kube.argo.step_results import StepResult, awaits_retry, has_failed_permanently, read_steps
from guards.kube.argo.suspensions import read_given_approvals
from guards.kube.argo.synchronization import find_blocking_workflow, in_queue_since
from guards.kube.errors import Malformed
from guards.kube.fields import creation_time, get_annotation, get_label, get_list, get_str, get_time, require_str
from guards.kube.ports import Object
from guards.parameters import SCOPES, Parameters
from guards.runner.follower import REPORT_TEMPLATE, read_run_result
from guards.shared.argo.step_names import CONCLUDE_STEP, QUEUE_TEMPLATE, QUEUE_TEMPLATES
from guards.shared.messages.text import printable
from guards.shared.naming import BACKSTOP_SUBMITTER, SUBMITTED_BY

_POD_STARTUP_REASONS = ("ContainerCreating", "PodInitializing")  # normal for a second or two while a step starts
_ESSENTIAL_STEPS = (*STEP_NAMES, CONCLUDE_STEP, REPORT_TEMPLATE)
"""The steps that every run needs. If the pod of one cannot start, the exit handler's pod probably cannot either."""
_HOOK_PHASES = "|".join(PHASES_BY_TEMPLATE)
_HOOK_NODE_PATTERN = re.compile(rf"\]\.(?P<phase>{_HOOK_PHASES})\[\d+\]\.(?P<hook>[a-z0-9-]+)")
"""Finds a hook's phase and name in the full name of an Argo node, such as `...[0].before-machine[1].drain`."""
_CREATOR_LABELS = (
    "workflows.argoproj.io/creator-preferred-username",
    "workflows.argoproj.io/creator-email",
    "workflows.argoproj.io/creator",
)
"""Labels in which the Argo Server records the submitting user, most readable first."""
_MAX_CREATOR_CHARS = 63  # the length limit of a label's value


class SuspendedFor(StrEnum):
    """Why a run is suspended."""

    MANUAL = "manual"
    APPROVAL = "approval"
    WINDOW = "window"
    CHECK = "check"


@dataclass(frozen=True, slots=True)
class Run:
    """The state of one run's Workflow at one poll."""

    name: str
    uid: str
    scope: str
    trigger_generation: str  # the control-plane generation that triggered the run; empty if it was submitted manually
    submitted_by: str  # empty if unknown
    created_at: datetime
    started_at: datetime | None  # when the run left Argo's queue and began to execute
    ended_at: datetime | None
    phase: str  # Argo's phase; also "Pending" if Argo has not processed the Workflow yet
    current_step_name: str  # the step that is running or waiting for its pod, if any
    blocked_reason: str  # Argo's message on why the run is blocked, such as the lock, the image or scheduling
    result: Result | None  # None until the run has ended
    replaced_count: int | None  # None if the run has not ended or recorded no count
    parameters: Mapping[str, str]  # the arguments, plus the WorkflowTemplate's defaults once Argo has processed it
    updated_in_place_count: int = 0
    suspension: suspensions.Suspension | None = None  # a wait for which the run has suspended itself
    queued_since: datetime | None = None  # when the run began waiting for the `maxConcurrentClusters` semaphore
    is_suspended_in_argo: bool = False  # `spec.suspend`, which is independent of `suspension`
    shutdown_strategy: str = ""  # `spec.shutdown`: Stop, Terminate or empty
    has_pod_start_failure: bool = False  # of an essential step; not of a hook, or of a pod that only shows progress
    approval_ids: frozenset[str] = frozenset()  # of the approvals that operators have given
    last_step_at: datetime | None = None  # when the last step ended, or else began
    mutex_holder: str = ""  # NAMESPACE/NAME of the Workflow that holds the mutex for which this run waits
    failed_hook_and_node_id: tuple[str, str] | None = None  # with its pod's Argo node; None unless the run has failed
    failed_step: StepResult | None = None  # Argo will not retry it, but the Workflow may still be running
    step_with_lost_pod: StepResult | None = None  # until Argo creates the next pod
    origin: Origin = Origin.PERSON
    stops_after_machine: bool = False  # `stop --after-machine` has asked the run to take no further machine
    is_no_op: bool = False  # the run did nothing: it was stopped in the queue, or superseded at once
    found_converged: bool = False  # its preflight found nothing to roll out
    has_passed_preflight: bool = False  # a step has begun to supervise a scope
    shown: Shown | None = None  # by `submit --replace`; None once the run has ended

    @property
    def pool_names(self) -> tuple[str, ...]:
        return tuple(self.parameters.get("pools", "").replace(",", " ").split())

    @property
    def named_machine(self) -> str:
        return self.parameters.get("replaceMachine", "")

    @property
    def is_active(self) -> bool:
        """Whether the run is queued or running."""
        return self.result is None

    @property
    def is_stopping(self) -> bool:
        """Whether somebody has stopped the run, so that it grants no further permit."""
        return self.stops_after_machine or bool(self.shutdown_strategy)

    @property
    def suspended_for(self) -> SuspendedFor | None:
        if self.is_suspended_in_argo:
            return SuspendedFor.MANUAL
        if self.suspension is None:
            return None
        if self.suspension.needs_approval:
            return SuspendedFor.APPROVAL
        return SuspendedFor.CHECK if self.suspension.rule == "check" else SuspendedFor.WINDOW


def parse_run(workflow: Object) -> Run:
    """Raises Malformed."""
    phase = get_str(workflow, "status", "phase") or "Pending"
    steps = read_steps(workflow)
    blocked_essential_nodes = _find_blocked_essential_nodes(workflow)
    parameters = dict(_parameters(workflow))
    trigger_generation = parameters.get("tcpGeneration", "")  # "tcp" stands for TalosControlPlane
    cluster_namespace = parameters.get("clusterNamespace", "")
    cluster_name = parameters.get("clusterName", "")
    result = read_run_result(workflow)
    has_failed = result is not None and bool(result.exit)
    suspension = None
    queued_since = None
    shown = None
    approval_ids = frozenset[str]()
    if result is None:  # a run that has ended waits for nothing, whatever its nodes still show
        suspension = suspensions.find_active_suspension(workflow)
        queued_since = in_queue_since(workflow)
        approval_ids = read_given_approvals(workflow)
        with suppress(Malformed):  # the run reports that, and `stop` must still find it
            shown = read_shown(workflow)

    return Run(
        name=require_str(workflow, "metadata", "name"),
        uid=require_str(workflow, "metadata", "uid"),
        scope=get_label(workflow, "capi-rollout/scope") or "",
        trigger_generation=trigger_generation,
        submitted_by=_submitted_by(workflow),
        created_at=creation_time(workflow),
        started_at=get_time(workflow, "status", "startedAt"),
        ended_at=get_time(workflow, "status", "finishedAt"),
        phase=phase,
        current_step_name=_current_step_name(steps, suspension, queued_since),
        blocked_reason=_blocked_reason(workflow, phase, blocked_essential_nodes),
        result=result,
        replaced_count=count_replaced_machines(workflow) if result else None,
        parameters=parameters,
        updated_in_place_count=count_updated_machines(workflow),
        suspension=suspension,
        queued_since=queued_since,
        shown=shown,
        is_suspended_in_argo=result is None and is_suspended(workflow),
        shutdown_strategy=get_str(workflow, "spec", "shutdown"),
        origin=read_origin(workflow, trigger_generation),
        stops_after_machine=stops_after_machine(workflow),
        is_no_op=_did_nothing(workflow, steps),
        found_converged=any(step.decision == Decision.CONVERGED for step in steps),
        has_passed_preflight=any(name in SCOPES for name, _ in iter_step_pods(workflow)),
        has_pod_start_failure=bool(blocked_essential_nodes),
        approval_ids=approval_ids,
        last_step_at=_last_step_time(steps),
        mutex_holder=find_blocking_workflow(workflow, cluster_namespace, cluster_name),
        failed_hook_and_node_id=first_failed_hook(nodes_by_id(workflow)) if has_failed else None,
        failed_step=next(filter(has_failed_permanently, steps), None),
        step_with_lost_pod=next(filter(awaits_retry, steps), None),
    )


def _find_blocked_essential_nodes(workflow: Object) -> list[Object]:
    blocked_nodes = filter(_is_blocked, list_argo_nodes(workflow))
    return [node for node in blocked_nodes if get_str(node, "templateName") in _ESSENTIAL_STEPS]


def _did_nothing(workflow: Object, steps: list[StepResult]) -> bool:
    """Return whether the run did nothing, because it was stopped before its first step or superseded in it."""
    if was_removed_from_queue(workflow):
        return True
    if not steps:
        return bool(get_str(workflow, "spec", "shutdown"))
    decisions = [step.decision for step in steps if step.phase == "Succeeded"]
    return decisions == [Decision.SUPERSEDED]


def _current_step_name(
    steps: list[StepResult], suspension: suspensions.Suspension | None, queued_since: datetime | None
) -> str:
    """Return the name of the step in which the run is suspended, running or queued, or "" if there is none."""
    if suspension:
        return suspension.template_name
    for step in reversed(steps):
        if step.phase in ("Running", "Pending"):
            return step.name
    return QUEUE_TEMPLATE if queued_since else ""


def _blocked_reason(workflow: Object, phase: str, blocked_essential_nodes: list[Object]) -> str:
    # A blocked step that every run needs explains more than a blocked hook.
    blocked_nodes = blocked_essential_nodes or [node for node in nodes_by_id(workflow).values() if _is_blocked(node)]
    if blocked_nodes:
        return _node_message(blocked_nodes[-1])
    if phase == "Pending":  # such as a Workflow that waits for its mutex
        return get_str(workflow, "status", "message")
    return ""


def _last_step_time(steps: list[StepResult]) -> datetime | None:
    times = []
    for step in steps:
        for key in ("startedAt", "finishedAt"):
            if time := get_time(step.argo_node, key):
                times.append(time)
    return max(times, default=None)


def _is_blocked(node: Object) -> bool:
    """Return whether an Argo node is Pending for another reason than a queue or the normal start of its pod."""
    if get_str(node, "phase") != "Pending" or get_str(node, "templateName") in QUEUE_TEMPLATES:
        return False
    message = get_str(node, "message")
    return bool(message) and message not in _POD_STARTUP_REASONS


def _node_message(node: Object) -> str:
    """Return the node's message, after the name of its hook if it belongs to one."""
    match = _HOOK_NODE_PATTERN.search(get_str(node, "name"))
    message = get_str(node, "message")
    if match is None:
        return message
    hook_phase = PHASES_BY_TEMPLATE[match["phase"]]
    return f"{hook_phase} hook {match['hook']}: {message}"


def _submitted_by(workflow: Object) -> str:
    """Return the user who submitted the run, or "" if unknown.

    The Argo Server's creator labels take precedence over the CLI's annotation, because a run resubmitted in Argo keeps
    the original annotation.
    """
    submitter = get_annotation(workflow, SUBMITTED_BY)
    if submitter == BACKSTOP_SUBMITTER and read_origin(workflow, generation="") is not Origin.BACKSTOP:
        submitter = ""  # a person has resubmitted the backstop's run

    label_values = [get_label(workflow, key) for key in _CREATOR_LABELS]
    for user in (*label_values, submitter):
        if user:
            return printable(user, _MAX_CREATOR_CHARS)
    return ""


def _parameters(workflow: Object) -> Iterator[tuple[str, str]]:
    """Yield the template's defaults and then the run's arguments, so that the arguments win in a dict."""
    for spec_path in (("status", "storedWorkflowTemplateSpec"), ("spec",)):
        for parameter in get_list(workflow, *spec_path, "arguments", "parameters"):
            yield get_str(parameter, "name"), get_str(parameter, "value")


def run_label_selector(parameters: Parameters) -> str:
    return f"capi-rollout/cluster={parameters.cluster_name},capi-rollout/namespace={parameters.cluster_namespace}"


def select_current_run(runs: Sequence[Run]) -> Run | None:
    """Return the running run, else the next queued one, else the latest."""
    active_runs = [run for run in runs if run.is_active]
    if active_runs:
        # Prefer a run that has started, then one that is not being stopped, then the oldest.
        return min(active_runs, key=lambda run: (run.phase == "Pending", bool(run.shutdown_strategy), run.created_at))
    return select_latest_run(runs)


def select_latest_run(runs: Sequence[Run]) -> Run | None:
    """Return the newest run that did something, or else the newest of all.

    A run that was stopped in the queue or superseded at once would hide how the rollout really ended.
    """
    return max(runs, key=lambda run: (not run.is_no_op, run.created_at), default=None)


def find_failed_rollout(runs: Sequence[Run]) -> Run | None:
    """Return the latest run that got past its preflight, if it has failed or was stopped.

    Later runs are often refused because of what that run has left behind. They show neither its cause nor its timeline.
    """
    run = select_latest_run([run for run in runs if run.has_passed_preflight])
    return run if run and run.result and run.result.exit else None


def select_run_to_report(runs: Sequence[Run]) -> Run | None:
    """Return the latest finished run, or the failed rollout before it if nothing but automatic runs came after that.

    An automatic run that has found the cluster converged counts as the latest, because the failure is then over.
    """
    finished = [run for run in runs if not run.is_active]
    latest = select_latest_run(finished)
    failed = find_failed_rollout(finished)
    if latest is None or failed is None:
        return latest

    for run in finished:
        is_later = run.created_at > failed.created_at and not run.is_no_op
        if is_later and (not run.origin.is_automatic or run.found_converged):
            return latest
    return failed
