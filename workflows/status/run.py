"""A Workflow of ours, as far as people want to know of it."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from guards.core.verdict import Result
from guards.kube.argo import suspensions
from guards.kube.argo.history import replaced, updated
from guards.kube.argo.queue import waiting_since
from guards.kube.argo.rounds import PHASES
from guards.kube.argo.workflow import STEPS, is_suspended, nodes_by_id, nodes_of, read_steps
from guards.kube.fields import annotation, created, instant, items, label, required, text
from guards.kube.ports import Object
from guards.semaphore import QUEUE, QUEUES
from guards.stages import CONCLUDE
from guards.text import printable
from workflows.status.outcome import REPORT, result_of
from workflows.terminal.person import SUBMITTED_BY

STARTING = ("ContainerCreating", "PodInitializing")
"""What the pod of every step says for a second or two."""
ESSENTIAL = (*STEPS, CONCLUDE, REPORT)
"""If one of these pods cannot start, that of the exit handler probably cannot either."""
HOOK = re.compile(rf"\]\.({'|'.join(PHASES)})\[\d+\]\.([a-z0-9-]+)")
"""The phase and the name of a hook in the path of a node."""
CREATOR = tuple(f"workflows.argoproj.io/creator{by}" for by in ("-preferred-username", "-email", ""))
"""Labels in which Argo's server says who was logged in, the most readable first."""


class SuspendedFor(StrEnum):
    """Why a run is suspended."""

    MANUAL = "manual"
    APPROVAL = "approval"
    WINDOW = "window"
    CHECK = "check"


@dataclass(frozen=True, slots=True)
class Run:
    """One Workflow, as of one look."""

    name: str
    uid: str
    scope: str
    generation: str
    """Of the control plane whose change has started it; "" = a person did."""
    creator: str
    """Who has submitted it; "" = not known."""
    created_at: datetime
    began_at: datetime | None
    """When it left the queue."""
    ended_at: datetime | None
    phase: str
    """Argo's; "Pending" also where Argo has not looked at it yet."""
    step: str
    """The one that is at work, or waits for its pod; "" = none."""
    waits: str
    """Why it does not run, in Argo's words: the lock, the image, no room on any node; "" = it runs."""
    result: Result | None
    """How the rollout ended; None = it has not."""
    replaced: int | None
    """Machines; None = it has not ended, or recorded no count."""
    parameters: Mapping[str, str]
    """Those it was given, and the WorkflowTemplate's for the rest as soon as Argo has looked at it."""
    updated: int = 0
    """Machines that were updated in place."""
    suspension: suspensions.Suspension | None = None
    in_queue: datetime | None = None
    """Since when it has been waiting for a slot of maxConcurrentClusters."""
    suspended_in_argo: bool = False
    """`spec.suspend` is set. That is independent of `suspension`, which is a wait of the run's own."""
    shutdown: str = ""
    """`spec.shutdown`: Stop or Terminate."""
    cannot_start: bool = False
    """`waits` is about a step without which the run does nothing, not about a hook or a round."""

    @property
    def live(self) -> bool:
        return self.result is None

    @property
    def has_pod(self) -> bool:
        """False during a wait under the WorkflowTemplate of an earlier release."""
        return self.suspension is None or self.suspension.watched

    @property
    def suspended_for(self) -> SuspendedFor | None:
        """A run that gives up its slot waits as for a maintenance window, with the rule `check`."""
        if self.suspended_in_argo:
            return SuspendedFor.MANUAL
        if self.suspension is None:
            return None
        if self.suspension.needs_approval:
            return SuspendedFor.APPROVAL
        return SuspendedFor.CHECK if self.suspension.reason.endswith("[check]") else SuspendedFor.WINDOW


def read_run(workflow: Object) -> Run:
    """Raises Malformed."""
    phase = text(workflow, "status", "phase") or "Pending"
    busy = [step for step in read_steps(workflow) if step.phase in ("Running", "Pending")]
    essential = [node for node in nodes_of(workflow) if _is_blocked(node) and text(node, "templateName") in ESSENTIAL]
    blocked = essential or list(filter(_is_blocked, nodes_by_id(workflow).values()))
    given, result = dict(_parameters(workflow)), result_of(workflow)
    suspension = None if result else suspensions.active(workflow)
    in_queue = None if result else waiting_since(workflow)
    return Run(
        name=required(workflow, "metadata", "name"),
        uid=required(workflow, "metadata", "uid"),
        scope=label(workflow, "capi-rollout/scope") or "",
        generation=given.get("tcpGeneration", ""),
        creator=_creator(workflow),
        created_at=created(workflow),
        began_at=instant(workflow, "status", "startedAt"),
        ended_at=instant(workflow, "status", "finishedAt"),
        phase=phase,
        step=suspension.step if suspension else busy[-1].name if busy else QUEUE if in_queue else "",
        waits=_why(blocked[-1]) if blocked else text(workflow, "status", "message") if phase == "Pending" else "",
        result=result,
        replaced=replaced(workflow) if result else None,
        parameters=given,
        updated=updated(workflow),
        suspension=suspension,
        in_queue=in_queue,
        suspended_in_argo=result is None and is_suspended(workflow),
        shutdown=text(workflow, "spec", "shutdown"),
        cannot_start=bool(essential),
    )


def _is_blocked(node: Object) -> bool:
    pending = text(node, "phase") == "Pending" and text(node, "templateName") not in QUEUES
    return pending and text(node, "message") not in ("", *STARTING)


def _why(node: Object) -> str:
    hook, message = HOOK.search(text(node, "name")), text(node, "message")
    return f"{PHASES[hook[1]]} hook {hook[2]}: {message}" if hook else message


def _creator(workflow: Object) -> str:
    """Argo's server knows better: a run that is resubmitted there keeps our annotation."""
    named = (*(label(workflow, key) for key in CREATOR), annotation(workflow, SUBMITTED_BY))
    return printable(next(filter(None, named), ""), 63)


def _parameters(workflow: Object) -> Iterator[tuple[str, str]]:
    for root in (("status", "storedWorkflowTemplateSpec"), ("spec",)):
        for row in items(workflow, *root, "arguments", "parameters"):
            yield text(row, "name"), text(row, "value")
