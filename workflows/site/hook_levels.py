"""Merge the hooks of the config file's three *levels*: the top level, a cluster and a pool.

The levels add up. In each phase, a machine gets these steps, in this order:

1. the hooks of the top level, then those of its cluster, then those of its pool;
2. the storage steps, which are built-in hooks that the key `storage` adds;
3. the hooks with `afterStorage`, again level by level.

All clusters share one WorkflowTemplate, which has a single list of hooks for each phase (`merge_phase_hooks`). The run
parameter `hooks` names those that apply to each pool (`hooks_parameter`). Within a phase, a name must therefore mean
the same hook everywhere, and no two pools may list hooks in opposite orders (`require_valid_hooks`).
"""

import json
from collections.abc import Iterator
from itertools import pairwise

from guards.shared.argo.hooks import Phase
from workflows.site.keys import SiteKeys
from workflows.site.sections.clusters import Cluster, iter_pool_entries
from workflows.site.sections.forms import KeyPath, raise_validation_errors
from workflows.site.sections.hooks import Hook, Hooks
from workflows.site.sections.pools import Pool
from workflows.site.storage_levels import cluster_storage_entries, storage_step_names

_EVERY_POOL = ""  # in the run parameter `hooks`, the key of the hooks that apply to the whole cluster


def merge_phase_hooks(site: SiteKeys, phase: Phase) -> tuple[Hook, ...]:
    """Merge the hooks of one phase from the whole config file into a single list without duplicates.

    The list keeps the order in which each pool runs its hooks. Raise ValueError if the config lists hooks in
    contradictory orders.
    """
    hooks: dict[str, Hook] = {}
    for _, level in _all_hook_sections(site):
        for hook in level.of(phase):
            hooks[hook.name] = hook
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
        pairs.update(pairwise(_ordered_hook_names(phase, site.hooks, cluster.hooks)))
        for pool_entry in iter_pool_entries(cluster):
            names = _ordered_hook_names(phase, site.hooks, cluster.hooks, pool_entry.pool.hooks)
            pairs.update(pairwise(names))
    return pairs


def _all_hook_sections(site: SiteKeys) -> Iterator[tuple[KeyPath, Hooks]]:
    """Yield every `hooks` section of the config file, with its path."""
    yield ("hooks",), site.hooks
    for index, cluster in enumerate(site.clusters):
        yield ("clusters", index, "hooks"), cluster.hooks
        for pool_entry in iter_pool_entries(cluster):
            yield ("clusters", index, *pool_entry.key_path, "hooks"), pool_entry.pool.hooks


def _ordered_hook_names(phase: Phase, *levels: Hooks) -> list[str]:
    """Return the names of the user's hooks in the order in which they run."""
    before_storage, after_storage = _split_at_storage(phase, *levels)
    return list(dict.fromkeys(before_storage + after_storage))


def _split_at_storage(phase: Phase, *levels: Hooks) -> tuple[list[str], list[str]]:
    """Return the names of the hooks that run before the storage steps, and of those that run after them."""
    before_storage: list[str] = []
    after_storage: list[str] = []
    for level in levels:
        for hook in level.of(phase):
            names = after_storage if hook.after_storage else before_storage
            if hook.name not in names:
                names.append(hook.name)
    return before_storage, after_storage


def hooks_parameter(site: SiteKeys, cluster: Cluster) -> str:
    """Return a cluster's hook names by pool and phase, as JSON for the run parameter `hooks`. Empty if it has none.

    In this example, every pool runs `backup`, and the pool `gpu` then runs `evict`:

        {"":{"beforeMachine":["backup"]},"workers/gpu":{"beforeMachine":["evict"]}}
    """
    by_pool = {_EVERY_POOL: _cluster_hooks(site, cluster)}
    for pool_entry in iter_pool_entries(cluster):
        by_pool[pool_entry.key] = _pool_hooks(site, cluster, pool_entry.pool)
    pools_with_hooks = {key: phases for key, phases in by_pool.items() if phases}
    if not pools_with_hooks:
        return ""
    return json.dumps(pools_with_hooks, separators=(",", ":"))


def _cluster_hooks(site: SiteKeys, cluster: Cluster) -> dict[Phase, list[str]]:
    """Return the names of the hooks and storage steps that every pool of the cluster runs, by phase."""
    by_phase = {}
    for phase in Phase:
        before_storage, after_storage = _split_at_storage(phase, site.hooks, cluster.hooks)
        names = before_storage + storage_step_names(site, cluster, phase) + after_storage
        if names:
            by_phase[phase] = names
    return by_phase


