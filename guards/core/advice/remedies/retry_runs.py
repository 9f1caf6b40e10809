"""Suggest a retry: a run that replaces a new machine (the successor) again.

A successor can be Ready and still not work, so that a hook or a check fails. It may hold data by then, so it goes only
with `--replace`. If its host was at fault, that is all. If its spec was, the next successor needs another one.

A worker gets the new spec only if Cluster API asks for its removal. Cluster API starts with the oldest outdated
MachineSet, whose healthy workers may have the last copy of some data. So the operator takes the steps that are needed:

1. Revert or correct the change in git, which makes the successor outdated.
2. Put the `delete-machine` annotation on the successor.
3. If an older MachineSet would still go first, take the successor down.

For example, a bad template has replaced w-1 with w-4, while w-2 and w-3 are still in the old MachineSet. After an exact
revert only w-4 is outdated, so step 1 is enough. After a correction all three are outdated, and w-2 or w-3 would go
first, so step 3 is needed too.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple

from guards.core.advice.diagnoses.new_machines import was_seen_ready
from guards.core.advice.remedies.other_runs import stop_run_step
from guards.core.advice.remedies.preparations import conditional_run
from guards.core.advice.remedies.replace_runs import assess_loss, find_replace_run
from guards.core.advice.remedies.stopped_pools import successor_note
from guards.core.gate.conditions.removal_checks import describe_other_outages
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.machines.accounting import gate_of, machines_in_set
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.order import exclude_deleting, sibling_machines, sort_by_deletion_order
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import is_retried
from guards.core.gate.machines.roster import find_record_pool
from guards.core.gate.machines.versions import could_join_now, find_blocking_skew, revert_limit, waits_for_control_plane
from guards.core.gate.replacements.checks import checks_for_pools, is_failing_check
from guards.core.gate.replacements.hooks import configured_hooks, find_successor
from guards.core.gate.replacements.records import completion_waits, open_replacements
from guards.core.gate.replacements.rollout_machines import has_further_commit, is_from_this_rollout, spec_change_text
from guards.core.gate.replacements.running_hooks import is_in_hook_stage
from guards.core.model import Machine, MachineSet, Pool
from guards.core.poll import Poll, is_available
from guards.core.replacements import Replacement
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.argo.hooks import Phase
from guards.shared.messages.remedies import Purpose, Remedy, Risk, Step
from guards.shared.values import Ready

NO_FAILING_CHECK = "no-failing-check"
"""The key of a finding that asks for a new run while no successor fails a check. `explain` reads it later."""


def suggest_retries(poll: Poll, records: Iterable[Replacement], *, active: bool = False) -> tuple[Remedy, ...]:
    """Return the retry of each record's successor that may hold data, if no other machine is missing.

    Cluster API creates no worker during a control-plane upgrade. If that is why a machine is missing, return the
    remedy that lets Cluster API create it instead.

    `active` means that a run is in progress, behind which the retry would queue.
    """
    remedies: list[Remedy] = []
    for record in records:
        successor = find_successor(poll, record)
        pool = find_record_pool(poll, record)
        if successor is None or pool is None or pool.is_exempt:
            continue
        if not record.successor_was_ready:
            continue  # the successor holds no data, so an ordinary run can remove it
        if not record.gone_at or successor.maintenance_annotations:
            continue  # the old machine is not gone yet, or an operator has asked to leave the successor alone

        if any(describe_other_outages(poll, successor)):
            remedies += _missing_worker_remedies(poll)
            continue
        remedies.append(_build_retry(poll, record, pool, successor, active=active))
        if not successor.outdated_reasons and find_replace_run(poll, successor):
            remedies.append(_same_spec_retry(poll, record, successor, active=active))
    return tuple(dict.fromkeys(remedies))


def with_revert_retry(poll: Poll, new_run_finding: Finding) -> Finding:
    """Return the finding that asks for a new run after a commit, with a retry as its first remedy if one is needed.

    That is the case if the commit reverts a change whose successor makes a check fail. An ordinary run would wait for
    the same check, so only a retry can finish the revert.
    """
    failing_records = []
    for record in open_replacements(poll):
        if any(is_failing_check(wait) for wait in completion_waits(poll, record)):
            failing_records.append(record)
    if not failing_records:
        return replace(new_run_finding, key=NO_FAILING_CHECK)
    retries = [retry for retry in suggest_retries(poll, failing_records) if retry.finishes_a_revert]
    return replace(new_run_finding, remedies=(*retries, *new_run_finding.remedies))


def _missing_worker_remedies(poll: Poll) -> list[Remedy]:
    """Return the remedy that lets Cluster API create missing workers during the control plane's upgrade, if any."""
    for pool in poll.snapshot.pools:
        if count_blocked_replicas(poll, pool) and could_join_now(poll.snapshot, pool):
            return [commands.skip_upgrade_wait_remedy(poll, pool)]
    return []


