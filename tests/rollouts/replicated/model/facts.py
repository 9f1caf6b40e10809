"""Data classes for the safety model's input (a cluster's history) and output (findings).

Times are simulated seconds.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from enum import StrEnum

EVIDENCE_AGE = 10.0
"""The documented maximum age, in seconds, of the Kubernetes API data on which a run bases a decision."""
CHECK_INTERVAL = 5.0
"""The documented pause between two evaluations of a check."""
STUCK_AFTER = 600
"""The runs' `stuckAfter` in seconds, after which a new machine counts as stalled."""
ROUNDING = 2.0
"""The tolerance in seconds for comparing API timestamps, which have whole seconds."""


class Defect(StrEnum):
    """A fault of a machine's hardware. Only `POWER` can be repaired without replacing the machine."""

    POWER = "has lost power"
    HOST_AND_DISK = "has died with its disks"
    LOST = "has lost its host for good"
    DISK = "has lost its data disk"
    ETCD = "has lost its etcd"
    DEGRADED = "is degraded"
    BOOT = "does not boot"


@dataclass(frozen=True, slots=True)
class Settings:
    soak: float = 0
    repair_after: float = 600
    skip_for_repair: bool = False
    budget: int = 1
    shared_budget: bool = False
    stable_for: float = 0
    """The `stableFor` of the storage check. 0 if there is no check."""
    hooks: bool = False
    """Whether each machine has a `beforeMachine` and an `afterMachine` hook."""
    closed: tuple[float, float] | None = None
    """The start and end of the time between two maintenance windows."""
    poll_interval: float = 30
    source_lag: float = 0
    """The seconds until a change in the storage's health shows in the result of the health check."""
    admission_lag: float = 0
    """How long the admission policy takes to see a write to the RolloutPermit."""

    @property
    def guarded(self) -> bool:
        """Whether an open replacement holds every pool of both scopes."""
        return bool(self.soak or self.stable_for or self.hooks)


@dataclass(frozen=True, slots=True)
class Machine:
    """A Machine that is not being deleted."""

    name: str
    pool: str
    owner: str = ""
    """The name of the MachineSet or control plane that owns the machine."""
    created: float = -1
    outdated: bool = True
    first_in_line: bool = False
    """Whether the machine's owner would delete it before any other."""
    passed_over: bool = False
    """Whether the machine is an unavailable worker whose MachineSet the controller does not ask to lower next."""
    had_node: bool = True
    was_ready: bool = True
    """Whether the machine's Node has ever been Ready."""
    available: bool = True
    """Whether Cluster API reports the machine as available. False under Node pressure."""
    down_since: float | None = None
    """When the machine actually stopped serving. None while it serves."""
    not_ready_since: float | None = None
    """When the API stopped reporting the machine's Node as Ready. None while it is Ready."""
    bad_spec: bool = False
    """Whether the machine's spec never yields a machine that stays available and works."""
    stores: bool = True
    """False if the machine's spec gives it no working storage, although its Node is Ready."""
    faulted: bool = False
    """Whether the machine suffers from an injected fault, as opposed to its spec."""
    updating: bool = False
    """Whether an in-place update has begun, and the machine has not returned from its reboot."""
    watched: bool = True
    """Whether a pod of a run was running when the machine's Node registered."""
    has_host: bool = True
    """False while the machine waits for a host, and after its host was lost with its disks."""
    votes: bool = False
    """Whether the machine runs a voting etcd member."""
    defect: Defect | None = None
    defect_since: float | None = None

    @property
    def has_lost_its_disk(self) -> bool:
        """Whether its copies are gone, and the storage reports that until the machine is replaced."""
        return self.defect in (Defect.DISK, Defect.HOST_AND_DISK)


@dataclass(frozen=True, slots=True)
class Pool:
    name: str
    replicas: int
    control_plane: bool = False
    spec: str = ""
    bad_spec: bool = False
    can_create: bool = True
    """Whether Cluster API can create machines in this pool.

    False for workers while a control-plane upgrade is pending.
    """
    deleting: int = 0
    exempt: bool = False
    lacks_host: bool = False
    """Whether a machine of the pool waits for a host that will never be free."""
    stuck: bool = False
    """Whether a deletion waits for a wipe that will never end."""


@dataclass(frozen=True, slots=True)
class Copy:
    host: str | None
    """The machine that holds this copy of a volume.

    None if the copy is lost and no machine is chosen to rebuild it yet.
    """
    lost_with: str | None = None
    """The machine whose deletion or failed disk took this copy. None while the copy is complete."""

    @property
    def complete(self) -> bool:
        return self.lost_with is None


