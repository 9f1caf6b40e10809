"""The part of the periodic `backstop` step that finds Clusters whose outdated machines wait without a run.

Each Cluster's Lease has a `RequestRecord`, which says what the last run was asked to do and how it ended. If the
waiting work has been asked for, the backstop starts a run. Otherwise it notifies a person, as it also does about
credentials that expire soon. One visit to all Clusters is a *pass*.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime

from guards.core.lease_state import LeaseState, with_history
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.request_record import RequestRecord, with_notification
from guards.core.requests import notices
from guards.core.requests.continuation import after_a_pass, arguments_of_next_run, next_run_name
from guards.core.requests.notices import Notice, UnfinishedRun
from guards.core.rollout.advance import advance
from guards.core.rollout.messages.notifications import backstop_message
from guards.core.rollout.preflight import preflight
from guards.core.run_state import RunState
from guards.core.verdict import Decision, Finding
from guards.exits import Exit
from guards.flags import BadInput, read_parameters
from guards.kube.access import WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.kube.argo.applied import applied_values, config_maps_in
from guards.kube.argo.triggered import run_workflow
from guards.kube.argo.unfinished import unfinished_runs
from guards.kube.capi.health_checks import HealthCheckRow
from guards.kube.capi.observe import Observer
from guards.kube.errors import Conflict, KubeError, NotFound
from guards.kube.lease.lock import LeaseLock, Unreadable
from guards.kube.lease.requests import change_record, read_record
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import KNOBS, BackstopParameters, Parameters
from guards.runner.backstop.reports import Report, failed
from guards.runner.notifier import Receiver
from guards.runner.requests import with_missed_ending
from guards.shared import sentences
from guards.shared.naming import BY_THE_BACKSTOP, SUBMITTED_BY, WORKFLOW_TEMPLATE


@dataclass(frozen=True)
class Surroundings:
    """What a pass needs besides the management cluster's API."""

    receiver: Callable[[Parameters], Receiver | None] = lambda _: None
    """Returns the notification receiver that a Cluster's parameters configure, if any."""
    expiries: Callable[[Poll], Iterable[Finding]] = lambda _: ()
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
    surroundings: Surroundings
    _receiver_errors: dict[str, str] = field(default_factory=dict)
    """The error of each receiver that has failed in this pass, by the name of its Secret.

    Such a receiver is not tried again, because one timeout for each Cluster would add up in a large fleet.
    """
    _health_checks: dict[str, list[HealthCheckRow]] = field(default_factory=dict)
    """A cache of the MachineHealthChecks, which the Clusters of this pass share."""

    def __iter__(self) -> Iterator[Report]:
        # The WorkflowTemplate of an earlier release passes no Clusters, and its service account may not read any.
        if not self.parameters.clusters:
            return
        namespace = self.parameters.workflow_namespace
        try:
            template = self.cluster.get(WORKFLOW_TEMPLATE_KIND, namespace, WORKFLOW_TEMPLATE)
            runs = unfinished_runs(self.cluster, namespace)
        except KubeError as error:
            yield failed(f"the runs in {namespace}", error)
            return

        for name in self.parameters.clusters:
            try:
                for report in self._visit(name, self._default_settings(template, name), runs.get(name, [])):
                    yield replace(report, text=f"Cluster {name}: {report.text}")
            except (KubeError, Unreadable, BadInput) as error:
                yield failed(f"Cluster {name}", error)

    def _default_settings(self, template: Object, name: str) -> dict[str, str]:
        """Return the parameters that a run for this Cluster gets if it is submitted without arguments."""
        namespace, _, cluster_name = name.partition("/")
        config_maps = config_maps_in(self.cluster, self.parameters.workflow_namespace)
        values = applied_values(template, namespace, cluster_name, config_maps)
        settings = {knob.name: values[knob.name] for knob in KNOBS if knob.name in values}  # `customize` can add others
        return settings | {"workflowNamespace": self.parameters.workflow_namespace}

    def _visit(self, name: str, settings: Mapping[str, str], runs: list[UnfinishedRun]) -> Iterator[Report]:
        """Examine one Cluster, start a run or notify if that is needed, and yield what was found or done."""
        parameters = read_parameters(settings)
        # The record is read first. If it is the same afterwards, no run has begun or ended during the poll.
        stored = read_record(self.cluster, parameters)
        lease_state, holder = LeaseLock(self.cluster, self.clock, parameters).peek()
        try:
            snapshot = Observer(self.cluster, self.clock, parameters, shared_health_checks=self._health_checks).poll()
        except NotFound:
            yield Report("does not exist")
            return
        if snapshot.cluster.deleting or not snapshot.cluster.control_plane_initialized:
            yield Report("is being created or deleted")
            return

        poll = _first_poll(snapshot, lease_state, parameters)
        record = with_missed_ending(self.cluster, parameters, stored, lease_state.outcome)
        has_unfinished_request = record.request and record.ending is None
        if runs or has_unfinished_request:
            notice = notices.of_unfinished_runs(poll, runs, lease_state) if runs else None
            yield self._announce(poll, record, notice) if notice else Report("has a run")
        else:
            record = after_a_pass(poll, record)
            may_start = name not in self.parameters.skip_clusters and not holder
            if not self._replace_record(parameters, stored, record):
                yield Report("a run or a stop came during this pass")
            elif record.waiting_since is None:
                yield Report("has nothing to do")
            elif may_start and self._start_run(poll, settings, record, lease_state):
                yield Report(f"started {next_run_name(snapshot, record)}", is_news=True)
            else:
                notice = notices.of_waiting_work(poll, record, lease_state)
                yield self._announce(poll, record, notice) if notice else Report("has just changed")

        for finding in self.surroundings.expiries(poll):
            yield self._announce(poll, record, Notice(f"{finding.rule} {finding.key}", (finding,)))

    def _replace_record(self, parameters: Parameters, before: RequestRecord, after: RequestRecord) -> bool:
        """Store `after`, unless somebody else has changed the record. Return whether it is stored."""
        return after == change_record(self.cluster, parameters, lambda stored: after if stored == before else stored)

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
        if preflight(run_poll, lease_state, newer_run=None, holder=None).decision is not Decision.ROLL:
            return False

        name = next_run_name(snapshot, record)
        target = {"clusterName": snapshot.cluster.name, "clusterNamespace": snapshot.cluster.namespace}
        body = run_workflow({"name": name}, namespace, target | arguments, self.parameters.instance_id)
        body["metadata"]["annotations"][SUBMITTED_BY] = BY_THE_BACKSTOP

        with suppress(Conflict):  # an earlier pass created the run, but ended before recording it
            self.cluster.create(WORKFLOW, namespace, body)
        self._replace_record(poll.parameters, record, replace(record, started=name))
        return True

    def _announce(self, poll: Poll, record: RequestRecord, notice: Notice) -> Report:
        """Send a notice to the Cluster's receiver if it is due, record the delivery, and return the log line."""
        parameters = poll.parameters
        now = poll.snapshot.server_time
        report = Report(sentences.message(notice.findings), is_news=True)
        if not notices.is_due(notice, record, now):
            return report
        receiver = self.surroundings.receiver(parameters)
        if receiver is None:
            return replace(report, is_unannounced=not notice.is_deliberate)

        run = record.request.submission.name if record.request else ""
        key = f"{notice.topic} {record.waiting_since} {now:%F}"  # each day's reminder has an ID of its own
        message = backstop_message(poll, run, key, notice.findings, is_urgent=not notice.is_deliberate)
        if problem := self._receiver_errors.get(parameters.notify_secret) or receiver.send(message):
            self._receiver_errors[parameters.notify_secret] = problem
            return Report(f"notification not sent: {problem}; {report.text}", Exit.UNREACHABLE)
        change_record(self.cluster, parameters, lambda stored: _with_delivery(stored, notice, now))
        return report


def _with_delivery(record: RequestRecord, notice: Notice, now: datetime) -> RequestRecord:
    return with_notification(notices.without_old_topics(record, now), notice.topic, now)


def _first_poll(snapshot: Snapshot, lease_state: LeaseState, parameters: Parameters) -> Poll:
    return advance(with_history(RunState(started_at=snapshot.taken_at), lease_state), snapshot, parameters)
