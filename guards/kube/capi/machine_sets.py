"""Determine a MachineDeployment's current MachineSet. The machines of all other sets are outdated.

This follows Cluster API's `FindNewAndOldMachineSets`. The current set must have the deployment's template. Once the
time `rollout.after` has passed, sets created before it are ruled out. If several sets qualify, the one with the most
replicas wins, then the oldest, then the first by name.
"""

from collections.abc import Collection, Iterable, Mapping
from datetime import datetime

from guards.kube.capi.rows import PoolRow
from guards.kube.capi.templates import template_differences

_TIME_FORMAT = "%Y-%m-%dT%H:%M:%SZ"

OutdatedReasons = Mapping[str, tuple[str, ...]]
"""The reasons why each MachineSet's machines are replaced, by MachineSet UID. Empty for the current set."""


def find_outdated_reasons(deployment: PoolRow, sets: Iterable[PoolRow], now: datetime) -> OutdatedReasons:
    """Return why each MachineSet is outdated. `now` is on the API server's clock, which the controllers share."""
    after = deployment.rollout_after  # once this time has passed, all sets created before it are outdated
    outdated: dict[str, tuple[str, ...]] = {}
    current: PoolRow | None = None

    # Visit the sets in Cluster API's order of preference, so that the first one that qualifies is the current one.
    for row in sorted(sets, key=lambda row: (-row.replicas, row.created_at, row.name)):
        differences = template_differences(row.template, deployment.template)
        if differences:
            outdated[row.uid] = differences
        elif after is not None and row.created_at < after <= now:
            outdated[row.uid] = (f"MachineSet {row.name} is older than rollout.after {after:{_TIME_FORMAT}}",)
        elif current is not None:
            duplicate = f"MachineSet {row.name} has the same template as {current.name}, which Cluster API prefers"
            outdated[row.uid] = (duplicate,)
        else:
            current = row
            outdated[row.uid] = ()
    return outdated


def why_unfinished(deployment: PoolRow, sets: Collection[PoolRow], outdated: OutdatedReasons) -> tuple[str, ...]:
    """Return the reasons why the MachineDeployment's rollout is unfinished, judging only by its MachineSets.

    Either an old MachineSet still has replicas, or there is no MachineSet for the current template yet.
    """
    messages = []
    for row in sets:
        replicas = max(row.replicas, row.status_replicas)
        if not outdated[row.uid] or not replicas:
            continue
        if row.template != deployment.template:
            messages.append(f"MachineSet {row.name} of an older template still has {replicas} replicas")
        else:
            messages.append(f"{outdated[row.uid][0]}, and still has {replicas} replicas")

    if all(outdated[row.uid] for row in sets):
        message = "there is no MachineSet for the current template yet"
        if any(row.template == deployment.template for row in sets):  # only its age can rule such a set out
            message += f" that is not older than rollout.after {deployment.rollout_after:{_TIME_FORMAT}}"
        messages.append(message)
    return tuple(messages)
