"""The `doctor` check that reports the current result of each health check configured under `checks` in rollout.yaml."""

import re
from collections.abc import Iterator

from guards.checks.outcome import State
from guards.shared.check_specs import PrometheusCheck
from workflows.doctor.facts import Facts
from workflows.doctor.rows import Mark, Row, good, unknown

MARKS = {State.PASSING: Mark.GOOD, State.FAILING: Mark.BAD, State.UNKNOWN: Mark.UNKNOWN}


def checks(facts: Facts) -> Iterator[Row]:
    for each in facts.health_checks:
        cluster = f"{each.namespace}/{each.cluster}"
        yield Row(MARKS[each.outcome.state], each.text).about(cluster)
        if isinstance(source := each.check.source, PrometheusCheck) and re.search(r"\bALERTS\b", source.query):
            seen = f"check {each.check} queries ALERTS, so it can pass while an alert is pending or its rule is missing"
            yield unknown(f"{seen}; query the alert's metric (docs/checks.md)").about(cluster)
    if not facts.health_checks:
        yield good("not needed: no checks are configured")
