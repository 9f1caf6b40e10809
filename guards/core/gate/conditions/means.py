"""Choose how a run with `--replace` removes its machine: by a permit for Cluster API, or by a go-ahead for a person.

A go-ahead works for any machine that gets a successor, but a worker then returns with its old spec. A permit works only
if Cluster API wants to remove one machine, and is certain to take this one. The run then uses it for:

- A pending scale-down.
- The outdated successor of an open replacement. But a control-plane provider may never remove a member that is
  unhealthy, so that gets a go-ahead if it can.
- Any other outdated machine that is down, if it cannot get a go-ahead, or is a worker with the `delete-machine`
  annotation.

The run chooses at its first poll, and never switches, because the successor's spec depends on the means.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from guards.core.gate.conditions.successors import find_creation_blockers
from guards.core.gate.conditions.wiping import marking_remedy
from guards.core.gate.machines.accounting import living_machines_in_set, machines_pending_removal
from guards.core.gate.machines.etcd_evidence import MIN_CONTROL_PLANE_REPLICAS
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.named import (
    go_ahead_for,
    has_unused_go_ahead,
    is_deserted,
    machine_to_delete,
    named_pool,
    old_set_of,
    updated_pin,
    with_successor_version,
)
from guards.core.gate.machines.order import exclude_deleting, sibling_machines
from guards.core.gate.machines.prediction import predict_removals, predict_repairs
from guards.core.gate.machines.removals import Loss, Removal, classify_loss
from guards.core.gate.machines.requests import predict_scale_downs
from guards.core.gate.machines.roster import is_departing
from guards.core.gate.machines.tracking import tracked_records
from guards.core.model import Machine, MachineSet, Pool
from guards.core.poll import Poll, is_available
from guards.core.run_state import RunState
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy, new_run_remedy, safe_remedy, suggest_rerun
from guards.shared.runs import RunKind


@dataclass(frozen=True, slots=True)
class Means:
    """How the named machine goes, and what follows it."""

    machine: Machine
    pool: Pool
    uses_permit: bool
    removal: Removal | None
    """None if the run has chosen a permit, and Cluster API is no longer certain to take the machine."""
    has_successor: bool
    old_set: MachineSet | None
    """The outdated MachineSet that creates the successor. None if that gets the pool's present spec."""
    to_mark: tuple[Machine, ...] = ()
    """With `to_unmark`, the changes of `delete-machine` annotations after which a run would use a permit."""
    to_unmark: tuple[Machine, ...] = ()


def choose_means(poll: Poll) -> Means | None:
    """Return how the run removes the named machine. None in other runs, and if that has no pool or is being deleted."""
    return poll.memoize(_choose_means)


def _choose_means(poll: Poll) -> Means | None:
    machine, pool = machine_to_delete(poll), named_pool(poll)
    if machine is None or pool is None or machine not in poll.snapshot.machines_in_pool(pool):
        return None

    pin = poll.run_state.named_machine
    has_successor = len(exclude_deleting(poll.snapshot.machines_in_pool(pool))) <= pool.replicas
    go_ahead = Removal(go_ahead_for(poll, machine), (machine,), classify_loss(poll, machine))
    means = Means(
        machine, pool, pin is not None and pin.uses_permit, go_ahead, has_successor, old_set_of(pool, machine)
    )
    if means.uses_permit:
        means = replace(means, removal=None, old_set=None)
    wanted = _wanted_removal(poll, means)
    if wanted is None or not (means.uses_permit or _is_permit_better(poll, means)):
        return means

    if not _is_certain(poll, means, wanted):
        to_mark = () if machine.has_delete_annotation else (machine,)
        to_unmark = tuple(
            rival for rival in sibling_machines(poll, means.pool, means.machine) if rival.has_delete_annotation
        )
        return replace(means, to_mark=to_mark, to_unmark=to_unmark)
    if not (means.uses_permit or machine.has_delete_annotation) and _needs_mark_to_opt_in(poll, means):
        return replace(means, to_mark=(machine,))
    if pin and not pin.uses_permit:
        return means
    loss = Loss.SURPLUS if go_ahead.loss is Loss.HEALTHY and not has_successor else go_ahead.loss
    return replace(means, uses_permit=True, removal=replace(wanted, loss=loss), old_set=None)


