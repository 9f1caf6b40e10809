"""Drain the Nodes that Cluster API would not, and lift the run's cordons again.

The supervising step does this between its other work, so a drain needs no pod, and its cordon can be lifted at any
poll. Each poll makes a few requests and never waits: it cordons, or evicts what may go, and the next poll looks again.
`guards.core.rollout.draining` has the decisions.
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta

from guards.checks.credentials import SecretReader
from guards.checks.outcome import UnusableCredential
from guards.checks.session import WorkloadCluster
from guards.core.drains import Drain, DrainReading, MovablePod
from guards.core.gate.conditions.drains import find_drain
from guards.core.gate.preconditions.unmet import are_preconditions_current
from guards.core.poll import Poll
from guards.core.rollout import draining
from guards.core.rollout.draining import DrainTarget
from guards.core.verdict import Finding, Verdict
from guards.core.wording.phrases import join_truncated
from guards.drain import cordons
from guards.drain.cordons import SESSION_SECONDS, drain_session
from guards.drain.pods import find_unready_pods, read_node_pods
from guards.exits import Exit
from guards.kube.api.client import Client
from guards.kube.capi.observe import Observer
from guards.kube.errors import Conflict, Forbidden, KubeError, NotFound
from guards.kube.lease.lock import LeaseLock, UnreadableLease
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.runner.session import LeaseSession
from guards.shared.messages.text import printable
from guards.shared.workload_access import KUBECONFIGS_SECRET

_FAILURES = (KubeError, OSError, UnusableCredential, ValueError)
_POLL_INTERVAL = timedelta(seconds=3)  # during a drain
_MAX_READING_AGE = timedelta(seconds=10)  # a grant takes up to three polls, which share one reading
_LIFT_ATTEMPTS = 3  # at the end of a run
_MAX_ERROR_CHARS = 300


class Drainer:
    """Carries out the drains of one step. Not thread-safe."""

    def __init__(self, session: LeaseSession, secrets: SecretReader, journal: Journal) -> None:
        self._session = session
        self._parameters = session.parameters
        self._secrets = secrets
        self._journal = journal
        self._reader = WorkloadCluster(self._parameters.cluster_namespace, self._parameters.cluster_name, secrets)
        self._empty_nodes: dict[str, tuple[Poll, DrainReading]] = {}  # with the poll that found nothing to move
        self._refusals: dict[str, str] = {}  # why the last eviction of a pod failed, by its UID
        self._uncordoned_nodes: set[str] = set()  # known to have no cordon of a run
        self._last_problem = ""

    def with_readings(self, poll: Poll) -> Poll:
        """Return the poll with a reading of each Node whose drain is due, or that can get pods despite its permit."""
        candidates = draining.drain_targets(poll, self._session.scope)
        targets = [target for target in candidates if target.awaits_drain or target.is_allowed]
        if not targets:
            return poll
        readings = {target.machine.node_name: self._read(poll, target) for target in targets}
        return replace(poll, snapshot=replace(poll.snapshot, drain_readings=readings))

    def after_poll(self, poll: Poll, verdict: Verdict) -> tuple[Poll, Verdict]:
        """Advance the drains of the machines that are about to go, and uncordon the Nodes of those that stay."""
        if verdict.exit is not None or self._session.not_held_reason:
            return poll, verdict

        drains = {}
        targets = list(draining.drain_targets(poll, self._session.scope))
        for target in targets:
            drain = find_drain(poll, target.machine.name)
            if drain and draining.has_failed(poll, target, drain):
                return poll, verdict.with_failure(Exit.REFUSED, self._describe_failure(poll, target, drain))
            if drain and not draining.is_about_to_go(poll, target, drain):
                continue
            drain, verdict = self._advance(poll, verdict, target, drain)
            if drain:
                drains[target.machine.name] = drain

        has_new_drain = any(find_drain(poll, name) is None for name in drains)
        poll = draining.with_drains(poll, drains)
        if has_new_drain:  # otherwise the record would wait for the Lease's next renewal
            self._session.store(self._session.build_lease_state(poll))
        # Such a Node may be empty only because of an earlier run's cordon.
        going = {target.machine.node_name for target in targets if target.is_allowed}
        self._try(poll, lambda: self._lift_cordons(poll, going))
        return poll, verdict

    def finish(self, poll: Poll) -> Poll:
        """Uncordon the Nodes that stay, once the step's permits are revoked. `report` tries again, and tells."""
        if self._session.not_held_reason:
            return poll
        poll = draining.with_drains(poll, {})
        self._try(poll, lambda: self._lift_cordons(poll))
        return poll

    def _read(self, poll: Poll, target: DrainTarget) -> DrainReading:
        node_name = target.machine.node_name
        drain = find_drain(poll, target.machine.name)
        earlier_poll, reading = self._empty_nodes.pop(node_name, (None, DrainReading()))
        if earlier_poll and poll.now - earlier_poll.now <= _MAX_READING_AGE:
            self._empty_nodes[node_name] = earlier_poll, reading
            return reading

        try:
            with self._reader.session(KUBECONFIGS_SECRET, SESSION_SECONDS) as client:
                reading = read_node_pods(client, node_name, self._parameters, drain.started_at if drain else None)
            if reading.needs_drain and drain is None:
                with drain_session(self._parameters, self._secrets) as client:
                    cordons.require_drain_access(client)
        except _FAILURES as error:
            lacks_access = isinstance(error, Forbidden | UnusableCredential)
            # Pods that were seen must revoke an unused permit, even if the drain's account then fails.
            return replace(reading, error=printable(str(error), _MAX_ERROR_CHARS), lacks_access=lacks_access)
        if not reading.needs_drain and (drain is None or drain.ended_at):
            self._empty_nodes[node_name] = poll, reading
        return reading

    def _advance(
        self, poll: Poll, verdict: Verdict, target: DrainTarget, drain: Drain | None
    ) -> tuple[Drain | None, Verdict]:
        """Take the next step of one drain. Return its record, and the verdict with the time of the next poll."""
        node_name = target.machine.node_name
        reading = (poll.snapshot.drain_readings or {}).get(node_name)
        if reading is None or reading.error:
            return drain, verdict

        if drain is None or drain.ended_at:
            if not reading.needs_drain or not target.awaits_only_drain:
                return drain, verdict
            if not are_preconditions_current(poll):  # no pod is moved for a machine that may not go after all
                return drain, replace(verdict, needs_relist=True, max_poll_interval=timedelta(0))
            # Pods are evicted only from the next poll on, when the Lease has the Node's baseline. A drain that has to
            # go on, as after a manual uncordon, keeps its time limit.
            drain = replace(drain, ended_at=None) if drain else draining.begin_drain(poll, reading)
            self._try(poll, lambda: self._move(poll, node_name, ()))
        elif reading.primaries or reading.pods:
            # The primaries go first, because the operator that switches them over may be among the pods.
            self._try(poll, lambda: self._move(poll, node_name, () if reading.primaries else reading.pods))
        else:
            self._journal.log_line(poll.now, f"Node {node_name} is drained")
            return replace(drain, ended_at=poll.snapshot.server_time), replace(verdict, max_poll_interval=timedelta(0))
        return drain, replace(verdict, max_poll_interval=min(verdict.max_poll_interval, _POLL_INTERVAL))

    def _move(self, poll: Poll, node_name: str, pods: Collection[MovablePod]) -> None:
        self._uncordoned_nodes.discard(node_name)  # also if the answer to the patch is lost
        with drain_session(self._parameters, self._secrets) as client:
            if cordons.set_cordon(client, node_name, self._parameters.workflow_name):
                self._journal.log_line(poll.now, f"cordoned Node {node_name}")
            # A refusal can be slow, so the pods that have had none come first.
            for pod in sorted(pods, key=lambda pod: pod.uid in self._refusals):
                if not pod.is_terminating and not pod.must_complete:
                    self._evict(poll, client, pod)

    def _evict(self, poll: Poll, client: Client, pod: MovablePod) -> None:
        try:
            refusal = client.evict(pod.namespace, pod.name, pod.uid)
        except NotFound, Conflict:
            return  # it has left, and a StatefulSet's next pod may have its name
        except KubeError as error:
            refusal = str(error)
        if not refusal:
            self._journal.log_line(poll.now, f"evicted {pod}")
            return
        if pod.uid not in self._refusals:
            self._journal.log_line(poll.now, f"{pod} cannot be evicted yet: {printable(refusal, _MAX_ERROR_CHARS)}")
        self._refusals[pod.uid] = printable(refusal, _MAX_ERROR_CHARS)

    def _lift_cordons(self, poll: Poll, going: Collection[str] = ()) -> None:
        """Lift the run's cordons from the Nodes that stay. The Nodes are listed only if one is new among those."""
        staying = draining.staying_nodes(poll).difference(going)
        if staying <= self._uncordoned_nodes:
            self._uncordoned_nodes = staying
            return
        if not cordons.has_drain_account(self._parameters, self._secrets):
            return
        with drain_session(self._parameters, self._secrets) as client:
            for cordon in cordons.list_marked_nodes(client):
                if cordon.node_name in staying:
                    cordons.lift_cordon(client, cordon)
                    self._journal.log_line(poll.now, f"lifted the run's cordon of Node {cordon.node_name}")
        self._uncordoned_nodes = staying

    def _try(self, poll: Poll, requests: Callable[[], None]) -> None:
        """Make requests that the next poll repeats if they fail."""
        try:
            requests()
        except _FAILURES as error:
            problem = printable(str(error), _MAX_ERROR_CHARS)
            if problem != self._last_problem:
                self._journal.log_line(poll.now, f"the drain's account: {problem}")
            self._last_problem = problem

    def _describe_failure(self, poll: Poll, target: DrainTarget, drain: Drain) -> Finding:
        if drain.ended_at:
            return draining.failure_finding(poll, target, self._describe_moved_pods(drain))
        reading = (poll.snapshot.drain_readings or {}).get(target.machine.node_name, DrainReading())
        obstacles = [f"{pod} is still a CloudNativePG primary" for pod in reading.primaries]
        obstacles = obstacles or [f"{pod} {self._describe_obstacle(pod)}" for pod in reading.pods]
        return draining.failure_finding(poll, target, reading.error or join_truncated(obstacles))

    def _describe_obstacle(self, pod: MovablePod) -> str:
        if pod.is_terminating:
            return "is still terminating"
        if pod.must_complete:
            return "has not completed"
        return f"cannot be evicted ({self._refusals.get(pod.uid) or self._last_problem})"

    def _describe_moved_pods(self, drain: Drain) -> str:
        with suppress(*_FAILURES), self._reader.session(KUBECONFIGS_SECRET, SESSION_SECONDS) as client:
            if pods := find_unready_pods(client, drain.workloads):
                return join_truncated(f"{pod} of {pod.workload} is not Ready" for pod in pods)
        return f"it has moved the pods of {join_truncated(drain.workloads) or 'no workload'}"