def _build_retry(poll: Poll, record: Replacement, pool: Pool, successor: Machine, *, active: bool) -> Remedy:
    """Return the retry of one successor. It ranks first among the remedies if it is all that a revert still needs."""
    preparation = _prepare_retry(poll, record, pool, successor)
    retry = _retry_as_remedy(poll, record, successor, preparation, active=active)
    if preparation.needs_commit or preparation.needs_shutdown:
        return retry
    # For a pool's only machine, nothing tells a revert from a correction, and the retry finishes either.
    is_alone = len(poll.snapshot.machines_in_pool(pool)) == 1
    if (is_alone or lags_behind_its_pool(poll, pool, successor)) and _is_best_first_remedy(poll, record, successor):
        # This purpose marks the retry as the last step of a revert, which ranks it first.
        return replace(retry, purpose=Purpose.FINISH)
    return retry


def lags_behind_its_pool(poll: Poll, pool: Pool, successor: Machine) -> bool:
    """Return whether the successor is outdated, and the spec that it would get is seen to run on another machine."""
    peers = poll.snapshot.machines_in_pool(pool)
    return bool(successor.outdated_reasons) and any(is_available(each) and not each.outdated_reasons for each in peers)


def _is_best_first_remedy(poll: Poll, record: Replacement, successor: Machine) -> bool:
    """Return whether nothing is worth trying before the retry."""
    has_hold_annotation = poll.snapshot.cluster.hold_annotation is not None
    if gate_of(poll.snapshot).not_found_message or has_hold_annotation or poll.blocking_pauses:
        return False  # the run would be refused
    if any(machine.maintenance_annotations for machine in poll.snapshot.machines):
        return False  # the maintenance may be why a check fails, and the retry would wait for its end
    if is_retried(poll, record):
        return False  # this run already is the retry, so the operator must first fix what blocks it
    if successor.node_ready_status is not Ready.TRUE:
        return False  # it may have worked before it failed, and a repair would keep its data
    # No hook or check can have failed on a successor that no run has seen Ready.
    return was_seen_ready(poll, successor)


@dataclass(frozen=True, slots=True)
class _RetryPreparation:
    """The operator's steps before a retry."""

    steps: list[Step]
    needs_commit: bool
    needs_shutdown: bool


def _prepare_retry(poll: Poll, record: Replacement, pool: Pool, successor: Machine) -> _RetryPreparation:
    """Return the steps after which Cluster API asks to remove the successor."""
    revert = _plan_revert(poll, pool, successor)
    commits = revert.commits + _commits_against_side_effects(poll, pool, successor)
    steps = _spec_change_steps(poll, pool, commits) + _marking_steps(poll, record, pool, successor)
    if revert.needs_shutdown:
        steps.append(_shutdown_step(successor))
    return _RetryPreparation(steps, needs_commit=bool(commits), needs_shutdown=revert.needs_shutdown)


