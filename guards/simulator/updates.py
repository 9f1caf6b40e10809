"""An in-place update of one Machine, as Cluster API's Machine controller and the Talos extension carry it out.

The extension reports success as soon as Talos has accepted the configuration, before the reboot that this causes.
"""

from guards.shared.naming import PENDING_HOOKS, UPDATE_IN_PROGRESS, UPDATE_MACHINE
from guards.simulator.lifecycle import RETRY_SECONDS, reboot
from guards.simulator.machine_status import update_machine_status
from guards.simulator.records import MachineRecord, Template
from guards.simulator.state import ClusterState

APPLY_SECONDS = 15.0
"""Seconds that an in-place update takes to render the Talos configuration and have the machine accept it."""
REBOOT_DELAY_SECONDS = 5.0


def start_update(world: ClusterState, machine: MachineRecord, template: Template) -> None:
    """Start an in-place update as the Machine's owning controller does: annotate the Machine and write its new spec.

    The Machine counts as up to date from this moment.
    """
    machine.annotations |= {UPDATE_IN_PROGRESS: "", PENDING_HOOKS: UPDATE_MACHINE}
    machine.old_kubelet_version = machine.old_kubelet_version or machine.template.version
    machine.template = template
    machine.generation += 1

    for record in (machine, machine.bootstrap_config, machine.infrastructure):
        world.touch(record)
    world.schedule_reconcile(machine.pool)
    world.engine.after(machine.plan.notice, lambda: _report_update(world, machine))


def _report_update(world: ClusterState, machine: MachineRecord) -> None:
    machine.updating_reason = "InPlaceUpdating"
    update_machine_status(world, machine)
    world.engine.after(APPLY_SECONDS, lambda: _finish_update(world, machine))


def _finish_update(world: ClusterState, machine: MachineRecord) -> None:
    """Mark the update as done and schedule the reboot. Retry later if the Machine is paused or the update fails."""
    if machine.deleted:
        return
    if world.is_paused(machine) or machine.update_fails:
        if machine.update_fails:
            machine.updating_reason = "InPlaceUpdateFailed"
        update_machine_status(world, machine)
        world.engine.after(RETRY_SECONDS, lambda: _finish_update(world, machine))
        return

    del machine.annotations[UPDATE_IN_PROGRESS], machine.annotations[PENDING_HOOKS]
    machine.updating_reason = machine.old_kubelet_version = ""
    update_machine_status(world, machine)
    world.touch(machine)
    world.engine.after(REBOOT_DELAY_SECONDS, lambda: _reboot_unless_deleted(world, machine))


def _reboot_unless_deleted(world: ClusterState, machine: MachineRecord) -> None:
    if not machine.deleted:
        reboot(world, machine)
