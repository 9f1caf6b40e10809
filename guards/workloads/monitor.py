"""Answer the gate's queries about workloads in the background, so that no read delays a poll or a revocation.

The gate asks for the baseline of a Node that is about to go, and later for a comparison of that baseline with the
cluster. A thread repeats each read for as long as the gate asks for it, and the gate uses the latest result.
"""

import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial

from guards.checks.credentials import SecretReader
from guards.checks.heartbeats import describe_read_error
from guards.checks.outcome import MissingKubeconfig
from guards.checks.session import WorkloadCluster
from guards.core.workloads import (
    MAX_READING_AGE,
    STATIC_POD,
    BaselineComparison,
    BaselineReading,
    ComparisonReading,
    CrashingPod,
    Regression,
    RestartHistory,
    WorkloadBaseline,
    WorkloadQueries,
    WorkloadReadings,
)
from guards.kube.ports import Clock
from guards.parameters import Parameters
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads.baseline import read_node_baseline
from guards.workloads.comparison import find_regressions
from guards.workloads.controllers import DAEMON_SET
from guards.workloads.demand import Need, read_cluster_needs
from guards.workloads.node_tests import MissingNodeTest, NodeHistory, require_node_test
from guards.workloads.node_verdicts import SURVEY_THREADS
from guards.workloads.offers import without_offer
from guards.workloads.reader import SessionFactory, WorkloadReader, read_cluster
from guards.workloads.surveyor import Surveyor

_READ_TIMEOUT = timedelta(seconds=30)
REFRESH_INTERVAL = timedelta(seconds=1)
"""How often `refresh` should be called."""
_SHORT_PAUSE = timedelta(seconds=5)
"""The time between reads of a baseline that could not be read, or of a comparison whose result is recent."""
_LONG_PAUSE = timedelta(seconds=15)
"""The time between all other reads."""
_SLOW_DOWN_AFTER = timedelta(minutes=2)
"""Once a comparison has passed or failed for this long, it is repeated only after the long pause."""
_MAX_NEEDS_AGE = timedelta(minutes=2)
"""How long one list of all pods and volumes serves the comparisons. That is enough for a successor to pass."""
_WATCHED_KINDS = (DAEMON_SET, STATIC_POD)
"""What must keep working on a successor that has passed. Other pods move with each further replacement."""


def make_session_factory(
    parameters: Parameters, secrets: SecretReader, timeout: timedelta = _READ_TIMEOUT
) -> SessionFactory:
    """Return a function that opens a session to the workload cluster, with the kubeconfig that `connect` has stored."""
    cluster = WorkloadCluster(parameters.cluster_namespace, parameters.cluster_name, secrets)
    return partial(cluster.session, KUBECONFIGS_SECRET, timeout.total_seconds())


