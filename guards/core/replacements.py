"""The records in the RolloutPermit that track machine replacements. Their timestamps use the API server's clock.

A normal replacement fills its record in this order:

1. The old Machine gets its permit (`opened_at`). Its `afterMachine` hook inputs are saved in `permitted_departure`.
2. Its removal begins (`removal_started_at`), and those inputs move to `departures_awaiting_hooks`.
3. It disappears (`gone_at`). The new Machine appears (`successor_name`) and becomes available (`available_at`).
4. The hooks, the soak time and the checks pass. Once any `workload_baseline` works again, the record is closed.
5. A closed record with a baseline (`passed_at`) is kept while its successor is one of the last two, overall or in an
   unfinished pool. It is opened again if that successor breaks.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from typing import Annotated

from guards.core.workloads import ClusterBaseline, WorkloadBaseline
from guards.parameters import Role, Scope
from guards.shared.stored import stored_as


class Cause(StrEnum):
    """How a machine replacement began: with a permit, without one, or unobserved by any run."""

    PERMIT = "permit"
    GO_AHEAD = "go-ahead"
    """A person has deleted the machine with `submit --replace`, so a worker's successor has the same spec."""
    UNPERMITTED = "unpermitted"
    """The machine left without a permit: by an override, a manual delete or a scale-down."""
    INFERRED = "inferred"
    """The machine's removal was inferred afterwards, because no run observed it."""

    @property
    def is_permitted(self) -> bool:
        return self in (Cause.PERMIT, Cause.GO_AHEAD)


@dataclass(frozen=True, slots=True)
class Departure:
    """The details of a removed Machine, which are passed to the `afterMachine` hooks. Unknown values are empty."""

    machine_name: Annotated[str, stored_as("machine")]
    node_name: Annotated[str, stored_as("node")] = ""
    addresses: str = ""
    version: str = ""
    before_hook_results: Annotated[Mapping[str, str], stored_as("prepared")] = field(default_factory=dict, hash=False)
    """The result of each `beforeMachine` hook, by hook name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Replacement:
    """The record of one machine's replacement.

    It is created when the old machine's removal is permitted. It is kept until the new machine has passed its soak time
    and health checks.
    """

    name: str
    """The name of this record, which is normally the name of the old Machine that is being replaced.

    If the old Machine is unknown, the new Machine's name is used, or else a placeholder name.
    """
    pool_key: Annotated[str, stored_as("pool")]  # `control-plane` or `workers/NAME`
    cause: Cause
    opened_at: datetime
    removed_machine_name: Annotated[str, stored_as("departed")] = ""
    """The name of the removed Machine, or empty if unknown.

    If the new Machine is also removed before the replacement is complete, this becomes the new Machine's name.
    """
    removal_started_at: Annotated[datetime | None, stored_as("departed_at")] = None
    """The time at which the old Machine's removal began. None while its permit is unused."""
    gone_at: datetime | None = None  # when a poll first found that the old Machine no longer exists
    etcd_member_id: Annotated[str, stored_as("etcd_member")] = ""
    """The member of a control-plane machine that a person deletes, in hexadecimal, until etcd is seen without it."""
    successor_name: Annotated[str, stored_as("successor")] = ""
    is_in_place: Annotated[bool, stored_as("in_place")] = False  # so no new Machine was created
    is_scale_down: Annotated[bool, stored_as("scale_down")] = False  # so no new Machine replaces the old one
    successor_was_ready: Annotated[bool, stored_as("was_ready")] = False
    """Whether the new Machine's Node has ever been Ready, in which case it may hold data.

    Also True if that cannot be ruled out.
    """
    node_ready_transition_at: Annotated[datetime | None, stored_as("node_changed_at")] = None
    """The `lastTransitionTime` of the new Node's Ready condition, recorded as long as that Node has never been Ready.

    If the time is unchanged at a later poll, this proves that the Node did not become Ready between the polls.
    """
    available_at: datetime | None = None
    """The time at which the new Machine became available.

    The soak time and the health checks' `stableFor` periods start then. None while it is missing or unavailable.
    """
    permitted_departure: Annotated[Departure | None, stored_as("permitted")] = None
    """The saved `afterMachine` hook inputs for the Machine that has a permit but is not being removed yet.

    None if there is no such Machine, or if no `afterMachine` hook is configured.
    """
    departures_awaiting_hooks: Annotated[tuple[Departure, ...], stored_as("pending")] = ()
    """The removed Machines whose `afterMachine` hooks have yet to succeed."""
    workload_baseline: Annotated[WorkloadBaseline | None, stored_as("baseline")] = None
    """The workloads that were Ready on the original machine's Node.

    None if they were not read, or if an operator has ended the wait for them.
    """
    has_passed_checks: Annotated[bool, stored_as("checked")] = False
    """Whether the hooks, the soak time and the checks have passed, while the baseline does not work yet."""
    passed_at: datetime | None = None
    """When the baseline first worked on this successor. From then on, only what is bound to its Node is compared."""
    restart_counts: Annotated[Mapping[str, int], stored_as("restarts")] = field(default_factory=dict, hash=False)
    """How often their containers had restarted by `passed_at`, by `NAMESPACE/POD/CONTAINER`. Zeros are left out."""
    watched_until: datetime | None = None  # when the closed record is forgotten; None until its rollout has finished
    wait_message: Annotated[str, stored_as("waiting_for")] = ""  # for display only

    @property
    def key(self) -> str:
        """What identifies this stage of the replacement. It changes with the successor. Never change its form."""
        return f"{self.name}/{self.successor_name}"

    def is_about(self, machine_name: str) -> bool:
        """Return whether the record is that machine's: the one that opened it, or the latest that it has removed."""
        return machine_name in (self.name, self.removed_machine_name)

    def has_begun_to_remove(self, machine_name: str) -> bool:
        """Return whether the record is that machine's, and a removal has begun. False for an empty name."""
        return bool(machine_name and self.removal_started_at) and self.is_about(machine_name)

    @property
    def awaits_only_workloads(self) -> bool:
        """Whether only the baseline is left to wait for. The data is safe by then."""
        return self.has_passed_checks and self.available_at is not None

    @property
    def scope(self) -> Role:
        return Scope.CONTROL_PLANE if self.pool_key == Scope.CONTROL_PLANE else Scope.WORKERS

    @property
    def started_at_rfc3339(self) -> str:
        """The time at which the latest removal or update began, or else the record was opened, in RFC 3339.

        A retry reuses the record's name. A suggested `gate skip` command includes this time, so that it cannot
        affect the retry if an operator runs it late.
        """
        began_at = self.removal_started_at or self.opened_at
        return f"{began_at:%Y-%m-%dT%H:%M:%SZ}"

    @property
    def skip_warning_message(self) -> str:
        """A description of what an operator gives up by closing this record, to print with the `gate skip` command."""
        losses = []
        machine_names = ", ".join(departure.machine_name for departure in self.departures_awaiting_hooks)
        if machine_names:
            losses.append(f"the afterMachine hooks of {machine_names}")

        if self.is_scale_down:
            losses.append(f"any checks after {self}")
        else:
            if self.workload_baseline:
                losses.append(f"the wait for the workloads of {self.workload_baseline.node_name}")
            old_machine = self.removed_machine_name or self.name
            successor = self.successor_name or f"the successor of {old_machine}"
            losses.append(f"any soak time and checks of {successor}")
        return " and ".join(losses)

    def has_pending_hooks(self, machine: str) -> bool:
        """Return whether this machine's `afterMachine` hooks have yet to succeed."""
        return any(departure.machine_name == machine for departure in self.departures_awaiting_hooks)

    def __str__(self) -> str:
        if self.is_in_place and self.name == self.successor_name:
            return f"the in-place update of {self.name}"
        if self.is_scale_down:
            return f"the removal of {self.name}"
        if self.name == self.successor_name:  # the old Machine is unknown
            return f"the replacement that created {self.name}"
        if self.successor_name:
            return f"the replacement of {self.name} by {self.successor_name}"
        return f"the replacement of {self.name}"


