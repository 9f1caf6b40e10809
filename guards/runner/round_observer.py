"""Observe a rollout from the pod of a round, the part of the Workflow that shows one machine's replacement.

The step that supervises the rollout records each round's stage in the Cluster's Lease, which this pod only reads. The
nodes in the Workflow's status tell whether that step has ended.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.core.rounds import Round
from guards.core.run_state import RunState
from guards.kube.access import LEASE, WORKFLOW
from guards.kube.argo.attempts import has_failed_permanently, wake_argo
from guards.kube.argo.nodes import nodes_by_id
from guards.kube.argo.rounds import find_supervisor_node
from guards.kube.argo.run_status import finished_reason
from guards.kube.argo.step_results import read_retried_step
from guards.kube.errors import Malformed, NotFound, Unreachable
from guards.kube.fields import get_str
from guards.kube.lease.holder import FINISHED_PHASES
from guards.kube.lease.parsing import parse_lease_state
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.output.journal import Journal
from guards.shared.naming import lease_name
from guards.subcommand_parameters import RoundParameters

MIN_POLL_INTERVAL = timedelta(seconds=1)
MAX_POLL_INTERVAL = timedelta(seconds=5)
"""The minimum and maximum interval at which a round's pod polls the Lease.

Within these limits, the interval is a tenth of the time that the pod has been waiting.
"""
MAX_LEASE_SILENCE = timedelta(seconds=45)
"""How long the Lease may go without renewal before the supervising step is suspected to have died.

A round's pod then checks whether that step is still running.
"""


@dataclass(frozen=True, slots=True)
class RoundsObservation:
    """The result of one poll by this pod.

    It shows how far each machine's replacement has come, and whether the `control-plane` or `workers` step has ended.
    """

    rounds: tuple[Round, ...]
    final_step_phase: str
    """The final Argo phase, such as Succeeded, of the step that supervises the rollout. Empty while that step runs."""

    @property
    def has_step_ended(self) -> bool:
        return bool(self.final_step_phase)

    def find_round(self, number: int) -> Round | None:
        return next((round_ for round_ in self.rounds if round_.number == number), None)


def observe_rounds(
    cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: RoundParameters
) -> Iterator[RoundsObservation]:
    """Poll the Lease forever, and yield the rounds that it records."""
    began_at = clock.now()
    observer = _Observer(cluster, clock, parameters, renewal_seen_at=began_at)
    while True:
        try:
            observation = observer.observe()
        except (Unreachable, Malformed) as error:
            journal.log_new_lines(clock.now(), f"poll failed: {error}; retrying")
        else:
            yield observation
        clock.wait(_poll_interval(clock.now() - began_at).total_seconds())


@dataclass
class _Observer:
    """Reads the rounds from the Lease, and the phase of the supervising step from the Workflow.

    The Workflow object can be large, so it is read only when that step may have ended. That includes the first poll,
    or each pod that follows the step's end would wait for `MAX_LEASE_SILENCE` again.
    """

    cluster: ManagementCluster
    clock: Clock
    parameters: RoundParameters
    renewal_seen_at: datetime
    last_renew_time: str = ""
    is_first_poll: bool = True

    def observe(self) -> RoundsObservation:
        lease = _read_lease(self.cluster, self.parameters)
        run_state = _read_run_state(lease, self.parameters)
        silence = self._track_silence(lease)

        phase = ""
        if self.is_first_poll or run_state is None or run_state.have_rounds_ended or silence >= MAX_LEASE_SILENCE:
            phase = _check_on_step(self.cluster, self.parameters)
        if phase:  # the step may have written its last rounds since the Lease was read
            run_state = _read_run_state(_read_lease(self.cluster, self.parameters), self.parameters)

        self.is_first_poll = False
        return RoundsObservation(run_state.rounds if run_state else (), final_step_phase=phase)

    def _track_silence(self, lease: Object) -> timedelta:
        """Note whether the Lease has been renewed, and return the time since this pod last saw that happen."""
        now = self.clock.now()
        renew_time = get_str(lease, "spec", "renewTime")
        if renew_time != self.last_renew_time:
            self.last_renew_time = renew_time
            self.renewal_seen_at = now
        return now - self.renewal_seen_at


def _poll_interval(time_waited: timedelta) -> timedelta:
    """Return a tenth of the time waited so far, so that a long wait causes fewer requests."""
    interval = max(time_waited / 10, MIN_POLL_INTERVAL)
    return min(interval, MAX_POLL_INTERVAL)


def _read_lease(cluster: ManagementCluster, parameters: RoundParameters) -> Object:
    with suppress(NotFound):
        return cluster.get(LEASE, parameters.cluster_namespace, lease_name(parameters.cluster_name))
    return {}


def _read_run_state(lease: Object, parameters: RoundParameters) -> RunState | None:
    """Return this run's state from the Lease, or None if the Lease is malformed or has another run's state."""
    with suppress(Malformed):  # the supervising step reports a malformed Lease
        lease_state = parse_lease_state(lease)
        if lease_state.saved_by_run_uid == parameters.workflow_uid:
            return lease_state.run_state
    return None


def _check_on_step(cluster: ManagementCluster, parameters: RoundParameters) -> str:
    """Return the final Argo phase of the supervising step, or "" if it is running or will be retried."""
    workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
    if finished_reason(workflow, parameters.workflow_uid):
        return get_str(workflow, "status", "phase")  # its nodes may show the step as running forever
    nodes = nodes_by_id(workflow)
    supervisor = find_supervisor_node(nodes, parameters.sequence, parameters.scope)
    if not supervisor:
        return ""
    step = read_retried_step(supervisor, nodes)
    if step.phase in FINISHED_PHASES:
        return step.phase
    # If the step's pod was lost, make Argo notice that now, so that it retries the step soon.
    wake_argo(cluster, parameters.workflow_namespace, step)
    return "Failed" if has_failed_permanently(step) else ""


def read_workflow_nodes(cluster: ManagementCluster, parameters: RoundParameters) -> Object:
    return nodes_by_id(cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name))
