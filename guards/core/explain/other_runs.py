"""Find the runs that could work on a cluster that is over its budget, by asking the gate's own holds about each."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice

from guards.core.gate import commands
from guards.core.gate.conditions.checks import checks_of
from guards.core.gate.conditions.repairs import why_named
from guards.core.gate.machines.accounting import holds_scale_down, unavailable
from guards.core.gate.machines.damage import down_with_data
from guards.core.gate.machines.health import DOWN_AFTER, is_down, never_had_a_node
from guards.core.gate.machines.order import living, pools_in_order
from guards.core.gate.machines.removals import is_empty
from guards.core.gate.machines.roster import key_of
from guards.core.gate.plan import all_holds, plan
from guards.core.model import Machine, MachineSet, Pool
from guards.core.poll import Poll, allowed, is_available, is_hidden
from guards.core.wording import names
from guards.parameters import SCOPES, BudgetScope, Scope
from guards.shared.remedies import Remedy, Risk, Step, new_run

MOST_OFFERS = 3
PASSING = frozenset({"budget", "hold", "paused"})
"""The holds that say nothing about a later run: the grace of a revoked permit, and those with a remedy of their own."""


def is_over_budget(poll: Poll, *scopes: Scope) -> bool:
    """Return whether so many machines of these scopes, by default of any, are down that an ordinary run is refused."""
    shared = poll.parameters.budget_scope is BudgetScope.CLUSTER and not scopes
    groups = [(scope,) for scope in scopes or SCOPES] + ([SCOPES] if shared else [])
    return any(sum(_down_in(poll, p) for p in poll.snapshot.pools if p.scope in g) > allowed(poll, *g) for g in groups)


def _down_in(poll: Poll, pool: Pool) -> int:
    machines = poll.snapshot.machines_in(pool)
    down = [m for m in machines if not (is_available(m) or is_hidden(m))]
    spare = min(max(0, len(machines) - pool.replicas), sum(map(never_had_a_node, down)))
    return len(down) - spare + min(max(0, pool.replicas - len(machines)), unavailable(poll, pool))


def next_run(poll: Poll, **parameters: object) -> Poll:
    """Return the poll as a new run with these parameters would see it. It has no waits."""
    scope = Scope.WORKERS if poll.snapshot.unsupported_control_plane else Scope.ALL
    fresh = {"scope": scope, "repair": False, "repair_machines": (), "acknowledge": False}
    memory = replace(poll.memory, pinned={}, restored="", damage=None, observes=True, waits=())
    return Poll(poll.snapshot, memory, poll.parameters.model_copy(update=fresh | parameters))


@dataclass(frozen=True, slots=True)
class Attempt:
    """A repair run that is aimed at some machines of one pool, and what the operator does before it."""

    pool: Pool
    targets: tuple[Machine, ...]
    scales_down: bool = False
    outdates: bool = False
    """Whether a commit first makes every machine outdated, since one that is up to date and down blocks the others."""
    marks: bool = False


def repair_runs(poll: Poll) -> Iterator[Remedy]:
    """Yield the repair runs that would get a permit, each with the steps that it needs first."""
    base = next_run(poll, repair=True, repair_after=DOWN_AFTER)
    named = poll.parameters.repair_machines
    attempts = (each for pool in pools_in_order(base) for each in _attempts(base, pool, named))
    yield from (_offer(base, each) for each in islice(attempts, MOST_OFFERS))


def _attempts(poll: Poll, pool: Pool, named: Sequence[str]) -> Iterator[Attempt]:
    """Yield the attempts that work. Those that need a commit to the template are a second choice."""
    down = [m for m in living(poll.snapshot.machines_in(pool)) if is_down(m, poll) and not m.leaving]
    blocked = any(each.outdated and each.replicas for each in pool.sets) and not all(m.outdated for m in down)
    for outdates in (False, True) if blocked else (False,):
        ideas = (replace(each, outdates=outdates) for each in _ideas(poll, pool, down, named, outdates=outdates))
        ways = (next((way for way in (each, replace(each, marks=True)) if _works(poll, way)), None) for each in ideas)
        if found := [each for each in ways if each]:
            # Scaling an empty worker away is only a means to have it removed.
            direct = any(not each.scales_down and is_empty(poll, each.targets[0]) for each in found)
            yield from (e for e in found if not (direct and e.scales_down and _is_reusable(poll, e.targets[0])))
            return


def _is_reusable(poll: Poll, machine: Machine) -> bool:
    return is_empty(poll, machine) and machine.has_host


def _ideas(poll: Poll, pool: Pool, down: list[Machine], named: Sequence[str], *, outdates: bool) -> Iterator[Attempt]:
    surplus = len(living(poll.snapshot.machines_in(pool))) - pool.replicas
    empty = tuple(m for m in down if is_empty(poll, m))
    with_data = sorted((m for m in down if m not in empty), key=lambda m: (m.name not in named, not m.goes_first))
    if surplus > 0:  # a scale-down gives up a host, so the operator must choose which
        chosen = tuple(m for m in with_data if m.name in named) or tuple(m for m in with_data if m.goes_first)
        groups = [empty, chosen, *((m,) for m in with_data[:MOST_OFFERS] if (m,) != chosen)]
        yield from (Attempt(pool, group) for group in groups if group)
        return
    replaceable = tuple(m for m in with_data if m.outdated or outdates or pool.scope is Scope.CONTROL_PLANE)
    chosen = tuple(m for m in replaceable if m.name in named) or replaceable
    yield from (Attempt(pool, group) for group in (tuple(m for m in empty if m.outdated), chosen) if group)
    # Otherwise Cluster API would scale down at once, without a permit.
    gated = holds_scale_down(poll.snapshot, pool) or all(s.outdated or s.replicas < pool.replicas for s in pool.sets)
    if pool.scope is Scope.WORKERS and surplus == 0 and gated:
        lost = ((m,) for m in with_data[:MOST_OFFERS] if m.kubelet_silent)
        yield from (Attempt(pool, group, scales_down=True) for group in (empty, *lost) if group)


def _prepared(poll: Poll, attempt: Attempt) -> tuple[Poll, Pool]:
    """Return the poll and the pool as they would be after the attempt's steps."""
    snapshot, pool = poll.snapshot, replace(attempt.pool, replicas=attempt.pool.replicas - attempt.scales_down)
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
    named = tuple(m.name for m in attempt.targets if why_named(poll, m))
    return replace(poll, parameters=poll.parameters.model_copy(update={"repair_machines": named})), pool


