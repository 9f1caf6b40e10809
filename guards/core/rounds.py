"""The rounds that a step announces in the Lease, and their state in the Argo Workflow."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from guards.shared.hooks import Phase
from guards.shared.stages import Stage


@dataclass(frozen=True, slots=True)
class Round:
    """The progress of one Machine, from its selection until its replacement closes. The stage only moves forward."""

    number: int
    machine: str
    pool: str
    """The `guards.shared.canary.pool_key` of the pool."""
    stage: Stage
    since: datetime | None = None
    """When the stage began, by the API server's clock. A finished round keeps neither this nor `stages` and `calls`."""
    record: str = ""
    """The name of the replacement; empty until the Machine has departed."""
    stages: tuple[Stage, ...] = ()
    """The stages that get their own node in the Workflow."""
    calls: Mapping[Phase, str] = field(default_factory=dict)
    """The hooks of the current stage, from `guards.shared.hooks.encode_call`."""
    abandoned: str = ""
    """The reason why the round ended before its replacement was complete. Empty if it was not abandoned."""

    @property
    def finished(self) -> bool:
        return self.stage is Stage.DONE or bool(self.abandoned)


@dataclass(frozen=True, slots=True)
class HookRun:
    """The result of one phase's finished hooks in a round."""

    round: int
    phase: Phase
    names: tuple[str, ...]
    failure: str = ""
    """The hook that failed, and how; empty if all succeeded."""
    results: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Display:
    """The state of the rounds and hooks, as read from the run's own Workflow."""

    active: bool = False
    """Whether the Workflow is following this step's rounds. Hooks can run only if it is."""
    shown: int = 0
    """The highest round number that has a node in the Workflow."""
    hooks: tuple[HookRun, ...] = ()
    failed: frozenset[int] = frozenset()
    """The rounds whose node has failed. They run no further hooks."""
    templates: frozenset[str] = frozenset()
    """The names of the Workflow's templates; empty if unknown."""
    full: bool = False
    """Whether the Workflow is too large for further rounds."""
