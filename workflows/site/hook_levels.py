"""Merging and validation of hooks across the top level, clusters and pools."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import Any

from guards.shared.hooks import Phase
from guards.shared.text import described
from workflows.site.clusters import Cluster, Pool, listed_pools
from workflows.site.forms import KeyPath, raise_mistakes
from workflows.site.hooks import Hook, Hooks
from workflows.site.keys import SiteKeys
from workflows.site.storage_expansion import entries_of, storage_steps


@dataclass(frozen=True)
class HookFiles:
    """The folder of the `python` hook files, and whether building the template may import them."""

    folder: Path = field(default=Path(), compare=False)
    importable: bool = True


def _levels(site: SiteKeys) -> Iterator[tuple[KeyPath, Hooks]]:
    yield ("hooks",), site.hooks
    for index, cluster in enumerate(site.clusters):
        yield ("clusters", index, "hooks"), cluster.hooks
        for listed in listed_pools(cluster):
            yield ("clusters", index, *listed.path, "hooks"), listed.pool.hooks


def _names(phase: Phase, *levels: Hooks) -> list[str]:
    """Return the names of the user's hooks in the order in which they run."""
    early, late = _around_storage(phase, *levels)
    return list(dict.fromkeys(early + late))


def _around_storage(phase: Phase, *levels: Hooks) -> tuple[list[str], list[str]]:
    """Return the names of the hooks that run before the storage steps, and of those that run after them."""
    early: list[str] = []
    late: list[str] = []
    for level in levels:
        for hook in level.of(phase):
            names = late if hook.after_storage else early
            if hook.name not in names:
                names.append(hook.name)
    return early, late


def hooks_parameter(site: SiteKeys, cluster: Cluster) -> str:
    """Return a cluster's hook names by pool and phase, as JSON for the run parameter `hooks`.

    Empty if it has no hooks. `guards.shared.hooks.hooks_of` explains why a pool repeats some names of its cluster.
    """
    by_pool = {"": _cluster_hooks(site, cluster)}
    for listed in listed_pools(cluster):
        by_pool[listed.key] = _pool_hooks(site, cluster, listed.pool)
    with_hooks = {key: phases for key, phases in by_pool.items() if phases}
    return json.dumps(with_hooks, separators=(",", ":")) if with_hooks else ""


def _cluster_hooks(site: SiteKeys, cluster: Cluster) -> dict[Phase, list[str]]:
    by_phase = {}
    for phase in Phase:
        early, late = _around_storage(phase, site.hooks, cluster.hooks)
        if names := early + storage_steps(site, cluster, phase) + late:
            by_phase[phase] = names
    return by_phase


def _pool_hooks(site: SiteKeys, cluster: Cluster, pool: Pool) -> dict[Phase, list[str]]:
    by_phase = {}
    for phase in Phase:
        if names := _names(phase, pool.hooks):
            early, late = _around_storage(phase, site.hooks, cluster.hooks, pool.hooks)
            by_phase[phase] = [name for name in early if name in names] + storage_steps(site, cluster, phase) + late
    return by_phase


def unprepared(site: SiteKeys, name: str) -> Iterator[tuple[str, list[str]]]:
    """Yield each pool in which no `beforeMachine` hook supplies the `prepared` input of the `afterMachine` hook `name`.

    The input comes from the `beforeMachine` hook with the same name. If there is none, the pool must have exactly one
    `beforeMachine` hook, which is used instead.

    Each item is a description of the pool and the names of its `beforeMachine` hooks.
    """
    for cluster in site.enforced:
        gated = [listed.pool for listed in listed_pools(cluster) if listed.key not in cluster.exempt.keys]
        pools = {f"pool {pool.name}": pool.hooks for pool in gated}
        if not (cluster.control_plane or cluster.exempt.control_plane) and site.adapter_of(cluster):
            pools["the control plane"] = Hooks()
        if not cluster.overlay:
            pools["any unlisted pool"] = Hooks()
        for pool, pool_hooks in pools.items():
            levels = site.hooks, cluster.hooks, pool_hooks
            before = _names(Phase.BEFORE_MACHINE, *levels)
            if name in _names(Phase.AFTER_MACHINE, *levels) and name not in before and len(before) != 1:
                yield f"{pool} of cluster {cluster.name}", before


