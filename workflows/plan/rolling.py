"""Apply the rules of `verify` to the clusters that a range rolls out, and keep what those rollouts need."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from guards.core.gate.machines.versions import numbers
from guards.kube.access import CLUSTER
from workflows.plan.changes import Place
from workflows.plan.commit import Change
from workflows.plan.enforced import values_at
from workflows.plan.focus import focused
from workflows.verify.findings import Finding
from workflows.verify.judge import Rule
from workflows.verify.rules import appliers, health, health_checks, hosts, pools, references, successors, waves
from workflows.verify.rules.gate import gated
from workflows.verify.tree import Tree

RULES: tuple[Rule, ...] = (
    appliers.unread,
    pools.pools,
    waves.waves,
    health_checks.health_checks,
    references.references,
    hosts.server_reference,
    successors.rules,
)
OF_A_STRATEGY = ("strategy", "max-surge", "max-unavailable", "control-plane-size")
"""IDs of the rollout strategy rules, which are ignored for a pool that replaces no machines."""

Sorted = tuple[Finding, bool]
"""A finding, and whether it concerns the range."""


def of_rollouts(after: Tree, rolled: Mapping[Place, Sequence[Change]]) -> Iterator[Sorted]:
    """Yield each finding about a cluster that rolls out, with whether the rollout needs it fixed."""
    for place, part in focused(after, rolled):
        names = {change.pool.name for change in rolled[place]}
        idle = _idle(part, names)
        is_ordered = bool(values_at(after, place)) or any(
            gated(after, *each) for each in part.judged if each[1].is_pool
        )
        for rule in (*RULES, *((health.health,) if any(map(_is_minor, rolled[place])) else ())):
            for found in rule(part):
                is_spared = found.rule in OF_A_STRATEGY and name_in(found) not in names
                is_idle = found.object in idle and rule is not health.health
                lacks_a_run = rule is waves.waves and not is_ordered  # waves are for a run
                yield found, not (is_spared or is_idle or lacks_a_run)


def _idle(part: Tree, rolling: Collection[str]) -> set[str]:
    """Return the pools that keep their machines, and the templates that only those use."""
    objects: dict[bool, set[str]] = {True: set(), False: set()}
    for applier, item in (each for each in part.judged if each[1].is_pool):
        templates = (each for _, each in references.referred(part, applier, item) if not each.is_a(CLUSTER))
        objects[item.name in rolling].update(map(str, (item, *templates)))
    return objects[False] - objects[True]


def name_in(found: Finding) -> str:
    return re.split("[ /]", found.object)[-1]


def _is_minor(change: Change) -> bool:
    """Return whether the change moves to another Kubernetes minor version."""
    return numbers(change.before)[:2] != numbers(change.pool.version)[:2]
