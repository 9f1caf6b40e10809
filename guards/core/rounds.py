"""Data types for rounds. A round is the group of Workflow steps that shows one machine's replacement and runs its
hooks.

The `control-plane` or `workers` step writes the rounds to the Lease, and reads their state from the Argo Workflow.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from guards.shared.hooks import Phase
from guards.shared.stages import Stage


@dataclass(frozen=True, slots=True)
class Round:
    """One machine's replacement as shown in the Argo Workflow, from the machine's selection to completion.

    It passes through stages such as `prepare`, `replace` and `soak`, and never returns to an earlier one.
    """

    number: int
    machine: str
    pool: str
    """The key of the machine's pool, as returned by `guards.shared.canary.pool_key`."""
    stage: Stage
    since: datetime | None = None
    """The time at which the current stage of the machine's replacement began, by the API server's clock.

    None after the last stage, when the fields `stages` and `calls` are emptied too.
    """
    record: str = ""
    """The name of the machine's replacement record in the RolloutPermit. Empty until its removal has begun."""
    stages: tuple[Stage, ...] = ()
    """The optional stages of the replacement, such as soak or checks, that appear as separate Argo Workflow nodes."""
    calls: Mapping[Phase, str] = field(default_factory=dict)
    """The hooks to run now for this machine, keyed by hook phase such as `beforeMachine`.

    Each value is one string with the names and inputs of that phase's hooks (see `guards.shared.hooks.encode_call`).
    """
    abandoned: str = ""
    """The reason why the Workflow steps for this machine were ended before its replacement was complete. Empty if they
    were not.

    For example, a different machine must now be replaced first.
    """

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
    """Whether the Workflow is running the steps that show each machine's replacement and call its hooks.

    They run alongside the `control-plane` or `workers` step. Hooks cannot run without them.
    """
    shown: int = 0
    """The number of the latest machine replacement that the Argo Workflow shows as steps.

    Replacements are numbered in order.
    """
    hooks: tuple[HookRun, ...] = ()
    failed: frozenset[int] = frozenset()
    """The sequence numbers of the machine replacements that the Argo Workflow shows as failed.

    No further hooks run for them.
    """
    templates: frozenset[str] = frozenset()
    """The names of the Workflow's templates; empty if unknown."""
    full: bool = False
    """Whether the Workflow object is too large to add steps for further machine replacements."""
