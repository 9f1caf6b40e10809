"""End a simulated run that would wait forever.

A real gated run can wait forever, for example for a check that never passes. A simulation must end, so the
watchdog declares the run *held* once no machine has changed for longer than all the run's timers together.
"""

from collections.abc import Callable
from datetime import timedelta
from functools import partial

from guards.core.verdict import Finding, Wait
from guards.kube.ports import Object
from guards.parameters import Parameters
from workflows.rehearse.surroundings import SimulatedEnvironment

_STANDSTILL_MARGIN = timedelta(minutes=30)
"""How long a run may stand still beyond its own timers, which covers the back-off of Cluster API's controllers."""
_MAX_IDLE_SUSPENSIONS = 20  # how often a run may be suspended while no machine changes
_CHECK_INTERVAL_SECONDS = 60

MachineStates = list[tuple[str, bool]]  # the name of each machine, and whether it is in service


class RunHeld(BaseException):
    """Ends a run that would wait forever. Its arguments are the findings that hold the run.

    It does not derive from Exception, so that the step does not catch it and clean up as after a failure.
    """


class Watchdog:
    """Raises RunHeld if a run stands still for too long, or is suspended too often without progress."""

    def __init__(
        self, surroundings: SimulatedEnvironment, parameters: Parameters, get_findings: Callable[[], list[Finding]]
    ) -> None:
        self._surroundings = surroundings
        self._simulation = surroundings.world
        self._parameters = parameters
        self._get_findings = get_findings
        self._idle_suspensions = 0

    def watch(self, pod: Object) -> None:
        """Check for a standstill at intervals, for as long as the Workflow node `pod` is running."""
        self._detect_standstill(pod, self._machine_states(), changed_at=self._simulation.engine.elapsed_seconds)

    def count_suspension(self, wait: Wait) -> None:
        """Count a wait for a window or an approval. Raise RunHeld if there were too many since a machine changed."""
        self._idle_suspensions += 1
        if self._idle_suspensions > _MAX_IDLE_SUSPENSIONS:
            raise RunHeld(wait.finding)

    def _detect_standstill(self, pod: Object, last_states: MachineStates, changed_at: float) -> None:
        """Check once, and schedule the next check. `changed_at` is the simulated second of the last change."""
        if pod["phase"] != "Running":
            return

        now = self._simulation.engine.elapsed_seconds
        states = self._machine_states()
        if states != last_states:
            changed_at = now
            self._idle_suspensions = 0

        # A scheduled fault may still change something, so the standstill starts after the last one.
        idle_since = max(changed_at, self._surroundings.last_fault_second())
        idle_seconds = now - idle_since
        if idle_seconds > _longest_standstill(self._parameters).total_seconds():
            raise RunHeld(*self._get_findings())
        self._simulation.engine.after(
            _CHECK_INTERVAL_SECONDS, partial(self._detect_standstill, pod, states, changed_at)
        )

    def _machine_states(self) -> MachineStates:
        return [(machine.name, machine.is_serving) for machine in self._simulation.machines()]


def _longest_standstill(parameters: Parameters) -> timedelta:
    """Return how long a run can stand still and yet go on: all its timers, one after the other."""
    canary_pools = parameters.canary.values()
    soak = max((pool.soak for pool in canary_pools), default=timedelta(0))
    checks = parameters.checks
    stable_seconds = max((check.stable_seconds for check in checks), default=0)
    timeout = max(parameters.control_plane_timeout, parameters.workers_timeout, parameters.repair_after)
    remediation = parameters.max_remediations * (parameters.stuck_after + timeout)
    return soak + timedelta(seconds=stable_seconds) + timeout + remediation + _STANDSTILL_MARGIN