def _pool_hooks(site: SiteKeys, cluster: Cluster, pool: Pool) -> dict[Phase, list[str]]:
    """Return the names of a pool's own hooks, by phase.

    Each list repeats the cluster's storage steps and `afterStorage` hooks. A run merges it into the cluster's list
    (`guards.shared.argo.hooks.select_hook_names`), and the repeated names show where the pool's hooks belong.
    """
    by_phase = {}
    for phase in Phase:
        if own_names := _ordered_hook_names(phase, pool.hooks):
            before_storage, after_storage = _split_at_storage(phase, site.hooks, cluster.hooks, pool.hooks)
            own_before_storage = [name for name in before_storage if name in own_names]
            by_phase[phase] = own_before_storage + storage_step_names(site, cluster, phase) + after_storage
    return by_phase


def require_valid_hooks(site: SiteKeys) -> None:
    """Raise a ValidationError if the hooks in the config file conflict.

    They conflict if a name is listed twice or has two different definitions, or if clusters or pools list the hooks of
    one phase in contradictory orders.
    """
    mistakes = list(_find_definition_conflicts(site))
    for phase in Phase:
        try:
            merge_phase_hooks(site, phase)
        except ValueError as error:
            mistakes.append(((), str(error)))
    raise_validation_errors(mistakes)


def _find_definition_conflicts(site: SiteKeys) -> Iterator[tuple[KeyPath, str]]:
    """Yield the path of each conflicting hook, with its error message."""
    first_definitions: dict[tuple[Phase, str], tuple[KeyPath, Hook]] = {}
    storage_names: set[str] = set()
    for cluster in site.clusters:
        storage_names.update(entry.name for entry in cluster_storage_entries(site, cluster))

    for path, level in _all_hook_sections(site):
        for phase, index, hook in level.each():
            hook_path = (*path, phase.value, index)
            first_path, first_hook = first_definitions.setdefault((phase, hook.name), (hook_path, hook))
            earlier_names = [earlier.name for earlier in level.of(phase)[:index]]

            if hook.name in storage_names:
                yield hook_path, f"{hook.name} is the name of a step that `storage` adds; rename the hook"
            elif hook.after_storage and phase is not Phase.AFTER_MACHINE:
                yield hook_path, f"afterStorage is only for afterMachine hooks; remove it from {hook.name}"
            elif hook.name in earlier_names:
                yield hook_path, f"{hook.name} is listed more than once; give each {phase} hook its own name"
            elif dict(hook) != dict(first_hook):
                cause = f"{hook.name} is defined differently at {_format_path(first_path)}"
                yield hook_path, f"{cause}; hooks add up, so rename one of them"


def _format_path(path: KeyPath) -> str:
    """Return a path in the form `clusters[0].hooks`."""
    segments = [f"[{key}]" if isinstance(key, int) else f".{key}" for key in path]
    return "".join(segments).removeprefix(".")


def find_hook_phases(site: SiteKeys, hook: Hook) -> list[Phase]:
    """Return the phases that list a hook's function, container or template, under any name."""
    phases = []
    for phase in Phase:
        if any(_runs_same_code(other, hook) for other in merge_phase_hooks(site, phase)):
            phases.append(phase)
    return phases


def _runs_same_code(hook: Hook, other: Hook) -> bool:
    return (hook.python, hook.container, hook.template_ref) == (other.python, other.container, other.template_ref)


def pools_lacking_prepared_input(site: SiteKeys, name: str) -> Iterator[tuple[str, list[str]]]:
    """Yield each pool in which no `beforeMachine` hook supplies the `prepared` input of the `afterMachine` hook `name`.

    The input comes from the `beforeMachine` hook with the same name. If there is none, the pool must have exactly one
    `beforeMachine` hook, which is used instead.

    Each item is a description of the pool and the names of its `beforeMachine` hooks.
    """
    for cluster in site.enforced:
        for pool_description, pool_hooks in _gated_pools(site, cluster).items():
            levels = site.hooks, cluster.hooks, pool_hooks
            before_hooks = _ordered_hook_names(Phase.BEFORE_MACHINE, *levels)
            has_supplier = name in before_hooks or len(before_hooks) == 1
            if name in _ordered_hook_names(Phase.AFTER_MACHINE, *levels) and not has_supplier:
                yield f"{pool_description} of cluster {cluster.name}", before_hooks


def _gated_pools(site: SiteKeys, cluster: Cluster) -> dict[str, Hooks]:
    """Return the pool-level hooks of each pool that needs permits, by the pool's description for a message."""
    pools = {}
    for entry in iter_pool_entries(cluster):
        if entry.key not in cluster.exempt.keys:
            pools[f"pool {entry.pool.name}"] = entry.pool.hooks

    # A pool that the config file does not list still runs the hooks of the upper levels.
    is_control_plane_gated = not cluster.exempt.control_plane and site.adapter_of(cluster) is not None
    if is_control_plane_gated and cluster.control_plane is None:
        pools["the control plane"] = Hooks()
    if not cluster.overlay:  # with an overlay, the pools are generated from the config file, so all are listed
        pools["any unlisted pool"] = Hooks()
    return pools
