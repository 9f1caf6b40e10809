"""End a run that has been unable to judge the machines for too long.

If Cluster API loses its connection to the workload cluster, the Machines no longer show which Nodes are down. If the
API server's clock keeps jumping, they no longer show for how long. A run waits out a short spell of either.
"""

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.health import spec_applied_at
from guards.core.gate.machines.roster import is_departing
from guards.core.poll import Poll
from guards.core.rollout.tracking.clock_skew import MAX_JUMPING_TIME, is_clock_unstable_too_long
from guards.core.rollout.tracking.connectivity import WORKLOAD_OUTAGE_LIMIT, is_cluster_unreachable
from guards.core.verdict import Finding
from guards.core.wording.commands import inspect_cluster_remedy
from guards.core.wording.run.remarks import COMPARE_CLOCKS
from guards.parameters import Scope
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import safe_remedy
from guards.shared.values import Ready

_MIN_FAULT_TOLERANT_MEMBERS = 3  # the smallest etcd cluster that keeps its quorum when a member fails

ENDPOINT_CAUSE = "the new control-plane machines may not serve the API's endpoint or VIP"
ENDPOINT_REMEDY = safe_remedy(
    "try the API server at a control-plane machine's own address; if it answers, repair the VIP or load balancer"
)


def lost_visibility_failure(poll: Poll) -> Finding | None:
    """Return why the run must end because an outage or a jumping clock has lasted too long, or None if it continues."""
    since = poll.run_state.outage_since
    if since is not None and poll.now - since >= WORKLOAD_OUTAGE_LIMIT and is_cluster_unreachable(poll.snapshot):
        return _outage_finding(poll)

    if is_clock_unstable_too_long(poll):
        text = f"the API server's clock has been jumping for {format_duration(MAX_JUMPING_TIME)}"
        subject = f"Cluster {poll.snapshot.cluster.name}"
        return Finding("clock", f"{text}: object ages are unreliable", subject=subject, remedies=(COMPARE_CLOCKS,))
    return None


def _outage_finding(poll: Poll) -> Finding:
    """Describe a long outage of the workload API, with its likely cause."""
    cluster = poll.snapshot.cluster
    is_upgrading = any(machine.has_only_legacy_conditions for machine in poll.snapshot.machines)
    details = ["conditions of an older Cluster API" if is_upgrading else "no connection"]
    suggestions = [inspect_cluster_remedy(poll)]
    if cluster.paused:
        details.append("the Cluster is paused")
    if not is_upgrading and _was_short_of_members(poll):  # an upgrade of Cluster API explains the unknown status
        details.append(f"etcd {'may have' if may_have_lost_endpoint(poll) else 'has probably'} lost quorum")
        suggestions.insert(0, safe_remedy("bring a control-plane node back, and delete nothing"))
    if may_have_lost_endpoint(poll):
        details.append(ENDPOINT_CAUSE)
        suggestions.insert(0, ENDPOINT_REMEDY)

    duration = format_duration(WORKLOAD_OUTAGE_LIMIT)
    text = f"machine status has been unknown for {duration} ({'; '.join(details)}): the budget cannot be checked"
    return Finding("G4", text, subject=f"Cluster {cluster.name}", remedies=tuple(suggestions))


def may_have_lost_endpoint(poll: Poll) -> bool:
    """Return whether the workload API went away when the last old control-plane machine did.

    A VIP or a load balancer needs only one machine. So if a commit keeps the new ones from serving it, as by renaming
    their network interface, nothing shows until then.
    """
    snapshot = poll.snapshot
    if not is_cluster_unreachable(snapshot) or any(machine.has_only_legacy_conditions for machine in snapshot.machines):
        return False
    machines = snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    staying = [machine for machine in machines if not is_departing(machine)]
    if not staying or any(machine.outdated_reasons for machine in staying):
        return False
    replicas = sum(pool.replicas for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE))
    if len(staying) < max(len(machines), replicas):
        return True
    if any(record.scope is Scope.CONTROL_PLANE for record in gate_of(snapshot).records.replacements):
        return True

    cluster = snapshot.cluster
    lost_at = cluster.remote_connection_since if cluster.remote_connection_status is Ready.FALSE else None
    since_last_machine = (lost_at or snapshot.server_time) - max(map(spec_applied_at, staying))
    return since_last_machine <= poll.progress_timeout(Scope.CONTROL_PLANE)


def _was_short_of_members(poll: Poll) -> bool:
    """Return whether the workload API went away while a replacement left etcd no member to spare."""
    snapshot = poll.snapshot
    machines = snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    members = sum(bool(machine.node_name) and not is_departing(machine) for machine in machines)
    replicas = sum(pool.replicas for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE))
    return 0 < members < min(replicas, _MIN_FAULT_TOLERANT_MEMBERS)
