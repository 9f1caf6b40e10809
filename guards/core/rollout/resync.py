"""Find control planes whose current generation never triggered a run, for the periodic `backstop` resync.

A finished run is kept for RUN_KEPT, so a younger generation without a Workflow never had one: its event was lost. An
older generation is left to an operator, because that cannot be determined for it, and a run now might pick up a commit
that changed only workers.
"""

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from guards.shared.naming import CLUSTER_LABEL, RUN_KEPT, triggered_workflow


class Need(StrEnum):
    START = "start"
    NOTHING = "nothing to do"
    UNKNOWN = "unknown"
    """It cannot be determined whether the control plane needs a run, so an operator must check."""


@dataclass(frozen=True, slots=True)
class ControlPlaneGeneration:
    """The fields of one control plane that determine whether a run is triggered for it."""

    namespace: str
    name: str
    uid: str
    generation: int
    cluster: str
    """The name of the control plane's Cluster. Empty if it names none."""
    deleting: bool
    changed_at: datetime | None
    """The time since which the spec has not changed. None if the API server does not record it."""
    kind: str = "TalosControlPlane"
    labelled: bool = True
    """Whether this kind identifies its Cluster by a label instead of an owner reference."""

    @property
    def run(self) -> str:
        """Return the name of the Workflow for the live generation."""
        return triggered_workflow(self.name, self.uid, self.generation)

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name} generation {self.generation}"


@dataclass(frozen=True, slots=True)
class StartDecision:
    need: Need
    why: str


def judge(generation: ControlPlaneGeneration, has_run: bool, now: datetime) -> StartDecision:
    """Decide whether to start a run for one control plane. The Sensor skips the same control planes."""
    if generation.deleting:
        return StartDecision(Need.NOTHING, "is being deleted")
    if not generation.cluster:
        lacks = f"label {CLUSTER_LABEL}" if generation.labelled else "owner reference"
        return StartDecision(Need.NOTHING, f"has no {lacks}, so no Cluster to supervise")
    if has_run:
        return StartDecision(Need.NOTHING, f"already has run {generation.run}")
    if generation.changed_at is None:
        return StartDecision(Need.UNKNOWN, "has no run, and no managedFields timestamp for its last spec change")
    if now - generation.changed_at >= RUN_KEPT:
        return StartDecision(Need.NOTHING, f"is older than {RUN_KEPT.days} days: its run would have expired")
    return StartDecision(Need.START, f"has had no run since {generation.changed_at:%Y-%m-%d %H:%M:%S} UTC")