def in_order(site: SiteKeys, phase: Phase) -> tuple[Hook, ...]:
    """Merge the hooks of one phase from the whole config file into a single list without duplicates.

    The list keeps the order in which each pool runs its hooks. Raise ValueError if the config lists hooks in
    contradictory orders.
    """
    left: dict[str, Hook] = {}
    for _, level in _levels(site):
        left.update({hook.name: hook for hook in level.of(phase)})
    if not left:
        return ()
    pairs: set[tuple[str, str]] = set()
    for cluster in site.clusters:
        pairs.update(pairwise(_names(phase, site.hooks, cluster.hooks)))
        for listed in listed_pools(cluster):
            pairs.update(pairwise(_names(phase, site.hooks, cluster.hooks, listed.pool.hooks)))
    # A topological sort that keeps the order of the file wherever the pairs leave a choice.
    ordered = []
    while left:
        blocked = {later for earlier, later in pairs if earlier in left}
        name = next((name for name in left if name not in blocked), None)
        if name is None:
            raise ValueError(
                f"the {phase} hooks {', '.join(left)} are listed in contradictory orders; "
                "use one order in all clusters and pools, or different names"
            )
        ordered.append(left.pop(name))
    return tuple(ordered)


def require_valid_hooks(site: SiteKeys) -> None:
    """Raise a ValidationError if the hooks in the config file conflict.

    They conflict if a name is listed twice or has two different definitions, or if clusters or pools list the hooks of
    one phase in contradictory orders.
    """
    raise_mistakes(_mistakes(site))


def _mistakes(site: SiteKeys) -> Iterator[tuple[KeyPath, str]]:
    definitions: dict[tuple[Phase, str], tuple[KeyPath, Hook]] = {}
    storage_names: set[str] = set()
    for cluster in site.clusters:
        storage_names.update(entry.name for entry in entries_of(site, cluster))
    for path, level in _levels(site):
        for phase, number, hook in level.each():
            here = (*path, phase.value, number)
            first_path, first_hook = definitions.setdefault((phase, hook.name), (here, hook))
            if hook.name in storage_names:
                yield here, f"{hook.name} is the name of a step that `storage` adds; rename the hook"
            elif hook.after_storage and phase is not Phase.AFTER_MACHINE:
                yield here, f"afterStorage is only for afterMachine hooks; remove it from {hook.name}"
            elif any(hook.name == earlier.name for earlier in level.of(phase)[:number]):
                yield here, f"{hook.name} is listed more than once; give each {phase} hook its own name"
            elif dict(hook) != dict(first_hook):
                where = "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in first_path)[1:]
                yield here, f"{hook.name} is defined differently at {where}; hooks add up, so rename one of them"
    for phase in Phase:
        try:
            in_order(site, phase)
        except ValueError as error:
            yield (), str(error)


def as_hook(code: Any) -> Hook:
    """Wrap a function or a Hera template in a Hook that takes its name. A Hook is returned unchanged."""
    if isinstance(code, Hook):
        return code
    name = getattr(code, "__name__", None) or getattr(code, "name", None)
    if not isinstance(name, str):
        raise ValueError(f"{described(code)} has no name; pass Hook(name=..., python=...)")
    return Hook(name=name.replace("_", "-").strip("-").lower(), python=code)


def phases_of(site: SiteKeys, hook: Hook) -> list[Phase]:
    """Return the phases that list a hook's function, container or template, under any name."""
    code = hook.python, hook.container, hook.template_ref
    phases = []
    for phase in Phase:
        if any((other.python, other.container, other.template_ref) == code for other in in_order(site, phase)):
            phases.append(phase)
    return phases
