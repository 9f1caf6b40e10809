"""Find the repair runs that would get a permit, and the steps that an operator must take before each."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice, product

from guards.core.explain.other_runs import frees_the_next_machine, gets_a_permit, is_starting, next_run
from guards.core.gate import commands
from guards.core.gate.conditions.checks import checks_of
from guards.core.gate.conditions.data_safety import most_open
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.conditions.repairs import why_named
from guards.core.gate.machines.accounting import gate_of, holds_scale_down
from guards.core.gate.machines.damage import down_with_data
from guards.core.gate.machines.health import DOWN_AFTER, is_down, never_had_a_node
from guards.core.gate.machines.order import living, pools_in_order
from guards.core.gate.machines.removals import is_empty
from guards.core.gate.machines.roster import key_of
from guards.core.model import Machine, MachineSet, Pool
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.wording import names
from guards.parameters import Scope
from guards.shared.remedies import Remedy, Risk, Step, new_run

MOST_OFFERS = 3


@dataclass(frozen=True, slots=True)
class Attempt:
    """A repair run that is aimed at some machines of one pool, and what the operator does before it."""

    pool: Pool
    targets: tuple[Machine, ...] = ()
    scales_by: int = 0
    """The change of `replicas`. A scale-down is undone if Cluster API would remove several machines in one write."""
    outdates: bool = False
    """Whether a commit first makes every machine outdated, since one that is up to date and down blocks the others."""
    closes: tuple[Replacement, ...] = ()
    """The replacements whose failed successors would have to go first, while Cluster API asks for an older machine."""
    marks: bool = False

    @property
    def scales_down(self) -> bool:
        return self.scales_by < 0


def repair_runs(poll: Poll) -> Iterator[Remedy]:
    """Yield the repair runs that would get a permit. One that closes a replacement is offered only if no other is."""
    base = next_run(poll, repair=True, repair_after=DOWN_AFTER)
    named = poll.parameters.repair_machines
    for closes in dict.fromkeys(((), _failed_replacements(base))):
        attempts = (e for pool in pools_in_order(base) for e in _attempts(base, Attempt(pool, closes=closes), named))
        if found := list(islice(attempts, MOST_OFFERS)):
            yield from (_offer(base, each) for each in found)
            return


def _failed_replacements(poll: Poll) -> tuple[Replacement, ...]:
    down = {m.name for m in poll.snapshot.machines_of(Scope.WORKERS) if is_down(m, poll) and not is_starting(poll, m)}
    stored = {each.name for each in gate_of(poll.snapshot).records.replacements}  # no other can be closed
    return tuple(e for e in open_replacements(poll) if e.name in stored and e.gone_at and e.successor in down)


def _attempts(poll: Poll, base: Attempt, named: Sequence[str]) -> Iterator[Attempt]:
    """Yield the attempts that work. Those that need a commit to the template or undo a scale-down come second."""
    pool = base.pool
    down = [m for m in living(poll.snapshot.machines_in(pool)) if is_down(m, poll) and not m.leaving]
    down = [m for m in down if not is_starting(poll, m) and not m.maintenance_marks]
    blocked = any(each.outdated and each.replicas for each in pool.sets) and not all(m.outdated for m in down)
    undoable = max(_surplus(poll, pool), 0) if pool.scope is Scope.WORKERS else 0
    for added, outdates in product(sorted({0, undoable}), sorted({False, blocked})):
        for ideas in _ideas(poll, replace(base, scales_by=added, outdates=outdates), down, named):
            ways = (next((way for way in (e, replace(e, marks=True)) if _works(poll, way)), None) for e in ideas)
            if found := [each for each in ways if each]:
                # Scaling an empty worker away is only a means to have it removed.
                direct = any(not each.scales_down and is_empty(poll, each.targets[0]) for each in found)
                yield from (e for e in found if not (direct and e.scales_down and _is_reusable(poll, e.targets[0])))
                return


def _surplus(poll: Poll, pool: Pool) -> int:
    return len(living(poll.snapshot.machines_in(pool))) - pool.replicas


def _is_reusable(poll: Poll, machine: Machine) -> bool:
    return is_empty(poll, machine) and machine.has_host


def _lacking_a_host(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the machines that wait for a host, less those that an earlier scale-down accounts for."""
    waiting = [m for m in living(poll.snapshot.machines_in(pool)) if never_had_a_node(m)]
    return [m for m in waiting if not (m.awaits_bootstrap_data or is_starting(poll, m))][max(_surplus(poll, pool), 0) :]


