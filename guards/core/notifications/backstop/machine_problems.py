"""What is wrong with the machines of a cluster that no run watches."""

from collections.abc import Sequence
from dataclasses import dataclass

from guards.core.advice.diagnoses.deletions import find_stuck_deletions
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Machine
from guards.core.poll import Poll, find_unavailable_machines, is_recently_created, timestamp_age
from guards.core.rollout.rules.down_machines import down_machine_findings
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.verdict import Finding
from guards.parameters import Scope
from guards.shared.values import Ready

UNREACHABLE_CAUSE = "unreachable"
_MAX_MACHINE_CAUSES = 20
"""How many unavailable machines are causes of their own. Causes are stored in the Lease, whose size is limited."""


@dataclass(frozen=True, slots=True)
class Problems:
    """The findings to announce, and the stored keys by which a reminder tells which of them are news."""

    causes: tuple[str, ...]
    findings: tuple[Finding, ...]

    def __bool__(self) -> bool:
        return bool(self.causes)


def find_machine_problems(poll: Poll, refusals: Sequence[Finding] = ()) -> Problems:
    """Return what is wrong with the machines. What the `refusals` of the next run say gets no second finding."""
    snapshot = poll.snapshot
    found: dict[str, Finding] = {}
    for pool in snapshot.pools:
        if missing_count := max(pool.replicas - len(snapshot.machines_in_pool(pool)), 0):
            found[f"missing {pool.name}"] = Finding("", f"{pool} lacks {missing_count} of its {pool.replicas} machines")
    for deletion in find_stuck_deletions(poll):
        found[f"deleting {deletion.machine}"] = deletion

    unavailable = sorted(
        exclude_deleting(find_unavailable_machines(snapshot)), key=lambda machine: machine.scope is Scope.WORKERS
    )
    down: dict[str, Machine] = {}
    if is_cluster_unreachable(snapshot):
        found |= _lost_connection(poll, unavailable)
    else:
        down = _down_machines(poll, unavailable)

    refused = {refusal.brief for refusal in refusals}
    others = (finding for finding in found.values() if finding.brief not in refused)
    return Problems((*found, *down), (*down_machine_findings(down.values(), refusals), *others))


def _lost_connection(poll: Poll, unavailable: list[Machine]) -> dict[str, Finding]:
    cluster = poll.snapshot.cluster
    changes = (machine.ready_since or machine.created_at for machine in unavailable)
    since = max(changes, default=poll.snapshot.server_time)
    if cluster.remote_connection_status is Ready.FALSE:
        since = cluster.remote_connection_since or since
    if timestamp_age(since, poll) < poll.parameters.stuck_after:
        return {}
    return {UNREACHABLE_CAUSE: Finding("", f"the state of the Nodes has been unknown since {since:%Y-%m-%d %H:%M} UTC")}


def _down_machines(poll: Poll, unavailable: list[Machine]) -> dict[str, Machine]:
    """Return the machines that are down, by cause. One that starts has its usual time first."""
    by_cause = {}
    down = [machine for machine in unavailable if is_down(machine, poll) and not machine.maintenance_annotations]
    for machine in down[:_MAX_MACHINE_CAUSES]:
        is_young = timestamp_age(machine.created_at, poll) < poll.parameters.stuck_after
        is_starting = is_young and is_recently_created(machine, poll)
        is_node_ready = machine.node_ready_status is Ready.TRUE
        if not machine.was_node_never_ready and not (is_starting and is_node_ready):
            by_cause[f"down {machine.name}"] = machine
        elif not is_starting:
            # One cause for the pool, because a MachineHealthCheck may replace such a machine again and again.
            by_cause[f"starting {machine.pool}"] = machine
    return by_cause
