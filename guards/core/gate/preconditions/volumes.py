"""Delay a removal that would destroy the data of a volume.

Replacing a machine wipes its host. Probes report the volumes that would not survive. Other preconditions hold the whole
rollout, but these delay only a removal that could take the machine with the volume. A machine that has never been Ready
holds no data, so none of them concerns it.
"""

from collections.abc import Collection, Iterable, Iterator

from guards.core.gate.conditions.wiping import marking_remedy
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.health import is_due
from guards.core.gate.machines.named import machine_to_delete
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import Loss, Removal, classify_loss, removal_candidates
from guards.core.gate.machines.tracking import never_ready_successors
from guards.core.gate.preconditions.findings import describe_outcome
from guards.core.gate.preconditions.probe_rules import unevaluated_outcome
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Machine, Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import Poll
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.shared.messages.remedies import Purpose, Remedy, Risk, Step, inspection_remedy, new_run_remedy, safe_remedy
from guards.shared.preconditions import PER_MACHINE_PROBES, Probe, waiver_instructions
from guards.shared.runs import RunKind

MAX_LISTED_VOLUMES = 10
"""How many volumes get a wait of their own. Waits are stored in the Lease, whose size is limited."""


def volume_waits(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Yield a reason to wait for each volume that this removal could destroy.

    A failed precondition pages the operator at once, and so does a missing kubeconfig. The exception is a storage
    precondition that fails while another replacement is open, because the storage may still be rebuilding its copies.
    """
    at_risk = _exclude_in_place_updates(poll, pool, removal_candidates(poll, pool, removal))
    outcomes = find_wipe_blockers(poll, pool, at_risk)
    records = (*open_replacements(poll), *gate_of(poll.snapshot).records.replacements)
    is_rebuilding = any(record.removal_started_at for record in records)
    for outcome in outcomes[:MAX_LISTED_VOLUMES]:
        yield _volume_wait(poll, removal, outcome, is_rebuilding=is_rebuilding)

    if unlisted := outcomes[MAX_LISTED_VOLUMES:]:
        listing = inspection_remedy("list all the volumes", commands.cli(poll, "plan"))
        yield Wait(unlisted[0].rule, f"{len(unlisted)} more volumes", key="more", remedies=(listing,))


def _volume_wait(poll: Poll, removal: Removal, outcome: PreconditionOutcome, *, is_rebuilding: bool) -> Wait:
    """Return the wait for one volume that the removal could destroy, with its remedies."""
    has_failed = outcome.status is Status.FAILED
    text = describe_outcome(outcome)
    remedies = list(outcome.remedies)
    if not remedies:
        remedies.append(safe_remedy("fix the cause, so that the data survives the wipe"))

    expected = [machine.name for machine in removal.machines]
    if outcome.machine_name and outcome.machine_name not in expected:
        text += f"; the controller could pick {outcome.machine_name} instead"
        mark_commands = [commands.mark_for_deletion(poll, name) for name in expected]
        remedies.append(marking_remedy(poll, removal.machines, f"make {removal} go first", mark_commands))
    remedies.append(_rerun_remedy(poll, outcome))

    may_end_by_itself = is_rebuilding and outcome.rule in PER_MACHINE_PROBES[Probe.STORAGE]
    is_urgent = outcome.lacks_kubeconfig or (has_failed and not may_end_by_itself)
    return Wait(
        outcome.rule, text, key=outcome.key, remedies=tuple(remedies), urgent=is_urgent, is_failed_read=not has_failed
    )


def _rerun_remedy(poll: Poll, outcome: PreconditionOutcome) -> Remedy:
    """Return the remedy that starts a new run with a changed config file. A run never rereads its settings.

    For a volume that nothing guards, the user installs the corrected config. Otherwise the user waives the rule.
    """
    stop = commands.stop_step(poll)
    if outcome.rule == "unguarded-volume" and outcome.status is Status.FAILED:
        install = Step("apply rollout.yaml (under GitOps, add --no-apply and sync)", "capi-rollout install")
        return Remedy(
            "start a run", commands.submit(poll), loss=Risk.NOTHING, first=(stop, install), purpose=Purpose.RERUN
        )
    waive = Step(waiver_instructions(outcome.rule, outcome.object_name))
    return new_run_remedy(commands.submit(poll), waive, stop, loss=Risk.DATA)


def find_wipe_blockers(poll: Poll, pool: Pool, machines: Collection[Machine]) -> list[PreconditionOutcome]:
    """Return the outcomes that forbid wiping these machines."""
    return [outcome for outcome in data_loss_outcomes(poll, pool, machines) if outcome.is_unmet(poll.parameters.waive)]


def data_loss_outcomes(poll: Poll, pool: Pool, machines: Collection[Machine]) -> list[PreconditionOutcome]:
    """Return the outcomes, waived or not, about the data that wiping these machines would destroy."""
    names_with_data = _names_with_data(poll, machines)
    if not names_with_data:
        return []

    outcomes: list[PreconditionOutcome] = []
    for probe in PER_MACHINE_PROBES:
        probe_outcomes = poll.snapshot.probe_results.outcomes_by_probe.get(probe)
        if probe_outcomes is not None:
            outcomes += _outcomes_about(pool, names_with_data, probe_outcomes)
        elif probe in poll.parameters.preconditions.probes and not poll.run_state.is_read_only:
            # An enabled probe without a result counts as unknown, except in a read-only CLI command.
            outcomes.append(unevaluated_outcome(probe, pool))
    return outcomes


def _names_with_data(poll: Poll, machines: Collection[Machine]) -> set[str]:
    never_ready_names = never_ready_successors(poll)
    names_with_data = set()
    for machine in machines:
        if not machine.node_name or machine.name in never_ready_names:
            continue
        if classify_loss(poll, machine) is not Loss.NOTHING:
            names_with_data.add(machine.name)
    return names_with_data


def _outcomes_about(
    pool: Pool, names_with_data: set[str], probe_outcomes: Iterable[PreconditionOutcome]
) -> list[PreconditionOutcome]:
    outcomes = []
    in_pool = [outcome for outcome in probe_outcomes if outcome.pool_reference == pool.reference]
    for outcome in in_pool:
        affects_whole_pool = not outcome.machine_name
        if affects_whole_pool or outcome.machine_name in names_with_data:
            outcomes.append(outcome)
    return outcomes


def machines_to_wipe(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the pool's machines that this rollout or a scale-down that needs a permit may wipe."""
    if poll.parameters.kind is RunKind.REPLACE:
        return [machine for machine in poll.snapshot.machines_in_pool(pool) if machine is machine_to_delete(poll)]
    due = list(filter(is_due, poll.snapshot.machines_in_pool(pool)))
    if poll.parameters.serves_health_check:
        return due
    next_uids = {machine.uid for machine in due}
    for removal in predict_removals(poll, pool):
        next_uids.update(machine.uid for machine in removal_candidates(poll, pool, removal))
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    to_replace = [machine for machine in machines if machine.outdated_reasons or machine.uid in next_uids]
    return _exclude_in_place_updates(poll, pool, to_replace)


def _exclude_in_place_updates(poll: Poll, pool: Pool, machines: list[Machine]) -> list[Machine]:
    """Leave out the workers that are certain to be updated in place, and so keep their disks.

    Nothing is certain in a pool with surplus machines, which deletes some of them. A control-plane provider
    chooses between update and replacement only once it has the permit.
    """
    if poll.parameters.kind is RunKind.REPLACE:
        return machines  # it is deleted in any case
    if len(exclude_deleting(poll.snapshot.machines_in_pool(pool))) > pool.replicas:
        return machines
    # For an in-place update, an old MachineSet hands its Machines to the current one instead of deleting them.
    old_sets = [machine_set for machine_set in pool.machine_sets if machine_set.is_outdated]
    in_place_sets = {machine_set.uid for machine_set in old_sets if machine_set.updates_in_place}
    return [machine for machine in machines if machine.machine_set_uid not in in_place_sets]
