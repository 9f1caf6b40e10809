"""Compare the cluster with what the person saw who asked for `--replace`. Consent covers nothing else."""

from collections.abc import Iterator

from guards.core.gate.machines.named import is_on_delete, uses_permit
from guards.core.gate.machines.removals import holds_no_data
from guards.core.gate.machines.tracking import tracked_records
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_ready, is_state_unknown
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.messages.remedies import new_run_remedy


def later_commit_refusals(poll: Poll, pool: Pool, machine: Machine) -> Iterator[Finding]:
    """Refuse to give the successor a spec that was committed after the person had been told which one it gets."""
    submitted_at, pin = poll.run_state.workflow.submitted_at, poll.run_state.pinned_pools.get(pool.uid)
    may_get_new_spec = machine.outdated_reasons if pool.scope is Scope.CONTROL_PLANE else is_on_delete(pool)
    if submitted_at is None or not (may_get_new_spec or uses_permit(poll)):
        return
    if (pool.spec_changed_at and pool.spec_changed_at > submitted_at) or (pin and pin.generation != pool.generation):
        text = f"{pool} has changed since this run was submitted, and the successor of {machine.name} would get that"
        again = commands.submit_replacement(poll, machine.name)
        remedy = new_run_remedy(again, text=f"if you want the new spec, replace {machine.name}")
        yield Finding("replace", text, remedies=(remedy,))


def changed_since_submission(poll: Poll, named: Machine) -> list[Machine]:
    """Return the other machines that show a loss of which the person could not know. A new one may follow a wipe."""
    submitted_at = poll.run_state.workflow.submitted_at
    if submitted_at is None:
        return []
    records = tracked_records(poll).replacements
    expected = {each.successor_name for each in records if (each.removal_started_at or submitted_at) < submitted_at}
    changed = []
    for machine in poll.snapshot.machines:
        has_failed = not is_ready(machine) and not is_state_unknown(machine) and not holds_no_data(poll, machine)
        times = [machine.deleting_since, machine.ready_since if has_failed else None]
        if machine.name not in expected:
            times.append(machine.created_at)
        if machine is not named and any(time > submitted_at for time in times if time):
            changed.append(machine)
    return changed
