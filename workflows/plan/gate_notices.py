"""Report the state of a live cluster's gate in a plan."""

from collections.abc import Iterator

from guards.shared.rules import PRECONDITION_RULES
from workflows.live.insight import Insight
from workflows.live.notices.gate import gate_health_notices
from workflows.live.notices.holds import deadlock_notices, gate_state_notices
from workflows.live.notices.idle import pending_work_notices
from workflows.plan.enforced import rollout_start_notice
from workflows.plan.pending_pools import pools_needing_permits
from workflows.plan.preview import RunPreview


def gate_notices(preview: RunPreview) -> Iterator[Insight]:
    """Yield the gate's faults, what it holds now, and how the rollout of the previewed commits would start."""
    yield from gate_health_notices(preview.situation)
    yield from _held_work_notices(preview)

    scopes = [pool.scope for pool in pools_needing_permits(preview.poll)]
    if preview.revision_range and preview.is_enforced and scopes:
        cluster = preview.poll.snapshot.cluster
        yield rollout_start_notice(cluster.namespace, cluster.name, scopes, preview.situation.gate_gaps)


def _held_work_notices(preview: RunPreview) -> Iterator[Insight]:
    """Yield what the gate holds now, except for what other sources report."""
    reported_elsewhere: set[str] = {finding.rule for finding in preview.refusals}
    reported_elsewhere.discard("override")  # an open gate is shown even if preflight refuses it too
    reported_elsewhere.update(PRECONDITION_RULES)
    # `plan` evaluates the health checks itself. Only an active run has results that add to those.
    if not preview.situation.has_supervising_run:
        reported_elsewhere.add("check")
    for source in (deadlock_notices, gate_state_notices, pending_work_notices):
        for insight in source(preview.situation_with_waits):
            if insight.rule in reported_elsewhere:
                continue
            # Commits that are not applied yet wait for nothing, but an override would let them through.
            if not preview.revision_range or insight.rule == "override":
                yield insight
