"""What is wrong with the machines of a cluster that no run watches, as causes of a notice."""

from collections.abc import Mapping

from guards.core.advice.diagnoses.deletions import find_stuck_deletions
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.order import exclude_deleting
from guards.core.poll import Poll, find_unavailable_machines, is_recently_created, timestamp_age
from guards.core.request_record import (
    RequestRecord,
)
from guards.core.requests.reminders import announced_causes
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from guards.shared.values import Ready

UNREACHABLE_CAUSE = "unreachable"
_MAX_MACHINE_CAUSES = 20
"""How many unavailable machines are causes of their own. Causes are stored in the Lease, whose size is limited."""


def find_machine_problems(poll: Poll) -> dict[str, str]:
    """Describe what is wrong with the machines, by cause. A machine that starts or leaves has its usual time first."""
    snapshot = poll.snapshot
    stuck_after = poll.parameters.stuck_after
    unavailable = sorted(
        exclude_deleting(find_unavailable_machines(snapshot)), key=lambda machine: machine.scope is Scope.WORKERS
    )
    problems = {}
    for pool in snapshot.pools:
        if missing_count := max(pool.replicas - len(snapshot.machines_in_pool(pool)), 0):
            problems[f"missing {pool.name}"] = f"{pool} lacks {missing_count} of its {pool.replicas} machines"
    for deletion in find_stuck_deletions(poll):
        problems[f"deleting {deletion.machine}"] = f"{deletion.subject} {deletion.brief.text}"

    if is_cluster_unreachable(snapshot):
        cluster = snapshot.cluster
        since = max(
            (machine.ready_since or machine.created_at for machine in unavailable), default=snapshot.server_time
        )
        if cluster.remote_connection_status is Ready.FALSE:
            since = cluster.remote_connection_since or since
        if timestamp_age(since, poll) >= stuck_after:
            problems[UNREACHABLE_CAUSE] = f"the state of the Nodes has been unknown since {since:%Y-%m-%d %H:%M} UTC"
        return problems

    down = [machine for machine in unavailable if is_down(machine, poll) and not machine.maintenance_annotations]
    for machine in down[:_MAX_MACHINE_CAUSES]:
        is_starting = is_recently_created(machine, poll) and timestamp_age(machine.created_at, poll) < stuck_after
        is_node_ready = machine.node_ready_status is Ready.TRUE
        if not machine.was_node_never_ready and not (is_starting and is_node_ready):
            problems[f"down {machine.name}"] = f"Machine {machine.name} is unavailable"
        elif not is_starting:
            # One cause for the pool, because a MachineHealthCheck may replace such a machine again and again.
            problems[f"starting {machine.pool}"] = f"Machine {machine.name} has not come up"
    return problems


def describe_problems(problems: Mapping[str, str], record: RequestRecord) -> str:
    """Join the first few problems, beginning with those that are news. The first is a clause of its own."""
    announced = announced_causes(record)
    first, *others = (problems[cause] for cause in sorted(problems, key=lambda cause: cause in announced))
    return "; ".join(filter(None, (first, join_truncated(others, most=2))))
