"""The findings that need no decision of their own: what a run only logs, and what the CLI cannot see."""

from collections.abc import Iterator

from guards.core.gate.machines.outdated import is_outdated
from guards.core.lease_state import find_unconfirmed_remediation
from guards.core.rollout.messages.remarks import collect_remarks
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.rollout.tracking.lost_quorum import ENDPOINT_CAUSE, may_have_lost_endpoint
from guards.core.verdict import Finding, Level
from guards.core.wording.commands import kubectl
from guards.shared.messages.cli_hints import CLUSTERS
from guards.shared.messages.remedies import inspection_remedy
from workflows.live.notices.holds import with_rule_level
from workflows.live.situation import Situation


def open_remediation_notices(situation: Situation) -> Iterator[Finding]:
    """Yield a note about an automatic remediation that a run has begun and not completed."""
    remediation = find_unconfirmed_remediation(situation.lease_state)
    if remediation is not None:
        yield Finding("act", f"{remediation}: {remediation.evidence}", since=remediation.recorded_at)


def run_log_notices(situation: Situation) -> Iterator[Finding]:
    """Yield the remarks that a run would log. An outage has a warning of its own while it lasts."""
    is_unreachable = is_cluster_unreachable(situation.poll.snapshot)
    for finding in collect_remarks(situation.poll):
        if not (is_unreachable and finding.rule == "G4"):
            yield with_rule_level(finding)


def unreachable_cluster_notices(situation: Situation) -> Iterator[Finding]:
    """Warn if Cluster API cannot reach the workload cluster.

    The Machines do not show this at once: Cluster API keeps their last conditions for minutes.
    """
    cluster = situation.poll.snapshot.cluster
    if is_cluster_unreachable(situation.poll.snapshot):
        describe = kubectl(situation.poll, f"describe {CLUSTERS} {cluster.name}")
        cause = ENDPOINT_CAUSE if may_have_lost_endpoint(situation.poll) else cluster.remote_connection_message
        yield Finding(
            "G4",
            f"Cluster API cannot reach workload cluster {cluster.name}: {cause}".removesuffix(": "),
            level=Level.WARNING,
            impact="Machine conditions may be stale.",
            remedies=(
                inspection_remedy("check the network and the load balancer, then the API servers and etcd", describe),
            ),
            avoid=("Do not delete or replace a machine: its conditions may be stale.",),
        )


def missing_data_notices(situation: Situation) -> Iterator[Finding]:
    """Yield what `status` leaves out: a pending ClusterClass upgrade, an unsupported control plane, unreadable data."""
    for pool in situation.poll.pools:
        if pool.pending_upgrade_message and not is_outdated(situation.poll.snapshot, pool):
            impact = f"Its machines ({pool.replicas}) will be replaced too, and are not counted yet."
            yield Finding("", f"{pool}: {pool.pending_upgrade_message}", impact=impact)

    if reason := situation.poll.snapshot.control_plane_kind_error:
        yield Finding(
            "", reason, level=Level.WARNING, impact="Only workers are shown and rolled out: use --scope workers."
        )

    for source in situation.read_errors:
        yield Finding("", f"Could not read {source}", level=Level.WARNING, impact="This output may be incomplete.")
