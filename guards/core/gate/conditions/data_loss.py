"""Find the machines that a rollout would wipe, and the data that would be lost with them.

Probes report each volume that would not survive a wipe as a `PreconditionOutcome`. This module selects the outcomes
that concern given machines. A machine that has never been Ready holds no data, so none concerns it.
"""

from collections.abc import Collection, Iterable

from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import Loss, classify_loss, removal_candidates
from guards.core.gate.machines.tracking import never_ready_successors
from guards.core.model import Machine, Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import Poll
from guards.shared.preconditions import PER_MACHINE_PROBES, is_waived, parse_probes
from guards.shared.rules import RuleId


def find_wipe_blockers(poll: Poll, pool: Pool, machines: Collection[Machine]) -> list[PreconditionOutcome]:
    """Return the outcomes that forbid wiping these machines."""
    waivers = poll.parameters.waive
    unmet = (outcome for outcome in data_loss_outcomes(poll, pool, machines) if outcome.status is not Status.SKIPPED)
    return [outcome for outcome in unmet if not is_waived(waivers, outcome.rule, outcome.object_name)]


def data_loss_outcomes(poll: Poll, pool: Pool, machines: Collection[Machine]) -> list[PreconditionOutcome]:
    """Return the outcomes, waived or not, about the data that wiping these machines would destroy."""
    names_with_data = _names_with_data(poll, machines)
    if not names_with_data:
        return []

    outcomes: list[PreconditionOutcome] = []
    for probe, rules in PER_MACHINE_PROBES.items():
        probe_outcomes = poll.snapshot.probe_results.outcomes_by_probe.get(probe)
        if probe_outcomes is not None:
            outcomes += _outcomes_about(pool, names_with_data, probe_outcomes)
        elif probe in parse_probes(poll.parameters.preconditions) and not poll.run_state.is_read_only:
            # An enabled probe without a result counts as unknown, except in a read-only CLI command.
            outcomes.append(_not_evaluated(pool, rule=rules[0]))
    return outcomes


def _not_evaluated(pool: Pool, rule: RuleId) -> PreconditionOutcome:
    text = f"{rule} has not been evaluated"
    return PreconditionOutcome(rule, Status.UNKNOWN, pool_reference=pool.reference, object_name=pool.name, message=text)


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
    next_uids: set[str] = set()
    for removal in predict_removals(poll, pool):
        next_uids.update(machine.uid for machine in removal_candidates(poll, pool, removal))
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    to_replace = [machine for machine in machines if machine.outdated_reasons or machine.uid in next_uids]
    return exclude_in_place_updates(poll, pool, to_replace)


def exclude_in_place_updates(poll: Poll, pool: Pool, machines: list[Machine]) -> list[Machine]:
    """Leave out the workers that are certain to be updated in place, and so keep their disks.

    Nothing is certain in a pool with surplus machines, which deletes some of them. A control-plane provider
    chooses between update and replacement only once it has the permit.
    """
    if len(exclude_deleting(poll.snapshot.machines_in_pool(pool))) > pool.replicas:
        return machines
    # For an in-place update, an old MachineSet hands its Machines to the current one instead of deleting them.
    old_sets = [machine_set for machine_set in pool.machine_sets if machine_set.is_outdated]
    in_place_sets = {machine_set.uid for machine_set in old_sets if machine_set.updates_in_place}
    return [machine for machine in machines if machine.machine_set_uid not in in_place_sets]
