"""The one-line summaries of a plan and its pools, which the text and Markdown outputs share.

A `Plan` describes one cluster. `Commits` describes a range of git commits, and holds the plans of its clusters. The
headline gives the verdict, then the effects, then the limits of the prediction:

    feasible: 6 machines to replace in 2 pools, in the order below; not read: charts/pools

It draws on these fields:

- `pools` have machines to replace, and `removals` are pools that are scaled down, deleted or no longer applied.
- `additions` are pools that are scaled up or new.
- `hosts` are the hosts that the commits remove or power off.
- `unread` lists changes that may replace machines, but could not be evaluated. With any of them, the headline must not
  claim that nothing is replaced, and its count is a lower bound.
- `not_checked` lists newly referenced templates that may exist only outside the repository.
- `application_charts` are changed charts that were not rendered, and in which nothing points to Cluster API.
"""

from collections.abc import Iterator, Sequence
from datetime import timedelta

from guards.core.verdict import Decision
from guards.core.wording.phrases import format_count, join_truncated
from guards.parameters import Scope
from workflows.live.output.screen import format_rough_duration
from workflows.plan.model import Commits, Plan, PoolAddition, PoolPlan, PoolRemoval, Step

ON_DELETE = "OnDelete"
_CANNOT_TELL = "cannot tell whether machines are replaced"
_MAX_REASONS = 8
_MAX_MACHINES = 9


def headline_without_plans(document: Plan | Commits) -> str:
    """Return the summary of a range in which no cluster is known to have machines to replace or remove."""
    is_feasible = _is_feasible(document)
    if document.hosts and not is_feasible:
        return f"{document.commits}: not feasible: {_describe_lost_hosts(document)}"

    if document.unread:
        unread = join_truncated(document.unread)
        if is_feasible:
            return f"{document.commits}: {_CANNOT_TELL}; not read: {unread}"
        return f"{document.commits}: not feasible, and {_CANNOT_TELL}; not read: {unread}"

    charts = _unrendered_charts_suffix(document)
    if is_feasible:
        return f"{document.commits}: no machine is replaced{charts}"
    return f"{document.commits}: not feasible, although no machine is replaced{charts}"


def _is_feasible(document: Plan | Commits) -> bool:
    return document.exit == 0


def _unrendered_charts_suffix(plan: Plan | Commits) -> str:
    charts = plan.application_charts
    if not charts:
        return ""
    return f"; {format_count(len(charts), 'application chart')} not rendered ({join_truncated(charts)})"


def _describe_lost_hosts(document: Plan | Commits) -> str:
    return f"{format_count(len(document.hosts), 'host')} removed or powered off ({join_truncated(document.hosts)})"


def format_title(plan: Plan) -> str:
    cluster = "/".join(name for name in (plan.namespace, plan.cluster) if name)
    return f"{cluster} (git {plan.commits})" if plan.commits else cluster


def format_versions(plan: Plan) -> list[str]:
    """Return a phrase such as "Talos v1.12.6 → v1.13.9" for each program whose version is known."""
    programs = {"Kubernetes": (plan.version_from, plan.version_to), "Talos": (plan.talos_from, plan.talos_to)}
    return [
        f"{program} {' → '.join(', '.join(versions) for versions in sides if versions)}"
        for program, sides in programs.items()
        if sides[-1]
    ]


def format_estimate(plan: Plan) -> str:
    if not plan.left:
        return ""
    estimate = format_rough_duration(timedelta(seconds=plan.left.seconds))
    return f"about {estimate}, based on {plan.left.source.label}"