@dataclass(frozen=True, slots=True)
class State:
    """The state of the cluster from `at` until the next recorded state."""

    at: float = field(compare=False)
    machines: dict[str, Machine]
    pools: dict[str, Pool]
    volumes: tuple[tuple[Copy, ...], ...] = ()
    source_broken: bool = False
    """Whether the check fails permanently, regardless of the storage's health."""
    quorum: bool = True
    voters: int = 0
    """The number of voting etcd members, including those that are down."""
    checked: bool = True
    """Whether a check watches the volumes."""
    failed_disks: tuple[str, ...] = ()
    """The machines of the storage that have lost their disk."""

    def members(self, pool: str) -> list[Machine]:
        return [machine for machine in self.machines.values() if machine.pool == pool]

    def shortfall(self, pool: str) -> int:
        """Return the number of replicas without an available machine."""
        return max(self.pools[pool].replicas - sum(machine.available for machine in self.members(pool)), 0)

    def is_empty(self, name: str) -> bool:
        """Return whether the machine is a worker that cannot have received any data."""
        machine = self.machines[name]
        return not machine.was_ready and not self.pools[machine.pool].control_plane

    def last_copies(self, names: Collection[str]) -> list[int]:
        """Return the volumes that exist only on these machines. A copy on a lost host is gone already."""
        intact = (
            {copy.host for copy in volume if copy.complete and self.machines[copy.host].has_host}
            for volume in self.volumes
        )
        return [number for number, hosts in enumerate(intact) if hosts and hosts <= set(names)]

    def breaks_quorum(self, names: Collection[str]) -> bool:
        """Return whether etcd needs the votes of these machines."""
        running = {name for name, machine in self.machines.items() if machine.votes}
        return not running.isdisjoint(names) and 2 * len(running.difference(names)) <= self.voters

    def serves(self, copy: Copy) -> bool:
        return copy.complete and self.machines[copy.host].down_since is None and self.machines[copy.host].stores

    @property
    def storage_healthy(self) -> bool:
        return not self.failed_disks and all(self.serves(copy) for volume in self.volumes for copy in volume)

    @property
    def check_passes(self) -> bool:
        return not self.checked or (self.storage_healthy and not self.source_broken)

    @property
    def converged(self) -> bool:
        complete = all(len(self.members(name)) == pool.replicas and not pool.stuck for name, pool in self.pools.items())
        return complete and all(machine.available and not machine.outdated for machine in self.machines.values())

    @property
    def works(self) -> bool:
        """Whether it has converged, no faulty machine is left, and etcd and the volumes are whole."""
        members = [each for each in self.machines.values() if self.pools[each.pool].control_plane]
        has_etcd = self.voters == len(members) and all(each.votes for each in members)
        is_sound = not any(each.defect for each in self.machines.values())
        return self.converged and is_sound and has_etcd and (self.storage_healthy or not self.checked)


@dataclass(frozen=True, slots=True)
class Grant:
    at: float
    before: State
    machines: tuple[str, ...]
    """The machines that the controller would delete if it used the permit at once."""
    spec: str = ""
    """The pool's version and configuration, as the run last read them before it granted the permit."""
    delay: float = 0
    """The seconds from the sending of a slow or late write until it was stored."""

    @property
    def cutoff(self) -> float:
        """The time up to which the run must have known every change."""
        return self.at - self.delay - EVIDENCE_AGE


@dataclass(frozen=True, slots=True)
class Departure:
    """The machines of one pool that are deleted in one write, or the machine that is updated in place."""

    at: float
    before: State
    machines: tuple[str, ...]
    permit: Grant | None = None
    """The permit that the deletion used. None for a manual delete, and for a scale-down that needs no permit."""
    in_place: bool = False
    action: Action | None = None
    """The printed command that caused the deletion."""
    delay: float = 0
    """The seconds from the admission of a late write under a permit until it was stored."""
    go_ahead: bool = False
    """Whether `submit --replace` has deleted the machine."""


@dataclass(frozen=True, slots=True)
class Action:
    """A printed command that the operator typed."""

    at: float
    before: State
    command: str
    message: str
    """The text in which the operator read the command."""
    error: str = ""
    """The command's output if it failed."""
    overrides: tuple[str, ...] = ()
    """The machines that the command removes, or lets go, without a permit."""
    dropped_hooks: tuple[str, ...] = ()
    """The machines whose pending `afterMachine` hooks the command discarded."""
    closed: tuple[tuple[str, str], ...] = ()
    """The departed machine and the successor of each replacement record that the command removed."""
    is_due: bool = True
    """Whether the command was printed for the state `before`. That is not so for one from the manual, for a follow-up
    whose cause has not been fixed, and for a later step of a remedy if something else has happened since.
    """


@dataclass(frozen=True, slots=True)
class Offered:
    text: str
    loss: str
    """What the remedy declares that it can lose. Empty in a status message, which does not say."""
    removes: tuple[str, ...] = ()
    """The machines that the remedy removes without a permit."""
    names: tuple[str, ...] = ()
    """The machines that it newly names for a run, whose other rules still apply."""
    discards: bool = False
    """Whether it skips the hooks of a replacement or closes it, after which the next machine may go."""


@dataclass(frozen=True, slots=True)
class Offer:
    """The remedies of one `explain` or status message, in their order."""

    at: float
    before: State
    remedies: tuple[Offered, ...]