def _works(poll: Poll, attempt: Attempt) -> bool:
    after, pool = _prepared(poll, attempt)
    return _gets_a_permit(after, pool, {m.name for m in attempt.targets})


def _gets_a_permit(poll: Poll, pool: Pool, machines: set[str]) -> bool:
    removals = (each for turn in plan(poll) if turn.pool.uid == pool.uid for each in turn.removals)
    aimed = (each for each in removals if machines.intersection(m.name for m in each.machines))
    return any(PASSING.issuperset(hold.rule for hold in all_holds(poll, pool, each)) for each in aimed)


def _offer(poll: Poll, attempt: Attempt) -> Remedy:
    after, pool = _prepared(poll, attempt)
    targets, named = attempt.targets, after.parameters.repair_machines
    unused = not named and is_empty(poll, targets[0])
    shrinks = len(living(poll.snapshot.machines_in(pool))) > pool.replicas
    what = f"remove one of {names(targets)}" if shrinks and targets[1:] else ""
    what = what or f"{'remove' if shrinks else 'replace'} {names(targets)}"
    steps = [(f"make {names(targets)} go first", _marks(poll, attempt))] if attempt.marks else []
    if attempt.outdates:
        commit = f"change the template of {pool} in git, or set its rollout.after"
        steps.append((f"{commit}, so that all its machines are outdated", [""]))
    if attempt.scales_down:
        why = " for now, so that Cluster API removes a machine" if _is_reusable(poll, targets[0]) else ""
        left = [m for m in down_with_data(poll) if m not in targets]
        if named and left and not holds_scale_down(poll.snapshot, pool):
            why = f", which may need no permit, and then only your checks protect a last copy on {names(left)}"
        steps.append((f"set replicas of {pool} to {pool.replicas} in git{why}", [""]))
    run = f"start a repair run to {what}" + (", which never held data" if unused else "")
    steps.append((run, [commands.submit(after)]))
    steps[0] = _condition(poll, attempt, named) + steps[0][0], steps[0][1]
    *first, last = (Step(text, command) for text, typed in steps for command in typed)
    return new_run(last.command, *first, text=last.text, loss=Risk.DATA if named else Risk.NOTHING)


def _condition(poll: Poll, attempt: Attempt, named: Sequence[str]) -> str:
    """Return what the operator must know to be true, as the start of a sentence."""
    target = attempt.targets[0]
    if attempt.scales_down and not _is_reusable(poll, target):
        return f"if the host of {target.name} is lost{' and its data exists elsewhere' if named else ''}, "
    checks = " and the checks pass" if checks_of(poll, [key_of(attempt.pool)]) else ""
    return f"if the data of {', '.join(named)} exists elsewhere{checks}, " if named else ""


def _marks(poll: Poll, attempt: Attempt) -> list[str]:
    machines = living(poll.snapshot.machines_in(attempt.pool))
    wrong = (m for m in machines if m.goes_first != (m in attempt.targets))
    return [(commands.unmark if m.goes_first else commands.mark)(poll, m.name) for m in wrong]


def control_plane_run(poll: Poll) -> Iterator[Remedy]:
    """Yield a run of the control plane alone, if only the workers are over their budget and it would get a permit."""
    if is_over_budget(poll, Scope.CONTROL_PLANE):
        return
    shared = poll.parameters.budget_scope is BudgetScope.CLUSTER
    run = next_run(poll, scope=Scope.CONTROL_PLANE, budget_scope=BudgetScope.SCOPE)
    for pool in poll.snapshot.pools_of(Scope.CONTROL_PLANE):
        if not unavailable(run, pool) and _gets_a_permit(run, pool, {m.name for m in run.snapshot.machines_in(pool)}):
            command = commands.submit(run, "--budget-scope scope" if shared else "", acknowledge=True)
            text = "roll out only the control plane" + (", with a budget of its own" if shared else "")
            yield new_run(command, text=text, loss=Risk.SAFEGUARDS if shared else Risk.NOTHING)