def format_headline(plan: Plan) -> str:
    unread = f"; not read: {join_truncated(plan.unread)}" if plan.unread else ""
    may_start = not plan.decision or plan.decision == Decision.ROLL  # an offline plan has no decision
    is_rolling = bool(plan.pools) and may_start
    is_feasible = _is_feasible(plan)
    if is_feasible and not is_rolling and not plan.removals and not plan.additions:
        if plan.unread:  # `plan.sentence` ignores these changes, and would read as an all-clear
            return f"{_CANNOT_TELL}{unread}"
        return plan.sentence + _unrendered_charts_suffix(plan)

    verdict = "feasible" if is_feasible else "not feasible"
    effects = ", ".join(_describe_effects(plan)) or _CANNOT_TELL
    not_checked = f"; not checked: {join_truncated(plan.not_checked)}" if plan.not_checked else ""
    return f"{verdict}: {effects}{unread}{_unrendered_charts_suffix(plan)}{not_checked}"


def _is_live(plan: Plan) -> bool:
    """Return whether a cluster was queried for the plan."""
    return plan.looked_at is not None


def _describe_effects(plan: Plan) -> Iterator[str]:
    """Yield the phrases of the headline, such as "3 machines to replace"."""
    rolling_counts = []
    on_delete_counts = []
    for pool in plan.pools:
        # Where the machines were not read, all of them count. Those of an exempt MachineDeployment never are.
        is_exempt_deployment = pool.exempt and pool.scope is Scope.WORKERS
        were_machines_read = _is_live(plan) and not is_exempt_deployment
        count = _replacement_count(pool) if were_machines_read else pool.replicas
        if pool.strategy == ON_DELETE:
            on_delete_counts.append(count)
        else:
            rolling_counts.append(count)

    to_replace = f"{_lower_bound_prefix(plan)}{format_count(sum(rolling_counts), 'machine')} to replace"
    is_empty = not (plan.pools or plan.removals or plan.unread)
    if len(rolling_counts) > 1:
        if plan.enforced or plan.sequential:
            yield f"{to_replace} in {len(rolling_counts)} pools, in the order below"
        else:
            yield f"{to_replace} in {len(rolling_counts)} pools at the same time"
    elif rolling_counts or is_empty:
        yield to_replace

    if on_delete_counts:
        yield f"{format_count(sum(on_delete_counts), 'machine')} outdated until you delete them"
    yield from _removal_effects(plan.removals)
    if plan.additions:
        if plan.unread and not (plan.pools or plan.removals):
            yield _CANNOT_TELL
        yield f"{format_count(sum(addition.added for addition in plan.additions), 'machine')} to add"
    if plan.hosts:
        yield _describe_lost_hosts(plan)


def _lower_bound_prefix(plan: Plan) -> str:
    return "at least " if plan.unread else ""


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


def describe_addition(addition: PoolAddition) -> str:
    return f"{addition.added} added, which needs {format_count(addition.added, 'free host')}"


def describe_pool_rollout(pool: PoolPlan) -> str:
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


def list_reasons(pool: PoolPlan) -> Sequence[str]:
    """Return the pool's first changed fields, and the number of the others."""
    return _truncate(pool.why, _MAX_REASONS, "-o yaml")


def describe_machines(pool: PoolPlan) -> str:
    """Name the first machines that go. Empty if no cluster was queried."""
    if not pool.machines:
        return ""
    names = _truncate([machine.name for machine in pool.machines], _MAX_MACHINES, "-o name")
    return f"{'in this order' if pool.in_order else 'machines'}: {', '.join(names)}"


def _truncate(items: Sequence[str], limit: int, option: str) -> Sequence[str]:
    if len(items) <= limit:
        return items
    return (*items[: limit - 1], f"and {len(items) - limit + 1} more ({option} lists all)")


def list_course(plan: Plan) -> Iterator[tuple[str, Step]]:
    """Yield the steps around the replacements, each with its label. The settings are the same for every commit."""
    course = plan.course
    if course.start:
        yield "Start", course.start
    yield from (("Waits", step) for step in course.waits)
    yield from (("Storage", Step(text=text)) for text in course.storage)
    yield from (("Then", step) for step in course.afterwards)
    if not plan.commits:
        yield from (("Settings", Step(text=text)) for text in course.settings)