@dataclass
class WorkloadMonitor:
    """Keeps the latest answers. They are in memory only, so a new pod must see each comparison pass again.

    The step's thread calls `ask` and `readings`, and either the threads of `start` or one caller of `refresh` read.
    """

    session_factory: SessionFactory
    parameters: Parameters
    clock: Clock
    on_new_reading: Callable[[], object] = lambda: None  # called when an answer arrives that can change a decision
    survey_session_factory: SessionFactory | None = None  # for sessions that last long enough to list all pods
    _queries: WorkloadQueries = field(default_factory=WorkloadQueries)
    _baselines: dict[str, BaselineReading] = field(default_factory=dict)
    _comparisons: dict[BaselineComparison, ComparisonReading] = field(default_factory=dict)
    _histories: dict[BaselineComparison, dict[str, NodeHistory]] = field(default_factory=dict)
    _needs: tuple[Need, ...] = ()
    _needs_read_at: datetime | None = None

    def __post_init__(self) -> None:
        self._surveyor = Surveyor(self.survey_session_factory or self.session_factory, self.parameters, self.clock)

    def ask(self, queries: WorkloadQueries) -> None:
        """Replace the queries that the background thread answers."""
        self._queries = queries
        self._surveyor.ask(queries)

    def readings(self) -> WorkloadReadings:
        return WorkloadReadings(self._baselines.copy(), self._comparisons.copy(), self._surveyor.reading)

    def read_once(self, queries: WorkloadQueries) -> WorkloadReadings:
        self.ask(queries)
        self.refresh()
        return self.readings()

    def start(self, stop: threading.Event) -> None:
        """Start the background threads, which run until `stop` is set. A survey can take minutes, so it has its own."""

        def repeat(action: Callable[[], None]) -> None:
            while not stop.wait(REFRESH_INTERVAL.total_seconds()):
                action()

        self._surveyor.threads = SURVEY_THREADS
        threading.Thread(target=repeat, args=(self._refresh_nodes,), name="workloads", daemon=True).start()
        threading.Thread(target=repeat, args=(self._refresh_survey,), name="survey", daemon=True).start()

    def refresh(self) -> None:
        """Make the reads that are due, and forget the answers that are no longer asked for."""
        self._refresh_nodes()
        self._refresh_survey()

    def _refresh_survey(self) -> None:
        if self._surveyor.refresh():
            self.on_new_reading()

    def _refresh_nodes(self) -> None:
        queries = self._queries
        for comparison in self._comparisons.keys() - set(queries.comparisons):
            del self._comparisons[comparison], self._histories[comparison]
        for node in self._baselines.keys() - set(queries.baseline_node_names):
            del self._baselines[node]

        for comparison in queries.comparisons:
            self._refresh_comparison(comparison)
        for node in queries.baseline_node_names:
            self._refresh_baseline(node)

    def _refresh_comparison(self, comparison: BaselineComparison) -> None:
        """Repeat the comparison if it is due, and wake the step if the result has changed."""
        previous = self._comparisons.get(comparison)
        if previous and self.clock.now() < _next_read_time(previous):
            return

        histories = self._histories.setdefault(comparison, {})
        result = self._read(
            lambda reader: _compare(reader, comparison, self.parameters, histories, self._cluster_needs)
        )
        recreated_at = previous.recreated_at if previous else None
        # An error counts as a recreation too, because the next reading no longer knows the pods.
        if previous and _crashing_pods(previous):
            was_recreated = self._read(partial(_is_any_recreated, reading=previous))
            if was_recreated:
                recreated_at = self.clock.now()

        now = self.clock.now()
        reading = ComparisonReading(read_at=now, same_result_since=now, recreated_at=recreated_at)
        if isinstance(result, Exception):
            reading = replace(reading, error=describe_read_error(result))
        else:
            regressions, restart_counts = result
            reading = replace(reading, regressions=regressions, restart_counts=restart_counts)

        reading = reading.merge_with_previous(previous)
        self._comparisons[comparison] = reading
        if previous is None or _decision_inputs(previous) != _decision_inputs(reading):
            self.on_new_reading()

    def _refresh_baseline(self, node: str) -> None:
        """Read the Node's baseline if that is due. A failed read is repeated sooner than a successful one."""
        previous = self._baselines.get(node)
        if previous:
            pause = _SHORT_PAUSE if previous.error else _LONG_PAUSE
            if self.clock.now() < previous.read_at + pause:
                return

        result = self._read(partial(_read_baseline, node=node, parameters=self.parameters))
        now = self.clock.now()
        if isinstance(result, Exception):
            reading = BaselineReading(
                read_at=now,
                error=describe_read_error(result),
                lacks_kubeconfig=isinstance(result, MissingKubeconfig),
                lacks_node_test=isinstance(result, MissingNodeTest),
            )
        else:
            reading = BaselineReading(read_at=now, baseline=result)

        self._baselines[node] = reading
        if previous is None or _has_usability_changed(previous, reading):
            self.on_new_reading()

    def _cluster_needs(self) -> tuple[Need, ...]:
        """Return what the cluster's pods and volumes need. If reading it outlasts a comparison, the next one has it."""
        if self._needs_read_at is None or self.clock.now() - self._needs_read_at > _MAX_NEEDS_AGE:
            result = read_cluster(self.survey_session_factory or self.session_factory, self.clock, read_cluster_needs)
            if isinstance(result, Exception):
                raise result
            self._needs, self._needs_read_at = result, self.clock.now()
        return self._needs

    def _read[T](self, evaluate: Callable[[WorkloadReader], T]) -> T | Exception:
        return read_cluster(self.session_factory, self.clock, evaluate)