def _ideas(poll: Poll, base: Attempt, down: list[Machine], named: Sequence[str]) -> Iterator[list[Attempt]]:
    """Yield `base` with each group of targets that is worth a try, in lists of which the first that works is used."""
    pool = base.pool
    surplus = _surplus(poll, pool) - base.scales_by
    empty = tuple(m for m in down if is_empty(poll, m))
    with_data = sorted((m for m in down if m not in empty), key=lambda m: (m.name not in named, not m.goes_first))
    hostless = _lacking_a_host(poll, pool)
    lost = [(m,) for m in with_data[:MOST_OFFERS] if m.kubelet_silent or hostless]
    may_shrink = not base.scales_by and _may_shrink(poll, pool)
    smaller = [replace(base, targets=group, scales_by=-1) for group in (empty, *lost) if group and may_shrink]
    if surplus > 0:  # a scale-down gives up a host, so the operator must choose which
        chosen = tuple(m for m in with_data if m.name in named) or tuple(m for m in with_data if m.goes_first)
        groups = [empty, chosen, *((m,) for m in with_data[:MOST_OFFERS] if (m,) != chosen)]
        yield [replace(base, targets=group) for group in groups if group]
        yield smaller if hostless else []
        return
    replaceable = tuple(m for m in with_data if m.outdated or base.outdates or pool.scope is Scope.CONTROL_PLANE)
    groups = [tuple(m for m in empty if m.outdated), tuple(m for m in replaceable if m.name in named) or replaceable]
    yield [replace(base, targets=group) for group in groups if group] + smaller


def _may_shrink(poll: Poll, pool: Pool) -> bool:
    """Return whether the API server admits one replica less, and Cluster API would not use it without a permit."""
    if pool.scope is not Scope.WORKERS or not pool.replicas or _surplus(poll, pool) < 0:
        return False
    if holds_scale_down(poll.snapshot, pool):
        return _surplus(poll, pool) < most_open(next_run(poll), Scope.WORKERS)
    return all(each.outdated or each.replicas < pool.replicas for each in pool.sets)


def _prepared(poll: Poll, attempt: Attempt) -> tuple[Poll, Pool]:
    """Return the poll and the pool as they would be after the attempt's steps."""
    snapshot, pool = poll.snapshot, replace(attempt.pool, replicas=attempt.pool.replicas + attempt.scales_by)
    targets = [m.name for m in attempt.targets]
    own = {m.uid: m for m in snapshot.machines_in(pool)}
    if attempt.marks:
        own = {uid: replace(m, goes_first=m.name in targets) for uid, m in own.items()}
        pool = replace(pool, removal_order=tuple(sorted(pool.removal_order, key=lambda name: name not in targets)))
    if attempt.outdates:
        own = {uid: replace(m, outdated=("a new template",)) for uid, m in own.items()}
        new = MachineSet("new", "new", generation=1, replicas=0, outdated=False)
        pool = replace(pool, sets=(*(replace(each, outdated=True) for each in pool.sets), new))
    snapshot = replace(snapshot, machines=tuple(own.get(m.uid, m) for m in snapshot.machines))
    snapshot = replace(snapshot, pools=tuple(pool if each.uid == pool.uid else each for each in snapshot.pools))
    poll = replace(poll, snapshot=snapshot)
    named = tuple(m.name for m in attempt.targets if why_named(poll, m))  # while the records still show the wipes
    if attempt.closes and (gate := snapshot.gate):
        closed = {each.name for each in attempt.closes}
        kept = tuple(each for each in gate.records.replacements if each.name not in closed)
        snapshot = replace(snapshot, gate=replace(gate, records=replace(gate.records, replacements=kept)))
    parameters = poll.parameters.model_copy(update={"repair_machines": named})
    return replace(poll, snapshot=snapshot, parameters=parameters), pool