class _RevertPlan(NamedTuple):
    """How to undo the faulty change (step 1), and whether the successor must also be taken down (step 3)."""

    commits: list[str]  # the changes to make in git, each worded as an instruction
    needs_shutdown: bool


def _plan_revert(poll: Poll, pool: Pool, successor: Machine) -> _RevertPlan:
    """Return the commit that the retry needs, if any, and whether the successor must also be taken down."""
    older_sets = _older_sets(pool, successor)
    commits = []
    if successor.outdated_reasons:
        another_goes_first = any(machine_set.is_outdated for machine_set in older_sets)
    else:
        # To revert a revert would bring back the bad spec.
        change = f"commit a working spec of {pool}" if has_further_commit(poll, pool) else spec_change_text(poll, pool)
        commits.append(change + revert_limit(poll.snapshot))
        another_goes_first = bool(older_sets)  # a correction leaves every older MachineSet outdated

    if not another_goes_first or is_down(successor, poll):
        return _RevertPlan(commits, needs_shutdown=False)

    # An exact revert makes the older MachineSet current again, so that only the successor's is outdated.
    if len(older_sets) == 1 and _can_revert_to(poll, pool, older_sets[0]):
        values = " and ".join(older_sets[0].outdated_template_values)
        if not values:  # the template is unchanged
            values = "its earlier rollout.after"
        return _RevertPlan([f"revert {pool} to {values} in git"], needs_shutdown=False)
    return _RevertPlan(commits, needs_shutdown=True)


def _older_sets(pool: Pool, successor: Machine) -> list[MachineSet]:
    """Return the MachineSets with replicas that are older than the successor's. A control plane has none."""
    older = []
    for machine_set in pool.machine_sets:
        if machine_set.uid == successor.machine_set_uid:
            break
        if machine_set.replicas:
            older.append(machine_set)
    return older


def _can_revert_to(poll: Poll, pool: Pool, machine_set: MachineSet) -> bool:
    """Return whether a revert makes this MachineSet current again, and Cluster API would create its machines."""
    if pool.is_topology_managed:
        return False  # the topology controller clones the templates under new names, which yields a new MachineSet
    for machine in machines_in_set(poll.snapshot, pool, machine_set):
        if is_from_this_rollout(poll, machine):
            return False  # its spec may be the bad one
        reverted = replace(pool, version=machine.version)
        for control_plane in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE):
            if find_blocking_skew(reverted, control_plane):
                return False
    return True


def _commits_against_side_effects(poll: Poll, pool: Pool, successor: Machine) -> list[str]:
    """Return the commits that keep Cluster API from removing a second machine, or from delaying the new successor."""
    commits = []
    removals = predict_removals(poll, pool)
    # A scale-down would take another machine along.
    if any(successor in removal.machines and len(removal.machines) > 1 for removal in removals):
        count = len(exclude_deleting(poll.snapshot.machines_in_pool(pool)))
        commits.append(f"set replicas of {pool} to {count} until the retry has ended")
    if waits_for_control_plane(poll.snapshot, pool) and not could_join_now(poll.snapshot, pool):
        commits.append("revert the control plane's version, because Cluster API creates no worker before that upgrade")
    return commits


def _spec_change_steps(poll: Poll, pool: Pool, commits: list[str]) -> list[Step]:
    """Return the steps that apply the commits and let a new worker join during a control-plane upgrade."""
    steps = []
    if commits:
        steps.append(Step(f"{' and '.join(commits)}, and wait until that is applied"))
    if waits_for_control_plane(poll.snapshot, pool) and could_join_now(poll.snapshot, pool):
        # Let the worker be created during the control plane's upgrade. Reverting that upgrade instead would downgrade
        # the members that already have the new version.
        steps += commands.skip_upgrade_wait_remedy(poll, pool).steps
    return steps


