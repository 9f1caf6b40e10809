"""Data types for rounds: the groups of Argo steps that show one machine's replacement and run its hooks.

The `control-plane` or `workers` step requests rounds by listing them in the Lease. It reads their progress from the
Workflow's status.

Each round adds nodes to the Workflow's status, and Argo limits the size of that object. A large cluster with many hooks
can therefore need more than one run. `bytes_per_machine` estimates that growth, in stored bytes after Argo's
compression. `scripts/bench --size` checks the figures.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Annotated

from guards.core.drains import Drain
from guards.core.workloads import WorkloadBaseline
from guards.parameters import Parameters
from guards.shared.argo.hooks import Phase, select_hook_names
from guards.shared.argo.stages import Stage
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import Remedy
from guards.shared.stored import stored_as

_MAX_HOLD_AFTER_HOOKS = timedelta(minutes=10)
"""How long a machine may be held after its `beforeMachine` hooks before they must run again."""
_MAX_HOOK_REPEATS = 2  # of a machine's before hooks in one run, until it asks an operator
SIDE_EFFECT_PERIOD = timedelta(minutes=3)
"""How long after the before hooks a new hold still counts as their side effect.

A hook that stops a daemon may make a health check fail only minutes later.
"""

MAX_WORKFLOW_BYTES = 900_000
"""The size of a compressed Workflow at which no further round starts.

Argo fails a Workflow at 1 MiB, so the rest is reserved for the run's final steps.
"""
WORKFLOW_FULL_KEY = "no-room"  # of the finding with which a run ends when its Workflow is full
MAX_ROUNDS_BYTES = MAX_WORKFLOW_BYTES - 160_000  # what is left after the templates and the other steps
_BYTES_PER_ROUND = 850
_BYTES_PER_PHASE = {Phase.BEFORE_MACHINE: 350, Phase.AFTER_MACHINE: 600}
_BYTES_PER_HOOK = 700  # with a short result; each byte of a `beforeMachine` result is stored several times
_BYTES_PER_STORAGE_STEP = 2_200  # with a typical result, such as that of Rook with four OSDs


@dataclass(frozen=True, slots=True)
class Round:
    """The state of one round, as the supervising step announces it in the Lease.

    It begins when the machine is selected and ends when the replacement is complete. It passes through stages such as
    `prepare`, `replace` and `soak`, and never returns to an earlier one.
    """

    number: int
    machine_name: Annotated[str, stored_as("machine")]
    pool_key: Annotated[str, stored_as("pool")]  # `control-plane` or `workers/NAME`
    stage: Stage
    stage_started_at: Annotated[datetime | None, stored_as("since")] = None
    """The time when the machine's replacement entered its current stage, such as the soak, by the API server's clock.

    None after the last stage, when `optional_stages` and `hook_calls` are cleared too.
    """
    replacement_name: Annotated[str, stored_as("record")] = ""
    """The name under which the RolloutPermit records this machine's replacement.

    Empty until the machine's removal has begun.
    """
    optional_stages: Annotated[tuple[Stage, ...], stored_as("stages")] = ()
    """The optional stages that this machine's replacement has, such as a soak time or health checks.

    The Argo UI shows them among the inputs of the machine's node.
    """
    hook_calls: Annotated[Mapping[Phase, str], stored_as("calls")] = field(default_factory=dict)
    """The hooks to run now for this machine, keyed by hook phase such as `beforeMachine`.

    Each value is one string with the names and inputs of that phase's hooks (see `encode_hook_inputs`).
    """
    update_marker: Annotated[str, stored_as("update")] = ""
    """The state of the machine's in-place updates (`update_marker`) when the latest hooks were called.

    Their result counts only while that state is unchanged. It is stored here, because a pod can die between
    writing the RolloutPermit and writing the Lease.
    """
    abandoned_reason: Annotated[str, stored_as("abandoned")] = ""
    """Why the round ended before its replacement was complete, such as that another machine goes first."""

    @property
    def is_finished(self) -> bool:
        return self.stage is Stage.DONE or bool(self.abandoned_reason)


@dataclass(frozen=True, slots=True)
class HookRun:
    """The result of running all hooks of one phase, such as `beforeMachine`, for one machine's replacement."""

    round_number: int
    phase: Phase
    hook_names: tuple[str, ...]
    failure_message: str = ""  # the hook that failed, and how; empty if all succeeded
    results: Mapping[str, str] = field(default_factory=dict)  # each hook's output, by hook name
    machine_name: str = ""  # the old machine that the hooks were called with
    successor_name: str = ""  # the new one
    remedies: tuple[Remedy, ...] = ()  # what the failed hook suggests; only the built-in storage steps suggest any