def _works(poll: Poll, attempt: Attempt) -> bool:
    after, pool = _prepared(poll, attempt)
    return gets_a_permit(after, pool, {m.name for m in attempt.targets})


def _offer(poll: Poll, attempt: Attempt) -> Remedy:
    after, pool = _prepared(poll, attempt)
    targets, named = attempt.targets, after.parameters.repair_machines
    shrinks = _surplus(poll, pool) > 0
    what = f"remove one of {names(targets)}" if shrinks and targets[1:] else ""
    what = what or f"{'remove' if shrinks else 'replace'} {names(targets)}"
    steps = [(f"make {names(targets)} go first", _marks(poll, attempt))] if attempt.marks else []
    if attempt.outdates:
        commit = f"change the template of {pool} in git, or set its rollout.after"
        steps.append((f"{commit}, so that all its machines are outdated", [""]))
    if attempt.scales_by:
        steps.append((f"set replicas of {pool} to {pool.replicas} in git{_why_scaled(poll, attempt, named)}", [""]))
    steps += [(commands.how_to_close(record), [commands.close(poll, record)]) for record in attempt.closes]
    remark = ", which never held data" if not named and is_empty(poll, targets[0]) else ""
    if not (remark or shrinks) and any(m.kubelet_silent for m in targets):
        remark = f", which needs {'their hosts' if targets[1:] else 'its host'} to work"
    steps.append((f"start a repair run to {what}{remark}", [commands.submit_named(after)]))
    steps[0] = _condition(poll, attempt, named) + steps[0][0], steps[0][1]
    *first, last = (Step(text, command) for text, typed in steps for command in typed)
    unchecked = any(frees_the_next_machine(poll, record) for record in attempt.closes)
    loss = Risk.DATA if named or unchecked else Risk.SAFEGUARDS if attempt.closes else Risk.NOTHING
    return new_run(last.command, *first, text=last.text, loss=loss)


def _why_scaled(poll: Poll, attempt: Attempt, named: Sequence[str]) -> str:
    if not attempt.scales_down:
        return " for now, so that Cluster API removes only one machine"
    left = [m for m in down_with_data(poll) if m not in attempt.targets]
    if named and left and not holds_scale_down(poll.snapshot, attempt.pool):
        return f", which may need no permit, and then only your checks protect a last copy on {names(left)}"
    if _is_reusable(poll, attempt.targets[0]):
        return f", so that Cluster API removes a machine, and back to {attempt.pool.replicas} after the repair"
    return ""


def _condition(poll: Poll, attempt: Attempt, named: Sequence[str]) -> str:
    """Return what the operator must know to be true, as the start of a sentence."""
    target, conditions = attempt.targets[0], []
    owner = f"the data of {', '.join(named)}"
    if attempt.scales_down and not _is_reusable(poll, target):
        lost = next(iter(_lacking_a_host(poll, attempt.pool)), target) if named else target
        conditions.append(f"the host of {lost.name} is lost")
        owner = "its data" if lost is target else owner
    conditions += [f"{owner} exists elsewhere"] if named else []
    if checks_of(poll, [key_of(attempt.pool)]) and not is_empty(poll, target):
        conditions.append("the checks pass")
    return f"if {' and '.join(conditions)}, " if conditions else ""


def _marks(poll: Poll, attempt: Attempt) -> list[str]:
    machines = living(poll.snapshot.machines_in(attempt.pool))
    wrong = (m for m in machines if m.goes_first != (m in attempt.targets))
    return [(commands.unmark if m.goes_first else commands.mark)(poll, m.name) for m in wrong]
