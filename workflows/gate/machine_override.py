"""Work out which requests the gate must admit so that one named machine can be removed.

An override only admits a request, and Cluster API still chooses the machine. A control-plane override names one
Machine, so nothing moves if the provider picks another. A worker override lets a MachineSet shrink once, so it is
refused unless the named machine is the one that is expected to go.

For example, the operator names the worker w-2, but its MachineSet would remove w-1 first. An override would wipe w-1,
so the command refuses, and says how to *mark* w-2 with the `delete-machine` annotation. Once w-2 is marked
(`has_delete_annotation`), it is the predicted machine, and the same command admits the scale-down.
"""

from typing import NamedTuple

from guards.core.gate import commands
from guards.core.gate.conditions.data_safety import machines_with_data
from guards.core.gate.conditions.remedies import last_copy_warning
from guards.core.gate.machines.removals import Removal
from guards.core.model import Machine
from guards.core.permits import MACHINE, Permit
from guards.core.poll import Poll
from guards.core.wording import join_truncated
from guards.exits import Exit
from guards.shared.naming import DELETE_MACHINE
from guards.shared.resources import MACHINES
from workflows.terminal.problem import CommandError

_WORKER_CAVEAT = "A worker override lets a MachineSet shrink once and cannot choose the machine"


class Admission(NamedTuple):
    """What the gate must let through so that one machine can go, and the text that tells the operator."""

    targets: tuple[Permit, ...]
    effect: str


def control_plane_override(poll: Poll, machine: Machine, pending: tuple[Removal, ...]) -> Admission:
    """Return the target that admits this Machine, and the text that describes the effect."""
    advice = "If it picks another one"
    if pending and machine not in pending[0].machines:
        advice = f"It is expected to pick {pending[0]}, so nothing moves until you run"
    effect = f"The provider picks the machine, and only {machine.name} is admitted. {advice}:"
    effect += f"\n  {_mark_command(poll, machine)}"
    target = Permit(MACHINE, machine.name, machine.uid)
    return Admission(targets=(target,), effect=effect)


def worker_override(poll: Poll, machine: Machine, pending: tuple[Removal, ...]) -> Admission:
    """Return the MachineSet scale-downs to admit so that this worker goes, and the text that describes the effect."""
    scale_down = next((removal for removal in pending if removal.permit.uid == machine.machine_set_uid), None)
    if scale_down is None:
        raise _wrong_worker_error(poll, machine, expected=pending[0])
    if scale_down.machines and machine not in scale_down.machines:
        raise _wrong_worker_error(poll, machine, expected=scale_down)

    # The controller stops at its first rejected write, so the harmless scale-downs of other MachineSets are admitted
    # too. A machine that may hold data needs an override of its own.
    removals_to_admit = [removal for removal in pending if removal is scale_down or _is_harmless(removal)]
    effect = f"{_WORKER_CAVEAT}. Expected to go, at most: {join_truncated(map(str, removals_to_admit))}."
    for other_removal in pending:
        if other_removal not in removals_to_admit and other_removal.machines:
            effect += f"\n{_advice_for_competing_removal(poll, other_removal)}"
    targets = tuple(removal.permit for removal in removals_to_admit)
    return Admission(targets, effect)


def _is_harmless(removal: Removal) -> bool:
    return removal.keeps_availability and not machines_with_data(removal)


def _wrong_worker_error(poll: Poll, machine: Machine, expected: Removal) -> CommandError:
    """Return the refusal for a worker that is not the one which Cluster API is expected to remove."""
    if machine.has_delete_annotation:  # it is marked already, and that has not helped
        delete = commands.kubectl(poll, f"delete {MACHINES} {machine.name}")
        advice = f"delete it, which needs no override:\n  {delete}"
    else:
        # The machine must be marked first: once the gate is open, the controller could remove another one.
        advice = f"mark it and repeat this command:\n  {_mark_command(poll, machine)}"
    cause = f"Cluster API would remove {expected}, not {machine.name}"
    return CommandError(Exit.REFUSED, f"{cause}. {_WORKER_CAVEAT}. Nothing was changed. Next: {advice}")


def _advice_for_competing_removal(poll: Poll, other_removal: Removal) -> str:
    """Say what to do if the controller tries this removal before the one that is admitted."""
    attempt = f"Cluster API may try to remove {other_removal} first"
    warning = last_copy_warning(poll, other_removal.machines)
    if warning and not other_removal.takes_only_unavailable:
        return f"{attempt}, and then nothing moves. Do not open the gate for it: it {warning}."
    return f"{attempt}. If nothing moves:\n  {commands.override_gate(poll, other_removal.machines[0])}"


def _mark_command(poll: Poll, machine: Machine) -> str:
    """Return the command that makes Cluster API prefer this machine for its next deletion."""
    return commands.kubectl(poll, f"annotate {MACHINES} {machine.name} {DELETE_MACHINE}=true")
