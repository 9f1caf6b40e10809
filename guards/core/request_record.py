"""The record of the latest rollout that was requested for a Cluster, and of how its run ended.

The Lease keeps the record, so it outlives every Workflow. `guards.core.requests` uses it to recognize a repeated
trigger event, to keep a stopped rollout stopped, and to decide whether the backstop may continue an interrupted one.
The "trigger" starts a run when the control plane's spec changes. The "backstop" periodically looks for work that has
no run.

JSON keys and enum values are stored: never change one. Timestamps use the API server's clock.

The record is immutable, and each `with_*` function returns a changed copy. For example:

1. A commit raises the control plane's `metadata.generation` to 7, and the trigger starts a run. `with_request` records
   the run, and `with_generation` marks 7 as handled, so that a repeated event does not begin the rollout again.
2. The run loses its pod, and its ending is recorded as LOST_POD. The backstop may continue with a new run, which
   replaces the request. It would not if a person had stopped the run.
3. Once nothing is left to do, the backstop clears the request by passing None to `with_request`.

A stop is kept apart from the request, and outlasts it. Only `guards.core.stops` begins or ends one.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from enum import StrEnum
from typing import Annotated

from guards.core.model import Pool, Snapshot
from guards.parameters import SCOPES, Scope
from guards.shared.stored import stored_as

# The notification topics that concern one request, alone or as a topic's first word. A new request clears them.
ENDED_TOPIC = "ended"
RECOVERED_TOPIC = "recovered"
HELD_TOPIC = "held"
STOP_TOPIC_PREFIX = f"{HELD_TOPIC}-by-stop "

_FINGERPRINT_LENGTH = 12  # hex digits; fingerprints are stored, so another length would look like a changed spec


class Origin(StrEnum):
    """Who has started a run."""

    PERSON = "person"
    TRIGGER = "trigger"
    """The Sensor, or the backstop in its place."""
    BACKSTOP = "backstop"
    OWN_WORKFLOW = "own-workflow"
    """A user's own Workflow that includes the rollout."""

    @property
    def is_automatic(self) -> bool:
        return self in (Origin.TRIGGER, Origin.BACKSTOP)


class Ending(StrEnum):
    """Why a run has ended."""

    SUCCEEDED = "succeeded"
    STOPPED = "stopped"
    """A person has stopped, terminated or deleted it."""
    FAILED = "failed"
    CHANGED = "changed"
    """It has left a later commit, or a stopped pool, to the next run."""
    LOST_POD = "lost-pod"
    FULL = "full"
    """The Workflow object has grown too large for another machine."""
    HOLD = "hold"
    """The Cluster had the hold annotation."""


HARMLESS_ENDINGS = (Ending.LOST_POD, Ending.FULL, Ending.HOLD)
"""The endings that show no fault in the rollout itself. The backstop continues a run only after these."""


@dataclass(frozen=True, slots=True)
class SpecFingerprints:
    """Fingerprints of what the pools are to become."""

    control_plane: str
    workers: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Submission:
    """A run's Workflow: who created it, when, and with which arguments."""

    name: str
    uid: str
    origin: Origin
    created_at: datetime
    started_at: datetime | None = None
    """The Workflow's `status.startedAt`, which only Argo's Retry changes."""
    arguments: Mapping[str, str] = field(default_factory=dict)
    """The arguments that another run may repeat. They include no acknowledgement, and name no machine."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutRequest:
    """The run that began last, and what it was asked to do."""

    submission: Submission
    started_at: Annotated[datetime, stored_as("began_at")]
    scope: Scope
    """What the run may roll out. For a triggered run, that can be less than its parameters cover."""
    requested_scope: Annotated[Scope, stored_as("asked_scope")]
    """The scope with which a person or the trigger began. An automatic run can have a smaller one."""
    spec_fingerprints: Annotated[SpecFingerprints, stored_as("specs")]
    pool_names: tuple[str, ...] = ()
    """The run's parameter `pools`. A run that continues it names them too."""
    is_repair: bool = False
    """Whether it is a repair run, a retry or a run with `--replace`."""
    outdated_count: Annotated[int, stored_as("outdated")] = 0
    """The number of outdated machines when it began."""
    no_progress_run_count: Annotated[int, stored_as("fruitless")] = 0
    """The number of consecutive backstop runs before this one that replaced no machine."""
    changes_control_plane: bool = False
    """Whether the rollout replaces or updates control-plane machines, or has done so before this run."""
    is_continuation: bool = False
    """Whether it is a triggered run that may take workers only because an earlier request has asked for their specs."""

    @property
    def is_persons_rollout(self) -> bool:
        """Whether a person has asked to roll out its pools: it is neither automatic nor a kind of repair."""
        return not (self.submission.origin.is_automatic or self.is_repair)


