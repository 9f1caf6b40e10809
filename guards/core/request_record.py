"""The record of the latest rollout that was requested for a Cluster, and of how its run ended.

The Lease keeps the record, so it outlives every Workflow. `guards.core.requests` uses it to recognize a repeated
trigger event, to keep a stopped rollout stopped, and to decide whether the backstop may continue an interrupted one.
The "trigger" starts a run when the control plane's spec changes. The "backstop" periodically looks for work that has
no run.

JSON keys and enum values are stored: never change one. Timestamps use the API server's clock.

The record is immutable, and each `with_*` function returns a changed copy. For example:

1. A commit raises the control plane's `metadata.generation` to 7, and the trigger starts a run. `with_request` records
   the run, and `with_generation` marks 7 as handled, so that a repeated event does not begin the rollout again.
2. The run loses its pod, and `with_ending` records LOST_POD. The backstop may continue with a new run, which replaces
   the request. It would not if a person had stopped the run, which `with_stop` records.
3. Once nothing is left to do, the backstop clears the request by passing None to `with_request`.

A stop is kept apart from the request, and outlasts it until `without_stop` lifts it for a person's run. With
`stopUntilSubmit` it holds every spec, and otherwise only those that were stopped.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from enum import StrEnum
from typing import Annotated

from guards.core.model import Pool, Snapshot
from guards.core.observations import PENDING_VERSION, MachineSpec, Stop, is_same_spec, machine_spec
from guards.parameters import SCOPES, Scope
from guards.shared.stored import stored_as

# The notification topics that concern one request, alone or as a topic's first word. A new request clears them.
ENDED_TOPIC = "ended"
RECOVERED_TOPIC = "recovered"
HELD_TOPIC = "held"

_FINGERPRINT_LENGTH = 12  # hex digits; fingerprints are stored, so another length would look like a changed spec
_MAX_EARLIER_SPECS = 10  # for each pool; a script may stop and revert for years, and the Lease's size is limited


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

    @classmethod
    def _missing_(cls, _value: object) -> "Origin":
        return cls.OWN_WORKFLOW  # an unknown value from a later release; the backstop never continues this origin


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

    @classmethod
    def _missing_(cls, _value: object) -> "Ending":
        return cls.FAILED  # an unknown value from a later release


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
    arguments: Mapping[str, str] = field(default_factory=dict)
    """The arguments that another run may repeat. They include no acknowledgement, and name no machine."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RolloutRequest:
    """The run that began last, and what it was asked to do."""

    submission: Submission
    started_at: Annotated[datetime, stored_as("began_at")]
    scope: Scope
    requested_scope: Annotated[Scope, stored_as("asked_scope")]
    """The scope with which a person or the trigger began. A run of the backstop can have a smaller one."""
    spec_fingerprints: Annotated[SpecFingerprints, stored_as("specs")]
    is_repair: bool = False
    """Whether it is a repair run or a retry."""
    outdated_count: Annotated[int, stored_as("outdated")] = 0
    """The number of outdated machines when it began."""
    no_progress_run_count: Annotated[int, stored_as("fruitless")] = 0
    """The number of consecutive backstop runs before this one that replaced no machine."""
    pools: Mapping[str, tuple[int, MachineSpec]] = field(default_factory=dict)
    """The generation and the spec of each pool when it began, by `Pool.reference`. See `with_observed_specs`."""
    outdated_pools: tuple[str, ...] = ()
    """The pools in its scope that it had to roll out, by `Pool.reference`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestRecord:
    """A Cluster's latest rollout request, how its run ended, and which notifications were sent about it."""

    cluster_uid: str = ""
    control_plane_uid: str = ""
    handled_generation: Annotated[int, stored_as("generation")] = 0
    """The latest control-plane generation for which a run was started or stopped. 0 if none is known."""
    request: RolloutRequest | None = None
    """None once the backstop has seen that nothing is left to do."""
    run_ending: Annotated[Ending | None, stored_as("ending")] = None
    """How the request's run ended. None while it is active.

    If the run ends without its `report` step, this stays None until the end is noticed.
    """
    stopped_at: datetime | None = None
    """The time of the latest stop. It outlasts later requests, because triggered runs can be queued behind those."""
    stop: Stop | None = None
    """What is stopped. An earlier release has stored only `run_ending`, so read it through `stop_of`."""
    pending_run_name: Annotated[str, stored_as("started")] = ""
    """The name of a run that the backstop has created, and that has not reached its preflight yet.

    The backstop creates no other run while this is set.
    """
    waiting_since: datetime | None = None
    """When the backstop first saw work without a run."""
    notified_at_by_topic: Annotated[Mapping[str, datetime], stored_as("notified")] = field(default_factory=dict)
    """When each topic was last delivered to the receiver."""


