"""The Grafana dashboard of rollouts, which `monitoring` exports in a ConfigMap."""

from typing import NamedTuple

from workflows.manifests.metadata import Manifest
from workflows.manifests.metrics import (
    DURATION_METRIC,
    MACHINES_DOWN_METRIC,
    MACHINES_METRIC,
    REMEDIATIONS_METRIC,
    RUNS_METRIC,
)
from workflows.manifests.monitoring_queries import ARGO_PREFIX, LEASE_AGE, MACHINES_IN_TRANSITION, NAME


class _Panel(NamedTuple):
    title: str
    query: str
    legend: str
    unit: str = ""
    """A Grafana unit, such as `s`. Empty for a plain number."""


PANELS = (
    _Panel(
        "Machines that come or go",
        query=f"count by (cluster_name, phase) ({MACHINES_IN_TRANSITION})",
        legend="{{cluster_name}} {{phase}}",
    ),
    _Panel("Since a run has looked", query=LEASE_AGE, legend="{{lease}}", unit="s"),
    _Panel(
        "Runs by exit code",
        query=f"sum by (cluster, exit_code) ({ARGO_PREFIX}{RUNS_METRIC})",
        legend="{{cluster}} exit {{exit_code}}",
    ),
    _Panel(
        "Time for one machine",
        query=f"{ARGO_PREFIX}{DURATION_METRIC} / ({ARGO_PREFIX}{MACHINES_METRIC} > 0)",
        legend="{{cluster}}",
        unit="s",
    ),
    _Panel("Most machines down at once", query=f"{ARGO_PREFIX}{MACHINES_DOWN_METRIC}", legend="{{cluster}}"),
    _Panel("Reboots and deletes", query=f"{ARGO_PREFIX}{REMEDIATIONS_METRIC}", legend="{{cluster}}"),
)


def build_dashboard() -> Manifest:
    source = {"name": "source", "label": "Prometheus", "type": "datasource", "query": "prometheus"}
    return {
        "uid": NAME,
        "title": "CAPI rollouts",
        "schemaVersion": 39,
        "time": {"from": "now-24h", "to": "now"},
        "templating": {"list": [source]},
        "panels": [_render_panel(number, panel) for number, panel in enumerate(PANELS)],
    }


def _render_panel(number: int, panel: _Panel) -> Manifest:
    """Return a Grafana time series panel, positioned by `number` in a two-column grid."""
    row, column = divmod(number, 2)
    width = 12  # half of Grafana's grid
    height = 8
    source = {"type": "prometheus", "uid": "$source"}  # without braces, which Flux would substitute
    return {
        "id": number + 1,
        "type": "timeseries",
        "title": panel.title,
        "datasource": source,
        "gridPos": {"x": width * column, "y": height * row, "w": width, "h": height},
        "fieldConfig": {"defaults": {"unit": panel.unit, "min": 0}, "overrides": []},
        "targets": [{"refId": "A", "datasource": source, "expr": panel.query, "legendFormat": panel.legend}],
    }
