"""Data types for rounds: the groups of Workflow steps that show each machine's replacement and run its hooks.

The supervising step publishes them in the Lease, and reads their state from the Argo Workflow.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from guards.shared.hooks import Phase
from guards.shared.stages import Stage


@dataclass(frozen=True, slots=True)
class Round:
    """One machine's replacement as shown in the Argo Workflow, from its selection to completion.

    The stage only moves forward.
    """

    number: int
    machine: str
    pool: str
    """The key of the machine's pool, as returned by `guards.shared.canary.pool_key`."""
    stage: Stage
    since: datetime | None = None
    """The time at which the current stage began, by the API server's clock.

    Once the round is finished, this is cleared, as are `stages` and `calls`.
    """
    record: str = ""
    """The name of the machine's replacement record in the RolloutPermit. Empty until its removal has begun."""
    stages: tuple[Stage, ...] = ()
    """The optional stages of the replacement, such as soak or checks, that appear as separate Argo Workflow nodes."""
    calls: Mapping[Phase, str] = field(default_factory=dict)
    """The hooks to run at the current stage and their inputs, by phase, encoded by
    `guards.shared.hooks.encode_call`.
    """
    abandoned: str = ""
    """The reason why the Workflow stopped showing this machine's replacement before it was complete, or empty."""

    @property
    def finished(self) -> bool:
        return self.stage is Stage.DONE or bool(self.abandoned)


@dataclass(frozen=True, slots=True)
class HookRun:
    """The result of running all hooks of one phase, such as `beforeMachine`, for one machine's replacement."""

    round: int
    phase: Phase
    names: tuple[str, ...]
    failure: str = ""
    """The hook that failed, and how; empty if all succeeded."""
    results: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Display:
    """The state of the per-machine steps (rounds) and their hooks, as read from the run's Argo Workflow."""

    active: bool = False
    """Whether the Workflow is running the per-machine steps that this supervising step requests. Hooks need that."""
    shown: int = 0
    """The sequence number of the latest machine replacement (round) that has an Argo node in the Workflow."""
    hooks: tuple[HookRun, ...] = ()
    failed: frozenset[int] = frozenset()
    """The sequence numbers of the machine replacements (rounds) whose Argo node failed. They run no further hooks."""
    templates: frozenset[str] = frozenset()
    """The names of the Workflow's templates; empty if unknown."""
    full: bool = False
    """Whether the Workflow object is too large to add steps for further machine replacements."""
