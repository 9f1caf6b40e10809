"""Resolve the faults and pools that the user names with the options of `rehearse`.

For example, `--fault stuck@workers` selects the fault `stuck`, and the first worker pool that the simulated commit
changes. An invalid choice raises ValueError with a message for the user.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from guards.parameters import Scope
from guards.shared.text import did_you_mean
from guards.simulator.rehearsals.catalogue import FAULTS
from guards.simulator.rehearsals.fault import Fault
from guards.simulator.state import KUBEADM
from workflows.rehearse.blueprint import Blueprint, Pool

FAULTS_BY_RULE = {fault.rule: fault for fault in reversed(FAULTS.values()) if fault.rule}
"""For each rule ID, a simulated fault that triggers the rule. If several do, the first in FAULTS is used."""


class FaultInjection(NamedTuple):
    """A fault and the pool into which it is injected."""

    fault: Fault
    pool: Pool


def find_fault(name: str, noun: str = "fault", other_names: Iterable[str] = ()) -> Fault:
    """Return the simulated fault with this name or rule ID.

    If there is none, raise ValueError with a "did you mean" hint drawn from the fault names, rule IDs and
    `other_names`. The message calls the name a `noun`.
    """
    fault = FAULTS.get(name) or FAULTS_BY_RULE.get(name)
    if fault is None:
        hint = did_you_mean(name, (*other_names, *FAULTS, *FAULTS_BY_RULE))
        raise ValueError(f"unknown {noun} {name!r}{hint}")
    return fault


def parse_fault(text: str, blueprint: Blueprint, changed_pools: Sequence[Pool]) -> FaultInjection:
    """Parse `--fault NAME[@POOL]`, and choose the first pool that fits. Raises ValueError."""
    name, _, target_name = text.partition("@")
    fault = find_fault(name)
    targets = _pools_by_target(blueprint)
    if fault.needs_talos and blueprint.control_plane_provider == KUBEADM:
        raise ValueError(f"--fault {text}: needs a Talos cluster, and {blueprint.cluster} uses kubeadm")
    if target_name and target_name not in targets:
        hint = _suggest_pool(target_name, list(targets))
        raise ValueError(f"--fault {text}: {blueprint.cluster} has no pool {target_name!r}{hint}")

    # A fault without a scope fits every pool, and so does a flag without `@POOL`.
    pools_in_scope = targets.get(fault.scope, blueprint.pools)
    requested_pools = targets.get(target_name, blueprint.pools)
    candidates = [pool for pool in pools_in_scope if pool in requested_pools]
    if not candidates:
        raise ValueError(f"--fault {text}: applies to {fault.scope} only; use {name}@{fault.scope}")

    chosen_pool = next((pool for pool in candidates if pool in changed_pools), None)
    if chosen_pool is None:
        raise ValueError(f"--fault {text}: no machine of {candidates[0].name} is replaced in this rehearsal")
    if fault.required_replicas and fault.required_replicas != chosen_pool.replicas:
        raise ValueError(
            f"--fault {text}: needs a pool of {fault.required_replicas} machines, "
            f"{chosen_pool.name} has {chosen_pool.replicas}"
        )
    return FaultInjection(fault, chosen_pool)


def _pools_by_target(blueprint: Blueprint) -> dict[str, tuple[Pool, ...]]:
    """Return each valid target of `--fault NAME@TARGET`, with the pools that it selects."""
    scopes = {str(Scope.WORKERS): blueprint.workers, str(Scope.CONTROL_PLANE): (blueprint.control_plane,)}
    return scopes | {pool.name: (pool,) for pool in blueprint.pools}


def select_changed_pools(blueprint: Blueprint, scope: str, only: str | None) -> tuple[Pool, ...]:
    """Return the pools that the simulated commit changes: the one named by `only`, or else all pools in `scope`.

    Raises ValueError if no pool has that name.
    """
    if only is None:
        return _pools_by_target(blueprint).get(scope, blueprint.pools)

    pools_by_name = {pool.name: pool for pool in blueprint.pools}
    if only not in pools_by_name:
        hint = _suggest_pool(only, list(pools_by_name))
        raise ValueError(f"--only {only}: {blueprint.cluster} has no such pool{hint}")
    return (pools_by_name[only],)


def _suggest_pool(name: str, known_names: list[str]) -> str:
    """Return the end of an error message: a similar name, or else all the known ones."""
    return did_you_mean(name, known_names) or f", known: {', '.join(known_names)}"
