"""What a storage step does in each phase of a rollout. The order is the same for Rook, Longhorn and the others.

- Before a machine, it records what the system keeps on the Node, and prepares the system for the Node's absence.
- After the machine, it discards the recorded copies or waits for them to return, and undoes the preparation.
- After the rollout, it undoes whatever is still prepared.
"""

from collections.abc import Callable
from dataclasses import dataclass

from guards.shared.hooks import Phase
from guards.storage.after_machine import run_after_machine
from guards.storage.before_machine import run_before_machine
from guards.storage.executor import StorageExecutor
from guards.storage.profile import StorageProfile
from guards.storage.steps import (
    StepContext,
    StorageSystem,
)


@dataclass(frozen=True, slots=True)
class StepSequence:
    """One run of the step, for one phase and one machine."""

    phase: Phase
    context: StepContext
    system: StorageSystem
    profile: StorageProfile
    monotonic: Callable[[], float]

    def run(self, deadline: float) -> str:
        """Do the phase's work and return the hook's result. Raises Refused, at the latest soon after the deadline."""
        has_write_access = self.profile.steps[self.phase].needs_write_access
        executor = StorageExecutor(self.context, self.system, self.monotonic, has_write_access)
        if self.phase is Phase.BEFORE_MACHINE:
            return run_before_machine(executor, deadline)
        if self.phase is Phase.AFTER_MACHINE:
            run_after_machine(executor, self.profile, deadline)
        else:
            executor.release(record=None, deadline=deadline)
        return ""  # only the step before a machine has a result
