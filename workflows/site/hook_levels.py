"""Merge the hooks of the config file's three *levels*: the top level, a cluster and a pool.

The levels add up. In each phase, a machine gets these steps, in this order:

1. the hooks of the top level, then those of its cluster, then those of its pool;
2. the storage steps, which are built-in hooks that the key `storage` adds;
3. the hooks with `afterStorage`, again level by level.

All clusters share one WorkflowTemplate, which has a single list of hooks for each phase (`merge_phase_hooks`). The
run parameter `hooks` says which of them apply to each pool. Within a phase, a name must therefore
mean the same hook everywhere, and no two pools may list hooks in opposite orders.
"""

from collections.abc import Iterator
from itertools import pairwise

from guards.shared.hooks import Phase
from workflows.site.clusters import iter_pool_entries
from workflows.site.forms import KeyPath
from workflows.site.hooks import Hook, Hooks
from workflows.site.keys import SiteKeys


def all_hook_sections(site: SiteKeys) -> Iterator[tuple[KeyPath, Hooks]]:
    """Yield every `hooks` section of the config file, with its path."""
    yield ("hooks",), site.hooks
    for index, cluster in enumerate(site.clusters):
        yield ("clusters", index, "hooks"), cluster.hooks
        for pool_entry in iter_pool_entries(cluster):
            yield ("clusters", index, *pool_entry.key_path, "hooks"), pool_entry.pool.hooks


def ordered_hook_names(phase: Phase, *levels: Hooks) -> list[str]:
    """Return the names of the user's hooks in the order in which they run."""
    before_storage, after_storage = split_at_storage(phase, *levels)
    return list(dict.fromkeys(before_storage + after_storage))


def split_at_storage(phase: Phase, *levels: Hooks) -> tuple[list[str], list[str]]:
    """Return the names of the hooks that run before the storage steps, and of those that run after them."""
    before_storage: list[str] = []
    after_storage: list[str] = []
    for level in levels:
        for hook in level.of(phase):
            names = after_storage if hook.after_storage else before_storage
            if hook.name not in names:
                names.append(hook.name)
    return before_storage, after_storage


def merge_phase_hooks(site: SiteKeys, phase: Phase) -> tuple[Hook, ...]:
    """Merge the hooks of one phase from the whole config file into a single list without duplicates.

    The list keeps the order in which each pool runs its hooks. Raise ValueError if the config lists hooks in
    contradictory orders.
    """
    hooks: dict[str, Hook] = {}
    for _, level in all_hook_sections(site):
        hooks.update({hook.name: hook for hook in level.of(phase)})
    if not hooks:
        return ()
    return _sort_topologically(hooks, _consecutive_pairs(site, phase), phase)


def _sort_topologically(hooks: dict[str, Hook], pairs: set[tuple[str, str]], phase: Phase) -> tuple[Hook, ...]:
    """Sort the hooks by the (earlier, later) pairs, and keep their order wherever the pairs leave a choice."""
    remaining = dict(hooks)
    ordered = []
    while remaining:
        blocked = {later for earlier, later in pairs if earlier in remaining}
        name = next((name for name in remaining if name not in blocked), None)
        if name is None:
            raise ValueError(
                f"the {phase} hooks {', '.join(remaining)} are listed in contradictory orders; "
                "use one order in all clusters and pools, or different names"
            )
        ordered.append(remaining.pop(name))
    return tuple(ordered)


def _consecutive_pairs(site: SiteKeys, phase: Phase) -> set[tuple[str, str]]:
    """Return (earlier, later) for every two hooks that some pool runs one after the other."""
    pairs: set[tuple[str, str]] = set()
    for cluster in site.clusters:
        pairs.update(pairwise(ordered_hook_names(phase, site.hooks, cluster.hooks)))
        for pool_entry in iter_pool_entries(cluster):
            names = ordered_hook_names(phase, site.hooks, cluster.hooks, pool_entry.pool.hooks)
            pairs.update(pairwise(names))
    return pairs
