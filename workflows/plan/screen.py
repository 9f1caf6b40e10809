"""Rendering of a plan as text, for a terminal of any width or a pipe."""

from collections.abc import Iterable, Iterator
from datetime import timedelta
from itertools import groupby
from textwrap import wrap

from guards.core.verdict import Decision
from guards.core.wording import few, plural
from guards.parameters import Scope
from guards.shared.text import printable
from workflows.live.screen import Styled, insight_lines
from workflows.live.screen import about as duration
from workflows.plan.document import Commits, Plan, PoolPlan, PoolRemoval
from workflows.plan.repeats import reasons, shown

ON_DELETE = "OnDelete"
CANNOT_TELL = "cannot tell whether machines are replaced"
OFFLINE = ("the cluster's health", "its hosts", "whether images exist")
"""What a plan of commits does not check. With a cluster, it does check the first."""


def screen(found: Plan | Commits, width: int, *, files: bool = False) -> Iterator[Styled]:
    """Yield the plan's lines, wrapped to `width`. Commands are never wrapped, so that they can be copied."""
    for number, block in enumerate((*_blocks(found, width), *([_files(found, width)] if files else ()))):
        if number:
            yield "", ""
        yield from block


def _blocks(found: Plan | Commits, width: int) -> Iterator[Iterator[Styled]]:
    if not plans_of(found):
        yield _wrapped(nothing(found), width)
    for plan in plans_of(found):
        yield _head(plan, width)
        yield from (_pool(pool, width) for pool in plan.pools)
        yield from (_removal(removal, width) for removal in plan.removals)
    now = found.looked_at if isinstance(found, Plan) else None
    yield from (insight_lines(insight, now, width) for insight in shown(found))


def _files(found: Plan | Commits, width: int) -> Iterator[Styled]:
    yield f"{plural(len(found.files), 'changed file')}", "bold"
    for each in found.files:
        yield from _wrapped(
            f"  {each.status:<10}  {each.path}: {each.why}", width, "yellow" if each.status == "unread" else ""
        )


def plans_of(found: Plan | Commits) -> tuple[Plan, ...]:
    return found.clusters if isinstance(found, Commits) else (found,)


def names(found: Plan | Commits) -> str:
    """Return the machine names in replacement order, one per line, or the pool names if no cluster was queried."""
    pools = [pool for plan in plans_of(found) for pool in plan.pools]
    replaced = (each.name for pool in pools for each in (pool.machines or (pool,)))
    shrunk = (each.name for plan in plans_of(found) for each in plan.removals if each.deleted != 0)
    return "\n".join(dict.fromkeys((*replaced, *shrunk)))


def nothing(found: Plan | Commits) -> str:
    if found.hosts and found.exit:
        return f"{found.commits}: not feasible: {_hosts(found)}"
    if found.unread:
        verdict = "not feasible, and " if found.exit else ""
        return f"{found.commits}: {verdict}{CANNOT_TELL}; not read: {few(found.unread)}"
    verdict = "not feasible, although " if found.exit else ""
    return f"{found.commits}: {verdict}no machine is replaced{_assumption(found)}"


def _assumption(plan: Plan | Commits) -> str:
    charts = plan.application_charts
    return f"; {plural(len(charts), 'application chart')} not rendered ({few(charts)})" if charts else ""


def _hosts(found: Plan | Commits) -> str:
    return f"{plural(len(found.hosts), 'host')} removed or powered off ({few(found.hosts)})"


def _head(plan: Plan, width: int) -> Iterator[Styled]:
    facts = title(plan), versions_of(plan), time_of(plan)
    yield from _wrapped("   ".join(filter(None, facts)), width, "bold")
    yield from _wrapped(headline(plan), width)


def title(plan: Plan) -> str:
    return "/".join(filter(None, (plan.namespace, plan.cluster))) + (f" (git {plan.commits})" if plan.commits else "")


def versions_of(plan: Plan) -> str:
    return " → ".join(", ".join(each) for each in (plan.version_from, plan.version_to) if each)


def time_of(plan: Plan) -> str:
    return (
        f"about {duration(timedelta(seconds=plan.left.seconds))}, based on {plan.left.source.label}"
        if plan.left
        else ""
    )


def headline(plan: Plan) -> str:
    """Return a one-sentence summary of the plan."""
    unread = f"; not read: {few(plan.unread)}" if plan.unread else ""
    is_rolling = bool(plan.pools) and plan.decision in ("", Decision.ROLL)
    if plan.exit == 0 and not is_rolling and not plan.removals:
        if unread:  # the sentence of preflight would read as an all-clear
            return f"{CANNOT_TELL}{unread}"
        return plan.sentence + _assumption(plan)
    verdict = "feasible" if plan.exit == 0 else "not feasible"
    text = f"{verdict}: {', '.join(_effects(plan)) or CANNOT_TELL}"
    if plan.looked_at and plan.pools and not plan.left:
        text += "; no estimate: no complete rollout has been recorded yet"
    return f"{text}{unread}{_assumption(plan)}{_not_checked(plan)}"


