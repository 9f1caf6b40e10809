"""End a run that has been unable to judge the machines for too long.

If Cluster API loses its connection to the workload cluster, the Machines no longer show which Nodes are down. If the
API server's clock keeps jumping, they no longer show for how long. A run waits out a short spell of either.
"""

from guards.core.poll import Poll
from guards.core.rollout.messages.remarks import COMPARE_CLOCKS
from guards.core.rollout.tracking.clock_skew import MAX_JUMPING_TIME, is_clock_unstable_too_long
from guards.core.rollout.tracking.connectivity import WORKLOAD_OUTAGE_LIMIT, is_cluster_unreachable
from guards.core.rollout.tracking.lost_quorum import ENDPOINT_CAUSE, ENDPOINT_REMEDY, may_have_lost_endpoint
from guards.core.verdict import Finding
from guards.core.wording.commands import inspect_cluster_remedy
from guards.shared.durations import format_duration


def lost_visibility_failure(poll: Poll) -> Finding | None:
    """Return why the run must end because an outage or a jumping clock has lasted too long, or None if it continues."""
    since = poll.run_state.connectivity.outage_since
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
    if may_have_lost_endpoint(poll):
        details.append(ENDPOINT_CAUSE)
        suggestions.insert(0, ENDPOINT_REMEDY)

    duration = format_duration(WORKLOAD_OUTAGE_LIMIT)
    text = f"machine status has been unknown for {duration} ({'; '.join(details)}): the budget cannot be checked"
    return Finding("G4", text, subject=f"Cluster {cluster.name}", remedies=tuple(suggestions))
