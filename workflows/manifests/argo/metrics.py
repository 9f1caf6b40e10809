"""Prometheus metrics that Argo's controller emits from the `report` template, which runs once at the end of each run.

Argo prefixes each name with `argo_workflows_`. A metric on a retried step would be counted more than once.
"""

from hera.workflows.metrics import Counter, Gauge, Label

METRIC_OUTPUTS = ("replaced", "down", "acts")
"""The `report` step's output parameters that feed the Prometheus metrics: machines replaced, most machines down at
once, and remediation actions.
"""

_METRIC_PREFIX = "capi_rollout"
RUNS_METRIC = f"{_METRIC_PREFIX}_runs_total"
MACHINES_METRIC = f"{_METRIC_PREFIX}_machines_total"
DURATION_METRIC = f"{_METRIC_PREFIX}_seconds_total"
REMEDIATIONS_METRIC = f"{_METRIC_PREFIX}_acts_total"
MACHINES_DOWN_METRIC = f"{_METRIC_PREFIX}_down"

_CLUSTER_LABELS = [
    Label(key="cluster", value="{{workflow.parameters.clusterName}}"),
    Label(key="cluster_namespace", value="{{workflow.parameters.clusterNamespace}}"),
]
"""Labels that identify the cluster.

`namespace` is avoided, because Prometheus uses it for the controller's namespace.
"""


def _output_tag(name: str) -> str:
    return f"{{{{outputs.parameters.{name}}}}}"


METRICS = [
    Counter(
        name=RUNS_METRIC,
        help="Runs that have ended, by exit code.",
        labels=[*_CLUSTER_LABELS, Label(key="exit_code", value="{{exitCode}}")],
        value="1",
    ),
    Counter(
        name=MACHINES_METRIC, help="Machines that were replaced.", labels=_CLUSTER_LABELS, value=_output_tag("replaced")
    ),
    Counter(
        name=DURATION_METRIC,
        help="Duration of the runs in which machines were replaced.",
        labels=_CLUSTER_LABELS,
        value="{{workflow.duration}}",
        when=f"{_output_tag('replaced')} > 0",
    ),
    Counter(
        name=REMEDIATIONS_METRIC,
        help="Reboots and deletes of stuck machines.",
        labels=_CLUSTER_LABELS,
        value=_output_tag("acts"),
    ),
    Gauge(
        name=MACHINES_DOWN_METRIC,
        help="The most machines of one budget that were down at once in the last run.",
        labels=_CLUSTER_LABELS,
        value=_output_tag("down"),
        realtime=False,
    ),
]
