"""The kinds of run."""

from enum import StrEnum


class RunKind(StrEnum):
    """What a run is for. `--scope`, `--pool` and `--acknowledge` do not change that."""

    ORDINARY = "ordinary"
    """It rolls out what is pending. Only this kind starts without an operator."""
    RETRY = "retry"
    """The parameter `repairMachines` alone: it replaces the named successors in spite of their hooks or checks."""
    REPAIR = "repair"
    """`--repair`, with or without `repairMachines`: it removes only unavailable machines."""
    REPLACE = "replace"
    """`--replace`, with or without `--data-exists-elsewhere`: it replaces one named machine, and no other."""

    @classmethod
    def of(cls, *, replaced_machine: str, repair: bool, machines: tuple[str, ...]) -> RunKind:
        """Return the kind of a run with these values of `replaceMachine`, `repair` and `repairMachines`."""
        if replaced_machine:
            return cls.REPLACE
        if repair:
            return cls.REPAIR
        return cls.RETRY if machines else cls.ORDINARY

    @property
    def rolls_out(self) -> bool:
        """Whether the run takes machines because they are outdated, rather than broken or named."""
        return self in (RunKind.ORDINARY, RunKind.RETRY)
