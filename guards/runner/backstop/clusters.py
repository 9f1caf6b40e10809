"""The part of the periodic `backstop` step that finds Clusters whose outdated machines wait without a run.

Each Cluster's Lease has a `RequestRecord`, which says what the last run was asked to do and how it ended. If the
waiting work has been asked for, the backstop starts a run. Otherwise it notifies a person, as it also does about
credentials that expire soon. One visit to all Clusters is a *pass*.

`ClusterPass._visit` skips a Cluster that is absent, being created or being deleted. Otherwise it takes these steps:

1. If the last run ended without recording how, fill that in (`with_missed_ending`).
2. If a run is unfinished, leave the work to it, and notify only if it has stalled.
3. Otherwise store since when work has been waiting, and then start a run or notify. The backstop does not take the
   Lease, so a run or a stop can change the record meanwhile. In that case, this pass does neither.
4. Announce the credentials that expire soon.

A `BackstopReport` is a line for the step's log. A `BackstopNotice` is a message for the Cluster's notification receiver, and is
sent only when it is due, so that it is not repeated in every pass. `self.cluster` is the management cluster's API.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime

from guards.core.inheritance import with_history
from guards.core.lease_state import LeaseState
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.request_record import RequestRecord, with_notification
from guards.core.requests import notices, waiting_work
from guards.core.requests.continuation import arguments_of_next_run, next_run_name, record_backstop_pass
from guards.core.requests.notices import BackstopNotice, UnfinishedRun
from guards.core.rollout.advance import build_poll
from guards.core.rollout.messages.notifications import backstop_message
from guards.core.rollout.preflight import preflight
from guards.core.run_state import RunState
from guards.core.verdict import Decision, Finding
from guards.exits import Exit
from guards.flags import BadInput, read_parameters
from guards.kube.access import WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.kube.argo.applied import config_map_reader, read_installed_parameters
from guards.kube.argo.triggered import build_run_workflow
from guards.kube.argo.unfinished import list_unfinished_runs
from guards.kube.capi.health_checks import ParsedHealthCheck
from guards.kube.capi.observe import Observer
from guards.kube.errors import Conflict, KubeError, NotFound
from guards.kube.lease.lock import LeaseLock, UnreadableLease
from guards.kube.lease.requests import read_request_record, update_request_record
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import KNOBS, Parameters
from guards.runner.backstop.reports import BackstopReport, error_report
from guards.runner.notifier import Receiver
from guards.runner.requests import with_missed_ending
from guards.shared import sentences
from guards.shared.naming import BACKSTOP_SUBMITTER, SUBMITTED_BY, WORKFLOW_TEMPLATE
from guards.subcommand_parameters import BackstopParameters


@dataclass(frozen=True)
class BackstopServices:
    """What a pass needs besides the management cluster's API."""

    find_receiver: Callable[[Parameters], Receiver | None] = lambda _: None
    """Returns the notification receiver that a Cluster's parameters configure, if any."""
    find_expiring_credentials: Callable[[Poll], Iterable[Finding]] = lambda _: ()
    """Finds a Cluster's credentials and certificates that expire soon. A finding has the same key in every pass."""
    ping: Callable[[], str | None] = lambda: None
    """Pings the outside service, if there is one. Returns why that failed."""