def control_plane_of(snapshot: Snapshot) -> Pool | None:
    return next(iter(snapshot.pools_in_scope(Scope.CONTROL_PLANE)), None)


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
        stop=stop_of(record) if record.run_ending is Ending.STOPPED else record.stop,
        pending_run_name="",
        waiting_since=None,
        notified_at_by_topic=notified,
    )


def stop_of(record: RequestRecord) -> Stop:
    if record.stop is not None:
        return record.stop
    return Stop(scopes=SCOPES) if record.run_ending is Ending.STOPPED else Stop()


def stopped_pools(record: RequestRecord, snapshot: Snapshot) -> list[Pool]:
    """Return the pools that are stopped now, whether or not they have machines to replace."""
    stop = stop_of(record)
    return [pool for pool in snapshot.pools if stop.holds(snapshot, pool)]


def outdated_pools(snapshot: Snapshot, scope: Scope = Scope.ALL) -> tuple[str, ...]:
    """Return the references of the pools that have an outdated machine, or whose controller has not said so yet."""
    references = []
    for pool in snapshot.pools:
        is_unknown = pool.unknown_state_reasons or pool.pending_upgrade_message
        is_outdated = any(machine.outdated_reasons for machine in snapshot.machines_in_pool(pool))
        if scope in (Scope.ALL, pool.scope) and (is_unknown or is_outdated):
            references.append(pool.reference)
    return tuple(references)


def with_stop(record: RequestRecord, at: datetime, snapshot: Snapshot | None = None) -> RequestRecord:
    """Record that a person has stopped the rollout at this time. Without a snapshot, it applies to any spec."""
    at = at.replace(microsecond=0)  # the timestamps with which it is compared have whole seconds
    stop = Stop(scopes=SCOPES) if snapshot is None else _stop_of_current_specs(record, at, snapshot)
    return replace(record, run_ending=Ending.STOPPED, stopped_at=at, stop=stop)


def _stop_of_current_specs(record: RequestRecord, at: datetime, snapshot: Snapshot) -> Stop:
    """Return the record's stop, extended to the spec that each pool had at this time."""
    stop = stop_of(with_current_specs(record, snapshot))
    specs = dict(stop.specs)
    interrupted = {*stop.interrupted, *outdated_pools(snapshot)}
    request = record.request
    pools_of_run = request.outdated_pools if request and record.run_ending is None else ()
    for pool in snapshot.pools:
        if not _got_new_spec_after(at, record, snapshot, pool):
            specs[pool.reference] = machine_spec(snapshot, pool)
        elif request and pool.reference in pools_of_run:
            _, stopped_spec = request.pools[pool.reference]
            stop = _with_earlier_spec(stop, pool, stopped_spec)
    return replace(stop, specs=specs, interrupted=tuple(sorted(interrupted.union(pools_of_run) & specs.keys())))


def _with_earlier_spec(stop: Stop, pool: Pool, spec: MachineSpec) -> Stop:
    others = [other for other in stop.earlier_specs.get(pool.reference, ()) if other != spec]
    latest = (*others, spec)[-_MAX_EARLIER_SPECS:]
    return replace(stop, earlier_specs={**stop.earlier_specs, pool.reference: latest})


