"""A possible repair run, and the cluster as that run would find it after the operator's steps.

A repair run alone often cannot remove a failed machine, because Cluster API does not ask to remove it. The operator
must first annotate the machine, change `replicas` or the template, or close a replacement. A `RepairAttempt` is one
combination of these steps, and `simulate_attempt` applies it to a copy of the poll.

`repair_runs` searches for the attempts that would get a permit, and `attempt_as_remedy` words them.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from guards.core.gate.machines.accounting import scale_down_needs_permit
from guards.core.gate.machines.health import never_had_a_node
from guards.core.gate.machines.last_copies import down_machines_with_data, name_required_reason
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.removals import holds_no_data
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.replacements.checks import checks_for_pools
from guards.core.model import Machine, MachineSet, Pool, Snapshot
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.wording import commands
from guards.core.wording.diagnoses.new_machines import is_starting
from guards.core.wording.phrases import join_machine_names
from guards.core.wording.remedies.skipping import is_only_data_safeguard
from guards.core.wording.remedies.stopped_pools import successor_note
from guards.shared.messages.remedies import Remedy, Risk, Step, new_run_remedy
from guards.shared.runs import RunKind


@dataclass(frozen=True, slots=True)
class RepairAttempt:
    """A repair run that is aimed at some machines of one pool, and what the operator does before it."""

    pool: Pool
    targets: tuple[Machine, ...] = ()  # the failed machines that the run is to remove
    replica_delta: int = 0
    """The number that the operator adds to the pool's `replicas`.

    -1 makes Cluster API remove a machine. A positive number undoes a pending scale-down, in which Cluster API would
    remove several machines at once.
    """
    changes_template: bool = False
    """Whether the operator first changes the template, so that every machine is outdated.

    This helps if an up-to-date machine is down, because Cluster API then replaces no other machine of the pool.
    """
    records_to_close: tuple[Replacement, ...] = ()
    """The open replacements that the operator closes first.

    While such a replacement is open, the gate wants its failed successor removed first, but Cluster API asks for an
    older machine.
    """
    marks_targets: bool = False  # the targets, and no other machines of the pool, first get `delete-machine`

    @property
    def scales_down(self) -> bool:
        return self.replica_delta < 0

    @property
    def target_names(self) -> set[str]:
        return {target.name for target in self.targets}


def simulate_attempt(poll: Poll, attempt: RepairAttempt) -> tuple[Poll, Pool]:
    """Return the poll and the pool as they would be after the attempt's steps."""
    pool = _simulate_pool(attempt)
    pools = tuple(pool if other.uid == pool.uid else other for other in poll.snapshot.pools)
    snapshot = replace(poll.snapshot, pools=pools, machines=_simulate_machines(poll.snapshot, attempt))
    poll = replace(poll, snapshot=snapshot)

    # The run must name each target that may hold a last copy. The open records are the evidence for that, so choose the
    # names before closing any record.
    named = tuple(target.name for target in attempt.targets if name_required_reason(poll, target))
    parameters = poll.parameters.for_run(RunKind.REPAIR, vouched_for=named)
    snapshot = _without_records(snapshot, attempt.records_to_close)
    return replace(poll, snapshot=snapshot, parameters=parameters), pool


def _simulate_pool(attempt: RepairAttempt) -> Pool:
    """Return the pool with the attempt's replicas, order of removal and MachineSets."""
    pool = replace(attempt.pool, replicas=attempt.pool.replicas + attempt.replica_delta)
    if attempt.marks_targets:
        target_names = attempt.target_names
        targets_first = sorted(pool.removal_order, key=lambda name: name not in target_names)
        pool = replace(pool, removal_order=tuple(targets_first))
    if attempt.changes_template:
        old_sets = [replace(machine_set, is_outdated=True) for machine_set in pool.machine_sets]
        # This stands for the MachineSet that Cluster API would create. Its name and UID are placeholders.
        new_set = MachineSet("new", "new", generation=1, replicas=0, is_outdated=False)
        pool = replace(pool, machine_sets=(*old_sets, new_set))
    return pool