def _effects(plan: Plan) -> Iterator[str]:
    rolling = []
    waiting = []
    for pool in plan.pools:
        # Where the machines were not read, all of them count.
        count = _count(pool) if plan.looked_at and not _is_unseen(pool) else pool.replicas
        if pool.strategy == ON_DELETE:
            waiting.append(count)
        else:
            rolling.append(count)
    to_replace = f"{plural(sum(rolling), 'machine')} to replace"
    is_empty = not (plan.pools or plan.removals or plan.unread)
    if len(rolling) > 1:
        order = ", in the order below" if plan.enforced or plan.sequential else " at the same time"
        yield f"{to_replace} in {len(rolling)} pools{order}"
    elif rolling or is_empty:
        yield to_replace
    if waiting:
        yield f"{plural(sum(waiting), 'machine')} outdated until you delete them"
    yield from _removed(plan.removals)
    if plan.hosts:
        yield _hosts(plan)


def _not_checked(plan: Plan) -> str:
    subjects = []
    if plan.not_checked:
        subjects.append(few(plan.not_checked))
    if plan.commits and plan.exit == 0:
        subjects += OFFLINE[1:] if plan.looked_at else OFFLINE
    return f"; not checked: {', '.join(subjects)}" if subjects else ""


def _is_unseen(pool: PoolPlan) -> bool:
    """Return whether the pool is a MachineDeployment that is exempt from the gate.

    `plan` does not read its machines.
    """
    return pool.exempt and pool.scope is Scope.WORKERS


def _count(pool: PoolPlan) -> int:
    """Return the number of machines to replace. Outdated machines beyond `replicas` are deleted, not replaced."""
    return min(len(pool.machines), pool.replicas)


def _removed(removals: tuple[PoolRemoval, ...]) -> Iterator[str]:
    counts = [each.deleted for each in removals]
    if any(count != 0 for count in counts):
        known = sum(filter(None, counts))
        at_least = f"{known} or more machines" if known else "machines"
        number = at_least if None in counts else plural(known, "machine")
        yield f"{number} to delete without replacement"
    if kept := [each.name for each in removals if each.deleted == 0]:
        yield f"no longer applied: {few(kept)}"


def about_removal(removal: PoolRemoval) -> str:
    if removal.deleted is None:
        return "all machines deleted"
    return f"{removal.deleted} of {removal.machines} deleted" if removal.deleted else "no longer applied"


def _removal(removal: PoolRemoval, width: int) -> Iterator[Styled]:
    yield from _wrapped(f"{removal.kind} {removal.name}: {about_removal(removal)}", width, "bold")
    yield from _differences([removal.why], width)


def about(pool: PoolPlan) -> str:
    """Return a one-line description of how the pool rolls out."""
    count = _count(pool) if pool.machines or pool.under_way else pool.replicas
    if pool.strategy == ON_DELETE:
        return f"{count} of {pool.replicas} outdated; with OnDelete, each is replaced only when you delete it"
    if pool.exempt:
        return f"{count} of {pool.replicas}; exempt, so it rolls out without permits"
    at_once = min(pool.max_surge + pool.max_unavailable, pool.replicas)
    parts = [f"{count} of {pool.replicas}, {'one by one' if at_once < 2 else f'up to {at_once} at a time'}"]
    if pool.max_surge:
        parts.append(f"new machines come first, which needs {plural(min(pool.max_surge, pool.replicas), 'spare host')}")
    elif pool.scope is Scope.CONTROL_PLANE:
        parts.append(f"etcd keeps {pool.replicas - 1} votes and needs {pool.replicas // 2 + 1}")
    if not pool.in_order:
        parts.append("the order is undetermined (several old MachineSets)")
    if pool.under_way:
        parts.append(f"in progress: {few(pool.under_way)}")
    return "; ".join(parts)


def _pool(pool: PoolPlan, width: int) -> Iterator[Styled]:
    yield from _wrapped(f"{pool.kind} {pool.name}: {about(pool)}", width, "bold")
    if not pool.machines:
        yield from _differences(reasons(pool.why), width)
    turns = enumerate(pool.machines, 1)
    for why, machines in groupby(turns, key=lambda turn: turn[1].why):
        yield from _differences(why, width)
        for turn, machine in machines:
            yield f"  {turn if pool.in_order else '-':>4}  {machine.name}", ""


def _differences(why: Iterable[str], width: int) -> Iterator[Styled]:
    for text in why:
        yield from _wrapped(f"  {text}", width, "yellow")


def _wrapped(text: str, width: int, style: str = "") -> Iterator[Styled]:
    indent = " " * (len(text) - len(text.lstrip()))
    for line in wrap(printable(text, 2_000), width, subsequent_indent=f"{indent}  ", break_on_hyphens=False):
        yield line, style
