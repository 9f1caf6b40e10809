"""The note in `plan` output that lists the hooks a run would execute."""

from collections.abc import Iterator
from itertools import pairwise

from guards.shared.hooks import Phase, hooks_of, parse_hooks
from workflows.live.insight import Insight, Level


def hook_insights(parameter: str) -> Iterator[Insight]:
    """Yield one note that lists the hooks in the run parameter `hooks`, if there are any."""
    phases = []
    for phase in Phase:
        labels = [_with_pools(parameter, phase, name) for name in _in_order(parameter, phase)]
        if labels:
            phases.append(f"{phase} {', '.join(labels)}")
    if phases:
        yield Insight(level=Level.INFO, what=f"hooks: {'; '.join(phases)}")


def _in_order(parameter: str, phase: Phase) -> list[str]:
    """Return the hooks of all pools in an order that is true for each, although pools can share hooks."""
    pools = parse_hooks(parameter)
    pairs: set[tuple[str, str]] = set()
    for pool in pools:
        pairs.update(pairwise(hooks_of(parameter, phase, [pool])))
    ordered = []
    remaining = list(hooks_of(parameter, phase, pools))
    while remaining:
        blocked = {later for earlier, later in pairs if earlier in remaining}
        # If two pools disagree on the order, every hook is blocked.
        first = next((name for name in remaining if name not in blocked), remaining[0])
        remaining.remove(first)
        ordered.append(first)
    return ordered


def _with_pools(parameter: str, phase: Phase, name: str) -> str:
    """Return the hook's name, followed by its pools unless it applies to the whole cluster (the pool key "")."""
    pools = [pool for pool, phases in parse_hooks(parameter).items() if name in phases.get(phase, ())]
    return name if "" in pools else f"{name} ({', '.join(pools)})"
