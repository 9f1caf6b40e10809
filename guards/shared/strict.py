"""The settings of `protect: strict`, under which scaling down a MachineDeployment needs a permit.

The settings are stored in the RolloutPermit's metadata, where both the admission policy and the runs can read
them.
"""

from dataclasses import dataclass
from typing import Self

from guards.shared.naming import KEY_PREFIX

SCALE_DOWN_STEP_LABEL = f"{KEY_PREFIX}strict"
"""The label whose value is the number of machines that one scale-down of a held pool may remove."""
HELD_POOLS_ANNOTATION = f"{KEY_PREFIX}held-pools"
"""The annotation that lists the `ScaleDownGatedPools`."""


@dataclass(frozen=True, slots=True)
class ScaleDownGatedPools:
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
