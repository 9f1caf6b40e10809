"""What earlier looks taught, as one frozen value: each look is folded into it (`guards.core.rollout.fold`).

A restarted pod takes up the part that cannot be learned again from the cluster (`guards.core.lasting`). Each field says
itself whether it belongs to that part, so that a new one cannot be forgotten.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import IntEnum
from typing import Any

from guards.core.model import Strategy
from guards.core.verdict import Wait
from guards.parameters import Scope


def lasting(*, moves: bool = False, server_time: bool = False, **details: Any) -> Any:
    """A field that outlives the pod. `moves`: it changes at every look, so a change alone is no reason to store it.
    `server_time`: its instants are the API server's and not ours."""
    return field(metadata={"lasting": True, "moves": moves, "server_time": server_time}, **details)


def passing(**details: Any) -> Any:
    """A field that the next pod learns anew."""
    return field(metadata={"lasting": False}, **details)


@dataclass(frozen=True, slots=True)
class Streak:
    """The same observation, look after look."""

    since: datetime
    looks: int

    def lasted(self, now: datetime, looks: int, period: timedelta) -> bool:
        return self.looks >= looks and now - self.since >= period


@dataclass(frozen=True, slots=True)
class Progress:
    """The latest milestone of a scope: when, and what."""

    at: datetime
    what: str


class Rank(IntEnum):
    """How far a machine has come. The numbers are stored in the Lease."""

    CREATED = 0
    INFRASTRUCTURE_READY = 1
    HAS_A_NODE = 2
    READY = 3
    DELETING = 4

    def __str__(self) -> str:
        return "Ready" if self is Rank.READY else self.name.lower().replace("_", " ")


@dataclass(frozen=True, slots=True)
class Milestone:
    """The highest milestone of one machine, and since when it has it."""

    name: str
    scope: Scope
    rank: Rank
    at: datetime
    pool: str = field(default="", compare=False)

    @property
    def was_ready(self) -> bool:
        return self.rank >= Rank.READY


@dataclass(frozen=True, slots=True)
class Handover:
    """G3: one control-plane machine is deleting, and the new one for the machine before it is still starting."""

    deleting: str
    """Machine UID."""
    starting: str
    since: datetime
    """When the deletion began, by our clock."""
    inferred: bool = False
    """First noticed during an outage, from frozen conditions. `deleting` is empty if that machine was already gone."""


@dataclass(frozen=True, slots=True)
class Attempts:
    """The closest that a pool has come to its goal (guards.core.rollout.retries)."""

    revision: str
    """Identifies the goal."""
    backlog: int
    """The smallest so far."""
    created: int = 0
    """Machines that were starting then, or were created since."""
    updates: int = 0
    """Polls since then at which an in-place update had started or ended."""


@dataclass(frozen=True, slots=True)
class Pin:
    """What must stay as it is while a run lasts, of one pool."""

    kind: str
    name: str
    scope: Scope
    generation: int
    replicas: int
    strategy: Strategy
    template: str = ""
    """Enforce mode: `Pool.template`."""
    idle: bool = False
    """The pool has had no machine to replace in this run."""
    unfilled: int = 0
    """Replicas of a scale-up that have not had a Ready machine yet."""


@dataclass(frozen=True, slots=True)
class WorkflowState:
    """What the run's own Workflow shows."""

    approved: frozenset[str] = frozenset()
    """The stops that a person has resumed."""
    can_suspend: bool = True
    suspended: bool = False
    """Somebody has used Argo's Suspend. Unlike the other fields, this is read at each poll."""
    has_slot: bool = False
    """The run holds a slot of `maxConcurrentClusters`."""


