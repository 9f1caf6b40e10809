"""Simulated rollout faults without remediation: failing machines, slow Nodes and API outages.

Each function schedules a fault in a rollout that has just begun. `stage.leaving` is the first machine to be replaced,
`stage.newcomer` its successor, and `stage.neighbour` an old machine that is still in service.
"""

from functools import partial

from guards.exits import Exit
from guards.simulator import faults
from guards.simulator.fault import MINUTE, Fault, Stage
from guards.simulator.timing import NEVER


def second_failure(stage: Stage) -> None:
    """Power off another machine of the pool two minutes after the first replacement machine is created."""
    world = stage.world
    power_off = partial(faults.power_loss, world, stage.neighbour)

    def newcomer_exists() -> bool:
        return world.machine(stage.newcomer) is not None

    world.once(newcomer_exists, lambda: world.engine.after(2 * MINUTE, power_off))


def never_boots(stage: Stage) -> None:
    stage.world.plan(stage.newcomer, boot=NEVER)


def never_drains(stage: Stage) -> None:
    stage.world.plan(stage.leaving, drain=NEVER)


def ready_after(seconds: float, stage: Stage) -> None:
    """Make every new machine become Ready `seconds` after its Node registers."""
    replicas = stage.pool.replicas
    for number in range(replicas + 1, 2 * replicas + 1):
        stage.world.plan(f"{stage.pool.name}-{number}", ready=seconds)


def workload_outage(stage: Stage) -> None:
    stage.world.at(8 * MINUTE, partial(faults.cut_workload, stage.world))
    stage.world.at(15 * MINUTE, partial(faults.restore_workload, stage.world))


def outage(stage: Stage, minutes: int = 4) -> None:
    stage.world.at(5 * MINUTE, partial(faults.cut_management, stage.world, minutes * MINUTE))


ROLL_FAULTS = (
    Fault(
        "second-failure", "another machine dies while one is being replaced", Exit.REFUSED, second_failure, rule="G2"
    ),
    Fault("stuck", "a new machine never boots", Exit.TIMED_OUT, never_boots),
    Fault("stuck-drain", "an old machine never drains", Exit.TIMED_OUT, never_drains, scope="workers"),
    Fault(
        "late-nodes",
        "new machines are Ready 55 s after their Node",
        Exit.DONE,
        partial(ready_after, 55.0),
        rule="G3",
        scope="control-plane",
    ),
    Fault(
        "too-late-nodes",
        "new machines are Ready 5 min after their Node",
        Exit.REFUSED,
        partial(ready_after, 5 * MINUTE),
        rule="G2",
        scope="control-plane",
    ),
    Fault("blind", "the workload API is unreachable from minute 8 to 15", Exit.DONE, workload_outage, rule="G4"),
    Fault("outage", "the management API is unreachable from minute 5 to 9", Exit.DONE, outage),
    Fault("long-outage", "the management API is unreachable for 20 min", Exit.UNREACHABLE, partial(outage, minutes=20)),
)
