"""The `backstop` step, which runs periodically and notices rollouts that wait without a run.

One execution is a *pass*. It withdraws the `permissions` that have outlived their purpose, starts the runs whose
trigger event was lost (`lost_events`), and then visits each Cluster (`clusters`). Finally it pings an outside
monitoring service, which alerts a person if the pings stop.

A visit also attends to the `health_checks`, whose deletions need a run.

An error fails the step and withholds the ping, but the pass still visits the other Clusters.
"""

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.argo.backstop import read_backstop_creation_time
from guards.kube.errors import KubeError
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.runner.backstop.clusters import BackstopServices, ClusterPass
from guards.runner.backstop.lost_events import LostEventCheck
from guards.runner.backstop.permissions import withdraw_permissions
from guards.runner.backstop.reports import BackstopReport, error_report
from guards.shared.naming import BACKSTOP_NAME
from guards.subcommand_parameters import MAY_PING_OUTPUT, BackstopParameters, BackstopStarts

__all__ = ["BackstopServices", "run_backstop"]


def run_backstop(
    cluster: ManagementCluster,
    clock: Clock,
    journal: Journal,
    parameters: BackstopParameters,
    services: BackstopServices | None = None,
) -> Result:
    """Make one pass. If anything fails, the result has the exit code of the first failure."""
    services = services or BackstopServices()
    reports = []
    created_at = None
    if parameters.starts is not BackstopStarts.NOTHING:
        try:
            created_at = read_backstop_creation_time(cluster, parameters.workflow_namespace)
        except KubeError as error:  # without the baseline, any change may be one that somebody is holding back
            reports.append(error_report(f"CronWorkflow {BACKSTOP_NAME} is unreadable, so no run is started", error))
            parameters = parameters.model_copy(update={"starts": BackstopStarts.NOTHING})

    lost_events = LostEventCheck(cluster, clock, parameters, created_at)
    cluster_pass = ClusterPass(cluster, clock, parameters, services, created_at)
    # The permissions come first, because a pass can run out of time. The lost events precede the visits, so that their
    # Clusters have a run when they are compared.
    withdrawals = withdraw_permissions(cluster, clock, parameters.clusters)
    for stage in (withdrawals, lost_events.start_missed_runs(), cluster_pass.visit_all()):
        for report in stage:
            journal.log_line(clock.now(), report.message)
            reports.append(report)

    # If something has failed or nobody could be notified, omit the ping, so that the monitoring service alerts.
    may_ping = not any(report.exit or report.has_unsent_alert for report in reports)
    journal.write_counters({MAY_PING_OUTPUT: int(may_ping)})
    if may_ping:
        problem = services.ping()
        if problem:
            reports.append(BackstopReport(f"the ping was not sent: {problem}", Exit.UNREACHABLE))
    return journal.finish(clock.now(), _summarize_pass(reports))


def _summarize_pass(reports: list[BackstopReport]) -> Result:
    """Combine the reports into the step's result. Its message lists the failures first."""
    failures = []
    noteworthy = []
    for report in reports:
        if report.exit:
            failures.append(report)
        elif report.is_noteworthy:
            noteworthy.append(report)
    if not failures and not noteworthy:
        summary = "; ".join(report.message for report in reports) or "the pass is over"
        return Result(Exit.DONE, f"nothing to start: {summary}")

    exit_code = failures[0].exit if failures else Exit.DONE
    return Result(exit_code, "; ".join(report.message for report in (*failures, *noteworthy)))
