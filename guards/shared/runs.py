"""The kinds of run. `Parameters.kind` derives a run's kind from its parameters."""

from enum import StrEnum


class RunKind(StrEnum):
    """What a run is for. `--scope`, `--pool` and `--acknowledge` do not change that."""

    ORDINARY = "ordinary"
    """It rolls out what is pending. Only this kind starts without an operator."""
    RETRY = "retry"
    """`--machine` alone: it replaces the named successors, although their hooks or checks fail."""
    REPAIR = "repair"
    """`--repair`, with or without `--machine`: it removes only unavailable machines."""
    REPLACE = "replace"
    """`--replace`, with or without `--machine`: it replaces one named machine, and no other."""

    @property
    def rolls_out(self) -> bool:
        """Whether the run takes machines because they are outdated, rather than broken or named."""
        return self in (RunKind.ORDINARY, RunKind.RETRY)
