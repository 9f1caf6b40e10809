"""Decide what a fault holds. A *fault* is an owed workload, or a successor that fails its comparison.

A successor that is still starting is none.

While a fault lasts, no healthy machine goes that the rollout has not replaced yet, and no automatic run replaces a
healthy machine at all. Repairs, retries and a failing successor itself are exempt, and so is the machine of `--replace`
if the fault is only there. A person's run may replace the rollout's own machines again, until something further breaks.

Nothing here asks whether a commit is a revert. The cluster cannot show that, because Cluster API deletes empty
MachineSets and keeps no earlier spec of a control plane. The person who starts the run knows.

`workloads` and `whole_cluster` word the waits, and `fault_order` decides which pool begins.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.gate.conditions.node_tests import takes_only_failing_nodes
from guards.core.gate.machines.health import is_named
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import Loss, Removal, is_named_retry, removal_candidates
from guards.core.gate.replacements.baselines import (
    build_comparison,
    latest_reading,
    needs_workload_comparison,
    watched_records,
)
from guards.core.gate.replacements.cluster_baseline import renewed_baseline, rollout_baseline
from guards.core.gate.replacements.records import open_replacements
from guards.core.gate.replacements.rollout_machines import (
    has_fault,
    has_its_first_spec,
    is_behind_an_upgrade,
    is_from_this_rollout,
    is_released,
    is_starting,
)
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names, join_truncated
from guards.parameters import Scope
from guards.shared.messages.remedies import Purpose, new_run_remedy
from guards.shared.runs import RunKind
from guards.shared.versions import scan_version

_TIME_TO_SEE_A_COMMIT = timedelta(minutes=1)  # a person can commit and submit between two polls of the active run

# What goes whoever has started the run


def is_repair_or_retry(poll: Poll, pool: Pool, removal: Removal) -> bool:
    return removal.takes_only_unavailable or is_named_retry(poll, pool, removal)


def takes_only_failing_successors(poll: Poll, pool: Pool, removal: Removal) -> bool:
    """Return whether each machine that the removal could take is the failing successor in an open replacement."""
    failing_names = {record.successor_name for record in open_replacements(poll) if _is_failing(poll, record)}
    return all(machine.name in failing_names for machine in removal_candidates(poll, pool, removal))


def _is_failing(poll: Poll, record: Replacement) -> bool:
    if reading := latest_reading(poll, record):
        return not reading.is_passing
    # One that has not come up, or has its permit already, is not compared.
    return record.successor_name in poll.run_state.waiting.broken_workloads or build_comparison(poll, record) is None


# What a person's run may replace again


def goes_again(poll: Poll, pool: Pool, removal: Removal) -> bool:
    """Return whether a person has asked for the removal, and it can take only machines of this rollout."""
    if removal.is_for_health_check or (removal.permit.go_ahead_of and pool.scope is Scope.WORKERS):
        return False  # its successor gets the same spec, which cures nothing
    return _takes_only_released(poll, pool, removal) and _has_a_person_asked(poll, pool)


def _takes_only_released(poll: Poll, pool: Pool, removal: Removal) -> bool:
    candidates = removal_candidates(poll, pool, removal)
    return bool(candidates) and all(is_released(poll, each) and not _is_upgrade(pool, each) for each in candidates)


def _is_upgrade(pool: Pool, machine: Machine) -> bool:
    """Return whether the control plane's Kubernetes version would rise, which cannot be taken back."""
    is_older = scan_version(machine.version) < scan_version(pool.version)
    return pool.scope is Scope.CONTROL_PLANE and is_older


def _has_a_person_asked(poll: Poll, pool: Pool) -> bool:
    """Return whether a person has submitted this run, and the pool had its present spec then."""
    workflow = poll.run_state.workflow
    return not workflow.is_automatic and has_its_first_spec(poll, pool) and follows_commit(poll, workflow.submitted_at)


def follows_commit(poll: Poll, submitted_at: datetime | None) -> bool:
    """Return False for a run that was already queued when a commit outdated this rollout's machines."""
    baseline = rollout_baseline(poll)
    if baseline is None or baseline.released_at is None or submitted_at is None:
        return True
    return submitted_at + _TIME_TO_SEE_A_COMMIT >= baseline.released_at


def machines_to_go_again(poll: Poll) -> list[Machine]:
    """Return the machines that a person's run with the poll's parameters may replace although a fault lasts."""
    machines = []
    for pool in poll.pools:
        if is_behind_an_upgrade(poll, pool):
            continue
        for machine in poll.snapshot.machines_in_pool(pool):
            is_pending = machine.outdated_reasons and not machine.deleting_since
            if is_pending and is_from_this_rollout(poll, machine) and not _is_upgrade(pool, machine):
                machines.append(machine)
    return machines


# Owed workloads


def is_held_by_owed_workloads(poll: Poll, pool: Pool, removal: Removal) -> bool:
    """Return whether the removal must wait for the workloads that are owed, if there are any."""
    if is_repair_or_retry(poll, pool, removal) or takes_only_failing_successors(poll, pool, removal):
        return False
    if takes_only_failing_nodes(poll, pool, removal):
        return False
    if (baseline := renewed_baseline(poll)) and is_named_node(poll, removal, baseline.faulty_node_name):
        return False
    return not goes_again(poll, pool, removal) or bool(further_owed_names(poll))


def is_named_node(poll: Poll, removal: Removal, node_name: str) -> bool:
    """Return whether the removal is that of `--replace`, and takes the machine of this Node."""
    return bool(node_name) and any(is_named(each, poll) and each.node_name == node_name for each in removal.machines)


