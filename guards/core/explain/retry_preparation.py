"""The steps that make Cluster API ask to remove a faulty new machine (the successor), so that a run can replace it.

A run can only permit a removal that Cluster API requests. Cluster API starts with the oldest outdated MachineSet, whose
healthy workers may have the last copy of some data. So the operator takes as many of these steps as are needed:

1. Revert or correct the change in git, which makes the successor outdated.
2. Put the `delete-machine` annotation on the successor.
3. If an older MachineSet would still go first, take the successor down.

For example, a bad template has replaced w-1 with w-4, while w-2 and w-3 are still in the old MachineSet. After an exact
revert only w-4 is outdated, so step 1 is enough. After a correction all three are outdated, and w-2 or w-3 would go
first, so step 3 is needed too.
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

from guards.core.gate import commands
from guards.core.gate.conditions.upgrade_path import revert_limit
from guards.core.gate.machines.accounting import machines_in_set
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.order import exclude_deleting, sort_by_deletion_order
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.versions import could_join_now, find_blocking_skew, waits_for_control_plane
from guards.core.model import Machine, MachineSet, Pool
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.parameters import Scope
from guards.shared.durations import format_duration
from guards.shared.remedies import Step


@dataclass(frozen=True, slots=True)
class RetryPreparation:
    """The operator's steps before a retry."""

    steps: list[Step]
    needs_commit: bool
    needs_shutdown: bool


def prepare_retry(poll: Poll, record: Replacement, pool: Pool, successor: Machine) -> RetryPreparation:
    """Return the steps after which Cluster API asks to remove the successor."""
    revert = _plan_revert(poll, pool, successor)
    commits = revert.commits + _commits_against_side_effects(poll, pool, successor)
    steps = _spec_change_steps(poll, pool, commits) + _marking_steps(poll, record, pool, successor)
    if revert.needs_shutdown:
        steps.append(_shutdown_step(poll, successor))
    return RetryPreparation(steps, needs_commit=bool(commits), needs_shutdown=revert.needs_shutdown)


class _RevertPlan(NamedTuple):
    """How to undo the faulty change (step 1), and whether the successor must also be taken down (step 3)."""

    commits: list[str]
    """The changes to make in git, each worded as an instruction."""
    needs_shutdown: bool


def _plan_revert(poll: Poll, pool: Pool, successor: Machine) -> _RevertPlan:
    """Return the commit that the retry needs, if any, and whether the successor must also be taken down."""
    older_sets = _older_sets(pool, successor)
    commits = []
    if successor.outdated_reasons:
        another_goes_first = any(machine_set.is_outdated for machine_set in older_sets)
    else:
        commits.append(f"revert or correct the last change to {pool}{revert_limit(poll.snapshot)}")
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
        reverted = replace(pool, version=machine.version)
        for control_plane in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE):
            if find_blocking_skew(reverted, control_plane):
                return False
    return True


def _commits_against_side_effects(poll: Poll, pool: Pool, successor: Machine) -> list[str]:
    """Return the commits that keep Cluster API from removing a second machine, or from delaying the new successor."""
    commits = []
    removals = [removal for removal in predict_removals(poll, pool) if successor in removal.machines]
    if any(len(removal.machines) > 1 for removal in removals):  # a scale-down would take another machine along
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

    siblings = [
        sibling
        for sibling in machines
        if sibling is not successor and sibling.machine_set_uid == successor.machine_set_uid
    ]
    text = f"make {successor.name} go first"
    if (
        replacement.is_in_place
    ):  # the annotation survives the update, and the provider would then keep picking this machine
        text += ", and remove the annotation once its update has begun"
    steps = []
    if siblings and not successor.has_delete_annotation:
        steps.append(Step(text, commands.mark_for_deletion(poll, successor.name)))
    for sibling in siblings:
        if sibling.has_delete_annotation:
            steps.append(Step(text, commands.unmark_for_deletion(poll, sibling.name)))
    return steps


def _shutdown_step(poll: Poll, successor: Machine) -> Step:
    delay = format_duration(poll.parameters.repair_after)
    return Step(
        f"take {successor.name} down by stopping its kubelet or its host, "
        f"so that Cluster API asks for it first; a run removes it after {delay}"
    )