def _marking_steps(poll: Poll, replacement: Replacement, pool: Pool, successor: Machine) -> list[Step]:
    """Return the steps that move the `delete-machine` annotation to the successor, so that it is removed next."""
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    is_next = successor.outdated_reasons and sort_by_deletion_order(poll.snapshot, pool, machines)[0] is successor
    if pool.scope is Scope.CONTROL_PLANE and is_next:
        return []

    siblings = sibling_machines(poll, pool, successor)
    text = f"make {successor.name} go first"
    # The annotation survives an in-place update, and the provider would then keep picking this machine.
    if replacement.is_in_place:
        text += ", and remove the annotation once its update has begun"
    steps = []
    if siblings and not successor.has_delete_annotation:
        steps.append(Step(text, commands.mark_for_deletion(poll, successor.name)))
    for sibling in siblings:
        if sibling.has_delete_annotation:
            steps.append(Step(text, commands.unmark_for_deletion(poll, sibling.name)))
    return steps


def _shutdown_step(successor: Machine) -> Step:
    return Step(
        f"take {successor.name} down by stopping its kubelet or its host, so that Cluster API asks for it first, "
        "and wait until it has not been Ready for a minute"
    )


def _retry_as_remedy(
    poll: Poll, record: Replacement, successor: Machine, preparation: _RetryPreparation, *, active: bool
) -> Remedy:
    """Return the remedy that prepares the retry, and submits it.

    For example: "if the spec of w-4 is at fault, make w-4 go first", and then "replace w-4".
    """
    steps = list(preparation.steps)
    has_word = preparation.needs_shutdown or _needs_word(poll, record, successor)
    # Any other run makes way for a retry with the word. A stop would hold the rest of the rollout afterwards.
    is_busy = is_in_hook_stage(poll) or poll.run_state.workflow.is_suspended or poll.parameters.replace_machine
    if active and (is_busy or not has_word):
        steps.append(stop_run_step(poll))

    text = f"replace {successor.name}"
    # A successor that is taken down can fail even the checks that it has already passed.
    if preparation.needs_shutdown or not record.awaits_only_workloads:
        text += ", which defers the pending hooks and failing checks"
    pool = find_record_pool(poll, record)
    if pool and not preparation.needs_commit and not lags_behind_its_pool(poll, pool, successor):
        text += successor_note(poll, pool)

    loss = assess_loss(poll, successor, has_word=has_word)
    condition, data = f"the spec of {successor.name} is at fault", " and its data exists elsewhere"
    if successor.outdated_reasons:
        condition = f"the spec or the host of {successor.name} is at fault"
    run = commands.submit_replacement(poll, successor.name, has_copy_elsewhere=has_word)
    return conditional_run(condition + (data if loss is Risk.DATA else ""), steps, text, run, loss)


def _same_spec_retry(poll: Poll, record: Replacement, successor: Machine, *, active: bool) -> Remedy:
    """Return the retry of a successor that is up to date, for a fault of its hardware."""
    has_word = _needs_word(poll, record, successor)
    loss = assess_loss(poll, successor, has_word=has_word)
    condition = f"the host of {successor.name} was at fault and is fixed"
    condition += ", and its data exists elsewhere" if loss is Risk.DATA else ""
    run = commands.submit_replacement(poll, successor.name, has_copy_elsewhere=has_word)
    return conditional_run(condition, [stop_run_step(poll)] if active else [], f"replace {successor.name}", run, loss)


def _needs_word(poll: Poll, record: Replacement, successor: Machine) -> bool:
    """Return whether the successor goes only with the word. A check that it has not passed counts as failing."""
    checks = [] if record.has_passed_checks else checks_for_pools(poll, [record.pool_key])
    hook_names = configured_hooks(poll, record.pool_key, Phase.AFTER_MACHINE)
    if record.departures_awaiting_hooks and set(hook_names) - {entry.name for entry in poll.parameters.storage}:
        return True
    run_poll = find_replace_run(poll, successor, checks)
    return run_poll is None or bool(run_poll.parameters.repair_machines)