def _got_new_spec_after(at: datetime, record: RequestRecord, snapshot: Snapshot, pool: Pool) -> bool:
    """Return whether the pool's spec seems newer than a stop that is noticed late, such as Argo's Terminate.

    That is assumed if the pool was edited once since `request.pools` noted it, has another spec, and has a
    `spec_changed_at` after the stop. After two edits, the first may have been the spec that was stopped, and the second
    only a change of `replicas`.

    It is no proof, because a new label moves `spec_changed_at` too. `with_observed_specs` rules that mistake out only
    for the specs that the run has observed.
    """
    if record.request is None or pool.reference not in record.request.pools:
        return False
    generation, spec = record.request.pools[pool.reference]
    is_edit_later = pool.spec_changed_at is not None and at < pool.spec_changed_at <= snapshot.server_time
    return is_edit_later and pool.generation == generation + 1 and not is_same_spec(spec, machine_spec(snapshot, pool))


def with_observed_specs(record: RequestRecord, snapshot: Snapshot, generations: Mapping[str, int]) -> RequestRecord:
    """Note the current specs that the request's run has observed, given their generations by pool UID.

    This only informs `_got_new_spec_after`: those specs are older than the run's stop, even if a new label has moved
    `Pool.spec_changed_at` since.
    """
    if record.request is None:
        return record
    pools = dict(record.request.pools)
    for pool in snapshot.pools:
        if generations.get(pool.uid) == pool.generation:
            pools[pool.reference] = (pool.generation, machine_spec(snapshot, pool))
    return replace(record, request=replace(record.request, pools=pools))


def with_current_specs(record: RequestRecord, snapshot: Snapshot) -> RequestRecord:
    """End the stop of each pool that has a new spec. For the others, add the parts that are known by now.

    An interrupted spec is kept, because a GitOps tool applies it again after a revert by hand. The spec of a pool that
    was up to date is not, because a later revert to it must go on by itself.
    """
    stop = record.stop
    if stop is None:
        return record
    specs = dict(stop.specs)
    for pool in snapshot.pools:
        stopped_spec = specs.get(pool.reference)
        current_spec = machine_spec(snapshot, pool)
        if stopped_spec is None or PENDING_VERSION in current_spec:
            continue  # a pending version may be reverted before the pool gets it
        if not is_same_spec(stopped_spec, current_spec):
            del specs[pool.reference]
            if pool.reference in stop.interrupted:
                stop = _with_earlier_spec(stop, pool, stopped_spec)
        elif current_spec["version"] == stopped_spec.get(PENDING_VERSION):
            specs[pool.reference] = current_spec
        else:
            specs[pool.reference] = {**current_spec, **stopped_spec}
    interrupted = tuple(reference for reference in stop.interrupted if reference in specs)
    return replace(record, stop=replace(stop, specs=specs, interrupted=interrupted))


def without_stop(record: RequestRecord, snapshot: Snapshot, scope: Scope) -> RequestRecord:
    """End the stop of the pools in `scope`."""
    stop = record.stop
    if scope is Scope.ALL or stop is None:
        return replace(record, stop=None)
    lifted = {pool.reference for pool in snapshot.pools_in_scope(scope)}
    rest = Stop(
        specs={reference: spec for reference, spec in stop.specs.items() if reference not in lifted},
        scopes=tuple(other for other in stop.scopes if other is not scope),
        interrupted=tuple(reference for reference in stop.interrupted if reference not in lifted),
        earlier_specs={reference: specs for reference, specs in stop.earlier_specs.items() if reference not in lifted},
    )
    return replace(record, stop=rest)


def with_ending(
    record: RequestRecord, run: str, ending: Ending, at: datetime, snapshot: Snapshot | None = None
) -> RequestRecord:
    """Record how the Workflow with the UID `run` has ended. Only a stop needs the snapshot."""
    if record.run_ending is Ending.STOPPED:
        return record  # `stop` has recorded the exact time and specs
    if ending is Ending.STOPPED:
        return with_stop(record, at, snapshot)  # also before the run has recorded its request
    if is_request_of_run(record, run):
        return replace(record, run_ending=ending)
    return record


def is_request_of_run(record: RequestRecord, run: str) -> bool:
    """Return whether the recorded request belongs to the Workflow with the UID `run`."""
    return record.request is not None and record.request.submission.uid == run


def with_notification(record: RequestRecord, topic: str, at: datetime) -> RequestRecord:
    return replace(record, notified_at_by_topic={**record.notified_at_by_topic, topic: at})