@dataclass(frozen=True, slots=True)
class Preparation:
    """The latest call of before hooks for a machine that has not left yet. Times are the API server's.

    The effect of a hook can wear off. If the machine is held for more than `_MAX_HOLD_AFTER_HOOKS` after its hooks, the
    preparation is stale and the hooks run again. After `_MAX_HOOK_REPEATS` repeats it is exhausted, and an operator
    must decide.

    The run's own drain prepares a machine too. If no hook has preceded it, `hooks_description` is empty.
    """

    round_number: Annotated[int, stored_as("round")]
    hooks_description: Annotated[str, stored_as("hooks")]  # their phases and names, for messages
    started_at: Annotated[datetime, stored_as("began_at")]
    hold_measured_since: Annotated[datetime, stored_as("counts_from")]
    """The time from which the next poll adds to `held_duration`. In the future while the machine is not held."""
    held_duration: Annotated[timedelta, stored_as("held")] = timedelta(0)  # the total since these hooks
    repeat_count: Annotated[int, stored_as("repeats")] = 0  # how often the hooks ran again because they were stale
    ended_at: datetime | None = None
    may_have_caused_hold: Annotated[bool, stored_as("disturbed")] = False
    """Whether a hold began while the hooks ran, or within `SIDE_EFFECT_PERIOD`."""
    checks_stable_at: Annotated[datetime | None, stored_as("stable_at")] = None
    """If the hooks have disturbed a health check, when its restarted `stableFor` period ends."""
    needs_operator: Annotated[bool, stored_as("needs_a_person")] = False
    """Whether the repeats are used up, and nothing else holds the machine."""
    workload_baseline: Annotated[WorkloadBaseline | None, stored_as("baseline")] = None
    """What worked on the machine's Node before the first call."""
    drain: Drain | None = None
    was_drained: bool = False  # the run's own drain has followed these hooks, even if it has been undone since

    @property
    def is_stale(self) -> bool:
        return self.held_duration > _MAX_HOLD_AFTER_HOOKS

    @property
    def is_exhausted(self) -> bool:
        return self.is_stale and self.repeat_count >= _MAX_HOOK_REPEATS

    def is_recent(self, now: datetime) -> bool:
        """Return whether a hold that begins now may be an effect of the hooks."""
        if self.ended_at is None:
            return True  # the hooks are still running
        if self.checks_stable_at and now <= self.checks_stable_at:
            return True  # a check that the hooks disturbed is not stable again yet
        return now <= self.ended_at + SIDE_EFFECT_PERIOD

    @property
    def exhausted_message(self) -> str:
        """Return what a person is told once the repeats are used up."""
        return (
            f"the hooks {self.hooks_description} ran {self.repeat_count + 1} times, and each time the machine was "
            f"then held for more than {format_duration(_MAX_HOLD_AFTER_HOOKS)}. A new run repeats them"
        )


def describe_suspected_hooks(hooks: str) -> str:
    """Return the remark that names the hooks which may have caused a hold. Empty without hooks."""
    return f"this began with the hooks {hooks}, which may be the cause" if hooks else ""


@dataclass(frozen=True, slots=True)
class RoundsStatus:
    """The state of the rounds, as read from the run's Workflow."""

    is_active: bool = False  # rounds run beside the `control-plane` or `workers` step; if not, no hook can run
    last_started_round_number: int = 0  # the latest that Argo has started
    hook_runs: tuple[HookRun, ...] = ()
    failed_round_numbers: frozenset[int] = frozenset()  # these run no further hooks
    template_names: frozenset[str] = frozenset()  # the Argo templates of the running Workflow; empty if unknown
    is_workflow_full: bool = False  # it has grown too large for further rounds
    unscheduled_hook_message: str = ""
    """The hook whose pod has not been scheduled within its timeout, and why. Argo would wait for ever."""


def bytes_per_machine(parameters: Parameters, pool_key: str) -> int:
    """Estimate what the round of one machine of this pool adds to the Workflow."""
    storage_steps = {entry.name for entry in parameters.storage}
    size = _BYTES_PER_ROUND
    for phase, overhead in _BYTES_PER_PHASE.items():
        names = select_hook_names(parameters.hooks, phase, [pool_key])
        if names:
            size += overhead
        for name in names:
            size += _BYTES_PER_STORAGE_STEP if name in storage_steps else _BYTES_PER_HOOK
    return size
