"""Find control-plane changes that never triggered a run, so that the backstop (a periodic resync) can start one.

Finished Workflows are kept for seven days (`RUN_RETENTION`). If a more recent change has no Workflow, its trigger was
missed. Older changes are left to an operator, for two reasons. Their Workflow may have run and been deleted since. And
a new run might also roll out a later commit that changed only workers. So is a change from before the `baseline`.
"""

from dataclasses import dataclass, replace
from datetime import datetime
from enum import Enum, StrEnum, auto

from guards.core.request_record import RequestRecord
from guards.core.requests.baseline import is_before
from guards.shared.naming import CLUSTER_LABEL, RUN_RETENTION, triggered_workflow_name


class RunNeed(StrEnum):
    """Whether a control plane needs a run."""

    START = "start"
    NOTHING = "nothing to do"
    UNKNOWN = "unknown"
    """It cannot be determined whether the control plane needs a run, so an operator must check."""


class TriggeredRun(Enum):
    """The state of the Workflow that one generation of a control plane should have triggered."""

    MISSING = auto()
    UNFINISHED = auto()
    FINISHED = auto()


@dataclass(frozen=True, slots=True)
class ControlPlaneGeneration:
    """One `metadata.generation` of a control plane."""

    namespace: str
    name: str
    uid: str
    generation: int
    cluster_name: str  # empty if no label or owner reference gives it
    is_deleting: bool
    spec_changed_at: datetime | None  # None if the API server does not record it
    kind: str = "TalosControlPlane"
    uses_cluster_name_label: bool = True  # False if this kind identifies its Cluster by an owner reference
    rolling_out_since: datetime | None = None  # None unless its conditions report outdated machines

    @property
    def workflow_name(self) -> str:
        """The name of the Workflow that this generation should have triggered."""
        return triggered_workflow_name(self.name, self.uid, self.generation)

    def is_recorded_in(self, record: RequestRecord) -> bool:
        """Return whether the record shows that this generation needs no triggered run, even if no Workflow is left."""
        return record.control_plane_uid == self.uid and record.handled_generation >= self.generation

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name} generation {self.generation}"


@dataclass(frozen=True, slots=True)
class StartDecision:
    """Whether to start a run for a control plane, and why."""

    need: RunNeed
    reason: str  # follows the control plane's name, such as "is being deleted"
    waiting_since: datetime | None = None  # of a change from before the baseline, which is left to a person


def decide_missed_run(
    generation: ControlPlaneGeneration,
    record: RequestRecord,
    run: TriggeredRun,
    backstop_created_at: datetime | None,
    now: datetime,
) -> StartDecision:
    """Decide whether the backstop starts this generation's triggered run. `next_start` asks this too."""
    if generation.is_recorded_in(record):
        return StartDecision(RunNeed.NOTHING, "needs no further run")
    if record.stop.is_lease_lost:
        return StartDecision(RunNeed.NOTHING, "waits for a person, because its Cluster's Lease was lost")
    changed_at = _change_before_baseline(generation, record, backstop_created_at)
    if changed_at and run is not TriggeredRun.UNFINISHED:
        return StartDecision(RunNeed.NOTHING, "is older than the backstop or the gate, so it starts no run", changed_at)
    return decide_start(generation, run is not TriggeredRun.MISSING, now)


def _change_before_baseline(
    generation: ControlPlaneGeneration, record: RequestRecord, backstop_created_at: datetime | None
) -> datetime | None:
    """Return the time of this generation's change if it is before the baseline, or else None.

    A new label moves `spec_changed_at`. So in the backstop's first pass, a rollout that was already waiting counts too.
    From then on, the record tells a new generation from that one.
    """
    baseline = max(filter(None, (record.baseline_at, backstop_created_at)), default=None)
    is_first_pass = record.baseline_at != baseline
    times = (generation.spec_changed_at, generation.rolling_out_since if is_first_pass else None)
    return next((time for time in times if is_before(time, baseline)), None)


def leave_to_a_person(record: RequestRecord, generation: ControlPlaneGeneration, since: datetime) -> RequestRecord:
    """Mark the generation as handled, so that it gets no automatic run even if its timestamp moves."""
    if generation.is_recorded_in(record):
        return record
    return replace(
        record,
        control_plane_uid=generation.uid,
        handled_generation=generation.generation,
        handled_machine_spec={},
        waiting_since=since,
    )


def decide_start(generation: ControlPlaneGeneration, has_run: bool, now: datetime) -> StartDecision:
    """Decide from the control plane alone, without its record, whether it lacks a run.

    A control plane that the Argo Events Sensor would ignore is ignored here too.
    """
    if generation.is_deleting:
        return StartDecision(RunNeed.NOTHING, "is being deleted")
    if not generation.cluster_name:
        missing_link = f"label {CLUSTER_LABEL}" if generation.uses_cluster_name_label else "owner reference"
        return StartDecision(RunNeed.NOTHING, f"has no {missing_link}, so no Cluster to supervise")
    if has_run:
        return StartDecision(RunNeed.NOTHING, f"already has run {generation.workflow_name}")
    if generation.spec_changed_at is None:
        return StartDecision(RunNeed.UNKNOWN, "has no run, and no managedFields timestamp for its last spec change")
    if now - generation.spec_changed_at >= RUN_RETENTION:
        return StartDecision(RunNeed.NOTHING, f"is older than {RUN_RETENTION.days} days: its run would have expired")
    return StartDecision(RunNeed.START, f"has had no run since {generation.spec_changed_at:%Y-%m-%d %H:%M:%S} UTC")
