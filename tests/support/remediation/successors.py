"""Simulated rollouts in which a successor gets stuck, with remediation enabled."""

from guards.simulator.rehearsals.fault import hang_on_first_boot
from tests.support.rollouts.lab import LONG_SOAK, Lab
from tests.support.simulator import extra_faults

REMEDIATING = {
    "maxRemediations": "2", "stuckAfter": "2m", "controlPlaneTimeout": "30m", "workersTimeout": "30m",
    "pollInterval": "60s", "remediate": "reboot-delete",
}  # fmt: skip


def deleted(lab: Lab, **parameters: str) -> list[str]:
    """Run until remediation deletes a machine, or has had time to do so after rebooting it, and return the deleted
    machines' names.
    """
    names = {}
    lab.event_callbacks.append(lambda: names.update({machine.uid: machine.name for machine in lab.machines()}))
    lab.check_interval = 10
    lab.run(900, until=lambda: lab.api_deleted_uids, acknowledge="true", **REMEDIATING | parameters)
    return [names[uid] for uid in lab.api_deleted_uids]


def hung_successor(pool: str) -> Lab:
    lab = Lab(pool, remediator=True)
    hang_on_first_boot(lab, f"{pool}-4", heals=False)
    return lab


def served_then_failed() -> Lab:
    """Return a simulated cluster whose replacement machine w-4 was Ready and then broke down between two runs."""
    lab = Lab("w", remediator=True)
    lab.replace_first("w-4", **LONG_SOAK)
    lab.stop_run()
    extra_faults.break_down(lab, "w-4")
    return lab
