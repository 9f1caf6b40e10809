"""The settings of `protect: strict`. Policies and runs both read them from the RolloutPermit's metadata."""

from dataclasses import dataclass
from typing import Self

from guards.shared.naming import MARK

STEP_LABEL = f"{MARK}strict"
"""The label whose value is the number of machines that one scale-down of a held pool may remove."""
HELD_ANNOTATION = f"{MARK}held-pools"
"""The annotation that lists the `HeldPools`."""


@dataclass(frozen=True, slots=True)
class HeldPools:
    """The MachineDeployments whose scale-down needs a permit, written as `a,b`, or as `*,!a,!b` for all others."""

    entries: tuple[str, ...] = ()

    @classmethod
    def parse(cls, text: str | None) -> Self:
        return cls(tuple(text.split(",")) if text else ())

    def __contains__(self, name: str) -> bool:
        return name in self.entries or ("*" in self.entries and f"!{name}" not in self.entries)

    def __bool__(self) -> bool:
        return bool(self.entries)

    def __str__(self) -> str:
        return ",".join(self.entries)
