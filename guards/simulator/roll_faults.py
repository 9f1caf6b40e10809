"""Simulated rollout faults without remediation: failing machines, slow Nodes and API outages.

Each function schedules a fault in a rollout that has just begun. `context.leaving` is the first machine to be replaced,
`context.newcomer` its successor, and `context.neighbour` an old machine that is still in service.
"""

from functools import partial

from guards.exits import Exit
from guards.simulator import faults
from guards.simulator.fault import MINUTE, Fault, Stage
from guards.simulator.timing import NEVER


def second_failure(context: Stage) -> None:
    """Power off another machine of the pool two minutes after the first replacement machine is created."""
    world = context.world
    power_off = partial(faults.power_loss, world, context.neighbour)

    def newcomer_exists() -> bool:
        return world.machine(context.newcomer) is not None

    world.once(newcomer_exists, lambda: world.engine.after(2 * MINUTE, power_off))


def never_boots(context: Stage) -> None:
    context.world.plan(context.newcomer, boot=NEVER)


def never_drains(context: Stage) -> None:
    context.world.plan(context.leaving, drain=NEVER)


def ready_after(seconds: float, context: Stage) -> None:
    """Make every new machine become Ready `seconds` after its Node registers."""
    replicas = context.pool.replicas
    for number in range(replicas + 1, 2 * replicas + 1):
        context.world.plan(f"{context.pool.name}-{number}", ready=seconds)


def workload_outage(context: Stage) -> None:
    """Make the workload cluster's API unreachable from minute 8 to minute 15."""
    context.world.at(8 * MINUTE, partial(faults.cut_workload, context.world))
    context.world.at(15 * MINUTE, partial(faults.restore_workload, context.world))


def outage(context: Stage, minutes: int = 4) -> None:
    """Make the management cluster's API unreachable for `minutes`, beginning at minute 5."""
    context.world.at(5 * MINUTE, partial(faults.cut_management, context.world, minutes * MINUTE))


ROLL_FAULTS = (
    Fault(
        name="second-failure",
        summary="another machine dies while one is being replaced",
        expected=Exit.REFUSED,
        inject=second_failure,
        rule="G2",
    ),
    Fault(name="stuck", summary="a new machine never boots", expected=Exit.TIMED_OUT, inject=never_boots),
    Fault(
        name="stuck-drain",
        summary="an old machine never drains",
        expected=Exit.TIMED_OUT,
        inject=never_drains,
        scope="workers",
    ),
    Fault(
        name="late-nodes",
        summary="new machines are Ready 55 s after their Node",
        expected=Exit.DONE,
        inject=partial(ready_after, 55.0),
        rule="G3",
        scope="control-plane",
    ),
    Fault(
        name="too-late-nodes",
        summary="new machines are Ready 5 min after their Node",
        expected=Exit.REFUSED,
        inject=partial(ready_after, 5 * MINUTE),
        rule="G2",
        scope="control-plane",
    ),
    Fault(
        name="blind",
        summary="the workload API is unreachable from minute 8 to 15",
        expected=Exit.DONE,
        inject=workload_outage,
        rule="G4",
    ),
    Fault(
        name="outage", summary="the management API is unreachable from minute 5 to 9", expected=Exit.DONE, inject=outage
    ),
    Fault(
        name="long-outage",
        summary="the management API is unreachable for 20 min",
        expected=Exit.UNREACHABLE,
        inject=partial(outage, minutes=20),
    ),
)
