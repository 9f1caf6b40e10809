"""The `doctor` check that reports the current result of each health check configured under `checks` in rollout.yaml."""

import re
from collections.abc import Iterator

from guards.checks.outcome import State
from guards.shared.check_specs import PrometheusCheck
from workflows.doctor.facts import Facts
from workflows.doctor.rows import Mark, Row, good, unknown

MARKS = {State.PASSING: Mark.GOOD, State.FAILING: Mark.BAD, State.UNKNOWN: Mark.UNKNOWN}


def checks(facts: Facts) -> Iterator[Row]:
    """Yield the result of each health check, and warn about those that query Prometheus's `ALERTS` series."""
    if not facts.health_checks:
        yield good("not needed: no checks are configured")

    for result in facts.health_checks:
        cluster = f"{result.namespace}/{result.cluster}"
        yield Row(MARKS[result.outcome.state], result.text).about(cluster)

        check = result.check
        if isinstance(check.source, PrometheusCheck) and re.search(r"\bALERTS\b", check.source.query):
            message = f"check {check} queries ALERTS, so it can pass while an alert is pending or its rule is missing"
            yield unknown(f"{message}; query the alert's metric (docs/checks.md)").about(cluster)
