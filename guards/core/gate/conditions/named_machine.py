"""Decide what a run with `--replace` refuses, and what its machine waits for besides the usual holds.

A refusal is something that waiting does not change, such as a pool that would create no successor. The command, the
preflight and every poll until the deletion ask for the refusals, so a change in between revokes the permit or go-ahead.
"""

from collections.abc import Iterator

from guards.core.gate.conditions.means import choose_means, means_refusals
from guards.core.gate.conditions.shown import lapse_refusals
from guards.core.gate.machines.accounting import is_gate_open, usable_permits
from guards.core.gate.machines.consent import has_word
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.last_copies import name_required_reason
from guards.core.gate.machines.named import (
    machine_to_delete,
    named_machine,
    own_go_aheads,
    started_replacement,
)
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import Removal
from guards.core.gate.replacements.records import other_replacements
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.shared.messages.remedies import Remedy, Risk, new_run_remedy, safe_remedy
from guards.shared.runs import RunKind

LAST_COPY_KEY = "last-copy"
"""The key of the refusal that `--data-exists-elsewhere` lifts."""


def replace_refusals(poll: Poll) -> list[Finding]:
    """Return why the run cannot replace the machine that `--replace` names. Empty once its deletion has begun."""
    if poll.parameters.kind is not RunKind.REPLACE:
        return []
    if contradictions := list(_contradictions(poll)):
        return contradictions
    machine, means = machine_to_delete(poll), choose_means(poll)
    if machine is None:
        return list(_unknown_machine_refusals(poll))
    if means is None:
        text = f"{machine.name} {machine.orphan_reason}, so Cluster API would create no successor"
        return [_refusal(text, commands.repair_remedy(poll, machine))]

    pool = means.pool
    refusals = [*_authority_refusals(poll, pool), *_successor_refusals(poll, pool, machine)]
    refusals += means_refusals(poll, means)
    return refusals or list(_last_copy_refusals(poll, machine)) or list(lapse_refusals(poll, means))


def _refusal(text: str, *remedies: Remedy) -> Finding:
    return Finding("replace", text, remedies=remedies)


def _contradictions(poll: Poll) -> Iterator[Finding]:
    parameters = poll.parameters
    name = parameters.replace_machine
    if not parameters.enforce:
        yield _refusal(
            f"Cluster {poll.snapshot.cluster.name} is in watch mode, and --replace needs the gate",
            commands.TURN_ON_THE_GATE,
        )
    if parameters.exceeds_one_machine:
        alone = new_run_remedy(commands.submit_replacement(poll, name), text=f"replace only {name}")
        yield _refusal("--replace takes one machine, so it excludes --repair, --pool and any other name", alone)


def _unknown_machine_refusals(poll: Poll) -> Iterator[Finding]:
    """Refuse a name that is neither a Machine nor an open replacement, unless this run has seen that Machine."""
    pin = poll.run_state.named_machine
    name = poll.parameters.replace_machine
    if named_machine(poll) or started_replacement(poll):
        return
    if pin and pin.pool_key:
        namesake = poll.snapshot.find_machine(name)
        may_be_successor = own_go_aheads(poll) or (pin.uses_permit and poll.run_state.tally.replaced_count)
        if namesake and namesake.uid != pin.uid and not may_be_successor:
            yield _refusal(
                f"{name} has a new UID, so it may be another machine", commands.inspect_machines_remedy(poll)
            )
        return
    # No similar name is offered: after a finished replacement, that would be another machine of the pool.
    on_node = join_truncated(machine.name for machine in poll.snapshot.machines if machine.node_name == name)
    hint = f"that is the Node of Machine {on_node}" if on_node else "it may have been replaced already"
    text = f"no gated pool of Cluster {poll.snapshot.cluster.name} has a Machine {name} ({hint})"
    yield _refusal(text, commands.inspect_machines_remedy(poll))


