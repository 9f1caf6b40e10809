"""What the periodic `backstop` step does for a Cluster that has no run.

The Cluster's Lease has a `RequestRecord`, which says what the last run was asked to do and how it ended. If machines
wait for a rollout that has been asked for, the backstop starts a run. For other waiting work it notifies a person.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

from guards.core.checkpoint import with_history
from guards.core.lease_state import LeaseState
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.request_record import RequestRecord
from guards.core.requests import notices
from guards.core.requests.continuation import arguments_of_next_run, next_run_name
from guards.core.rollout.advance import build_poll
from guards.core.rollout.preflight import preflight
from guards.core.run_state import RunState
from guards.core.verdict import Decision
from guards.flags import read_parameters
from guards.kube.access import WORKFLOW
from guards.kube.argo.triggered import build_run_workflow
from guards.kube.errors import Conflict
from guards.kube.lease.requests import update_request_record
from guards.kube.ports import ManagementCluster
from guards.parameters import Parameters
from guards.runner.backstop.notice_sender import NoticeSender
from guards.runner.backstop.reports import BackstopReport
from guards.shared.naming import BACKSTOP_SUBMITTER, SUBMITTED_BY
from guards.subcommand_parameters import BackstopParameters


@dataclass(frozen=True, kw_only=True)
class IdleCluster:
    """A Cluster without a run, as the backstop has just read it."""

    api: ManagementCluster
    sender: NoticeSender
    backstop: BackstopParameters
    settings: Mapping[str, str]
    """The parameters that a run for this Cluster gets if it is submitted without arguments."""
    poll: Poll
    lease_state: LeaseState
    stored_record: RequestRecord

    def start_or_notify(self, record: RequestRecord, *, may_start: bool) -> BackstopReport:
        """Store the updated record. If work is waiting, start a run for it, or else notify an operator."""
        # The backstop does not take the Lease, so a run or a stop may have changed the record since it was read.
        if not self._replace_record(self.stored_record, record):
            return BackstopReport("a run or a stop came during this pass")
        if record.waiting_since is None:
            return BackstopReport("has nothing to do")
        if may_start and (run_name := self._start_run(record)):
            return BackstopReport(f"started {run_name}", is_noteworthy=True)

        cluster = self.poll.snapshot.cluster
        has_trigger = f"{cluster.namespace}/{cluster.name}" not in self.backstop.skip_clusters
        notice = notices.waiting_work_notice(self.poll, record, self.lease_state, has_trigger=has_trigger)
        if notice:
            return self.sender.send_if_due(self.poll, record, notice)
        return BackstopReport("has just changed")

    def _start_run(self, record: RequestRecord) -> str:
        """Create the run that has been asked for, if its preflight would pass. Return its name, or else ""."""
        arguments = arguments_of_next_run(self.poll, record, self.lease_state, self.backstop.starts)
        if arguments is None:
            return ""

        snapshot = self.poll.snapshot
        namespace = self.backstop.workflow_namespace
        run_poll = build_first_poll(snapshot, self.lease_state, read_parameters({**self.settings, **arguments}))
        preflight_result = preflight(run_poll, self.lease_state, newer_run=None, holder=None)
        if preflight_result.decision is not Decision.ROLL:
            return ""

        name = next_run_name(snapshot, record, run_poll.parameters)
        target = {"clusterName": snapshot.cluster.name, "clusterNamespace": snapshot.cluster.namespace}
        body = build_run_workflow({"name": name}, namespace, target | arguments, self.backstop.instance_id)
        body["metadata"]["annotations"][SUBMITTED_BY] = BACKSTOP_SUBMITTER

        with suppress(Conflict):  # an earlier pass created the run, but ended before recording it
            self.api.create(WORKFLOW, namespace, body)
        self._replace_record(record, replace(record, pending_run_name=name))
        return name

    def _replace_record(self, before: RequestRecord, after: RequestRecord) -> bool:
        """Store `after`, unless somebody else has changed the record. Return whether it is stored."""

        def swap_if_unchanged(stored: RequestRecord) -> RequestRecord:
            return after if stored == before else stored

        return update_request_record(self.api, self.poll.parameters, swap_if_unchanged) == after


def build_first_poll(snapshot: Snapshot, lease_state: LeaseState, parameters: Parameters) -> Poll:
    """Return the poll that a run would begin with if it started now."""
    run_state = with_history(RunState(started_at=snapshot.taken_at), lease_state)
    return build_poll(run_state, snapshot, parameters)
