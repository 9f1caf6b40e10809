"""What `simulate` returns."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Literal

from guards.library.arguments import PhaseName
from guards.library.cluster import Cluster
from guards.library.results import Finding


@dataclass(frozen=True)
class HookCall:
    """One attempt of a hook or a storage step in a simulated run."""

    name: str
    """The name of the hook."""
    phase: PhaseName
    """Its phase."""
    machine: str
    """The machine that goes, or has gone. Empty in `afterRollout`."""
    values: Mapping[str, str] = field(repr=False, hash=False)
    """All values of the run, and the entries of `with`."""
    at: datetime
    """The simulated time."""
    executed: bool
    """Whether code ran. Otherwise its success was assumed."""
    result: str
    """What it returned, else what it printed."""
    error: str
    """Why it failed. Empty if it succeeded."""


@dataclass(frozen=True)
class Moment:
    """A simulated cluster just after a machine has changed."""

    at: datetime
    """The simulated time."""
    down: tuple[str, ...]
    """The hosts that are out of service, each named by its first machine. Cluster API may not have noticed yet."""
    cluster: Cluster = field(compare=False)
    """What Cluster API reports, for `guards.within_budget` and the other guards."""


@dataclass(frozen=True)
class SimulatedRun:
    """The result of `simulate`. In a boolean context it is true only if the run succeeded.

    The machines are followed beyond the end of the run, because without the gate Cluster API goes on.
    """

    outcome: Literal["succeeded", "failed", "held"]
    """`held` if the run would wait until a person intervenes."""
    exit_code: int | None
    """The run's exit code. None if it is held."""
    message: str
    """The run's status message."""
    replaced: tuple[str, ...]
    """The machines that were wiped, in order, whether or not their successors work."""
    pools: tuple[str, ...]
    """The pool of each of those machines: `control-plane`, or the name of its MachineDeployment."""
    most_down: int
    """The most hosts that were out of service at once."""
    duration: timedelta
    """The simulated time until the run ended, or was found to be held."""
    findings: tuple[Finding, ...] = field(repr=False)
    """Why the run failed or is held, each a `guards.Finding`."""
    hook_calls: tuple[HookCall, ...] = field(repr=False)
    """Every attempt of a hook or a storage step, in order."""
    moments: tuple[Moment, ...] = field(repr=False)
    """The cluster at the start, after each change of a machine, and at the end."""
    not_simulated: tuple[str, ...] = field(repr=False)
    """What was assumed or left out, such as `check ceph`, and what was done in a person's place, such as `submit`."""
    log: str = field(repr=False)
    """The log of the run."""

    @property
    def succeeded(self) -> bool:
        """Whether `outcome` is `succeeded`."""
        return self.outcome == "succeeded"

    def __bool__(self) -> bool:
        return self.succeeded