@dataclass
class ClusterPass:
    """One visit to every Cluster. Iterating over this object performs the visits, and yields their reports.

    Only one Cluster's objects are in memory at a time.
    """

    cluster: ManagementCluster
    clock: Clock
    parameters: BackstopParameters
    services: BackstopServices
    _receiver_errors: dict[str, str] = field(default_factory=dict)
    """The error of each receiver that has failed in this pass, by the name of its Secret.

    Such a receiver is not tried again, because one timeout for each Cluster would add up in a large fleet.
    """
    _health_checks: dict[str, list[ParsedHealthCheck]] = field(default_factory=dict)
    """A cache of the MachineHealthChecks, which the Clusters of this pass share."""

    def __iter__(self) -> Iterator[BackstopReport]:
        # The WorkflowTemplate of an earlier release passes no Clusters, and its service account may not read any.
        if not self.parameters.clusters:
            return
        namespace = self.parameters.workflow_namespace
        try:
            template = self.cluster.get(WORKFLOW_TEMPLATE_KIND, namespace, WORKFLOW_TEMPLATE)
            runs = list_unfinished_runs(self.cluster, namespace)
        except KubeError as error:
            yield error_report(f"the runs in {namespace}", error)
            return

        for name in self.parameters.clusters:
            try:
                settings = self._default_settings(template, name)
                for report in self._visit(name, settings, runs.get(name, [])):
                    yield replace(report, message=f"Cluster {name}: {report.message}")
            except (KubeError, UnreadableLease, BadInput) as error:
                yield error_report(f"Cluster {name}", error)

    def _default_settings(self, template: Object, name: str) -> dict[str, str]:
        """Return the parameters that a run for this Cluster gets if it is submitted without arguments."""
        namespace, _, cluster_name = name.partition("/")
        config_maps = config_map_reader(self.cluster, self.parameters.workflow_namespace)
        values = read_installed_parameters(template, namespace, cluster_name, config_maps)
        # Keep only the built-in parameters (`KNOBS`). A user's `customize` can add others to the template.
        settings = {knob.name: values[knob.name] for knob in KNOBS if knob.name in values}
        return settings | {"workflowNamespace": self.parameters.workflow_namespace}

    def _visit(self, name: str, settings: Mapping[str, str], runs: list[UnfinishedRun]) -> Iterator[BackstopReport]:
        """Examine one Cluster, start a run or notify if that is needed, and yield what was found or done."""
        parameters = read_parameters(settings)
        # The record is read first. If it is the same afterwards, no run has begun or ended during the poll.
        stored_record = read_request_record(self.cluster, parameters)
        lease_state, holder = LeaseLock(self.cluster, self.clock, parameters).read_without_acquiring()
        try:
            snapshot = Observer(self.cluster, self.clock, parameters, shared_health_checks=self._health_checks).poll()
        except NotFound:
            yield BackstopReport("does not exist")
            return
        if snapshot.cluster.deleting or not snapshot.cluster.control_plane_initialized:
            yield BackstopReport("is being created or deleted")
            return

        poll = _first_poll(snapshot, lease_state, parameters)
        record = with_missed_ending(self.cluster, parameters, stored_record, lease_state.last_run)
        has_unfinished_request = record.request is not None and record.run_ending is None
        if runs or has_unfinished_request:
            yield self._notify_if_stalled(poll, record, runs, lease_state)
        else:
            record = record_backstop_pass(poll, record)
            if self._replace_record(parameters, stored_record, record):
                may_start = name not in self.parameters.skip_clusters and not holder
                yield self._start_or_notify(poll, settings, record, lease_state, may_start=may_start)
            else:
                yield BackstopReport("a run or a stop came during this pass")

        for finding in self.services.find_expiring_credentials(poll):
            notice = BackstopNotice(topic=f"{finding.rule} {finding.key}", findings=(finding,))
            yield self._announce(poll, record, notice)

    def _notify_if_stalled(
        self, poll: Poll, record: RequestRecord, runs: list[UnfinishedRun], lease_state: LeaseState
    ) -> BackstopReport:
        """Handle a Cluster that has a run. Notify an operator only if that run has stalled."""
        if runs:
            notice = notices.stalled_run_notice(poll, runs, lease_state)
            if notice:
                return self._announce(poll, record, notice)
        return BackstopReport("has a run")

    def _start_or_notify(
        self,
        poll: Poll,
        settings: Mapping[str, str],
        record: RequestRecord,
        lease_state: LeaseState,
        *,
        may_start: bool,
    ) -> BackstopReport:
        """Handle a Cluster that has no run. If work is waiting, start a run for it, or else notify an operator."""
        if record.waiting_since is None:
            return BackstopReport("has nothing to do")
        if may_start and self._start_run(poll, settings, record, lease_state):
            return BackstopReport(f"started {next_run_name(poll.snapshot, record)}", is_noteworthy=True)

        notice = waiting_work.waiting_work_notice(poll, record, lease_state)
        if notice:
            return self._announce(poll, record, notice)
        return BackstopReport("has just changed")

    def _replace_record(self, parameters: Parameters, before: RequestRecord, after: RequestRecord) -> bool:
        """Store `after`, unless somebody else has changed the record. Return whether it is stored."""

        def swap_if_unchanged(stored: RequestRecord) -> RequestRecord:
            return after if stored == before else stored

        return update_request_record(self.cluster, parameters, swap_if_unchanged) == after

    def _start_run(
        self, poll: Poll, settings: Mapping[str, str], record: RequestRecord, lease_state: LeaseState
    ) -> bool:
        """Create the run that has been asked for, if its preflight would pass. Return whether it exists now."""
        arguments = arguments_of_next_run(poll, record, lease_state, self.parameters.starts)
        if arguments is None:
            return False

        snapshot = poll.snapshot
        namespace = self.parameters.workflow_namespace
        run_poll = _first_poll(snapshot, lease_state, read_parameters({**settings, **arguments}))
        preflight_result = preflight(run_poll, lease_state, newer_run=None, holder=None)
        if preflight_result.decision is not Decision.ROLL:
            return False

        name = next_run_name(snapshot, record)
        target = {"clusterName": snapshot.cluster.name, "clusterNamespace": snapshot.cluster.namespace}
        body = build_run_workflow({"name": name}, namespace, target | arguments, self.parameters.instance_id)
        body["metadata"]["annotations"][SUBMITTED_BY] = BACKSTOP_SUBMITTER

        with suppress(Conflict):  # an earlier pass created the run, but ended before recording it
            self.cluster.create(WORKFLOW, namespace, body)
        self._replace_record(poll.parameters, record, replace(record, pending_run_name=name))
        return True

    def _announce(self, poll: Poll, record: RequestRecord, notice: BackstopNotice) -> BackstopReport:
        """Send a notice to the Cluster's receiver if it is due, record the delivery, and return the log line."""
        parameters = poll.parameters
        now = poll.snapshot.server_time
        report = BackstopReport(sentences.format_findings(notice.findings), is_noteworthy=True)
        if not notices.is_notice_due(notice, record, now):
            return report
        receiver = self.services.find_receiver(parameters)
        if receiver is None:
            return replace(report, has_unsent_alert=not notice.is_deliberate)

        run = record.request.submission.name if record.request else ""
        key = f"{notice.topic} {record.waiting_since} {now:%F}"  # each day's reminder has an ID of its own
        message = backstop_message(poll, run, key, notice.findings, is_urgent=not notice.is_deliberate)

        problem = self._receiver_errors.get(parameters.notify_secret)
        if not problem:
            problem = receiver.send(message)
        if problem:
            self._receiver_errors[parameters.notify_secret] = problem
            return BackstopReport(f"notification not sent: {problem}; {report.message}", Exit.UNREACHABLE)
        update_request_record(self.cluster, parameters, lambda stored: _with_delivery(stored, notice, now))
        return report


def _with_delivery(record: RequestRecord, notice: BackstopNotice, now: datetime) -> RequestRecord:
    return with_notification(notices.without_old_topics(record, now), notice.topic, now)


def _first_poll(snapshot: Snapshot, lease_state: LeaseState, parameters: Parameters) -> Poll:
    """Return the poll that a run would begin with if it started now."""
    run_state = with_history(RunState(started_at=snapshot.taken_at), lease_state)
    return build_poll(run_state, snapshot, parameters)
