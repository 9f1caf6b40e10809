"""Survey the cluster when the gate asks for it, and watch the pod templates in between.

A survey lists all pods, so it is repeated only while it holds the rollout, or once it is too old for a permit.
"""

from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from guards.checks.heartbeats import describe_read_error
from guards.core.workloads import (
    MAX_SURVEY_AGE,
    RECOVERY_TIME,
    ClusterBaseline,
    RestartHistory,
    Survey,
    SurveyReading,
    WorkloadQueries,
)
from guards.kube.ports import Clock
from guards.parameters import Parameters
from guards.workloads.node_verdicts import survey_nodes
from guards.workloads.reader import SessionFactory, WorkloadReader, read_cluster
from guards.workloads.survey import list_controllers, survey_cluster
from guards.workloads.templates import TemplateWatch

SURVEY_TIMEOUT = timedelta(minutes=5)
_REPEAT_PAUSE = timedelta(seconds=10)
"""The time between two surveys while something is owed, or the cluster cannot be read."""
_TEMPLATE_PAUSE = timedelta(seconds=30)


@dataclass
class Surveyor:
    """The step's thread calls `ask` and reads `reading`, and one other thread calls `refresh`."""

    session_factory: SessionFactory
    parameters: Parameters
    clock: Clock
    threads: int = 1  # for the logs of the node test
    _queries: WorkloadQueries = field(default_factory=WorkloadQueries)
    _asked_since: datetime | None = None
    _reading: SurveyReading | None = None
    _read_duration: timedelta = timedelta(0)  # of the last survey
    _working_since: dict[str, datetime] = field(default_factory=dict)  # of each owed workload that works again
    _templates: TemplateWatch = field(default_factory=TemplateWatch)
    _templates_due_at: datetime | None = None

    def ask(self, queries: WorkloadQueries) -> None:
        self._queries = queries
        self._asked_since = (self._asked_since or self.clock.now()) if queries.needs_survey else None

    @property
    def reading(self) -> SurveyReading | None:
        """The latest survey. One that was begun for an earlier permit never serves the next."""
        reading = self._reading
        return reading if reading and reading.asked_since == self._asked_since else None

    def refresh(self) -> bool:
        """Make the read that is due. Return whether there is a new `reading`."""
        queries, asked_since, began_at = self._queries, self._asked_since, self.clock.now()
        if asked_since and self._is_survey_due(queries):
            self._survey(queries, asked_since)
            self._read_duration = self.clock.now() - began_at
            return True

        if queries.cluster_baseline and began_at >= (self._templates_due_at or began_at):
            # After an error, the watch has a gap, and so excuses less.
            read_cluster(self.session_factory, self.clock, self._observe_templates)
            self._templates_due_at = self.clock.now() + _TEMPLATE_PAUSE
        return False

    def _is_survey_due(self, queries: WorkloadQueries) -> bool:
        reading, baseline = self.reading, queries.cluster_baseline
        if reading is None:
            return True
        age = self.clock.now() - reading.read_at
        if reading.error or reading.survey is None or _holds_the_rollout(reading.survey, baseline):
            return age >= max(_REPEAT_PAUSE, self._read_duration)  # a large cluster gets a rest
        return reading.survey.is_first != (baseline is None) or age > MAX_SURVEY_AGE

    def _survey(self, queries: WorkloadQueries, asked_since: datetime) -> None:
        baseline = queries.cluster_baseline
        restart_counts: dict[str, int] = {}
        for comparison in queries.comparisons:
            restart_counts.update(comparison.restart_counts or {})
        history = RestartHistory(baseline.usual_run_seconds, restart_counts) if baseline else None

        def survey(reader: WorkloadReader) -> Survey:
            workloads = survey_cluster(replace(reader, history=history), self._templates)
            if not self.parameters.tests_nodes:
                return workloads
            return survey_nodes(reader, self.parameters.waive, self.threads).added_to(workloads)

        result = read_cluster(self.session_factory, self.clock, survey)
        reading = SurveyReading(read_at=self.clock.now(), asked_since=asked_since)
        if isinstance(result, Exception):
            previous = self._reading
            earlier = previous.survey if previous and previous.asked_since == asked_since else None
            self._reading = replace(reading, survey=earlier, error=describe_read_error(result))
        else:
            self._reading = replace(reading, survey=self._with_recovering(result, baseline))
            self._templates_due_at = reading.read_at + _TEMPLATE_PAUSE

    def _with_recovering(self, survey: Survey, baseline: ClusterBaseline | None) -> Survey:
        """Add the owed workloads that work again, but not yet for long enough."""
        now = self.clock.now()
        previous = self.reading
        earlier = self._working_since if previous and not previous.error else {}
        not_working = {*survey.idle_names, *(workload.name for workload in survey.broken)}
        self._working_since = {}
        for name in baseline.owed_names if baseline else ():
            if self._templates.exists(name) and name not in not_working:
                self._working_since[name] = earlier.get(name, now)
        recovering = (name for name, since in self._working_since.items() if now - since < RECOVERY_TIME)
        return replace(survey, recovering_names=tuple(recovering))

    def _observe_templates(self, reader: WorkloadReader) -> None:
        self._templates.observe(list_controllers(reader), reader.now)


def _holds_the_rollout(survey: Survey, baseline: ClusterBaseline | None) -> bool:
    return bool(baseline.owed_names or baseline.untested_names) if baseline else bool(survey.untested)
