"""Tell an operator about the machines that a MachineHealthCheck has marked, and that stay all the same.

A machine is *kept* if no run may permit its deletion, so that a person must bring it back or give it up. Otherwise it
only waits for a run, or Cluster API does not try to delete it.
"""

from collections.abc import Iterator
from datetime import timedelta
from itertools import islice

from guards.core.advice.remedies.manual_repairs import give_up_remedies
from guards.core.gate.conditions.health_checks import build_health_check_removal
from guards.core.gate.conditions.windows import is_outside_windows
from guards.core.gate.machines.health import is_due
from guards.core.gate.machines.health_checks import needs_permit, reason_to_keep, stop_reason
from guards.core.gate.machines.removals import Loss
from guards.core.gate.plan import plan
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available, timestamp_age
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.messages.cli_hints import MACHINES
from guards.shared.messages.remedies import Remedy, inspection_remedy, safe_remedy
from guards.shared.naming import SKIP_REMEDIATION
from guards.shared.runs import RunKind

_MAX_NAMED_MACHINES = 2  # which keeps a message within Argo's limit
_STAYS = "stays although its MachineHealthCheck would delete it"
_OWNER_DELAY = timedelta(minutes=2)  # a MachineSet that is going to delete a marked Machine has tried that by then


def held_worker_findings(poll: Poll, *, active: bool = False) -> Iterator[Finding]:
    """Yield all that concerns a failed machine and its MachineHealthCheck, even before that has marked it."""
    selected_names = {name for check in poll.snapshot.machine_health_checks for name in check.machine_names}
    findings = []
    for pool, machine in _machines_needing_permits(poll):
        if machine.remediation_requested_at:
            findings.append(_describe_marked(poll, pool, machine, active=active))
        elif pool and machine.name in selected_names and _will_be_due(machine):
            findings.append(_describe_kept(poll, pool, machine, active=active))
    return islice(filter(None, findings), _MAX_NAMED_MACHINES)


def rejected_remediation_findings(poll: Poll, *, active: bool = False) -> Iterator[Finding]:
    """Yield only the machines that are marked already, so that a reboot pages nobody."""
    if active and poll.parameters.kind is RunKind.REPLACE:
        return iter(())  # a person is at work on them
    marked = (entry for entry in _machines_needing_permits(poll) if entry[1].remediation_requested_at)
    findings = (_describe_marked(poll, pool, machine, active=active) for pool, machine in marked)
    return islice(filter(None, findings), _MAX_NAMED_MACHINES)


def kept_machine_findings(poll: Poll) -> Iterator[Finding]:
    """Yield the machines that Cluster API tries to delete, and for which no run may grant the permit."""
    due = ((pool, machine) for pool, machine in _machines_needing_permits(poll) if pool and is_due(machine))
    return filter(None, (_describe_kept(poll, pool, machine, active=False) for pool, machine in due))


def _machines_needing_permits(poll: Poll) -> Iterator[tuple[Pool | None, Machine]]:
    """Yield the machines that are marked or down, with their pools, if the gate would hold their deletion."""
    snapshot = poll.snapshot
    for machine in snapshot.machines:
        if machine.remediation_requested_at or machine.is_kubelet_unresponsive:
            pool = snapshot.pool_of(machine)
            if needs_permit(poll, pool, machine) and not machine.maintenance_annotations:
                yield pool, machine


def _will_be_due(machine: Machine) -> bool:
    return machine.is_kubelet_unresponsive and not machine.outdated_reasons


def _describe_marked(poll: Poll, pool: Pool | None, machine: Machine, *, active: bool) -> Finding | None:
    """Return why the marked machine stays. None while a run, a window or Cluster API itself will see to it."""
    failed = "has failed its MachineHealthCheck"
    if pool is None:
        return _finding(poll, machine, f"{failed}, but {machine.orphan_reason}, so no run permits that", active=active)
    is_member = machine.scope is Scope.CONTROL_PLANE
    if is_member and machine.outdated_reasons and active and poll.parameters.kind.rolls_out and poll.covers(pool):
        return None  # the rollout takes it next, or says why not
    if is_member and (kept := _describe_kept(poll, pool, machine, active=active)):
        return kept  # even while the provider defers it, which it does for half an hour after a failed successor
    if not is_due(machine):
        is_recent = timestamp_age(machine.remediation_requested_at or poll.now, poll) < _OWNER_DELAY
        if is_recent or (active and machine.outdated_reasons):
            return None
        why = "it is outdated, and leaves that to the rollout" if machine.outdated_reasons else "it has put that off"
        return _finding(poll, machine, f"{failed}, but Cluster API does not try to delete it: {why}", active=active)

    if kept := _describe_kept(poll, pool, machine, active=active):
        return kept
    is_up = build_health_check_removal(poll, machine).loss > Loss.BROKEN
    if active or (is_up and is_outside_windows(poll, pool)):
        return None
    if reason := stop_reason(poll, pool, machine):
        return _finding(poll, machine, f"{_STAYS}: {reason}", active=False)
    override = commands.override_remedy(poll, machine, f"if no run can start, let {machine.name} go without any check")
    return _finding(poll, machine, f"{failed}, and only a run permits its deletion", override, active=False)


def _describe_kept(poll: Poll, pool: Pool, machine: Machine, *, active: bool) -> Finding | None:
    reason = reason_to_keep(poll, pool, machine)
    if not reason or (active and _is_in_the_queue(poll, machine)):
        return None
    return _finding(poll, machine, f"{_STAYS}: {reason}", active=active)


def _is_in_the_queue(poll: Poll, machine: Machine) -> bool:
    """Return whether the run is about to remove the machine for another reason, as for a person's `--replace`."""
    return any(machine in removal.machines for turn in plan(poll) for removal in turn.allowed_removals)


def announce_deletion(poll: Poll, machine: Machine) -> Finding:
    """Return that the backstop is about to have the machine wiped, and how to prevent that."""
    text = "has failed its MachineHealthCheck, so the backstop's next pass starts a run that wipes and replaces it"
    keep = commands.kubectl(poll, f"annotate {MACHINES} {machine.name} {SKIP_REMEDIATION}=true --overwrite")
    remedies = (
        inspection_remedy(f"see why {machine.name} has failed", commands.describe_machines(poll, machine)),
        safe_remedy(f"if you are repairing its host, keep {machine.name}", keep),
    )
    return Finding("held-worker", text, subject=f"Machine {machine.name}", remedies=remedies, key=machine.uid)


def _finding(poll: Poll, machine: Machine, text: str, *last_resorts: Remedy, active: bool) -> Finding:
    first_step = f"see why {machine.name} has failed" if is_available(machine) else f"bring {machine.name} back"
    remedies = (
        inspection_remedy(first_step, commands.describe_machines(poll, machine)),
        *give_up_remedies(poll, machine, active=active),
        *last_resorts,
    )
    return Finding("held-worker", text, subject=f"Machine {machine.name}", remedies=remedies, key=machine.uid)
