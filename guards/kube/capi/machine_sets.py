"""Determine a MachineDeployment's current MachineSet. The machines of all other sets are outdated.

This follows Cluster API's `FindNewAndOldMachineSets`. The current set must have the deployment's template. Once the
time `rollout.after` has passed, sets created before it are ruled out. If several sets qualify, the one with the most
replicas wins, then the oldest, then the first by name.
"""

from collections.abc import Collection, Iterable, Mapping
from datetime import datetime

from guards.kube.capi.rows import PoolRow
from guards.kube.capi.templates import template_differences

_INSTANT = "%Y-%m-%dT%H:%M:%SZ"

Reasons = Mapping[str, tuple[str, ...]]
"""The reasons why each MachineSet's machines are replaced, by MachineSet UID. Empty for the current set."""


def reasons(deployment: PoolRow, sets: Iterable[PoolRow], now: datetime) -> Reasons:
    """Return why each MachineSet is outdated. `now` is on the API server's clock, which the controllers share."""
    after = deployment.rollout_after
    found: dict[str, tuple[str, ...]] = {}
    current: PoolRow | None = None
    for one in sorted(sets, key=lambda one: (-one.replicas, one.created_at, one.name)):
        differences = template_differences(one.template, deployment.template)
        if differences:
            found[one.uid] = differences
        elif after is not None and one.created_at < after <= now:
            found[one.uid] = (f"MachineSet {one.name} is older than rollout.after {after:{_INSTANT}}",)
        elif current is not None:
            same = f"MachineSet {one.name} has the same template as {current.name}, which Cluster API prefers"
            found[one.uid] = (same,)
        else:
            current = one
            found[one.uid] = ()
    return found


def unfinished(deployment: PoolRow, sets: Collection[PoolRow], why: Reasons) -> tuple[str, ...]:
    """Return the reasons why the MachineDeployment's rollout is unfinished, judging only by its MachineSets.

    Either an old MachineSet still has replicas, or there is no MachineSet for the current template yet.
    """
    old = [one for one in sets if why[one.uid] and _left(one)]
    found = [f"{_what(one, deployment, why[one.uid])} still has {_left(one)} replicas" for one in old]
    if all(why[one.uid] for one in sets):
        found.append(f"there is no MachineSet for the current template yet{_since(deployment, sets)}")
    return tuple(found)


def _left(one: PoolRow) -> int:
    return max(one.replicas, one.status_replicas)


def _what(one: PoolRow, deployment: PoolRow, why: tuple[str, ...]) -> str:
    if one.template != deployment.template:
        return f"MachineSet {one.name} of an older template"
    return f"{why[0]}, and"


def _since(deployment: PoolRow, sets: Collection[PoolRow]) -> str:
    outrun = any(one.template == deployment.template for one in sets)
    return f" that is not older than rollout.after {deployment.rollout_after:{_INSTANT}}" if outrun else ""
