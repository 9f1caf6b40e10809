"""The examples in docs/checks.md and docs/storage.md are valid, and pass only for healthy objects."""

import re
from pathlib import Path

import pytest
import yaml

from guards.checks.expression import Expression
from tests.guards.checks.test_expressions import NOW
from workflows.site.sections.checks import HealthCheck

PAGE = "".join((Path(__file__).parents[3] / name).read_text() for name in ("docs/checks.md", "docs/storage.md"))
DOCUMENTS = [each for block in re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL) for each in yaml.safe_load_all(block)]
CHECKS = {check["name"]: check for each in DOCUMENTS for check in each.get("checks", ())}
STATUSES = {  # name -> healthy, unhealthy
    "nodes": (
        [{"conditions": [{"type": "Ready", "status": "True"}]}],
        [{"conditions": [{"type": "Ready", "status": "Unknown"}, {"type": "DiskPressure", "status": "True"}]}],
    ),
    "no-restore": (
        [{"phase": "Completed"}, {"phase": "Failed"}],
        [{"phase": "New"}, {"phase": "InProgress"}, {"phase": "WaitingForPluginOperations"}],
    ),
}


@pytest.mark.parametrize("name", CHECKS)
def test_documented_check_is_valid_and_passes_only_for_healthy_objects(name: str) -> None:
    check = HealthCheck.model_validate(CHECKS[name])
    if check.prometheus:
        assert "= bool " in check.prometheus.query
        return
    source, (healthy, unhealthy) = check.spec().source, STATUSES[name]
    expression = Expression(source.expression)
    objects = [{"metadata": {}, "status": status} for status in (*healthy, *unhealthy, {})]
    passed = [expression.explain_failure(each, NOW) is None for each in objects]
    assert passed == [True] * len(healthy) + [False] * (len(unhealthy) + 1)
