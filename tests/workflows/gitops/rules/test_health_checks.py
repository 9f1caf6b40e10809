"""MachineHealthChecks must give a machine enough time to boot."""

from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, line_of, ruled
from workflows.gitops.rules.health_checks import check_startup_timeouts

CHECK = """
---
apiVersion: cluster.x-k8s.io/{0}
kind: MachineHealthCheck
metadata: {{name: more, namespace: default}}
spec:
  clusterName: homelab
  {1}
"""


@pytest.mark.parametrize(
    ("version", "spec", "line", "minutes"),
    [
        ("v1beta1", "nodeStartupTimeout: 10m", "  nodeStartupTimeout: 10m", 10),
        ("v1beta1", "nodeStartupTimeout: 19m30s", "  nodeStartupTimeout: 19m30s", 19.5),
        ("v1beta1", "maxUnhealthy: 1", "spec:", 10),
        ("v1beta2", "checks: {nodeStartupTimeoutSeconds: 600}", "  checks: {nodeStartupTimeoutSeconds: 600}", 10),
        ("v1beta2", "checks: {}", "  checks: {}", 10),
    ],
)
def test_node_startup_timeout_under_20_minutes_gives_a_warning(
    version: str, spec: str, line: str, minutes: float, tmp_path: Path
) -> None:
    (found,) = ruled(tmp_path, {"x.yaml": CLUSTER + CHECK.format(version, spec)}, check_startup_timeouts)
    assert found.rule == "health-check"
    assert str(found.severity) == "warning"
    assert f"{minutes} min" in found.description
    assert (found.subject, line_of(found)) == ("MachineHealthCheck default/more", line)


@pytest.mark.parametrize(
    ("version", "spec"),
    [
        ("v1beta1", "nodeStartupTimeout: 20m"),
        ("v1beta1", "nodeStartupTimeout: '0'"),
        ("v1beta2", "checks: {nodeStartupTimeoutSeconds: 1200}"),
        ("v1beta2", "checks: {nodeStartupTimeoutSeconds: 0}"),
        ("v1", "checks: {nodeStartupTimeoutSeconds: 600}"),
    ],
)
def test_verify_accepts_a_machine_health_check_whose_node_startup_timeout_is_long_or_disabled(
    version: str, spec: str, tmp_path: Path
) -> None:
    assert ruled(tmp_path, {"x.yaml": CLUSTER + CHECK.format(version, spec)}, check_startup_timeouts) == []


@pytest.mark.parametrize(
    ("spec", "text"),
    [
        ("nodeStartupTimeout: soon", "nodeStartupTimeout is 'soon', expected a duration like 10m0s"),
        ("selector: {matchLabels: [a]}", "spec.selector.matchLabels is \"['a']\", expected an object"),
    ],
)
def test_malformed_health_check_field_is_reported_at_its_line(spec: str, text: str, tmp_path: Path) -> None:
    (found,) = ruled(tmp_path, {"x.yaml": CLUSTER + CHECK.format("v1beta1", spec)}, check_startup_timeouts)
    assert (found.rule, str(found.severity), found.subject) == ("malformed", "error", "MachineHealthCheck default/more")
    assert (line_of(found), found.description) == (f"  {spec}", text)