def _simulate_machines(snapshot: Snapshot, attempt: RepairAttempt) -> tuple[Machine, ...]:
    """Return all machines, with the attempt's annotations and new template applied to those of its pool."""
    target_names = attempt.target_names
    pool_machines_by_uid = {}
    for machine in snapshot.machines_in_pool(attempt.pool):
        if attempt.marks_targets:
            machine = replace(machine, has_delete_annotation=machine.name in target_names)
        if attempt.changes_template:
            machine = replace(machine, outdated_reasons=("a new template",))
        pool_machines_by_uid[machine.uid] = machine
    return tuple(pool_machines_by_uid.get(machine.uid, machine) for machine in snapshot.machines)


def _without_records(snapshot: Snapshot, closed: tuple[Replacement, ...]) -> Snapshot:
    gate = snapshot.gate
    if not closed or gate is None:
        return snapshot
    closed_names = {record.name for record in closed}
    still_open = tuple(record for record in gate.records.replacements if record.name not in closed_names)
    records = replace(gate.records, replacements=still_open)
    return replace(snapshot, gate=replace(gate, records=records))


def count_surplus(poll: Poll, pool: Pool) -> int:
    """Return how many more machines the pool has than replicas. Negative if it has fewer."""
    return len(exclude_deleting(poll.snapshot.machines_in_pool(pool))) - pool.replicas


