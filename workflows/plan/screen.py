"""Rendering of a plan as text, for a terminal of any width or a pipe."""

from collections.abc import Iterable, Iterator
from datetime import timedelta
from textwrap import wrap

from guards.core.verdict import Decision
from guards.core.wording import format_count, join_truncated
from guards.parameters import Scope
from guards.shared.text import printable
from workflows.live.screen import StyledLine, format_rough_duration, insight_lines
from workflows.plan.model import Commits, Plan, PoolPlan, PoolRemoval
from workflows.plan.repeats import collapse_repeated_notices, truncate_reasons

MAX_TEXT_CHARACTERS = 2_000
"""The length at which a single text of the plan is cut off."""
_PLAIN_STYLE = ""
_BLANK_LINE: StyledLine = ("", _PLAIN_STYLE)

ON_DELETE = "OnDelete"
CANNOT_TELL = "cannot tell whether machines are replaced"
NOT_CHECKED_FOR_COMMITS = ("its hosts", "whether images exist")
"""What a plan of commits does not check, even if it can read the cluster."""
NOT_CHECKED_OFFLINE = ("the cluster's health", *NOT_CHECKED_FOR_COMMITS)


def render_plan(document: Plan | Commits, width: int, *, files: bool = False) -> Iterator[StyledLine]:
    """Yield the plan's lines, wrapped to `width`. Commands are never wrapped, so that they can be copied.

    With `files`, the output ends with the status of each changed file.
    """
    blocks = list(_blocks(document, width))
    if files:
        blocks.append(_file_lines(document, width))
    for index, block in enumerate(blocks):
        if index > 0:
            yield _BLANK_LINE
        yield from block


def _blocks(document: Plan | Commits, width: int) -> Iterator[Iterator[StyledLine]]:
    """Yield the paragraphs of the output: each cluster's header and pools, and then the notices."""
    if not plans_of(document):
        yield _wrap(headline_without_plans(document), width)
    for plan in plans_of(document):
        yield _header_lines(plan, width)
        for pool in plan.pools:
            yield _pool_lines(pool, width)
        for removal in plan.removals:
            yield _removal_lines(removal, width)

    now = document.looked_at if isinstance(document, Plan) else None
    for insight in collapse_repeated_notices(document):
        yield insight_lines(insight, now, width)


def _file_lines(document: Plan | Commits, width: int) -> Iterator[StyledLine]:
    yield format_count(len(document.files), "changed file"), "bold"
    for file in document.files:
        style = "yellow" if file.status == "unread" else _PLAIN_STYLE
        yield from _wrap(f"  {file.status:<10}  {file.path}: {file.why}", width, style)


def plans_of(document: Plan | Commits) -> tuple[Plan, ...]:
    return document.clusters if isinstance(document, Commits) else (document,)


def format_names(document: Plan | Commits) -> str:
    """Return the machine names in replacement order, one per line, or the pool names if no cluster was queried."""
    replaced = []
    shrunk = []
    for plan in plans_of(document):
        for pool in plan.pools:
            if pool.machines:
                replaced += [machine.name for machine in pool.machines]
            else:
                replaced.append(pool.name)
        shrunk += [removal.name for removal in plan.removals if removal.deleted != 0]
    return "\n".join(dict.fromkeys(replaced + shrunk))


def headline_without_plans(document: Plan | Commits) -> str:
    """Return the summary of a range in which no cluster is known to have machines to replace or remove."""
    is_feasible = document.exit == 0
    if document.hosts and not is_feasible:
        return f"{document.commits}: not feasible: {_describe_lost_hosts(document)}"
    if document.unread:
        verdict = "" if is_feasible else "not feasible, and "
        return f"{document.commits}: {verdict}{CANNOT_TELL}; not read: {join_truncated(document.unread)}"
    verdict = "" if is_feasible else "not feasible, although "
    return f"{document.commits}: {verdict}no machine is replaced{_unrendered_charts_suffix(document)}"


def _unrendered_charts_suffix(plan: Plan | Commits) -> str:
    charts = plan.application_charts
    if not charts:
        return ""
    return f"; {format_count(len(charts), 'application chart')} not rendered ({join_truncated(charts)})"