def _authority_refusals(poll: Poll, pool: Pool) -> Iterator[Finding]:
    """Refuse a pool in which the run could not keep other machines from going, or that it does not supervise."""
    name = poll.parameters.replace_machine
    if not poll.parameters.covers(pool.scope):
        whole = new_run_remedy(commands.submit_replacement(poll, name), text="leave out --scope")
        yield _refusal(f"{name} is not in the scope {poll.parameters.scope}", whole)
    if pool.is_exempt:
        gate = safe_remedy("remove the pool from `exempt` in rollout.yaml, then repeat capi-rollout install")
        yield _refusal(f"{pool} is exempt, so nothing would hold its other machines", gate)
    elif is_gate_open(poll.snapshot, pool):
        close = safe_remedy("close the gate", commands.cli(poll, "gate close"))
        yield _refusal(f"the gate is open for {pool}, so nothing would hold its other machines", close)
    if pool.unsupported_strategy_reason:
        yield _refusal(pool.unsupported_strategy_reason, safe_remedy(f"correct the strategy of {pool} in git"))


def _successor_refusals(poll: Poll, pool: Pool, machine: Machine) -> Iterator[Finding]:
    """Refuse a machine for which Cluster API would create no successor."""
    no_successor = f"so Cluster API would create no successor for {machine.name}"
    cluster = poll.snapshot.cluster
    if pool.deleting:
        yield _refusal(f"{pool} is being deleted, {no_successor}", commands.inspect_cluster_remedy(poll))
    if paused := (f"Cluster {cluster.name}",) if cluster.paused else pool.paused_object_names:
        resume = safe_remedy("resume what is paused", commands.cli(poll, "release"))
        yield _refusal(f"{join_truncated(paused)} is paused, {no_successor}", resume)


def _last_copy_refusals(poll: Poll, machine: Machine) -> Iterator[Finding]:
    """Refuse a machine that is down and may have the last copy of some data, unless that is said to exist elsewhere."""
    reason = name_required_reason(poll, machine) if is_down(machine, poll) else ""
    if reason and not has_word(poll, machine):
        remedies = commands.repair_remedy(poll, machine), give_up_remedy(poll, machine)
        yield Finding("repair", reason, remedies=remedies, key=LAST_COPY_KEY)


def other_rebuilds(poll: Poll, machine: Machine) -> list[Replacement]:
    """Return the begun replacements of other machines, whose copies may still be rebuilding."""
    records = other_replacements(poll, [machine])
    return [record for record in records if record.removal_started_at and record.successor_name != machine.name]


def give_up_remedy(poll: Poll, machine: Machine) -> Remedy:
    command = commands.submit_replacement(poll, machine.name, has_copy_elsewhere=True)
    return new_run_remedy(command, text=f"if its data exists elsewhere, replace {machine.name}", loss=Risk.DATA)


def named_machine_holds(poll: Poll, removal: Removal) -> Iterator[Finding]:
    """Hold the machine after a refusal, and while a controller may remove another machine of any pool."""
    yield from replace_refusals(poll)
    for permit in usable_permits(poll):
        if permit != removal.permit:
            yield Finding("order", f"the permit for {permit} may still be used")
    if removal.takes_only_unavailable:
        return
    for pool in poll.snapshot.pools:
        if is_gate_open(poll.snapshot, pool) and predict_removals(poll, pool):
            yield Finding("order", f"{pool} rolls without permits")


def describe_successor(poll: Poll) -> str:
    """Say which spec the named machine's successor gets. Empty once the machine is being deleted."""
    means = choose_means(poll)
    if means is None:
        return ""
    pool, changes = means.pool, join_truncated(means.machine.outdated_reasons)
    if not means.has_successor:
        return f"it gets no successor, because {pool} has been scaled down"
    if old_set := means.old_set:
        return f"its successor gets the old spec of MachineSet {old_set.name}, and stays outdated ({changes})"
    if changes:
        return f"its successor gets the new spec of {pool}, unlike {means.machine.name} ({changes})"
    return f"its successor gets the present spec of {pool}"