def further_owed_names(poll: Poll) -> list[str]:
    """Return the owed workloads that have broken after this run's first survey."""
    baseline = renewed_baseline(poll)
    if baseline is None or baseline.surveying_run_uid != poll.parameters.workflow_uid:
        return []
    return sorted(set(baseline.owed_names).difference(baseline.inherited_names))


def awaits_first_survey(poll: Poll) -> bool:
    """Return whether a person's run has yet to see what is broken, so that it can tell what breaks further."""
    baseline = rollout_baseline(poll)
    if baseline is None or poll.run_state.workflow.is_automatic or poll.parameters.kind is RunKind.REPAIR:
        return False
    return bool(baseline.released_names) and baseline.surveying_run_uid != poll.parameters.workflow_uid


# Failing successors


def goes_despite_successor(poll: Poll, pool: Pool, removal: Removal, record: Replacement) -> bool:
    """Return whether the removal goes again without waiting for the comparison of the record's successor.

    The machines that are to blame must be about to go too, and the pool must have one. Otherwise the present spec is
    broken as well, or the removal would cure nothing.
    """
    if not goes_again(poll, pool, removal):
        return False
    suspect_names = _blamed_by(poll, record) or {record.successor_name}
    if not suspect_names <= {machine.name for machine in poll.snapshot.machines if machine.outdated_reasons}:
        return False
    names = suspect_names | blamed_names(poll)
    return any(machine.name in names for machine in poll.snapshot.machines_in_pool(pool))


def awaits_verdict(poll: Poll, record: Replacement) -> bool:
    """Return whether the successor must stay until its comparison shows whether a commit has found a fault.

    That decides whether the rollout's other machines are released or old, and could not be told afterwards.
    """
    if not is_starting(poll, record):
        return False
    successor_names = {each.successor_name for each in open_replacements(poll)}
    others = [each for each in poll.snapshot.machines if each.name not in successor_names and not each.deleting_since]
    return any(
        each.outdated_reasons and is_from_this_rollout(poll, each) and not is_released(poll, each) for each in others
    )


def blamed_names(poll: Poll) -> set[str]:
    """Return the machines that the latest comparisons blame."""
    return poll.memoize(_find_blamed_names)


def _find_blamed_names(poll: Poll) -> set[str]:
    return {name for record in (*open_replacements(poll), *watched_records(poll)) for name in _blamed_by(poll, record)}


def _blamed_by(poll: Poll, record: Replacement) -> set[str]:
    """Blame the rollout's outdated machine that has the broken pod, and only otherwise the successor.

    A StatefulSet that lacks a member fails the comparison of every Node that had one.
    """
    if not needs_workload_comparison(poll, record):
        return set()
    reading = latest_reading(poll, record)
    if reading is None or reading.error:
        # A successor is not compared once it has its permit, and must keep its turn.
        return {record.successor_name} & poll.run_state.waiting.broken_workloads.keys()

    names = set()
    for regression in reading.regressions:
        hosts = [each for each in poll.snapshot.machines if each.node_name and each.node_name == regression.node_name]
        suspects = [each.name for each in hosts if each.outdated_reasons and is_from_this_rollout(poll, each)]
        names.update(suspects or [record.successor_name])
    return names


# When only a person's run is missing


def pools_awaiting_a_person(poll: Poll) -> list[Pool]:
    """Return the pools whose next machine a fault holds in this run, and would not in a new run of a person."""
    baseline = rollout_baseline(poll)
    if not poll.parameters.kind.rolls_out:
        return []
    if baseline is None or not baseline.released_names or not has_fault(poll, baseline):
        return []
    blamed = [machine for machine in poll.snapshot.machines if machine.name in blamed_names(poll)]
    if not all(machine.outdated_reasons for machine in blamed):
        return []

    pools = []
    for pool in poll.snapshot.pools:
        if blamed and not any(machine in blamed for machine in poll.snapshot.machines_in_pool(pool)):
            continue
        if _has_a_person_asked(poll, pool) and not further_owed_names(poll):
            continue
        if any(_needs_a_person(poll, pool, removal) for removal in predict_removals(poll, pool)):
            pools.append(pool)
    return pools


def _needs_a_person(poll: Poll, pool: Pool, removal: Removal) -> bool:
    if removal.loss is not Loss.HEALTHY or not _takes_only_released(poll, pool, removal):
        return False
    # A failing successor needs none, except to go before the control plane.
    is_second = pool.scope is Scope.WORKERS and bool(control_plane_removals(poll))
    return is_second or not takes_only_failing_successors(poll, pool, removal)


def control_plane_removals(poll: Poll) -> list[tuple[Pool, Removal]]:
    pools = poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE)
    return [(pool, removal) for pool in pools for removal in predict_removals(poll, pool)]


def with_missing_run(poll: Poll, wait: Wait) -> Wait:
    """Return the wait for a fault. If a person's run could replace machines again, it says so, and pages anew."""
    pools = pools_awaiting_a_person(poll)
    if not pools or not wait.remedies:
        return wait
    machines = [machine for pool in pools for machine in poll.snapshot.machines_in_pool(pool)]
    names = join_machine_names([machine for machine in machines if is_released(poll, machine)])

    reason = f"{wait.reason}; only a run that a person starts may replace {names} again"
    if not poll.run_state.workflow.is_automatic and (further_names := further_owed_names(poll)):
        reason += f", because {join_truncated(further_names)} broke during this one"
    text = f"if the present spec of {join_truncated(map(str, pools))} is the cure, start a run that replaces {names}"
    run = new_run_remedy(commands.submit_for_pool(poll, pools[-1]), text=text)
    inspections = [remedy for remedy in wait.remedies if remedy.purpose is Purpose.INSPECT]
    others = [remedy for remedy in wait.remedies if remedy not in inspections]
    return replace(wait, reason=reason, key=f"{wait.key} {names}", remedies=(*inspections, run, *others))
