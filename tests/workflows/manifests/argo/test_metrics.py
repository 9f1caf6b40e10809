"""Tests of the WorkflowTemplate's Prometheus metrics: each run is counted once, and every value is a number."""

from typing import Any

from guards.core.lease_state import LeaseState, collect_run_metrics
from tests.workflows.manifests.reading import VERBS, part
from workflows.manifests.argo.metrics import METRIC_OUTPUTS


def metrics(template: Any, verb: str) -> list[Any]:
    found: list[Any] = part(template, verb).get("metrics", {}).get("prometheus", [])
    return found


def test_metrics_are_emitted_only_by_the_report_step_which_is_never_retried(template: Any) -> None:
    counted = {verb: len(metrics(template, verb)) for verb in VERBS}
    assert counted == {"preflight": 0, "control-plane": 0, "workers": 0, "report": 5}
    assert part(template, "report")["retryStrategy"]["limit"] == "0"


def test_report_step_has_an_output_for_each_metric_and_each_output_defaults_to_zero(template: Any) -> None:
    outputs = {row["name"]: row["valueFrom"]["default"] for row in part(template, "report")["outputs"]["parameters"]}
    assert tuple(collect_run_metrics(LeaseState(), "")) == METRIC_OUTPUTS
    assert [outputs[name] for name in METRIC_OUTPUTS] == ["0", "0", "0"], "Argo refuses a metric that is not a number"


def test_metric_labels_have_no_per_run_or_per_machine_values(template: Any) -> None:
    """Labels must not name a run or a machine, or Prometheus would keep a separate series for each."""
    labels = {label["value"] for metric in metrics(template, "report") for label in metric["labels"]}
    assert labels == {
        "{{workflow.parameters.clusterName}}",
        "{{workflow.parameters.clusterNamespace}}",
        "{{exitCode}}",
    }
