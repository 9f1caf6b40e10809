"""Merging and validation of hooks across the top level, clusters and pools."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import Any

from pydantic import ValidationError
from pydantic_core import InitErrorDetails

from guards.parameters import Scope
from guards.shared.canary import pool_key
from guards.shared.hooks import Phase
from guards.shared.text import described
from workflows.site.clusters import Cluster, ControlPlane, Pool
from workflows.site.hooks import Hook, Hooks
from workflows.site.keys import SiteKeys
from workflows.site.storage_expansion import entries_of, storage_steps

_Location = tuple[str | int, ...]


@dataclass(frozen=True)
class HookFiles:
    """The folder of the `python` hook files, and whether building the template may import them."""

    folder: Path = field(default=Path(), compare=False)
    importable: bool = True


def _pools(cluster: Cluster) -> Iterator[tuple[_Location, str, Pool]]:
    if cluster.control_plane:
        yield ("controlPlane",), str(Scope.CONTROL_PLANE), cluster.control_plane
    for number, pool in enumerate(cluster.workers):
        yield ("workers", number), pool_key(Scope.WORKERS, pool.name), pool


def _levels(site: SiteKeys) -> Iterator[tuple[_Location, Hooks]]:
    yield ("hooks",), site.hooks
    for index, cluster in enumerate(site.clusters):
        yield ("clusters", index, "hooks"), cluster.hooks
        yield from ((("clusters", index, *path, "hooks"), pool.hooks) for path, _, pool in _pools(cluster))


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
    listed: dict[str, dict[Phase, list[str]]] = {"": {}} | {key: {} for _, key, _ in _pools(cluster)}
    for phase in Phase:
        steps = storage_steps(site, cluster, phase)
        early, late = _around_storage(phase, site.hooks, cluster.hooks)
        if names := early + steps + late:
            listed[""][phase] = names
        for _, key, pool in _pools(cluster):
            if of_pool := _names(phase, pool.hooks):
                early, late = _around_storage(phase, site.hooks, cluster.hooks, pool.hooks)
                listed[key][phase] = [name for name in early if name in of_pool] + steps + late
    known = {key: phases for key, phases in listed.items() if phases}
    return json.dumps(known, separators=(",", ":")) if known else ""


def unprepared(site: SiteKeys, name: str) -> Iterator[tuple[str, list[str]]]:
    """Yield each pool in which no `beforeMachine` hook supplies the `prepared` input of the `afterMachine` hook `name`.

    The input comes from the `beforeMachine` hook with the same name. If there is none, the pool must have exactly one
    `beforeMachine` hook, which is used instead.

    Each item is a description of the pool and the names of its `beforeMachine` hooks.
    """
    for cluster in site.enforced:
        pools = {f"pool {pool.name}": pool.hooks for _, key, pool in _pools(cluster) if key not in cluster.exempt.keys}
        if not (cluster.control_plane or cluster.exempt.control_plane) and site.adapter_of(cluster):
            pools["the control plane"] = Hooks()
        if not cluster.overlay:
            pools["any unlisted pool"] = Hooks()
        for pool, own in pools.items():
            levels = site.hooks, cluster.hooks, own
            before = _names(Phase.BEFORE_MACHINE, *levels)
            if name in _names(Phase.AFTER_MACHINE, *levels) and name not in before and len(before) != 1:
                yield f"{pool} of cluster {cluster.name}", before


def in_order(site: SiteKeys, phase: Phase) -> tuple[Hook, ...]:
    """Merge the hooks of one phase from the whole config file into a single list without duplicates.

    The list keeps the order in which each pool runs its hooks. Raise ValueError if the config lists hooks in
    contradictory orders.
    """
    left = {hook.name: hook for _, level in _levels(site) for hook in level.of(phase)}
    if not left:
        return ()
    pairs = {
        pair
        for cluster in site.clusters
        for own in (Hooks(), *(pool.hooks for _, _, pool in _pools(cluster)))
        for pair in pairwise(_names(phase, site.hooks, cluster.hooks, own))
    }
    ordered = []
    while left:
        blocked = {later for earlier, later in pairs if earlier in left}
        if (name := next((name for name in left if name not in blocked), None)) is None:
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
    errors = [
        InitErrorDetails(type="value_error", loc=path, input=None, ctx={"error": ValueError(text)})
        for path, text in _mistakes(site)
    ]
    if errors:
        raise ValidationError.from_exception_data("Site", errors)


def _mistakes(site: SiteKeys) -> Iterator[tuple[_Location, str]]:
    first: dict[tuple[Phase, str], tuple[_Location, Hook]] = {}
    taken = {entry.name for cluster in site.clusters for entry in entries_of(site, cluster)}
    for path, level in _levels(site):
        for phase, number, hook in level.each():
            here = (*path, phase.value, number)
            there, other = first.setdefault((phase, hook.name), (here, hook))
            if hook.name in taken:
                yield here, f"{hook.name} is the name of a step that `storage` adds; rename the hook"
            elif hook.after_storage and phase is not Phase.AFTER_MACHINE:
                yield here, f"afterStorage is only for afterMachine hooks; remove it from {hook.name}"
            elif any(hook.name == each.name for each in level.of(phase)[:number]):
                yield here, f"{hook.name} is listed more than once; give each {phase} hook its own name"
            elif dict(hook) != dict(other):
                where = "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in there)[1:]
                yield here, f"{hook.name} is defined differently at {where}; hooks add up, so rename one of them"
    for phase in Phase:
        try:
            in_order(site, phase)
        except ValueError as error:
            yield (), str(error)


def as_hook(given: Any) -> Hook:
    """Wrap a function or a Hera template in a Hook that takes its name. A Hook is returned unchanged."""
    if isinstance(given, Hook):
        return given
    name = getattr(given, "__name__", None) or getattr(given, "name", None)
    if not isinstance(name, str):
        raise ValueError(f"{described(given)} has no name; pass Hook(name=..., python=...)")
    return Hook(name=name.replace("_", "-").strip("-").lower(), python=given)


def changes(site: SiteKeys, hooks: Hooks, cluster: str | None, pool: str | None) -> dict[str, Any]:
    """Return the new values of the config (`Site`) fields that change when `hooks` are added.

    The hooks are appended to the given pool or cluster, or to the top level if neither is given. Raises ValueError.
    """
    if cluster is None and pool is None:
        return {"hooks": site.hooks + hooks}
    found = [each for each in site.clusters if cluster in (None, each.name, f"{each.namespace}/{each.name}")]
    if len(found) != 1:
        known = ", ".join(f"{each.namespace}/{each.name}" for each in site.clusters)
        raise ValueError(f"cluster is {described(cluster)}, expected one of {known}")
    if pool == Scope.CONTROL_PLANE and not (found[0].control_plane or site.adapter_of(found[0])):
        raise ValueError(f"cluster {found[0].name} has controlPlaneProvider: other, so only its workers have hooks")
    changed = Cluster.model_validate(dict(found[0]) | _of_cluster(found[0], hooks, pool))
    return {"clusters": tuple(changed if each is found[0] else each for each in site.clusters)}


def _of_cluster(cluster: Cluster, hooks: Hooks, name: str | None) -> dict[str, Any]:
    def extended(pool: Pool) -> Pool:
        return pool.model_copy(update={"hooks": pool.hooks + hooks})

    if name is None:
        return {"hooks": cluster.hooks + hooks}
    if any(pool.name == name for pool in cluster.workers):
        return {"workers": tuple(extended(pool) if pool.name == name else pool for pool in cluster.workers)}
    control_plane = cluster.control_plane or ControlPlane(name=str(Scope.CONTROL_PLANE))  # only an overlay needs more
    if name in (Scope.CONTROL_PLANE, control_plane.name):
        return {"control_plane": extended(control_plane)}
    known = ", ".join(pool.name for _, _, pool in _pools(cluster)) or "none"
    raise ValueError(
        f"cluster {cluster.name} lists no pool {described(name)}; its pools: {known}. "
        f"Add a MachineDeployment to its `workers` as {{name: {name}}}; the control plane is {Scope.CONTROL_PLANE}"
    )


def phases_of(site: SiteKeys, hook: Hook) -> list[Phase]:
    """Return the phases that list a hook's function, container or template, under any name."""
    code = hook.python, hook.container, hook.template_ref
    return [
        phase
        for phase in Phase
        if any((each.python, each.container, each.template_ref) == code for each in in_order(site, phase))
    ]