def _describe_lost_hosts(document: Plan | Commits) -> str:
    return f"{format_count(len(document.hosts), 'host')} removed or powered off ({join_truncated(document.hosts)})"


def _header_lines(plan: Plan, width: int) -> Iterator[StyledLine]:
    facts = format_title(plan), format_versions(plan), format_estimate(plan)
    yield from _wrap("   ".join(filter(None, facts)), width, "bold")
    yield from _wrap(format_headline(plan), width)


def format_title(plan: Plan) -> str:
    cluster = "/".join(name for name in (plan.namespace, plan.cluster) if name)
    return f"{cluster} (git {plan.commits})" if plan.commits else cluster


def format_versions(plan: Plan) -> str:
    sides = [", ".join(versions) for versions in (plan.version_from, plan.version_to) if versions]
    return " → ".join(sides)


def format_estimate(plan: Plan) -> str:
    if not plan.left:
        return ""
    estimate = format_rough_duration(timedelta(seconds=plan.left.seconds))
    return f"about {estimate}, based on {plan.left.source.label}"


def format_headline(plan: Plan) -> str:
    """Return a one-sentence summary of the plan."""
    unread = f"; not read: {join_truncated(plan.unread)}" if plan.unread else ""
    may_start = not plan.decision or plan.decision == Decision.ROLL  # an offline plan has no decision
    is_rolling = bool(plan.pools) and may_start
    is_feasible = plan.exit == 0
    if is_feasible and not is_rolling and not plan.removals:
        if unread:  # the sentence of preflight would read as an all-clear
            return f"{CANNOT_TELL}{unread}"
        return plan.sentence + _unrendered_charts_suffix(plan)

    verdict = "feasible" if is_feasible else "not feasible"
    effects = ", ".join(_describe_effects(plan)) or CANNOT_TELL
    text = f"{verdict}: {effects}"
    lacks_estimate = _is_live(plan) and plan.left is None
    if plan.pools and lacks_estimate:
        text += "; no estimate: no complete rollout has been recorded yet"
    return f"{text}{unread}{_unrendered_charts_suffix(plan)}{_not_checked_suffix(plan)}"


def _is_live(plan: Plan) -> bool:
    """Return whether a cluster was queried for the plan."""
    return plan.looked_at is not None


def _describe_effects(plan: Plan) -> Iterator[str]:
    """Yield the phrases of the headline, such as "3 machines to replace"."""
    rolling_counts = []
    on_delete_counts = []
    for pool in plan.pools:
        # Where the machines were not read, all of them count.
        were_machines_read = _is_live(plan) and not _is_exempt_deployment(pool)
        count = _replacement_count(pool) if were_machines_read else pool.replicas
        if pool.strategy == ON_DELETE:
            on_delete_counts.append(count)
        else:
            rolling_counts.append(count)

    to_replace = f"{format_count(sum(rolling_counts), 'machine')} to replace"
    is_empty = not (plan.pools or plan.removals or plan.unread)
    if len(rolling_counts) > 1:
        is_ordered = plan.enforced or plan.sequential
        order = ", in the order below" if is_ordered else " at the same time"
        yield f"{to_replace} in {len(rolling_counts)} pools{order}"
    elif rolling_counts or is_empty:
        yield to_replace

    if on_delete_counts:
        yield f"{format_count(sum(on_delete_counts), 'machine')} outdated until you delete them"
    yield from _removal_effects(plan.removals)
    if plan.hosts:
        yield _describe_lost_hosts(plan)


def _not_checked_suffix(plan: Plan) -> str:
    subjects = []
    if plan.not_checked:
        subjects.append(join_truncated(plan.not_checked))
    if plan.commits and plan.exit == 0:
        subjects += NOT_CHECKED_FOR_COMMITS if _is_live(plan) else NOT_CHECKED_OFFLINE
    return f"; not checked: {', '.join(subjects)}" if subjects else ""


