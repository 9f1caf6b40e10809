"""The rounds that a step announces in the Lease, and what the Workflow shows of them."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from guards.hooks import Phase
from guards.stages import Stage


@dataclass(frozen=True, slots=True)
class Round:
    """One Machine, from when it is chosen until its replacement closes. Its stage never goes back."""

    number: int
    machine: str
    pool: str
    """The `guards.canary.pool_key` of the pool."""
    stage: Stage
    since: datetime | None = None
    """When the stage began, by the API server's clock. A finished round keeps neither this nor `stages` and `calls`."""
    record: str = ""
    """The name of the replacement; empty until the Machine has departed."""
    stages: tuple[Stage, ...] = ()
    """The stages that get a node."""
    calls: Mapping[Phase, str] = field(default_factory=dict)
    """The hooks of the current stage, from `guards.hooks.encode_call`."""
    abandoned: str = ""
    """Why the round has ended before its replacement was complete."""

    @property
    def finished(self) -> bool:
        return self.stage is Stage.DONE or bool(self.abandoned)


@dataclass(frozen=True, slots=True)
class HookRun:
    """The finished hooks of one phase."""

    round: int
    phase: Phase
    names: tuple[str, ...]
    failure: str = ""
    """The hook that failed, and how; empty if all succeeded."""
    results: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Display:
    """The rounds as the run's own Workflow has them."""

    active: bool = False
    """The Workflow follows the rounds of this step. Without that no hook can run."""
    shown: int = 0
    """The highest number of a round that has a node."""
    hooks: tuple[HookRun, ...] = ()
    failed: frozenset[int] = frozenset()
    """The rounds whose node has failed. They run no further hooks."""
    templates: frozenset[str] = frozenset()
    """The names of the Workflow's templates; empty if unknown."""
    full: bool = False
    """The Workflow has no room for further rounds."""
