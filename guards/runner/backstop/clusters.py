"""The part of the periodic `backstop` step that visits each Cluster, to find work that nothing is attending to.

A Cluster with an unfinished run is left to that run, and a person is notified only if the run has stalled. For any
other Cluster, `IdleCluster` may start a run. In both cases, credentials that expire soon are announced.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from guards.core.lease_state import LeaseState
from guards.core.poll import Poll
from guards.core.request_record import RequestRecord
from guards.core.requests import notices
from guards.core.requests.continuation import record_backstop_pass
from guards.core.requests.notices import BackstopNotice, UnfinishedRun
from guards.core.verdict import Finding
from guards.flags import BadInput, read_parameters
from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.argo.applied import config_map_reader, read_installed_parameters
from guards.kube.argo.unfinished import list_unfinished_runs
from guards.kube.capi.health_checks import ParsedHealthCheck
from guards.kube.capi.observe import Observer
from guards.kube.errors import KubeError, NotFound
from guards.kube.lease.lock import LeaseLock, UnreadableLease
from guards.kube.lease.requests import read_request_record
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import KNOBS, Parameters
from guards.runner.backstop.idle_cluster import IdleCluster, build_first_poll
from guards.runner.backstop.notice_sender import NoticeSender
from guards.runner.backstop.reports import BackstopReport, error_report
from guards.runner.notifier import Receiver
from guards.runner.requests import with_missed_ending
from guards.shared.naming import WORKFLOW_TEMPLATE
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


class ClusterPass:
    """One visit to every Cluster. Only one Cluster's objects are in memory at a time."""

    def __init__(
        self, api: ManagementCluster, clock: Clock, backstop: BackstopParameters, services: BackstopServices
    ) -> None:
        self.api = api
        self.clock = clock
        self.backstop = backstop
        self.services = services
        self._sender = NoticeSender(api, services.find_receiver)
        self._health_checks: dict[str, list[ParsedHealthCheck]] = {}  # a cache that the Clusters share

    def visit_all(self) -> Iterator[BackstopReport]:
        """Visit each Cluster, and yield the lines for the log. An error in one does not stop the others."""
        # The WorkflowTemplate of an earlier release passes no Clusters, and its service account may not read any.
        if not self.backstop.clusters:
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
        try:
            snapshot = Observer(self.api, self.clock, parameters, shared_health_checks=self._health_checks).poll()
        except NotFound:
            yield BackstopReport("does not exist")
            return
        if snapshot.cluster.deleting or not snapshot.cluster.control_plane_initialized:
            yield BackstopReport("is being created or deleted")
            return

        poll = build_first_poll(snapshot, lease_state, parameters)
        record = with_missed_ending(self.api, parameters, stored_record, lease_state.last_run, snapshot)
        has_unfinished_request = record.request is not None and record.run_ending is None
        if runs or has_unfinished_request:
            yield self._notify_if_stalled(poll, record, runs, lease_state)
        else:
            record = record_backstop_pass(poll, record)
            idle_cluster = IdleCluster(
                api=self.api,
                sender=self._sender,
                backstop=self.backstop,
                settings=settings,
                poll=poll,
                lease_state=lease_state,
                stored_record=stored_record,
            )
            may_start = name not in self.backstop.skip_clusters and not holder
            yield idle_cluster.start_or_notify(record, may_start=may_start)

        for finding in self.services.find_expiring_credentials(poll):
            notice = BackstopNotice(topic=f"{finding.rule} {finding.key}", findings=(finding,))
            yield self._sender.send_if_due(poll, record, notice)

    def _notify_if_stalled(
        self, poll: Poll, record: RequestRecord, runs: list[UnfinishedRun], lease_state: LeaseState
    ) -> BackstopReport:
        """Handle a Cluster that has a run. Notify an operator only if that run has stalled."""
        if runs:
            notice = notices.stalled_run_notice(poll, runs, lease_state, record)
            if notice:
                return self._sender.send_if_due(poll, record, notice)
        return BackstopReport("has a run")
