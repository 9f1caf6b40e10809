"""Data types for rounds (see the glossary in docs/architecture.md).

The `control-plane` or `workers` step requests rounds by listing them in the Lease. It reads their progress from the
Workflow's status.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from guards.shared.hooks import Phase
from guards.shared.stages import Stage


@dataclass(frozen=True, slots=True)
class Round:
    """The state of one round, as the supervising step announces it in the Lease.

    It begins when the machine is selected and ends when the replacement is complete. It passes through stages such as
    `prepare`, `replace` and `soak`, and never returns to an earlier one.
    """

    number: int
    machine: str
    pool: str
    """The machine's pool: `control-plane` or `workers/NAME`."""
    stage: Stage
    since: datetime | None = None
    """The time when the machine's replacement entered its current stage, such as the soak, by the API server's clock.

    None after the last stage, when `stages` and `calls` are cleared too.
    """
    record: str = ""
    """The name under which the RolloutPermit records this machine's replacement.

    Empty until the machine's removal has begun.
    """
    stages: tuple[Stage, ...] = ()
    """The optional stages that this machine's replacement has, such as a soak time or health checks.

    The Argo UI shows each one as a separate step.
    """
    calls: Mapping[Phase, str] = field(default_factory=dict)
    """The hooks to run now for this machine, keyed by hook phase such as `beforeMachine`.

    Each value is one string with the names and inputs of that phase's hooks (see `guards.shared.hooks.encode_call`).
    """
    abandoned: str = ""
    """Why the round ended before its replacement was complete, such as that another machine goes first."""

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
    """The state of the rounds, as read from the run's Workflow."""

    active: bool = False
    """Whether rounds are running beside the `control-plane` or `workers` step. If not, no hook can run."""
    shown: int = 0
    """The number of the latest round that Argo has started."""
    hooks: tuple[HookRun, ...] = ()
    failed: frozenset[int] = frozenset()
    """The numbers of the rounds that have failed. They run no further hooks."""
    templates: frozenset[str] = frozenset()
    """The names of the Argo templates that the running Workflow contains. Empty if they are unknown."""
    full: bool = False
    """Whether the Workflow object has grown too large for further rounds."""
