"""The record of the latest rollout that was requested for a Cluster, and of how its run ended.

The Lease keeps the record, so it outlives every Workflow. `guards.core.requests` uses it to recognize a repeated
trigger event, to keep a stopped rollout stopped, and to decide whether the backstop may continue an interrupted one.

Field names and enum values are stored: never rename one. Timestamps use the API server's clock.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from enum import StrEnum

from guards.core.model import Pool, Snapshot
from guards.parameters import Scope

# The topics in `RequestRecord.notified` that concern one request, and are news again after the next.
ENDED = "ended"
RECOVERED = "recovered"
HELD = "held"


class Origin(StrEnum):
    """Who has started a run."""

    PERSON = "person"
    TRIGGER = "trigger"
    """The Sensor, or the backstop in its place."""
    BACKSTOP = "backstop"
    OWN_WORKFLOW = "own-workflow"

    @property
    def is_automatic(self) -> bool:
        return self in (Origin.TRIGGER, Origin.BACKSTOP)

    @classmethod
    def _missing_(cls, _value: object) -> "Origin":
        return cls.OWN_WORKFLOW  # a later release has stored it, so nothing continues that run


class Ending(StrEnum):
    """Why a run has ended."""

    SUCCEEDED = "succeeded"
    STOPPED = "stopped"
    """A person has stopped, terminated or deleted it."""
    FAILED = "failed"
    CHANGED = "changed"
    """It has left a later commit to the next run."""
    LOST_POD = "lost-pod"
    FULL = "full"
    HOLD = "hold"

    @classmethod
    def _missing_(cls, _value: object) -> "Ending":
        return cls.FAILED  # a later release has stored it


HARMLESS = (Ending.LOST_POD, Ending.FULL, Ending.HOLD)
"""The endings that say nothing against the rollout. The backstop continues after no other."""


@dataclass(frozen=True, slots=True)
class Specs:
    """Fingerprints of what the pools are to become."""

    control_plane: str
    workers: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Submission:
    """How a run's Workflow came about."""

    name: str
    uid: str
    origin: Origin
    created_at: datetime
    arguments: Mapping[str, str] = field(default_factory=dict)
    """The arguments that another run may repeat. They include no acknowledgement, and name no machine."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutRequest:
    """The run that began last, and what it was asked to do."""

    submission: Submission
    began_at: datetime
    scope: Scope
    asked_scope: Scope
    """The scope with which a person or the trigger began. A run of the backstop can have a smaller one."""
    specs: Specs
    is_repair: bool = False
    """Whether it is a repair run or a retry."""
    outdated: int = 0
    """The number of outdated machines when it began."""
    fruitless: int = 0
    """How many runs of the backstop in a row had replaced nothing before it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestRecord:
    cluster_uid: str = ""
    control_plane_uid: str = ""
    generation: int = 0
    """The latest generation of the control plane that has had its run, or its stop. 0 if none is known."""
    request: RolloutRequest | None = None
    """None once the backstop has seen that nothing is left to do."""
    ending: Ending | None = None
    """None while the run is active, and until somebody notices an end that skipped its `report` step."""
    stopped_at: datetime | None = None
    """The time of the latest stop. It outlasts later requests, because triggered runs can be queued behind those."""
    started: str = ""
    """The name of the backstop's run, until that reaches its preflight. The backstop creates no other meanwhile."""
    waiting_since: datetime | None = None
    """When the backstop first saw work without a run."""
    notified: Mapping[str, datetime] = field(default_factory=dict)
    """When each topic was last delivered to the receiver."""


def control_plane_of(snapshot: Snapshot) -> Pool | None:
    return next(iter(snapshot.pools_of(Scope.CONTROL_PLANE)), None)


def specs_of(snapshot: Snapshot) -> Specs:
    """Return the fingerprints of the pools' current specs.

    Workers count with their replicas, because a scale-down can need permits too.
    """
    control_plane = [f"{pool.uid} {pool.generation}" for pool in snapshot.pools_of(Scope.CONTROL_PLANE)]
    workers = []
    for pool in snapshot.pools_of(Scope.WORKERS):
        # Under a ClusterClass, the workers get the version of the same commit only after the control plane.
        workers.append(f"{pool.uid} {pool.pending_template or pool.template} {pool.replicas}")
    return Specs(fingerprint(*control_plane), fingerprint(*sorted(workers)))


def fingerprint(*parts: str) -> str:
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:12]


def known_generation(record: RequestRecord, snapshot: Snapshot) -> int:
    """Return the recorded generation, or 0 if it is that of another object, as after a restore."""
    pool = control_plane_of(snapshot)
    return record.generation if pool and pool.uid == record.control_plane_uid else 0


def with_generation(record: RequestRecord, snapshot: Snapshot, generation: int | None = None) -> RequestRecord:
    """Record that the event of this generation, by default the current one, must start nothing any more."""
    pool = control_plane_of(snapshot)
    if pool is None:
        return record
    # A person can pass any number, which must not use up the commits to come.
    reached = pool.generation if generation is None else min(generation, pool.generation)
    return replace(record, control_plane_uid=pool.uid, generation=max(reached, known_generation(record, snapshot)))


def with_request(record: RequestRecord, snapshot: Snapshot, request: RolloutRequest | None) -> RequestRecord:
    """Replace the request, and forget how the earlier one ended."""
    notified = {topic: at for topic, at in record.notified.items() if topic not in (ENDED, RECOVERED, HELD)}
    return replace(
        record,
        cluster_uid=snapshot.cluster.uid,
        request=request,
        ending=None,
        started="",
        waiting_since=None,
        notified=notified,
    )


def with_stop(record: RequestRecord, at: datetime) -> RequestRecord:
    """Record that a person has stopped the rollout at this time."""
    # The timestamps with which it is compared have whole seconds.
    return replace(record, ending=Ending.STOPPED, stopped_at=at.replace(microsecond=0))


def with_ending(record: RequestRecord, run: str, ending: Ending, at: datetime) -> RequestRecord:
    """Record how the Workflow with the UID `run` has ended."""
    if record.ending is Ending.STOPPED:
        return record  # `stop` has recorded the exact time, and only a new request lifts a stop
    if ending is Ending.STOPPED:
        return with_stop(record, at)  # also before the run has recorded its request
    return replace(record, ending=ending) if is_of_run(record, run) else record


def is_of_run(record: RequestRecord, run: str) -> bool:
    return record.request is not None and record.request.submission.uid == run


def with_notification(record: RequestRecord, topic: str, at: datetime) -> RequestRecord:
    return replace(record, notified={**record.notified, topic: at})
