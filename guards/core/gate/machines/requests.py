"""Predict exactly how the MachineDeployment controller lowers its old MachineSets while machines are down.

A repair run needs that, because it permits one machine at a time and must not wait for a request that never comes. If
another version of Cluster API asks for more, the permit stays unused.
Source: machinedeployment_rollout_rollingupdate.go in Cluster API 1.14, with maxSurge 0 and maxUnavailable 1.
"""

from guards.core.gate.machines.accounting import members
from guards.core.gate.machines.order import living
from guards.core.model import MachineSet, Pool, Ready, Snapshot


def requested(snapshot: Snapshot, pool: Pool) -> dict[str, int]:
    """Return by how many replicas the controller asks to lower each old MachineSet, by UID. Others are left out."""
    machines = {each.uid: living(members(snapshot, pool, each)) for each in pool.sets}
    available = {uid: sum(m.available is Ready.TRUE for m in own) for uid, own in machines.items()}
    old, current = ([each for each in pool.sets if each.outdated is outdated] for outdated in (True, False))
    minimum = max(pool.replicas - 1, 0)
    allowance = sum(each.replicas for each in old) + sum(min(e.replicas, available[e.uid]) for e in current) - minimum
    spare, found = sum(available.values()) - minimum, dict.fromkeys((each.uid for each in old), 0)
    for only_unavailable in (True, False):
        for each in old:
            left = each.replicas - found[each.uid]
            count = max(0, min(allowance, left - available[each.uid] if only_unavailable else left))
            if available[each.uid]:  # it cannot choose the machine, so it assumes that an available one goes
                unfilled = max(0, left - len(machines[each.uid]))
                count = min(count, max(spare, 0) + unfilled)
                spare -= min(available[each.uid], max(count - unfilled, 0))
            allowance -= count
            found[each.uid] += count

    def is_degraded(machine_set: MachineSet) -> bool:
        return available[machine_set.uid] < len(machines[machine_set.uid])

    # If nothing else moves, it takes one machine of the oldest degraded set, unless the current one is degraded too.
    if not any(found.values()) and not any(map(is_degraded, current)):
        return {each.uid: 1 for each in list(filter(is_degraded, old))[:1]}
    return {uid: count for uid, count in found.items() if count}
