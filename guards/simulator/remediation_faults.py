"""Simulated faults in which a machine hangs.

Each triggers remediation (reboot or delete), or a safety rule (R-*) that blocks it.
"""

from collections.abc import Callable
from functools import partial

from guards.core.evidence import NoAnswer
from guards.exits import Exit
from guards.shared.naming import HOLD_ANNOTATION, SKIP_REMEDIATION, UPDATE_IN_PROGRESS, lease_name
from guards.simulator import faults
from guards.simulator.fault import Fault, Stage, hang_at_birth
from guards.simulator.records import RebootFault

TWO = {"maxConcurrentUnavailable": "2"}
"""Run parameters that let the run continue with two machines down."""

Twist = Callable[[Stage], Callable[[], object]]
"""A function that prepares a second fault, to be injected while a new machine hangs.

It picks the machine to affect, and returns another function that injects the fault when called.
"""


def heals(stage: Stage) -> None:
    hang_at_birth(stage.world, stage.newcomer, heals=True)


def broken(stage: Stage) -> None:
    hang_at_birth(stage.world, stage.newcomer, heals=False)


def hung(twist: Twist, minutes: float = 1) -> Callable[[Stage], None]:
    """Return a simulated fault that makes the new machine hang and later injects a second fault, `twist`.

    The second fault occurs `minutes` minutes after the machine's Node has registered.
    """

    def strike(stage: Stage) -> None:
        heals(stage)
        stage.meanwhile(minutes, twist(stage))

    return strike


def _hook_beside(stage: Stage) -> Callable[[], None]:
    world, name = stage.world, stage.neighbour

    def delete() -> None:
        faults.hook(world, name)
        faults.delete(world, name)

    return delete


def _orphan(stage: Stage) -> Callable[[], None]:
    return partial(faults.stray_control_plane, stage.world)


def _down_before(stage: Stage) -> None:
    """Hang the replacement machine, and let more than `stuckAfter` pass before the run starts."""
    heals(stage)
    stage.world.advance(stage.stuck_after + 45 * 60)


def _unreachable(stage: Stage) -> None:
    """Simulate a new machine that hangs, and an outage of the management cluster's API at the same time.

    The API comes back 30 s after the machine has been down for `stuckAfter`, the time after which it counts as stuck.
    """
    heals(stage)
    away = min(stage.stuck_after, 8 * 60)
    stage.meanwhile((stage.stuck_after - away) / 60, partial(faults.cut_management, stage.world, away + 30))


def _without_infrastructure(stage: Stage) -> None:
    broken(stage)
    stage.meanwhile(1, partial(faults.break_infrastructure, stage.world, stage.newcomer))


def _annotated(key: str) -> Twist:
    return lambda stage: partial(faults.annotate, stage.world, stage.newcomer, key)


def _updating(stage: Stage) -> Callable[[], None]:
    return partial(faults.annotate, stage.world, stage.neighbour, UPDATE_IN_PROGRESS)


def _held(stage: Stage) -> Callable[[], None]:
    return partial(faults.annotate_cluster, stage.world, HOLD_ANNOTATION, "the disks are being swapped")


def _restored(stage: Stage) -> Callable[[], None]:
    return lambda: setattr(stage.world, "restored", "a resourceVersion went back from 5000 to 1200")


def _lease_taken(stage: Stage) -> Callable[[], None]:
    return partial(
        faults.edit_lease, stage.world, lease_name(stage.world.cluster.name), holderIdentity="argo/argo/another-run/1"
    )


def _fault(
    name: str, rule: str, summary: str, strike: Callable[[Stage], object], expected: Exit = Exit.TIMED_OUT
) -> Fault:
    """Build a simulated fault in which a new machine hangs while remediation is enabled.

    `expected` is the exit code that the run should end with. It defaults to a timeout, which is the outcome if a safety
    rule blocks the remediation.
    """
    return Fault(name, summary, expected, strike, rule, remediates=True, hung=True)


REMEDIATION_FAULTS = (
    Fault(
        "held-by-hook", "a hook blocks the deletion of an old machine; this is never remediated", Exit.TIMED_OUT,
        lambda stage: faults.hook(stage.world, stage.leaving), remediates=True,
    ),
    _fault("reboot-heals", "act", "a reboot fixes it", heals, Exit.DONE),
    _fault("delete-after-reboot", "act", "a reboot does not help, so it is deleted", broken, Exit.DONE),
    _fault(
        "budget-spent", "R-budget", "a reboot does not help and uses up maxRemediations", broken, Exit.REFUSED,
    ).under({"maxRemediations": "1"}),
    _fault(
        "reboots-only", "R-ladder", "a reboot does not help and deletes are disabled", broken, Exit.REFUSED,
    ).under({"remediate": "reboot"}),
    _fault(
        "neighbour-down", "R-others", "another machine is down too",
        hung(lambda stage: partial(faults.not_ready, stage.world, stage.neighbour)),
    ).under(TWO),
    _fault("neighbour-updating", "R-updating", "another machine is being updated in place", hung(_updating)).under(TWO),
    _fault(
        "neighbour-deleting", "R-deleting", "a hook blocks the deletion of another machine",
        hung(_hook_beside),
    ).under(TWO),
    _fault("restored", "R-restored", "the management cluster is restored from a backup", hung(_restored)),
    _fault(
        "reboot-refused", "R-refused", "Talos refuses to reboot it",
        hung(lambda stage: partial(faults.reboot_fault, stage.world, stage.newcomer, RebootFault.REFUSED)),
        Exit.REFUSED,
    ),
    _fault("orphan", "R-foreign", "an orphaned control-plane machine appears", hung(_orphan)),
    _fault("hands-off", "R-hands-off", "it is annotated with skip-remediation", hung(_annotated(SKIP_REMEDIATION))),
    _fault(
        "machine-paused", "R-paused", "an operator has paused it",
        hung(lambda stage: partial(faults.pause, stage.world, "Machine", stage.newcomer)),
    ),
    _fault("cluster-held", "R-hold", "the Cluster has the hold annotation", hung(_held)),
    _fault("down-before", "R-before", "it had been hanging for an hour when the run began", _down_before).under(TWO),
    _fault("own-node", "R-own-node", "the run's own pod is on it", heals).under({"nodeName": "{newcomer}"}),
    _fault(
        "just-back", "R-sight", "the management API has only just recovered", _unreachable, Exit.DONE
    ),
    _fault(
        "neighbour-silent", "R-silence", "another machine does not answer the Talos API",
        hung(lambda stage: partial(faults.silence, stage.world, stage.neighbour, NoAnswer.UNREACHABLE)),
    ),
    _fault(
        "wrong-machine", "R-identity", "another machine answers at its address",
        hung(lambda stage: partial(faults.rename, stage.world, stage.newcomer, "somebody-else")),
    ),
    _fault(
        "maintenance", "R-maintenance", "its disk is wiped, it waits for a configuration",
        hung(lambda stage: partial(faults.silence, stage.world, stage.newcomer, NoAnswer.UNKNOWN_AUTHORITY)),
    ),
    _fault(
        "installing", "R-stage", "Talos is still installing",
        hung(lambda stage: partial(faults.stage, stage.world, stage.newcomer, "installing")),
    ),
    _fault(
        "no-infrastructure", "R-infrastructure", "a reboot does not help and the provider has lost the server",
        _without_infrastructure,
    ),
    _fault("lease-taken", "R-withheld", "another run takes the Cluster's Lease", hung(_lease_taken)),
)  # fmt: skip
