"""The notices that `status` shows: each problem, when it began, its impact and the commands to run.

Each function in `NOTICE_SOURCES` looks for one kind of problem in the `Situation`, and yields nothing if the cluster
does not have it. Most are in other modules, and this one has the short ones. `collect_notices` calls them all, and
sorts the result. Rule violations use the same text as a run's log.
"""

from collections.abc import Callable, Iterator
from functools import partial

from guards.core.advice.diagnoses.new_machines import is_starting
from guards.core.advice.remedies.other_runs import remedies_with_start
from guards.core.advice.remedies.pause_commands import pause_commands
from guards.core.advice.remedies.suggest import suggest_remedies
from guards.core.advice.reports.gate_summary import report_gate_state
from guards.core.gate.machines.outdated import is_outdated
from guards.core.lease_state import find_unconfirmed_remediation
from guards.core.poll import find_unavailable_machines
from guards.core.request_record import Ending
from guards.core.requests.next_start import predict_start
from guards.core.rollout.messages.remarks import collect_info_findings
from guards.core.rollout.rules.budget import find_budget_violations
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.rollout.tracking.lost_quorum import ENDPOINT_CAUSE, may_have_lost_endpoint
from guards.core.wording.commands import describe_machines, kubectl
from guards.shared.messages.cli_hints import CLUSTERS
from guards.shared.messages.remedies import Remedy, Start, inspection_remedy, pause_remedy
from guards.shared.messages.rules import look_up_rule
from workflows.live.gate import are_all_pools_gated
from workflows.live.insight import Insight, Level, notice_from_finding, sort_by_severity
from workflows.live.named_machine import with_unfinished_replacement
from workflows.live.next_run import cli_command
from workflows.live.notices.certificates import certificate_notices
from workflows.live.notices.failures import failed_run_notices, refusal_notices, warn_against_new_run
from workflows.live.notices.gate import abandoned_permit_notices, gate_health_notices
from workflows.live.notices.holds import deadlock_notices, gate_state_notices
from workflows.live.notices.idle import pending_work_notices
from workflows.live.notices.machines import (
    blocked_pool_notices,
    find_blocked_deletions,
    held_worker_notices,
    last_copy_notices,
    late_machine_notices,
    paused_pool_notices,
    stuck_deletion_notices,
    unhealthy_control_plane_notices,
)
from workflows.live.notices.quorum import notices_heeding_quorum
from workflows.live.notices.repetitions import repeats_failed_run, without_repetitions
from workflows.live.notices.retries import unfinished_revert_notices
from workflows.live.notices.run_limits import run_limit_notices
from workflows.live.notices.runs import (
    failed_step_notices,
    pending_pod_notices,
    queue_notices,
    replace_run_notices,
    unmonitored_rollout_notices,
)
from workflows.live.notices.stopped import stop_notices
from workflows.live.notices.suspended import argo_suspension_notices
from workflows.live.situation import Situation


def collect_notices(situation: Situation) -> tuple[Insight, ...]:
    """Return all the errors, warnings and notes that `status` shows for the cluster, most severe first."""
    situation = with_unfinished_replacement(situation)
    notices: list[Insight] = []
    remedies: list[Remedy] = []
    for source in NOTICE_SOURCES:
        for notice in source(situation):
            notices.append(notice)
            remedies += notice.remedies

    notices = without_repetitions(situation, notices)
    notices = [notice.without_remedies(partial(repeats_failed_run, situation)) for notice in notices]
    notices = notices_heeding_quorum(situation, notices)
    start = _predict_start(situation) if any(remedy.start for remedy in remedies) else Start.UNKNOWN
    return sort_by_severity(_with_start(situation, start, notice) for notice in notices)


def _predict_start(situation: Situation) -> Start:
    poll, run = situation.poll, situation.active_run
    if run is None:
        return predict_start(poll, situation.request_record, situation.lease_state, situation.start_facts)
    if poll.snapshot.cluster.hold_annotation is None or run.is_stopping:
        return Start.UNKNOWN  # that depends on how the run ends
    return predict_start(poll, situation.request_record, situation.lease_state, situation.start_facts, Ending.HOLD)


def _with_start(situation: Situation, start: Start, notice: Insight) -> Insight:
    """Return the notice with its advice to start a run saying whether one starts anyway."""
    remedies = remedies_with_start(situation.poll, start, notice.rule, notice.remedies)
    impact = notice.impact
    if any(remedy.start is Start.AUTOMATIC and remedy.only_starts_a_run for remedy in remedies):
        impact = f"{impact} The next run starts by itself.".lstrip()  # `status` prints no remedies
    return notice.model_copy(update={"remedies": remedies, "impact": impact})