@dataclass(slots=True)
class HookCall:
    phase: str
    machine: str
    started: float
    ended: float = float("inf")
    ok: bool = False
    too_early: bool = False
    """Whether the machine still existed, or its in-place update had not finished, when the hook started."""


@dataclass(slots=True)
class Interval:
    start: float
    end: float = float("inf")


@dataclass(slots=True)
class Pod:
    step: str
    start: float
    end: float = float("inf")


@dataclass(frozen=True, slots=True)
class ClockStep:
    at: float
    seconds: float
    """How far the clocks of the management cluster jumped ahead. Negative if they jumped back."""
    unseen: bool = False
    """Whether no pod was running, and the next one runs on another host, so that nothing reveals the step."""


@dataclass(slots=True)
class Run:
    name: str
    started: float
    ended: float | None = None
    outcome: str = "running"
    """The run's outcome: running, approval (unanswered), completed, skipped (exit 0 without a rollout), repaired
    (exit 0 of a repair run), refused (by its first preflight), failed or stopped.
    """
    message: str = ""
    action: Action | None = None
    """The printed command that submitted the run."""
    scope: str = "all"
    budget_per_scope: bool = False
    """Whether the operator has passed `--budget-scope scope`, which replaces a shared budget for this run."""
    repair: bool = False
    replaces: str = ""
    """The machine of `submit --replace`."""
    named: tuple[str, ...] = ()
    """The machines whose data the operator has given up for this run."""
    pods: list[Pod] = field(default_factory=list)

    @property
    def asked(self) -> float:
        """When the operator typed the command."""
        return self.action.at if self.action else self.started


@dataclass(frozen=True, slots=True)
class Notice:
    """A notification, or a line of a run's log."""

    at: float
    urgent: bool = False
    asks_approval: bool = False
    text: str = ""


@dataclass(slots=True)
class History:
    settings: Settings
    states: list[State] = field(default_factory=list)
    grants: list[Grant] = field(default_factory=list)
    departures: list[Departure] = field(default_factory=list)
    runs: list[Run] = field(default_factory=list)
    notices: list[Notice] = field(default_factory=list)
    log: list[Notice] = field(default_factory=list)
    actions: list[Action] = field(default_factory=list)
    offers: list[Offer] = field(default_factory=list)
    hook_calls: list[HookCall] = field(default_factory=list)
    pending: list[Interval] = field(default_factory=list)
    """The intervals in which a permit was usable, an override was open or an approval was requested."""
    halts: list[Interval] = field(default_factory=list)
    """The intervals from Argo's Suspend to Resume, or from `argo stop` to the next run."""
    pod_gaps: list[Interval] = field(default_factory=list)
    """The intervals from the loss of a pod to the start of the next."""
    delays: list[Interval] = field(default_factory=list)
    """The intervals in which a slow request or a late write was under way."""
    muted: list[Interval] = field(default_factory=list)
    """The intervals in which a Node that works sends no heartbeats."""
    clock_step: ClockStep | None = None
    connected: bool = False
    """Whether runs can read the heartbeats of the Nodes."""
    ended: float = 0
    attended: bool = True
    """Whether an operator follows the output."""
    crash: str = ""
    """The exception that ended the simulation."""

    def run_at(self, at: float) -> Run:
        return next(run for run in reversed(self.runs) if run.started <= at)

    def earlier(self, at: float, seconds: float) -> float:
        """Return the time that lies `seconds` before `at`, if no time counts in which a request was delayed."""
        for delay in sorted(self.delays, key=lambda each: each.end, reverse=True):
            if delay.start < at and delay.end > at - seconds:
                seconds -= max(at - delay.end, 0)
                at = delay.start
        return at - seconds

    def later(self, at: float, seconds: float) -> float:
        """Return the time that lies `seconds` after `at`, if no time counts in which a request was delayed."""
        for delay in sorted(self.delays, key=lambda each: each.start):
            if delay.end > at and delay.start < at + seconds:
                seconds -= max(delay.start - at, 0)
                at = delay.end
        return at + seconds

    def closed_times(self, at: float) -> list[Interval]:
        """Return when no maintenance window is open: by true time, and by a clock that was stepped before `at`."""
        if not self.settings.closed:
            return []
        (start, end), step = self.settings.closed, self.clock_step
        offsets = (0, step.seconds) if step and step.at <= at else (0,)
        return [Interval(start - offset, end - offset) for offset in offsets]

    @property
    def clock_behind(self) -> Interval:
        """The time in which a clock that was stepped back repeats itself, so that timers stand still."""
        step = self.clock_step
        return Interval(step.at, step.at + max(-step.seconds, 0)) if step else Interval(0, 0)

    def between(self, start: float, end: float) -> list[State]:
        """Return the states that were current at some time in this range."""
        earlier = [state for state in self.states if state.at < start]
        return earlier[-1:] + [state for state in self.states if start <= state.at <= end]


@dataclass(frozen=True, slots=True)
class Finding:
    at: float
    kind: str
    text: str
    excuse: str = ""
    """The reason why the safety model tolerates this finding. Empty if the finding is a violation."""
