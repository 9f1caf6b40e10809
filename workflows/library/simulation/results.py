"""What `simulate` returns, and how its moments are recorded.

A `Moment` is a copy of the simulated cluster at one point in time. A test can use the moments to assert that something
held throughout a rollout, for example that `guards.within_budget` always passed.
"""

from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Literal

from guards.library.arguments import PhaseName
from guards.library.cluster import Cluster
from guards.library.results import Finding
from guards.library.sources import Recording
from guards.parameters import Scope
from guards.simulator.simulation import Simulation

_QUIET_SECONDS = 1800.0
"""If no machine changes for this long, Cluster API has nothing left to do. This exceeds its longest retry delay."""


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


class MomentRecorder:
    """Takes a `Moment` whenever a machine changes."""

    def __init__(self, world: Simulation, values: Mapping[str, str]) -> None:
        """Start recording. `values` are the run parameters that apply when a test calls a guard on a Moment."""
        self._world = world
        self._run_parameters = values
        self._first_machine_by_host = {machine.server_address: machine.name for machine in world.machines()}
        self._last_states: Sequence[object] = []
        self.moments: list[Moment] = []
        self.pool_by_removed_machine: dict[str, str] = {}  # in the order of their removal
        world.event_callbacks.append(self._record_change)
        self._record_change()

    def advance_until_stable(self) -> None:
        """Advance the simulation until no machine has changed for `_QUIET_SECONDS`."""
        moment_count = 0
        while moment_count != len(self.moments):
            moment_count = len(self.moments)
            self._world.advance(_QUIET_SECONDS)

    def record(self) -> None:
        """Append a Moment with the cluster's present objects, on which a test can call the public guards."""
        now = self._world.now()
        objects = self._world.objects()

        def open_recording() -> nullcontext[tuple[Recording, Recording]]:
            recording = Recording(objects, now)
            return nullcontext((recording, recording))  # it serves as both the API and the clock

        # A host keeps the name of its first machine, because that is the name that the test knows.
        serving_hosts = {machine.server_address for machine in self._world.machines() if machine.is_serving}
        down = tuple(name for host, name in self._first_machine_by_host.items() if host not in serving_hosts)
        self.moments.append(Moment(at=now, down=down, cluster=Cluster(open_recording, self._run_parameters)))

    def _record_change(self) -> None:
        """Record a Moment if any machine has changed since the last simulated event, and note the removed machines."""
        machines = self._world.machines()
        states = [(each.name, each.is_serving, each.is_reported_ready(), each.deleted) for each in machines]
        if states == self._last_states:
            return

        self._last_states = states
        self.record()
        for machine in machines:
            if machine.deleted is not None:
                pool = machine.pool
                pool_name = pool.name if pool.scope == Scope.WORKERS else pool.scope
                self.pool_by_removed_machine.setdefault(machine.name, pool_name)
