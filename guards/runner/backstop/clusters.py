"""The part of the periodic `backstop` step that visits each Cluster, to find work that nothing is attending to.

A Cluster with an unfinished run is left to that run, and a person is notified only if the run has stalled.

For any other Cluster, the `RequestRecord` in its Lease says what the last run was asked to do and how it ended. If
machines wait for a rollout that has been asked for, the backstop starts a run. For other waiting work it notifies a
person. In both cases, credentials that expire soon and overrides without an end are announced.

Each delivery is recorded in the Cluster's Lease, so that the step does not repeat a notice every time it runs.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime

from guards.core.advice.remedies.stopped_pools import with_stop_warnings
from guards.core.lease_state import LeaseState
from guards.core.model import Snapshot
from guards.core.notifications.backstop import notices
from guards.core.notifications.backstop.health_checks import held_machines_notice
from guards.core.notifications.backstop.notices import UnfinishedRun
from guards.core.notifications.backstop.open_gates import endless_override_notice
from guards.core.notifications.backstop.stop_notices import due_comparisons
from guards.core.notifications.message import backstop_message
from guards.core.poll import Poll
from guards.core.request_record import RequestRecord
from guards.core.requests.baseline import with_baseline
from guards.core.requests.continuation import choose_run, record_backstop_pass
from guards.core.requests.reminders import BackstopNotice, is_notice_due, with_delivery
from guards.core.rollout.advance import build_first_poll
from guards.core.stops.lost_lease import with_dated_loss
from guards.core.verdict import Finding
from guards.core.workloads import WorkloadQueries, WorkloadReadings
from guards.exits import Exit
from guards.flags import BadInput, read_parameters
from guards.kube.access import WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.kube.argo.applied import config_map_reader, read_installed_parameters
from guards.kube.argo.backstop import list_unfinished_runs
from guards.kube.argo.starts import read_start_facts
from guards.kube.argo.triggered import build_run_workflow
from guards.kube.capi.health_checks import ParsedHealthCheck
from guards.kube.capi.observe import Observer
from guards.kube.errors import Conflict, KubeError, NotFound
from guards.kube.lease.lock import LeaseLock, UnreadableLease
from guards.kube.lease.mark import is_marked
from guards.kube.lease.requests import mark_request_record, read_request_record, update_request_record
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import KNOBS, Parameters
from guards.runner.backstop.health_checks import start_health_check_run, store_observations
from guards.runner.backstop.reports import BackstopReport, error_report
from guards.runner.last_copies import keep_last_copies
from guards.runner.notifier import Receiver
from guards.runner.requests import with_missed_ending
from guards.shared.messages import sentences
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
    read_workloads: Callable[[Parameters, WorkloadQueries], WorkloadReadings] = lambda *_: WorkloadReadings()
    """Makes the comparisons once, in the workload cluster."""


class ClusterPass:
    """One visit to every Cluster. Only one Cluster's objects are in memory at a time."""

    def __init__(
        self,
        api: ManagementCluster,
        clock: Clock,
        backstop: BackstopParameters,
        services: BackstopServices,
        backstop_created_at: datetime | None,
    ) -> None:
        self.api = api
        self.clock = clock
        self.backstop = backstop
        self.services = services
        self.backstop_created_at = backstop_created_at
        self._receiver_errors: dict[str, str] = {}  # of the receivers that have failed in this pass, by their Secret
        self._health_checks: dict[str, list[ParsedHealthCheck]] = {}  # a cache that the Clusters share

    def visit_all(self) -> Iterator[BackstopReport]:
        """Visit each Cluster, and yield the lines for the log. An error in one does not stop the others."""
        if not self.backstop.clusters:  # the step only pings
            return
        namespace = self.backstop.workflow_namespace
        try:
            template = self.api.get(WORKFLOW_TEMPLATE_KIND, namespace, WORKFLOW_TEMPLATE)
            runs = list_unfinished_runs(self.api, namespace)
        except KubeError as error:
            yield error_report(f"the runs in {namespace}", error)
            return

        for name in self.backstop.clusters:
            try:
                settings = self._default_settings(template, name)
                for report in self._visit(name, settings, runs.get(name, [])):
                    yield replace(report, message=f"Cluster {name}: {report.message}")
            except (KubeError, UnreadableLease, BadInput) as error:
                yield error_report(f"Cluster {name}", error)

    def _default_settings(self, template: Object, name: str) -> dict[str, str]:
        """Return the parameters that a run for this Cluster gets if it is submitted without arguments."""
        namespace, _, cluster_name = name.partition("/")
        config_maps = config_map_reader(self.api, self.backstop.workflow_namespace)
        values = read_installed_parameters(template, namespace, cluster_name, config_maps)
        # Keep only the built-in parameters (`KNOBS`). A user's `customize` can add others to the template.
        settings = {knob.name: values[knob.name] for knob in KNOBS if knob.name in values}
        return settings | {"workflowNamespace": self.backstop.workflow_namespace}

    def _visit(self, name: str, settings: Mapping[str, str], runs: list[UnfinishedRun]) -> Iterator[BackstopReport]:
        """Examine one Cluster, start a run or notify if that is needed, and yield what was found or done."""
        parameters = read_parameters(settings)
        # The record is read first. If it is the same afterwards, no run has begun or ended during the poll.
        stored_record = read_request_record(self.api, parameters)
        lease_state, holder = LeaseLock(self.api, self.clock, parameters).read_without_acquiring()
        observer = Observer(
            self.api, self.clock, parameters, shared_health_checks=self._health_checks, reads_configs=False
        )
        try:
            snapshot = observer.poll()
        except NotFound:
            yield BackstopReport("does not exist")
            return
        if not runs and not holder:
            store_observations(self.api, build_first_poll(snapshot, lease_state, parameters), lease_state)
        if snapshot.cluster.deleting or not snapshot.cluster.control_plane_initialized:
            yield BackstopReport("is being created or deleted")
            return

        record = with_dated_loss(stored_record, snapshot.server_time)
        record = with_missed_ending(self.api, parameters, record, lease_state.last_run)
        poll = build_first_poll(snapshot, lease_state, parameters, record)
        has_unfinished_request = record.request is not None and record.run_ending is None
        started = ""
        if runs or has_unfinished_request:
            # A change that comes during this run must not pass for one that was waiting at the first pass.
            self._store_baseline(parameters, stored_record, snapshot)
            yield self._notify_if_stalled(poll, record, runs, lease_state)
        else:
            keep_last_copies(self.api, poll, lease_state)
            record = record_backstop_pass(poll, with_baseline(record, snapshot, self.backstop_created_at))
            # The backstop does not take the Lease, so a run or a stop may have changed the record since it was read.
            if not self._replace_record(parameters, stored_record, record):
                yield BackstopReport("a run or a stop came during this pass")
            elif not holder and (started := start_health_check_run(self.api, self.backstop, poll, record, lease_state)):
                yield BackstopReport(f"started {started}", is_noteworthy=True)
            else:
                may_start = name not in self.backstop.skip_clusters and not holder
                yield self._start_or_notify(poll, record, lease_state, may_start=may_start)

        yield from self._remind(poll, record, has_run=bool(runs or started))
        if snapshot.gate and not is_marked(snapshot.gate.raw_object):
            mark_request_record(self.api, parameters)

    def _remind(self, poll: Poll, record: RequestRecord, *, has_run: bool) -> Iterator[BackstopReport]:
        """Announce what needs a person whether or not a rollout waits."""
        if reminder := endless_override_notice(poll):
            yield self._send_if_due(poll, record, reminder)
        if not has_run and (held := held_machines_notice(poll)):  # a run announces them itself
            yield self._send_if_due(poll, record, held)
        for finding in self.services.find_expiring_credentials(poll):
            worded = replace(finding, remedies=with_stop_warnings(poll, finding.remedies))
            notice = BackstopNotice(topic=f"{finding.rule} {finding.key}", findings=(worded,))
            yield self._send_if_due(poll, record, notice)

    def _store_baseline(self, parameters: Parameters, record: RequestRecord, snapshot: Snapshot) -> None:
        updated = with_baseline(record, snapshot, self.backstop_created_at)
        if updated != record:
            self._replace_record(parameters, record, updated)

    def _notify_if_stalled(
        self, poll: Poll, record: RequestRecord, runs: list[UnfinishedRun], lease_state: LeaseState
    ) -> BackstopReport:
        """Handle a Cluster that has a run. Notify an operator only if that run has stalled."""
        if runs:
            notice = notices.stalled_run_notice(poll, runs, lease_state)
            if notice:
                return self._send_if_due(poll, record, notice)
        return BackstopReport("has a run")

    def _start_or_notify(
        self, poll: Poll, record: RequestRecord, lease_state: LeaseState, *, may_start: bool
    ) -> BackstopReport:
        """Handle a Cluster without a run. If work is waiting, start a run for it, or else notify an operator."""
        if record.waiting_since is None:
            notice = notices.idle_stop_notice(poll, record)
            return self._send_if_due(poll, record, notice) if notice else BackstopReport("has nothing to do")
        if may_start:
            run_name = self._start_run(poll, record, lease_state)
            if run_name:
                return BackstopReport(f"started {run_name}", is_noteworthy=True)

        if comparisons := due_comparisons(poll, record):
            readings = self.services.read_workloads(poll.parameters, WorkloadQueries(comparisons=comparisons))
            poll = replace(poll, snapshot=replace(poll.snapshot, workload_readings=readings))

        cluster = poll.snapshot.cluster
        has_trigger = f"{cluster.namespace}/{cluster.name}" not in self.backstop.skip_clusters
        facts = read_start_facts(self.api, self.backstop.workflow_namespace, poll.snapshot)
        notice = notices.waiting_work_notice(poll, record, lease_state, facts, has_trigger=has_trigger)
        if notice:
            return self._send_if_due(poll, record, notice)
        return BackstopReport("has just changed")

    def _start_run(self, poll: Poll, record: RequestRecord, lease_state: LeaseState) -> str:
        """Create the run that has been asked for, if its preflight would pass. Return its name, or else ""."""
        run = choose_run(poll, record, lease_state, self.backstop.starts)
        if run is None or run.is_refused:
            return ""

        snapshot, name = poll.snapshot, run.name
        namespace = self.backstop.workflow_namespace
        target = {"clusterName": snapshot.cluster.name, "clusterNamespace": snapshot.cluster.namespace}
        body = build_run_workflow({"name": name}, namespace, {**target, **run.arguments}, self.backstop.instance_id)
        body["metadata"]["annotations"][SUBMITTED_BY] = BACKSTOP_SUBMITTER
        with suppress(Conflict):  # an earlier pass created the run, but ended before recording it
            self.api.create(WORKFLOW, namespace, body)
        self._replace_record(poll.parameters, record, replace(record, pending_run_name=name))
        return name

    def _replace_record(self, parameters: Parameters, before: RequestRecord, after: RequestRecord) -> bool:
        """Store `after`, unless somebody else has changed the record. Return whether it is stored."""

        def swap_if_unchanged(stored: RequestRecord) -> RequestRecord:
            return after if stored == before else stored

        return update_request_record(self.api, parameters, swap_if_unchanged) == after

    def _send_if_due(self, poll: Poll, record: RequestRecord, notice: BackstopNotice) -> BackstopReport:
        """Send a notice to the Cluster's receiver if it is due, record the delivery, and return the log line."""
        parameters = poll.parameters
        now = poll.snapshot.server_time
        report = BackstopReport(sentences.format_findings(notice.findings), is_noteworthy=True)
        if not is_notice_due(notice, record, now):
            return report
        receiver = self.services.find_receiver(parameters)
        if receiver is None:
            return replace(report, has_unsent_alert=not notice.is_deliberate)

        run_name = record.request.submission.name if record.request else ""
        # Only another attempt to send the same notice has the same ID.
        last_sent_at = max(record.notified_at_by_topic.values(), default=None)
        key = f"{notice.topic} {notice.causes} {record.waiting_since} {last_sent_at} {now:%F}"
        message = backstop_message(poll, run_name, key, notice.findings, is_urgent=not notice.is_deliberate)

        # A failed receiver is not tried again, because one timeout for each Cluster would add up in a large fleet.
        problem = self._receiver_errors.get(parameters.notify_secret) or receiver.send(message)
        if problem:
            self._receiver_errors[parameters.notify_secret] = problem
            return BackstopReport(f"notification not sent: {problem}; {report.message}", Exit.UNREACHABLE)
        update_request_record(self.api, parameters, lambda stored: with_delivery(stored, notice, now))
        return report
