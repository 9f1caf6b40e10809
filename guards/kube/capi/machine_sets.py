"""Determine a MachineDeployment's current MachineSet. The machines of all other sets are outdated.

This follows Cluster API's `FindNewAndOldMachineSets`. The current set must have the deployment's template. Once the
time `rollout.after` has passed, sets created before it are ruled out. If several sets qualify, the one with the most
replicas wins, then the oldest, then the first by name.
"""

from collections.abc import Collection, Iterable, Mapping
from datetime import datetime

from guards.kube.capi.rows import ParsedPool
from guards.kube.capi.templates import template_differences

_TIME_FORMAT = "%Y-%m-%dT%H:%M:%SZ"

OutdatedReasons = Mapping[str, tuple[str, ...]]
"""The reasons why each MachineSet's machines are replaced, by MachineSet UID. Empty for the current set."""


def find_outdated_reasons(deployment: ParsedPool, sets: Iterable[ParsedPool], now: datetime) -> OutdatedReasons:
    """Return why each MachineSet is outdated. `now` is on the API server's clock, which the controllers share."""
    after = deployment.rollout_after  # once this time has passed, all sets created before it are outdated
    outdated: dict[str, tuple[str, ...]] = {}
    current: ParsedPool | None = None

    # Visit the sets in Cluster API's order of preference, so that the first one that qualifies is the current one.
    for machine_set in sorted(sets, key=_preference_key):
        differences = template_differences(machine_set.template, deployment.template)
        if differences:
            outdated[machine_set.uid] = differences
        elif after is not None and machine_set.created_at < after <= now:
            reason = f"MachineSet {machine_set.name} is older than rollout.after {after:{_TIME_FORMAT}}"
            outdated[machine_set.uid] = (reason,)
        elif current is not None:
            reason = f"MachineSet {machine_set.name} has the same template as {current.name}, which Cluster API prefers"
            outdated[machine_set.uid] = (reason,)
        else:
            current = machine_set
            outdated[machine_set.uid] = ()
    return outdated


def _preference_key(machine_set: ParsedPool) -> tuple[int, datetime, str]:
    """Sort by most replicas, then oldest, then name."""
    return (-machine_set.replicas, machine_set.created_at, machine_set.name)


def find_unfinished_reasons(
    deployment: ParsedPool, sets: Collection[ParsedPool], outdated: OutdatedReasons
) -> tuple[str, ...]:
    """Return the reasons why the MachineDeployment's rollout is unfinished, judging only by its MachineSets.

    Either an old MachineSet still has replicas, or there is no MachineSet for the current template yet.
    """
    messages = []
    for machine_set in sets:
        replicas = max(machine_set.replicas, machine_set.status_replicas)
        if not outdated[machine_set.uid] or not replicas:
            continue
        if machine_set.template != deployment.template:
            messages.append(f"MachineSet {machine_set.name} of an older template still has {replicas} replicas")
        else:
            reason = outdated[machine_set.uid][0]  # the set is older than rollout.after, or a duplicate
            messages.append(f"{reason}, and still has {replicas} replicas")

    if all(outdated[machine_set.uid] for machine_set in sets):
        message = "there is no MachineSet for the current template yet"
        # A set with the current template can only have been ruled out by its age.
        if any(machine_set.template == deployment.template for machine_set in sets):
            message += f" that is not older than rollout.after {deployment.rollout_after:{_TIME_FORMAT}}"
        messages.append(message)
    return tuple(messages)