def has_reusable_host(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine holds no data, and has a host that a new machine can take."""
    return holds_no_data(poll, machine) and machine.has_host


def machines_awaiting_host(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the machines that wait for a host.

    For each machine that the pool has beyond its replicas, one is left out, because the pool needs one host fewer.
    """
    waiting = []
    for machine in exclude_deleting(poll.snapshot.machines_in_pool(pool)):
        if not never_had_a_node(machine) or machine.awaits_bootstrap_data:
            continue
        if not is_starting(poll, machine):
            waiting.append(machine)

    surplus = max(count_surplus(poll, pool), 0)
    return waiting[surplus:]


def attempt_as_remedy(poll: Poll, attempt: RepairAttempt) -> Remedy:
    """Return the remedy that carries out the attempt.

    For example: "if the data of w-1 exists elsewhere, make w-1 go first", and then "start a repair run to replace w-1".

    `last_copy_names` lists the targets that may have the only copy of some data. The operator must accept their loss by
    naming them with `--machine`.
    """
    simulated_poll, scaled_pool = simulate_attempt(poll, attempt)
    last_copy_names = simulated_poll.parameters.repair_machines
    gets_successor = count_surplus(poll, scaled_pool) <= 0
    goal = _describe_goal(poll, attempt, last_copy_names, gets_successor=gets_successor)
    if gets_successor and not attempt.changes_template:
        goal += successor_note(poll, attempt.pool)
    run = commands.submit_named_machines(simulated_poll)
    instructions = list(_instructions_before_the_run(poll, attempt, last_copy_names))
    if_clause = _describe_condition(poll, attempt, last_copy_names)
    risk = _assess_risk(poll, attempt, last_copy_names)
    if not instructions:
        return new_run_remedy(run, text=f"{if_clause}start a repair run to {goal}", loss=risk)

    # The "if" clause opens the remedy, so only the first instruction gets it.
    first_instruction, *later_instructions = instructions
    steps = [replace(step, text=if_clause + step.text) for step in first_instruction]
    for instruction in later_instructions:
        steps += instruction
    return new_run_remedy(run, *steps, text=f"start a repair run to {goal}", loss=risk)


def _instructions_before_the_run(
    poll: Poll, attempt: RepairAttempt, last_copy_names: Sequence[str]
) -> Iterator[list[Step]]:
    """Yield the instructions that precede the run.

    An instruction is a list of steps with the same text, because it can need several commands.
    """
    pool = attempt.pool
    if attempt.marks_targets:
        text = f"make {join_machine_names(attempt.targets)} go first"
        marking_steps = [Step(text, command) for command in _marking_commands(poll, attempt)]
        if marking_steps:
            yield marking_steps
    if attempt.changes_template:
        commit = f"change the template of {pool} in git, or set its rollout.after"
        yield [Step(f"{commit}, so that all its machines are outdated")]
    if attempt.replica_delta:
        yield [Step(_describe_scaling(poll, attempt, last_copy_names))]
    for replacement in attempt.records_to_close:
        yield [Step(commands.describe_closing(replacement), commands.close_replacement(poll, replacement))]


def _marking_commands(poll: Poll, attempt: RepairAttempt) -> Iterator[str]:
    """Yield the commands after which exactly the targets have the `delete-machine` annotation."""
    for machine in exclude_deleting(poll.snapshot.machines_in_pool(attempt.pool)):
        is_target = machine in attempt.targets
        if is_target and not machine.has_delete_annotation:
            yield commands.mark_for_deletion(poll, machine.name)
        elif machine.has_delete_annotation and not is_target:
            yield commands.unmark_for_deletion(poll, machine.name)


def _describe_scaling(poll: Poll, attempt: RepairAttempt, last_copy_names: Sequence[str]) -> str:
    """Return the instruction to change `replicas`, with its reason or a warning."""
    scale = f"set replicas of {attempt.pool} to {attempt.pool.replicas + attempt.replica_delta} in git"
    if not attempt.scales_down:
        return f"{scale} for now, so that Cluster API removes only one machine"

    also_down = [machine for machine in down_machines_with_data(poll) if machine not in attempt.targets]
    if last_copy_names and also_down and not scale_down_needs_permit(poll.snapshot, attempt.pool):
        names = join_machine_names(also_down)
        return f"{scale}, which may need no permit, and then only your checks protect a last copy on {names}"
    if has_reusable_host(poll, attempt.targets[0]):
        return f"{scale}, so that Cluster API removes a machine, and back to {attempt.pool.replicas} after the repair"
    return scale


def _describe_goal(poll: Poll, attempt: RepairAttempt, last_copy_names: Sequence[str], *, gets_successor: bool) -> str:
    """Return what the run does to the targets."""
    targets = attempt.targets
    if gets_successor:
        goal = f"replace {join_machine_names(targets)}"
    elif len(targets) > 1:
        goal = f"remove one of {join_machine_names(targets)}"
    else:
        goal = f"remove {join_machine_names(targets)}"

    if not last_copy_names and holds_no_data(poll, targets[0]):
        return f"{goal}, which never held data"
    if gets_successor and any(target.is_kubelet_unresponsive for target in targets):  # the host itself may be dead
        hosts = "their hosts" if len(targets) > 1 else "its host"
        return f"{goal}, which needs {hosts} to work"
    return goal


def _describe_condition(poll: Poll, attempt: RepairAttempt, last_copy_names: Sequence[str]) -> str:
    """Return what the operator must know to be true, as in "if the checks pass, ". Empty if nothing."""
    target = attempt.targets[0]
    conditions = []
    lost_machine = _machine_with_lost_host(poll, attempt, last_copy_names)
    if lost_machine:
        conditions.append(f"the host of {lost_machine.name} is lost")
    if last_copy_names and lost_machine is target:
        conditions.append("its data exists elsewhere")
    elif last_copy_names:
        conditions.append(f"the data of {', '.join(last_copy_names)} exists elsewhere")

    if checks_for_pools(poll, [pool_key_of(attempt.pool)]) and not holds_no_data(poll, target):
        conditions.append("the checks pass")
    if not conditions:
        return ""
    return f"if {' and '.join(conditions)}, "


def _machine_with_lost_host(poll: Poll, attempt: RepairAttempt, last_copy_names: Sequence[str]) -> Machine | None:
    """Return the machine whose host the scale-down gives up for good. None if no host is given up."""
    target = attempt.targets[0]
    if not attempt.scales_down or has_reusable_host(poll, target):
        return None
    if last_copy_names:
        awaiting_host = machines_awaiting_host(poll, attempt.pool)
        if awaiting_host:
            return awaiting_host[0]  # it can take the host that the target frees
    return target


def _assess_risk(poll: Poll, attempt: RepairAttempt, last_copy_names: Sequence[str]) -> Risk:
    """Return the worst that the operator can lose by following the attempt."""
    if last_copy_names:
        return Risk.DATA
    if any(is_only_data_safeguard(poll, replacement) for replacement in attempt.records_to_close):
        return Risk.DATA
    if attempt.records_to_close:
        return Risk.SAFEGUARDS
    return Risk.NOTHING