@dataclass(frozen=True, slots=True)
class Memory:
    """See the module. All instants are `Snapshot.taken_at` but where it says otherwise; UIDs are those of Machines."""

    started_at: datetime = lasting()
    cluster_uid: str = lasting(default="")
    restored: str = lasting(default="")
    """What was seen going back in time: the management cluster was restored from a backup."""
    forgetful: bool = lasting(default=False)
    """An earlier pod of this run could not store all that it remembered."""

    # the API server's clock (guards.core.rollout.clocks)
    server_ahead: timedelta | None = passing(default=None)
    """As it was when it jumped last, or at the first look."""
    ages_since: datetime | None = lasting(default=None)
    """The latest jump: no age that is taken from the server's timestamps is longer than the time since then."""
    jumping_since: datetime | None = lasting(default=None)
    calm: Streak | None = passing(default=None)
    """Looks in a row without a jump, while it counts as jumping."""

    # what can be seen (guards.core.rollout.sight)
    seen: Mapping[str, bool] = passing(default_factory=dict)
    """UID -> whether it was Ready in the last report that was not stale."""
    stale_since: Mapping[str, datetime] = passing(default_factory=dict)
    """UID -> first of the looks in a row at which it was stale."""
    unavailable: frozenset[str] = lasting(default=frozenset())
    """UIDs of the machines that were not available when they were seen last."""
    good_at: datetime | None = lasting(moves=True, server_time=True, default=None)
    """The last look outside of an outage, by the API server's clock."""
    outage_since: datetime | None = lasting(default=None)
    sight: Streak | None = passing(default=None)
    """Looks in a row with sight, while the outage still counts."""

    # machines and pools
    handover: Handover | None = lasting(default=None)
    was_ready: frozenset[str] = lasting(default=frozenset())
    """UIDs of the control-plane machines that were Ready at some look of this run."""
    milestones: Mapping[str, Milestone] = lasting(default_factory=dict)
    down_since: Mapping[str, datetime] = lasting(default_factory=dict)
    """UID -> first of the looks in a row at which it was seen not to be Ready."""
    down_before: frozenset[str] = lasting(default=frozenset())
    """UIDs of machines that were down at the first look of the run and were not just starting."""
    silent_since: Mapping[str, datetime] = lasting(default_factory=dict)
    """UID -> first of the rounds in a row in which its Talos API was asked and not reached."""
    asked_at: datetime | None = passing(default=None)
    """The latest round."""
    updated: frozenset[Scope] = lasting(default=frozenset())
    """Scopes in which a machine was being updated in place at some look of this run."""
    update_seen_at: datetime | None = lasting(server_time=True, default=None)
    """The latest start or end of an in-place update that this run has seen."""
    progress: Mapping[Scope, Progress] = lasting(default_factory=dict)
    pinned: Mapping[str, Pin] = lasting(default_factory=dict)
    """Pool UID -> the pool as this run accepts it (guards.core.rollout.pins)."""
    attempts: Mapping[str, Attempts] = lasting(default_factory=dict)
    """By pool UID."""

    # deliberate waits (guards.core.rollout.waiting)
    waits: tuple[Wait, ...] = lasting(moves=True, server_time=True, default=())
    """Those of the latest poll."""
    waiting_since: datetime | None = lasting(default=None)
    """Since when the step has waited for nothing else."""
    waited: timedelta = lasting(default=timedelta(0))
    """The total of such periods that have ended."""
    unconfirmed: frozenset[str] = lasting(default=frozenset())
    """UIDs of the pools in which a release without replacement records left a soak time or checks pending."""
    held_since: datetime | None = lasting(server_time=True, default=None)
    """Since when there has been a wait that may need a person (guards.core.rollout.attention)."""
    stable_at: datetime | None = passing(default=None)
    """When the awaited `stableFor` was first due to end, by the API server's clock."""
    passed: Mapping[str, tuple[datetime, datetime]] = lasting(moves=True, server_time=True, default_factory=dict)
    """Check with `skipForRepair` -> the start and the end of its latest row of passes."""
    suspensions: int = lasting(default=0)
    suspended_until: datetime | None = lasting(server_time=True, default=None)
    """Set while the run is suspended: when its next pod is due."""
    suspended_approval: str = lasting(default="")
    """The id of the approval node during which Argo's Suspend was set (guards.core.rollout.standby)."""
    never_ready: Mapping[str, datetime] = passing(default_factory=dict)
    """Successor -> the latest poll that knew it never to have been Ready (guards.core.gate.tracking)."""
    control_plane_size: int = lasting(default=0)
    """The most machines seen in a control plane of an unsupported kind."""
    workflow: WorkflowState = passing(default=WorkflowState())
    replacing_since: Mapping[str, datetime] = lasting(server_time=True, default_factory=dict)
    """Pool UID -> when the machine departed whose replacement is awaited."""
    replacement_times: Mapping[str, tuple[timedelta, ...]] = lasting(default_factory=dict)
    """`Kind name` of a pool -> how long its last replacements took. The next run takes these over."""
    observes: bool = passing(default=False)
    """This is a CLI command, which repeats the run's `waits` and evaluates none itself."""

    # what is told and counted
    replaced: int = lasting(moves=True, default=0)
    """Replacements that became Ready during this run (guards.core.rollout.replacements)."""
    updated_machines: int = lasting(moves=True, default=0)
    """Machines that were Ready again after an in-place update in this run (guards.core.rollout.updates)."""
    sizes: Mapping[str, int] = lasting(default_factory=dict)
    """Pool UID -> replicas at the first poll."""
    arriving: frozenset[str] = lasting(default=frozenset())
    """UIDs of the machines that were still starting at the first poll."""
    most_down: int = lasting(moves=True, default=0)
    """The most machines of one budget that were not Ready at the same look."""
    workers_violation: str = lasting(default="")
    """The first budget violation of the workers in a control-plane run. That run fails when it is finished."""
    told: Mapping[str, bool] = lasting(default_factory=dict)
    """Id of a message -> whether its receiver has said that it arrived; False: it was sent, and nobody knows."""

    # the same, look after look
    looked_at: datetime | None = passing(default=None)
    steady: Streak | None = passing(default=None)
    """Looks without a gap: before an act, the API servers must have been reachable for a while."""
    sustained: Mapping[tuple[str, str], Streak] = passing(default_factory=dict)
    """(name of what is observed, budget or scope) -> the looks that saw it (guards.core.rollout.sustained)."""


def acted(memory: Memory, scope: Scope, now: datetime, what: str) -> Memory:
    """An act of ours is progress: what it does takes as long as any other milestone."""
    return replace(memory, progress={**memory.progress, scope: Progress(now, what)}, attempts={})


def longer(streak: Streak | None, now: datetime) -> Streak:
    """One look more of it, or the first one."""
    return Streak(now, 1) if streak is None else replace(streak, looks=streak.looks + 1)
