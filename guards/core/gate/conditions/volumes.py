"""The preconditions about data. Unlike the others, they hold only a removal that could destroy some."""

from collections.abc import Collection, Iterator

from guards.core.gate import commands
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.order import living
from guards.core.gate.machines.removals import Loss, Removal, could_go, loss_of, removals
from guards.core.gate.machines.tracking import never_ready
from guards.core.model import Machine, Pool
from guards.core.outcomes import Outcome, Status
from guards.core.poll import Poll
from guards.core.verdict import Wait
from guards.shared.preconditions import PER_MACHINE, Probe, how_to_waive, is_waived, parse_probes
from guards.shared.remedies import Purpose, Remedy, Risk, Step, inspection, new_run, safe, several

MOST_NAMED = 10
"""How many claims a run names for one removal. Its waits are stored in the Lease."""


def at_stake(poll: Poll, pool: Pool, machines: Collection[Machine]) -> list[Outcome]:
    """Return the outcomes, waived or not, about the data that wiping these machines would destroy."""
    fresh = never_ready(poll)
    names = {m.name for m in machines if m.node and m.name not in fresh and loss_of(poll, m) is not Loss.NOTHING}
    found: list[Outcome] = []
    for probe, (rule, *_) in PER_MACHINE.items() if names else ():
        if (results := poll.snapshot.probed.outcomes.get(probe)) is not None:
            found += [
                each for each in results if each.pool == pool.reference and (not each.machine or each.machine in names)
            ]
        elif probe in parse_probes(poll.parameters.preconditions) and not poll.run_state.observes:
            found.append(Outcome(rule, Status.UNKNOWN, pool.reference, pool.name, f"{rule} has not been evaluated"))
    return found


def against_a_wipe(poll: Poll, pool: Pool, machines: Collection[Machine]) -> list[Outcome]:
    """Return the outcomes that forbid wiping these machines."""
    waivers = poll.parameters.waive
    found = (each for each in at_stake(poll, pool, machines) if each.status is not Status.SKIPPED)
    return [each for each in found if not is_waived(waivers, each.rule, each.name)]


def to_be_wiped(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the pool's machines that this rollout or a held scale-down may wipe."""
    next_up = {m.uid for removal in removals(poll, pool) for m in could_go(poll, pool, removal)}
    machines = [m for m in living(poll.snapshot.machines_in(pool)) if m.outdated or m.uid in next_up]
    return _not_updated_in_place(poll, pool, machines)


def _not_updated_in_place(poll: Poll, pool: Pool, machines: list[Machine]) -> list[Machine]:
    """Leave out the workers that are known to be updated in place.

    A pool with a surplus deletes some after moving them. A control-plane provider decides only once it has the permit.
    """
    surplus = len(living(poll.snapshot.machines_in(pool))) > pool.replicas
    moving = {each.uid for each in pool.sets if each.outdated and each.moves and not surplus}
    return [m for m in machines if m.machine_set not in moving]


def volume_waits(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Yield a reason to wait for each volume that this removal could destroy.

    It pages at once, except during another replacement, whose rebuild may end it.
    """
    found = against_a_wipe(poll, pool, _not_updated_in_place(poll, pool, could_go(poll, pool, removal)))
    records = (*open_replacements(poll), *gate_of(poll.snapshot).records.replacements)
    rebuilding = any(each.departed_at for each in records)
    for each in found[:MOST_NAMED]:
        failed = each.status is Status.FAILED
        text = each.text if failed else f"not checked: {each.text}"
        remedies = list(each.remedies or [safe("fix the cause, so that the data survives the wipe")])
        if each.machine not in ("", *(m.name for m in removal.machines)):
            text += f"; the controller could pick {each.machine} instead"
            remedies += [several(f"make {removal} go first", (commands.mark(poll, m.name) for m in removal.machines))]
        remedies.append(_next_run(poll, each))
        urgent = failed and not (rebuilding and each.rule in PER_MACHINE[Probe.STORAGE])
        yield Wait(each.rule, text, key=f"{each.rule}/{each.name}", remedies=tuple(remedies), urgent=urgent)
    if more := found[MOST_NAMED:]:
        listing = inspection("list all the volumes", commands.cli(poll, "plan"))
        yield Wait(more[0].rule, f"{len(more)} more volumes", key="more", remedies=(listing,))


def _next_run(poll: Poll, outcome: Outcome) -> Remedy:
    """Return how to go on with a changed config file. The waiting run would keep its settings."""
    stop = Step("stop the run", commands.cli(poll, "stop"))
    if outcome.rule == "unguarded-volume" and outcome.status is Status.FAILED:
        install = Step("apply rollout.yaml (under GitOps, add --no-apply and sync)", "capi-rollout install")
        return Remedy("start a run", commands.submit(poll), Risk.NOTHING, (stop, install), Purpose.RERUN)
    return new_run(commands.submit(poll), Step(how_to_waive(outcome.rule, outcome.name)), stop, loss=Risk.DATA)
