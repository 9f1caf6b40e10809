"""The settings of `protect: strict`, under which scaling down a MachineDeployment needs a permit.

The settings are stored in the RolloutPermit's metadata, where both the admission policy and the runs can read
them.
"""

from dataclasses import dataclass
from typing import Self

from guards.shared.naming import MARK

STEP_LABEL = f"{MARK}strict"
"""The label whose value is the number of machines that one scale-down of a held pool may remove."""
HELD_ANNOTATION = f"{MARK}held-pools"
"""The annotation that lists the `HeldPools`."""


@dataclass(frozen=True, slots=True)
class HeldPools:
    """The MachineDeployments whose scale-down needs a permit: `a,b` means those two, and `*,!a,!b` all except them."""

    entries: tuple[str, ...] = ()

    @classmethod
    def parse(cls, text: str | None) -> Self:
        return cls(tuple(text.split(",")) if text else ())

    def __contains__(self, name: str) -> bool:
        if name in self.entries:
            return True
        return "*" in self.entries and f"!{name}" not in self.entries

    def __bool__(self) -> bool:
        return bool(self.entries)

    def __str__(self) -> str:
        return ",".join(self.entries)