def _budget_violation_notices(situation: Situation) -> Iterator[Insight]:
    """Yield an error if more machines are down than the budget allows, with the commands to pause or repair."""
    poll = situation.poll
    violations = list(find_budget_violations(poll))
    if not violations:
        return

    commands_to_pause = pause_commands(poll.snapshot)
    # A machine that is still starting needs no repair.
    down_machines = [machine for machine in find_unavailable_machines(poll.snapshot) if not is_starting(poll, machine)]
    describe_command = describe_machines(poll, *down_machines) if down_machines else ""
    repair = inspection_remedy("repair the unavailable machines", describe_command)

    if are_all_pools_gated(poll.snapshot) and not commands_to_pause:
        impact = "No run permits removing an available machine. Repair the unavailable ones."
        commands = (*repair.commands, cli_command("explain", situation))
    else:
        impact = "Cluster API keeps replacing machines. Pause it, then repair the one that is not being replaced."
        commands = commands_to_pause or repair.commands

    repair_remedies = suggest_remedies(poll, active=bool(situation.active_run)) or (repair,)
    remedies = repair_remedies
    if commands_to_pause:
        remedies = (pause_remedy(commands_to_pause), *repair_remedies)
    yield Insight(
        level=Level.ERROR,
        rule=violations[0].rule,
        what="; ".join(finding.text for finding in violations),
        impact=impact,
        commands=commands,
        headline="More machines are unavailable than the budget allows",
        remedies=remedies,
        avoid=(
            "Do not delete a machine that may hold the last copy of some data.",
            *warn_against_new_run(situation, repair_remedies),
        ),
        details=tuple(str(finding.brief) for finding in violations),
    )


def _open_remediation_notices(situation: Situation) -> Iterator[Insight]:
    """Yield a note about an automatic remediation that a run has begun and not completed."""
    remediation = find_unconfirmed_remediation(situation.lease_state)
    if remediation is not None:
        yield Insight(
            level=Level.INFO, rule="act", what=f"{remediation}: {remediation.evidence}", since=remediation.recorded_at
        )


def run_log_notices(situation: Situation) -> Iterator[Insight]:
    """Yield each warning or note that a run would log, except those that `status` already shows elsewhere."""
    already_reported = {*report_gate_state(situation.poll), *find_blocked_deletions(situation)}
    for finding in collect_info_findings(situation.poll):
        # `paused_pool_notices` reports the rule `paused`, and `newest-spec` belongs only in a run's log.
        if finding not in already_reported and finding.rule not in ("paused", "newest-spec"):
            level = Level.WARNING if look_up_rule(finding.rule).is_warning else Level.INFO
            yield notice_from_finding(level, finding)


def _unreachable_cluster_notices(situation: Situation) -> Iterator[Insight]:
    """Warn if Cluster API cannot reach the workload cluster.

    The Machines do not show this at once: Cluster API keeps their last conditions for minutes.
    """
    cluster = situation.poll.snapshot.cluster
    if is_cluster_unreachable(situation.poll.snapshot):
        describe = kubectl(situation.poll, f"describe {CLUSTERS} {cluster.name}")
        cause = f": {ENDPOINT_CAUSE}" if may_have_lost_endpoint(situation.poll) else ""
        yield Insight(
            level=Level.WARNING,
            rule="G4",
            what=f"Cluster API cannot reach workload cluster {cluster.name}{cause}",
            impact="Machine conditions may be stale. Check that cluster's API server.",
            remedies=(
                inspection_remedy("check the network and the load balancer, then the API servers and etcd", describe),
            ),
            avoid=("Do not delete or replace a machine: its conditions may be stale.",),
        )


def missing_data_notices(situation: Situation) -> Iterator[Insight]:
    """Yield what `status` leaves out: a pending ClusterClass upgrade, an unsupported control plane, unreadable data."""
    for pool in situation.poll.pools:
        if pool.pending_upgrade_message and not is_outdated(situation.poll.snapshot, pool):
            impact = f"Its machines ({pool.replicas}) will be replaced too, and are not counted yet."
            yield Insight(level=Level.INFO, what=f"{pool}: {pool.pending_upgrade_message}", impact=impact)

    if reason := situation.poll.snapshot.control_plane_kind_error:
        yield Insight(
            level=Level.WARNING, what=reason, impact="Only workers are shown and rolled out: use --scope workers."
        )

    for source in situation.read_errors:
        yield Insight(level=Level.WARNING, what=f"Could not read {source}", impact="This output may be incomplete.")


NOTICE_SOURCES: tuple[Callable[[Situation], Iterator[Insight]], ...] = (
    gate_health_notices,
    held_worker_notices,
    _budget_violation_notices,
    abandoned_permit_notices,
    _unreachable_cluster_notices,
    argo_suspension_notices,
    stuck_deletion_notices,
    deadlock_notices,
    paused_pool_notices,
    refusal_notices,
    unfinished_revert_notices,
    failed_run_notices,
    stop_notices,
    failed_step_notices,
    unmonitored_rollout_notices,
    last_copy_notices,
    late_machine_notices,
    unhealthy_control_plane_notices,
    blocked_pool_notices,
    pending_pod_notices,
    gate_state_notices,
    pending_work_notices,
    certificate_notices,
    run_limit_notices,
    replace_run_notices,
    queue_notices,
    missing_data_notices,
    _open_remediation_notices,
    run_log_notices,
)
"""Notices of the same level keep this order, and `explain` leads with the first."""
