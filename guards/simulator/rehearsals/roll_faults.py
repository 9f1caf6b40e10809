"""Simulated rollout faults without remediation: failing machines, slow Nodes and API outages.

Each function schedules a fault in a rollout that has just begun.
"""

from functools import partial

from guards.exits import Exit
from guards.simulator import faults
from guards.simulator.rehearsals.fault import MINUTE, Fault, FaultContext
from guards.simulator.timing import NEVER


def power_off_peer(context: FaultContext) -> None:
    """Power off another machine of the pool two minutes after the first replacement machine is created."""
    world = context.world
    power_off = partial(faults.cut_power, world, context.peer_name)

    def newcomer_exists() -> bool:
        return world.machine(context.new_machine_name) is not None

    world.schedule_when(newcomer_exists, lambda: world.engine.after(2 * MINUTE, power_off))


def prevent_boot(context: FaultContext) -> None:
    context.world.plan(context.new_machine_name, boot=NEVER)


def prevent_drain(context: FaultContext) -> None:
    context.world.plan(context.first_replaced_name, drain=NEVER)


def delay_readiness(seconds: float, context: FaultContext) -> None:
    """Make every new machine become Ready `seconds` after its Node registers."""
    replicas = context.pool.replicas
    # The initial machines are numbered 1 to `replicas`, and their successors continue from there.
    for number in range(replicas + 1, 2 * replicas + 1):
        context.world.plan(f"{context.pool.name}-{number}", ready=seconds)


def schedule_workload_outage(context: FaultContext) -> None:
    """Make the workload cluster's API unreachable from minute 8 to minute 15."""
    context.world.at(8 * MINUTE, partial(faults.cut_workload_api, context.world))
    context.world.at(15 * MINUTE, partial(faults.restore_workload_api, context.world))


def schedule_management_outage(context: FaultContext, minutes: int = 4) -> None:
    """Make the management cluster's API unreachable for `minutes`, beginning at minute 5."""
    context.world.at(5 * MINUTE, partial(faults.cut_management_api, context.world, minutes * MINUTE))


ROLL_FAULTS = (
    Fault(
        name="second-failure",
        summary="another machine dies while one is being replaced",
        expected_exit_code=Exit.REFUSED,
        inject=power_off_peer,
        rule="G2",
    ),
    Fault(name="stuck", summary="a new machine never boots", expected_exit_code=Exit.TIMED_OUT, inject=prevent_boot),
    Fault(
        name="stuck-drain",
        summary="an old machine never drains",
        expected_exit_code=Exit.TIMED_OUT,
        inject=prevent_drain,
        scope="workers",
    ),
    Fault(
        name="late-nodes",
        summary="new machines are Ready 55 s after their Node",
        expected_exit_code=Exit.DONE,
        inject=partial(delay_readiness, 55.0),
        rule="G3",
        scope="control-plane",
        needs_watch_mode=True,
    ),
    Fault(
        name="too-late-nodes",
        summary="new machines are Ready 5 min after their Node",
        expected_exit_code=Exit.REFUSED,
        inject=partial(delay_readiness, 5 * MINUTE),
        rule="G2",
        scope="control-plane",
        gated_exit_code=Exit.DONE,
    ),
    Fault(
        name="blind",
        summary="the workload API is unreachable from minute 8 to 15",
        expected_exit_code=Exit.DONE,
        inject=schedule_workload_outage,
        rule="G4",
    ),
    Fault(
        name="outage",
        summary="the management API is unreachable from minute 5 to 9",
        expected_exit_code=Exit.DONE,
        inject=schedule_management_outage,
    ),
    Fault(
        name="long-outage",
        summary="the management API is unreachable for 20 min",
        expected_exit_code=Exit.UNREACHABLE,
        inject=partial(schedule_management_outage, minutes=20),
    ),
)