def lift_last_cordons(cluster: ManagementCluster, clock: Clock, parameters: Parameters, secrets: SecretReader) -> str:
    """Uncordon the Nodes that stay, at the end of a run. Return what went wrong, or ""."""
    problem = ""
    remaining: list[cordons.Cordon] = []
    for _ in range(_LIFT_ATTEMPTS):
        try:
            if not cordons.has_drain_account(parameters, secrets):
                return ""
            with drain_session(parameters, secrets) as client:
                remaining = cordons.list_marked_nodes(client)
                for cordon in _cordons_to_lift(cluster, clock, parameters, remaining):
                    cordons.lift_cordon(client, cordon)
            return ""
        except (*_FAILURES, UnreadableLease) as error:
            problem = printable(str(error), _MAX_ERROR_CHARS)
            if not remaining and not _has_drained(cluster, clock, parameters):
                return ""  # nothing is known to be cordoned, and the run must not be slow to end
            clock.wait(_POLL_INTERVAL.total_seconds())
    nodes = f"Node {join_truncated(cordon.node_name for cordon in remaining)}" if remaining else "a drained Node"
    return f"{nodes} may stay cordoned until the next run: {problem}"


def _has_drained(cluster: ManagementCluster, clock: Clock, parameters: Parameters) -> bool:
    """Return whether the Lease records the drain of a machine that has not left. True if it cannot be read."""
    try:
        lease_state, _ = LeaseLock(cluster, clock, parameters).read_without_acquiring()
    except KubeError, UnreadableLease:
        return True
    preparations = lease_state.run_state.hooks.preparations if lease_state.run_state else {}
    return any(preparation.was_drained for preparation in preparations.values())


def _cordons_to_lift(
    cluster: ManagementCluster, clock: Clock, parameters: Parameters, marked: list[cordons.Cordon]
) -> list[cordons.Cordon]:
    if not marked:
        return []
    _, active_holder = LeaseLock(cluster, clock, parameters).read_without_acquiring()
    if active_holder:
        return []  # that run may be draining, and lifts every cordon itself
    machines = Observer(cluster, clock, parameters).poll().machines
    staying = {machine.node_name for machine in machines if machine.deleting_since is None}
    return [cordon for cordon in marked if cordon.node_name in staying]
