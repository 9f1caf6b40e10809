"""What the admission policy and the runs must agree on: the policy's reply to a probe, and the pools that it holds.

A run sends a dry-run write to the RolloutPermit, and an active policy always rejects it. The message tells the run
that the policy is in effect, and which features the installed release of it has.

Under `protect: true`, scaling down a MachineDeployment needs a permit. Those settings are stored in the
RolloutPermit's metadata, where both the policy and the runs can read them.
"""

from dataclasses import dataclass
from typing import Self

from guards.shared.naming import KEY_PREFIX

GATE_LIVE_PREFIX = "capi-rollout gate is live at resourceVersion "
"""The start of the message. The resourceVersion of the RolloutPermit that the policy sees follows, and a full stop."""
GATES_SPEC_MARKER = " It ties each permit to a spec."
"""Present if the policy supports the RolloutPermit's `status.currentSets`."""
GATE_CLOCK_PREFIX = " Its clock reads "
"""Present if permits can expire. The time follows."""
GATES_DELETE_MARKER = " It gates the DELETE of every control-plane provider."
"""Present if the policy holds a provider that begins a removal by deleting the Machine, under any ServiceAccount."""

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