@dataclass(frozen=True, slots=True)
class Stop:
    """The scopes whose rollout a person has stopped. It holds their pools at any spec, also those that are added."""

    scopes: tuple[Scope, ...] = ()
    ended_pool_uids: tuple[str, ...] = ()  # the pools in those scopes that a person's run has named since
    is_for_lost_lease: Annotated[bool, stored_as("lost_lease")] = False  # it stands for what a lost Lease may have held

    def holds(self, pool: Pool) -> bool:
        return pool.scope in self.scopes and pool.uid not in self.ended_pool_uids

    @property
    def is_lease_lost(self) -> bool:
        """Whether the Lease was lost, and no person has asked for a rollout since. Nothing may then start by itself."""
        return self.is_for_lost_lease and set(self.scopes) == set(SCOPES) and not self.ended_pool_uids


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestRecord:
    """A Cluster's latest rollout request, how its run ended, and which notifications were sent about it."""

    cluster_uid: str = ""
    control_plane_uid: str = ""
    handled_generation: Annotated[int, stored_as("generation")] = 0
    """The latest control-plane generation for which a run was started or stopped. 0 if none is known."""
    handled_machine_spec: Mapping[str, str] = field(default_factory=dict)
    """The result of `machine_spec_of` for that generation, or else for an earlier one. Empty if it is unknown."""
    request: RolloutRequest | None = None
    """None once the backstop has seen that nothing is left to do."""
    run_ending: Annotated[Ending | None, stored_as("ending")] = None
    """How the request's run ended. None while it is active.

    If the run ends without its `report` step, this stays None until the end is noticed.
    """
    stopped_at: datetime | None = None
    """The time of the latest stop. It outlasts later requests, because older runs can be queued or retried."""
    stop: Stop = field(default_factory=Stop)
    left_pool_names: tuple[str, ...] = ()
    """The pools with work that a run with `--pool` has left out (`requests.left_pools`). It outlasts the request."""
    pending_run_name: Annotated[str, stored_as("started")] = ""
    """The name of a run that the backstop has created, and that has not reached its preflight yet.

    The backstop creates no other run while this is set.
    """
    waiting_since: datetime | None = None
    """When the backstop first saw work without a run."""
    notified_at_by_topic: Annotated[Mapping[str, datetime], stored_as("notified")] = field(default_factory=dict)
    """When each topic was last delivered to the receiver."""
    baseline_at: datetime | None = None
    """The time before which no change gets an automatic run (`requests.baseline`). The backstop sets it."""
    rotation_baseline_at: datetime | None = None
    """When the backstop first saw that the provider rotates certificates. It starts no rotation that was due before."""


def control_plane_of(snapshot: Snapshot) -> Pool | None:
    return next(iter(snapshot.pools_in_scope(Scope.CONTROL_PLANE)), None)


def machine_spec_of(control_plane: Pool) -> dict[str, str]:
    """Return the parts of the control plane's spec whose change replaces or updates its machines."""
    rollout_after = control_plane.rollout_after.isoformat() if control_plane.rollout_after else ""
    return {**control_plane.spec_parts, "version": control_plane.version, "rolloutAfter": rollout_after}


def fingerprint_specs(snapshot: Snapshot) -> SpecFingerprints:
    """Return the fingerprints of the pools' current specs.

    Workers count with their replicas, because a scale-down can need permits too.
    """
    control_plane = [f"{pool.uid} {pool.generation}" for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE)]
    workers = []
    for pool in snapshot.pools_in_scope(Scope.WORKERS):
        # Under a ClusterClass, the workers get the version of the same commit only after the control plane.
        template = pool.pending_template_fingerprint or pool.template_fingerprint
        workers.append(f"{pool.uid} {template} {pool.replicas}")
    return SpecFingerprints(fingerprint(*control_plane), fingerprint(*sorted(workers)))


def are_specs_unchanged(request: RolloutRequest, snapshot: Snapshot) -> bool:
    """Return whether the pools in the request's scope still have the specs that it was made for."""
    specs = fingerprint_specs(snapshot)
    if request.scope is not Scope.WORKERS and specs.control_plane != request.spec_fingerprints.control_plane:
        return False
    return request.scope is Scope.CONTROL_PLANE or specs.workers == request.spec_fingerprints.workers


def fingerprint(*parts: str) -> str:
    content = "\n".join(parts).encode()
    return hashlib.sha256(content).hexdigest()[:_FINGERPRINT_LENGTH]


def known_generation(record: RequestRecord, snapshot: Snapshot) -> int:
    """Return the recorded generation. Return 0 if the control plane has a new UID, as after a restore."""
    pool = control_plane_of(snapshot)
    if pool is None or pool.uid != record.control_plane_uid:
        return 0
    return record.handled_generation


def with_generation(record: RequestRecord, snapshot: Snapshot, generation: int | None = None) -> RequestRecord:
    """Mark a generation (by default the current one) as handled, so that its trigger event starts no run."""
    pool = control_plane_of(snapshot)
    if pool is None:
        return record

    # A person can submit any number. A number that is too high must not mark future commits as handled.
    if generation is None or generation > pool.generation:
        generation = pool.generation
    latest_generation = max(generation, known_generation(record, snapshot))
    if latest_generation == pool.generation:
        record = replace(record, handled_machine_spec=machine_spec_of(pool))
    return replace(record, control_plane_uid=pool.uid, handled_generation=latest_generation)


def with_request(record: RequestRecord, snapshot: Snapshot, request: RolloutRequest | None) -> RequestRecord:
    """Replace the request, and forget how the earlier one ended."""
    request_topics = (ENDED_TOPIC, RECOVERED_TOPIC, HELD_TOPIC)
    notified = {topic: at for topic, at in record.notified_at_by_topic.items() if not topic.startswith(request_topics)}
    return replace(
        record,
        cluster_uid=snapshot.cluster.uid,
        request=request,
        run_ending=None,
        pending_run_name="",
        waiting_since=None,
        notified_at_by_topic=notified,
    )


def is_request_of_run(record: RequestRecord, run: str) -> bool:
    """Return whether the recorded request belongs to the Workflow with the UID `run`."""
    return record.request is not None and record.request.submission.uid == run


def request_of_run(record: RequestRecord, run: str) -> RolloutRequest | None:
    """Return the recorded request if it belongs to the Workflow with the UID `run`."""
    return record.request if is_request_of_run(record, run) else None


def with_notification(record: RequestRecord, topic: str, at: datetime) -> RequestRecord:
    return replace(record, notified_at_by_topic={**record.notified_at_by_topic, topic: at})
