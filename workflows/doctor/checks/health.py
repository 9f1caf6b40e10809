"""Report the current result of each health check that is configured under `checks` in rollout.yaml."""

import re
from collections.abc import Iterator

from guards.checks.outcome import CheckState
from guards.shared.check_specs import PrometheusCheck
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, Severity, good, warning_row

_SEVERITY_BY_STATE = {
    CheckState.PASSING: Severity.GOOD,
    CheckState.FAILING: Severity.BAD,
    CheckState.UNKNOWN: Severity.UNKNOWN,
}


def report_health_checks(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Yield the result of each health check, and warn about those that query Prometheus's `ALERTS` series."""
    if not facts.health_check_results:
        yield good("not needed: no checks are configured")

    for result in facts.health_check_results:
        cluster = f"{result.namespace}/{result.cluster_name}"
        yield ResultRow(_SEVERITY_BY_STATE[result.outcome.state], result.message).for_cluster(cluster)

        check = result.check
        if isinstance(check.source, PrometheusCheck) and re.search(r"\bALERTS\b", check.source.query):
            message = f"check {check} queries ALERTS, so it can pass while an alert is pending or its rule is missing"
            yield warning_row(f"{message}; query the alert's metric (docs/checks.md)").for_cluster(cluster)