def _read_baseline(reader: WorkloadReader, node: str, parameters: Parameters) -> WorkloadBaseline:
    if parameters.tests_nodes:
        require_node_test(reader, parameters.waive)
    return read_node_baseline(reader, node, tests_nodes=parameters.tests_nodes)


def _compare(
    reader: WorkloadReader,
    comparison: BaselineComparison,
    parameters: Parameters,
    histories: dict[str, NodeHistory],
    cluster_needs: Callable[[], Iterable[Need]],
) -> tuple[tuple[Regression, ...], dict[str, int]]:
    """Return the regressions, and the restarts of the successor's DaemonSets and static pods."""
    baseline = comparison.baseline
    if not parameters.tests_nodes:
        baseline = replace(baseline, passed_tests=())
    if comparison.is_recheck:  # an operator may have cordoned or changed the successor since it passed
        watched = tuple(workload for workload in baseline.workloads if workload.kind in _WATCHED_KINDS)
        baseline = without_offer(replace(baseline, workloads=watched))

    # A pod that was crashing on some other Node excuses none on the successor.
    usual_runs = {name: seconds for name, seconds in comparison.usual_run_seconds.items() if seconds}
    for workload in baseline.workloads:
        if workload.usual_run_seconds:
            usual_runs.setdefault(str(workload), workload.usual_run_seconds)

    reader = replace(reader, history=RestartHistory(usual_runs, comparison.restart_counts or {}))
    policy = VolumePolicy.from_parameters(parameters)
    regressions = find_regressions(reader, replace(comparison, baseline=baseline), policy, histories, cluster_needs)

    restart_counts: dict[str, int] = {}
    for pod in reader.pods_on(comparison.successor_node_name):
        if pod.owner_kind in _WATCHED_KINDS:
            restart_counts.update(pod.restart_counts)
    return regressions, restart_counts


def _crashing_pods(reading: ComparisonReading) -> list[CrashingPod]:
    return [regression.crashing_pod for regression in reading.regressions if regression.crashing_pod]


def _is_any_recreated(reader: WorkloadReader, reading: ComparisonReading) -> bool:
    """Return whether a pod that was crashing is gone, or counts its restarts from zero again."""
    for crashing_pod in _crashing_pods(reading):
        pod = reader.pod(crashing_pod.namespace, crashing_pod.name)
        if pod is None or pod.has_ended or sum(pod.restart_counts.values()) < crashing_pod.restart_count:
            return True
    return False


def _next_read_time(reading: ComparisonReading) -> datetime:
    """Return when to repeat a comparison: soon after a change, and as soon as it can count as stable."""
    if reading.read_at - reading.same_result_since >= _SLOW_DOWN_AFTER:
        return reading.read_at + _LONG_PAUSE
    if reading.is_passing and not reading.is_stable:
        return min(reading.read_at + _SHORT_PAUSE, reading.same_result_since + reading.stable_for)
    return reading.read_at + _SHORT_PAUSE


def _has_usability_changed(previous: BaselineReading, current: BaselineReading) -> bool:
    """Return whether the reads have started or stopped failing, or the previous one was too old for the gate to use."""
    had_expired = current.read_at - previous.read_at > MAX_READING_AGE
    return had_expired or bool(previous.error) != bool(current.error)


def _decision_inputs(reading: ComparisonReading) -> object:
    """Return the parts of a reading whose change can alter the gate's decision."""
    waiver_names = [regression.waiver_name for regression in reading.regressions]
    return reading.same_result_since, reading.is_stable, reading.keeps_failing, waiver_names