def _wanted_removal(poll: Poll, means: Means) -> Removal | None:
    """Return the controller's next removal, if it takes one machine and could take the named one."""
    machine, pool = means.machine, means.pool
    is_to_stay = means.has_successor and not machine.outdated_reasons
    if is_to_stay or is_departing(machine) or machine.in_place_update_message:
        return None
    if pool.scope is Scope.CONTROL_PLANE:
        return next(iter(predict_removals(poll, pool)), None)

    if not is_down(machine, poll):
        predicted = predict_removals(poll, pool)
    elif machine.outdated_reasons and machine.machine_set_uid not in predict_scale_downs(poll.snapshot, pool):
        return None
    else:
        predicted = predict_repairs(poll, pool)
    in_its_set = (removal for removal in predicted if removal.permit.uid == machine.machine_set_uid)
    return next((removal for removal in in_its_set if len(removal.machines) == 1), None)


def _is_permit_better(poll: Poll, means: Means) -> bool:
    machine, pool = means.machine, means.pool
    if not means.has_successor:
        return True
    if not (_is_successor(poll, machine) or is_down(machine, poll)):
        return False  # that would be a step of the rollout
    if not _may_get_go_ahead(poll, means):
        return True
    if pool.scope is Scope.CONTROL_PLANE:
        return is_available(machine) and pool.etcd_healthy and not pool.health_problems
    return not (is_down(machine, poll) and means.old_set and means.old_set.updates_in_place)  # no update revives it


def _needs_mark_to_opt_in(poll: Poll, means: Means) -> bool:
    """Return whether the machine is to keep its old spec, unless a person marks it as the rollout's next."""
    return not _is_successor(poll, means.machine) and _may_get_go_ahead(poll, means)


def _is_successor(poll: Poll, machine: Machine) -> bool:
    return any(each.successor_name == machine.name and each.gone_at for each in tracked_records(poll).replacements)


def _may_get_go_ahead(poll: Poll, means: Means) -> bool:
    return not poll.run_state.workflow.is_unattended and not any(_go_ahead_refusals(poll, means))


def _is_certain(poll: Poll, means: Means, wanted: Removal) -> bool:
    """Return whether the permit can take no other machine.

    A worker's permit names only its MachineSet, which prefers any machine that fails, unless another is marked.
    """
    if wanted.machines != (means.machine,):
        return False
    rivals = sibling_machines(poll, means.pool, means.machine)
    if means.pool.scope is Scope.CONTROL_PLANE or not rivals:
        return True
    return means.machine.has_delete_annotation and not any(rival.has_delete_annotation for rival in rivals)


def note_named_machine(poll: Poll) -> RunState:
    """Pin the named machine and the means at the run's first poll, and note whether it is down until it leaves."""
    if poll.parameters.kind is not RunKind.REPLACE:
        return poll.run_state
    pin = updated_pin(poll)
    if poll.run_state.named_machine is None and (means := choose_means(poll)):
        pin = replace(pin, uses_permit=means.uses_permit)
    return replace(poll.run_state, named_machine=pin)


def named_removal(poll: Poll, pool: Pool) -> Removal | None:
    """Return the removal of the named machine if it is in this pool, and somebody is there to carry it out."""
    means = choose_means(poll)
    if means is None or means.pool.uid != pool.uid or is_deserted(poll) or has_unused_go_ahead(poll):
        return None
    return means.removal