@dataclass(frozen=True, slots=True)
class FailureStreak:
    """The deletions by a MachineHealthCheck that runs have permitted in one pool, since a new machine last worked."""

    machine_name: Annotated[str, stored_as("machine")]  # of the latest
    since: datetime  # when the first got its permit
    successor_count: Annotated[int, stored_as("successors")] = 0  # how many of them were successors themselves


@dataclass(frozen=True, slots=True)
class ReplacementRecords:
    """A Cluster's unfinished machine replacements, and a list of its last known Machines.

    The list is used to notice that a Machine has disappeared, so that its replacement can be tracked too.
    """

    replacements: tuple[Replacement, ...] = ()
    roster_by_pool: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """An entry for each Machine last seen in a pool. `guards.core.gate.machines.roster` defines the entries.

    If a Machine that may have data on its disks later disappears, a record is created to track its replacement.
    """
    cluster_uid: str = ""  # when the records were written; a different live UID indicates a restore from a backup
    passed: tuple[Replacement, ...] = ()  # the closed ones whose successors are looked at again before each permit
    cluster_baseline: ClusterBaseline | None = None  # of the rollout to which these replacements belong
    failure_streaks: Mapping[str, FailureStreak] = field(default_factory=dict)  # by pool
    released_uids: frozenset[str] = frozenset()
    """The workers that need no permit although a MachineHealthCheck has marked them, because their pool goes."""
    rebuilt_keys: frozenset[str] = frozenset()
    """The replacements that the backstop has seen to need no more time for their data. Only a run closes them."""
