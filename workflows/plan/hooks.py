"""List the hooks that a run would execute."""

from collections.abc import Iterator
from itertools import pairwise

from guards.shared.argo.hooks import HooksByPool, Phase, select_hook_names


def describe_hooks(hooks: HooksByPool) -> Iterator[str]:
    """Yield one line that lists the hooks in the run parameter `hooks`, if there are any."""
    phases = []
    for phase in Phase:
        labels = [_hook_label(hooks, phase, name) for name in _merge_hook_orders(hooks, phase)]
        if labels:
            phases.append(f"{phase} {', '.join(labels)}")
    if phases:
        yield f"hooks: {'; '.join(phases)}"


def _merge_hook_orders(hooks: HooksByPool, phase: Phase) -> list[str]:
    """Merge the hooks of all pools into one list that keeps each pool's order (a topological sort).

    If one pool runs `a, c` and another runs `b, c`, the result is `a, b, c`.
    """
    pools = hooks.keys()
    precedences: set[tuple[str, str]] = set()
    for pool in pools:
        precedences.update(pairwise(select_hook_names(hooks, phase, [pool])))

    ordered = []
    remaining = list(select_hook_names(hooks, phase, pools))
    while remaining:
        blocked = {later for earlier, later in precedences if earlier in remaining}
        # If two pools disagree on the order, all remaining hooks can be blocked. The first is taken then.
        next_hook = next((name for name in remaining if name not in blocked), remaining[0])
        remaining.remove(next_hook)
        ordered.append(next_hook)
    return ordered


def _hook_label(hooks: HooksByPool, phase: Phase, name: str) -> str:
    """Return the hook's name, followed by its pools unless it applies to the whole cluster (the pool key "")."""
    pools = [pool for pool, phases in hooks.items() if name in phases.get(phase, ())]
    return name if "" in pools else f"{name} ({', '.join(pools)})"