def _is_exempt_deployment(pool: PoolPlan) -> bool:
    """Return whether the pool is a MachineDeployment that is exempt from the gate.

    `plan` does not read its machines.
    """
    return pool.exempt and pool.scope is Scope.WORKERS


def _replacement_count(pool: PoolPlan) -> int:
    """Return the number of machines to replace. Outdated machines beyond `replicas` are deleted, not replaced."""
    return min(len(pool.machines), pool.replicas)


def _removal_effects(removals: tuple[PoolRemoval, ...]) -> Iterator[str]:
    """Yield the headline's phrases on removals. `deleted` is None if unknown, and 0 for a pool that is not pruned."""
    known_count = sum(removal.deleted or 0 for removal in removals)
    if any(removal.deleted is None for removal in removals):
        machines = f"{known_count} or more machines" if known_count else "machines"
        yield f"{machines} to delete without replacement"
    elif known_count:
        yield f"{format_count(known_count, 'machine')} to delete without replacement"

    kept = [removal.name for removal in removals if removal.deleted == 0]
    if kept:
        yield f"no longer applied: {join_truncated(kept)}"


def describe_removal(removal: PoolRemoval) -> str:
    if removal.deleted is None:
        return "all machines deleted"
    if removal.deleted == 0:
        return "no longer applied"
    return f"{removal.deleted} of {removal.machines} deleted"


def _removal_lines(removal: PoolRemoval, width: int) -> Iterator[StyledLine]:
    yield from _wrap(f"{removal.kind} {removal.name}: {describe_removal(removal)}", width, "bold")
    yield from _reason_lines([removal.why], width)


def describe_pool_rollout(pool: PoolPlan) -> str:
    """Return a one-line description of how the pool rolls out."""
    were_machines_read = bool(pool.machines or pool.under_way)
    count = _replacement_count(pool) if were_machines_read else pool.replicas
    if pool.strategy == ON_DELETE:
        return f"{count} of {pool.replicas} outdated; with OnDelete, each is replaced only when you delete it"
    if pool.exempt:
        return f"{count} of {pool.replicas}; exempt, so it rolls out without permits"

    at_once = min(pool.max_surge + pool.max_unavailable, pool.replicas)
    pace = "one by one" if at_once < 2 else f"up to {at_once} at a time"
    parts = [f"{count} of {pool.replicas}, {pace}"]
    if pool.max_surge:
        spares = min(pool.max_surge, pool.replicas)
        parts.append(f"new machines come first, which needs {format_count(spares, 'spare host')}")
    elif pool.scope is Scope.CONTROL_PLANE:
        quorum = pool.replicas // 2 + 1
        parts.append(f"etcd keeps {pool.replicas - 1} votes and needs {quorum}")
    if not pool.in_order:
        parts.append("the order is undetermined (several old MachineSets)")
    if pool.under_way:
        parts.append(f"in progress: {join_truncated(pool.under_way)}")
    return "; ".join(parts)


def _pool_lines(pool: PoolPlan, width: int) -> Iterator[StyledLine]:
    """Yield the pool's summary and its machines. Consecutive machines with the same reasons share those lines."""
    yield from _wrap(f"{pool.kind} {pool.name}: {describe_pool_rollout(pool)}", width, "bold")
    if not pool.machines:
        yield from _reason_lines(truncate_reasons(pool.why), width)

    last_reasons = None
    for number, machine in enumerate(pool.machines, 1):
        if machine.why != last_reasons:
            yield from _reason_lines(machine.why, width)
            last_reasons = machine.why
        position = number if pool.in_order else "-"
        yield f"  {position:>4}  {machine.name}", _PLAIN_STYLE


def _reason_lines(reasons: Iterable[str], width: int) -> Iterator[StyledLine]:
    for text in reasons:
        yield from _wrap(f"  {text}", width, "yellow")


def _wrap(text: str, width: int, style: str = _PLAIN_STYLE) -> Iterator[StyledLine]:
    indent = " " * (len(text) - len(text.lstrip()))
    safe_text = printable(text, MAX_TEXT_CHARACTERS)
    for line in wrap(safe_text, width, subsequent_indent=f"{indent}  ", break_on_hyphens=False):
        yield line, style