def annotation_remedy(poll: Poll, means: Means) -> Remedy | None:
    """Return the commands after which Cluster API takes the machine, or None if none would change the means."""
    steps = [commands.mark_for_deletion(poll, machine.name) for machine in means.to_mark]
    steps += [commands.unmark_for_deletion(poll, machine.name) for machine in means.to_unmark]
    if not steps:
        return None
    outcome = "for a successor with the new spec, " if means.has_successor and means.old_set else ""
    return marking_remedy(poll, [means.machine], f"{outcome}make Cluster API take {means.machine.name} next", steps)


def means_refusals(poll: Poll, means: Means) -> Iterator[Finding]:
    """Yield why the machine cannot go by the chosen means."""
    findings = _permit_refusals(poll, means) if means.uses_permit else _go_ahead_refusals(poll, means)
    for finding in findings:
        yield with_annotation_remedy(poll, means, finding)


def with_annotation_remedy(poll: Poll, means: Means, finding: Finding) -> Finding:
    """Return the finding with the way to a permit in place of its remedies, if an annotation opens that way."""
    mark = annotation_remedy(poll, means)
    if mark is None:
        return finding
    again = new_run_remedy(commands.submit_named_machines(poll), *mark.steps, text=f"replace {means.machine.name}")
    return replace(finding, remedies=(replace(again, loss=mark.loss),))


def _refusal(text: str, *remedies: Remedy) -> Finding:
    return Finding("replace", text, remedies=remedies)


def _permit_refusals(poll: Poll, means: Means) -> Iterator[Finding]:
    machine = means.machine
    if is_departing(machine):
        return
    if means.removal is None and machine not in machines_pending_removal(poll, means.pool):
        again = new_run_remedy(commands.submit_named_machines(poll), text=f"replace {machine.name} anew")
        yield _refusal(f"Cluster API is no longer certain to take {machine.name} next", again)
    elif means.has_successor:
        yield from _creation_refusals(poll, machine, means.pool)


def _go_ahead_refusals(poll: Poll, means: Means) -> Iterator[Finding]:
    """Refuse a machine that would get no successor, or whose vote etcd needs, or if etcd cannot be asked about that."""
    machine, pool = means.machine, means.pool
    if _has_surplus(poll, pool, machine):
        wait = safe_remedy(f"let {pool} finish its scale-down or its rollout first", commands.cli(poll, "explain"))
        text = f"{pool} has more machines than it wants, so Cluster API would create no successor for {machine.name}"
        yield _refusal(text, wait)
    if pool.scope is Scope.WORKERS:
        yield from _creation_refusals(poll, machine, with_successor_version(pool, machine))
    elif pool.replicas < MIN_CONTROL_PLANE_REPLICAS:
        scale_up = safe_remedy(f"add hosts, and scale {pool} to {MIN_CONTROL_PLANE_REPLICAS} first")
        yield _refusal(f"replicas is {pool.replicas}, so etcd has no quorum without {machine.name}", scale_up)
    elif problem := poll.snapshot.talos_access_problem:
        yield _refusal(
            f"etcd cannot be asked whether it can lose {machine.name}: {problem}",
            commands.store_talosconfig_remedy(poll.parameters),
            suggest_rerun(commands.submit(poll), f"replace {machine.name}"),
        )


def _creation_refusals(poll: Poll, machine: Machine, pool: Pool) -> Iterator[Finding]:
    for blocker in find_creation_blockers(poll, pool) if pool.scope is Scope.WORKERS else ():
        roll_out = new_run_remedy(commands.submit_everything(poll), text="roll out the pending change instead")
        yield _refusal(f"{machine.name} would get no successor: {blocker.text}", roll_out)


def _has_surplus(poll: Poll, pool: Pool, machine: Machine) -> bool:
    """Return whether the pool or the machine's MachineSet is too large, or is about to be scaled down."""
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    if max(len(machines), sum(machine_set.replicas for machine_set in pool.machine_sets)) > pool.replicas:
        return True
    own_sets = [machine_set for machine_set in pool.machine_sets if machine_set.uid == machine.machine_set_uid]
    return any(len(living_machines_in_set(poll.snapshot, pool, own)) > own.replicas for own in own_sets)
