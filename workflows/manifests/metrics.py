"""Prometheus metrics that Argo's controller emits from the `report` template, which runs once at the end of each run.

Argo prefixes each name with `argo_workflows_`. A metric on a retried step would be counted more than once.
"""

from hera.workflows.metrics import Counter, Gauge, Label

FIGURES = ("replaced", "down", "acts")
"""The `report` step's output parameters that feed the Prometheus metrics: machines replaced, most machines down at
once, and remediation actions.
"""

PREFIX = "capi_rollout"
RUNS = f"{PREFIX}_runs_total"
MACHINES = f"{PREFIX}_machines_total"
SECONDS = f"{PREFIX}_seconds_total"
ACTS = f"{PREFIX}_acts_total"
DOWN = f"{PREFIX}_down"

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
        name=RUNS,
        help="Runs that have ended, by exit code.",
        labels=[*_CLUSTER_LABELS, Label(key="exit_code", value="{{exitCode}}")],
        value="1",
    ),
    Counter(name=MACHINES, help="Machines that were replaced.", labels=_CLUSTER_LABELS, value=_output_tag("replaced")),
    Counter(
        name=SECONDS,
        help="Duration of the runs in which machines were replaced.",
        labels=_CLUSTER_LABELS,
        value="{{workflow.duration}}",
        when=f"{_output_tag('replaced')} > 0",
    ),
    Counter(
        name=ACTS, help="Reboots and deletes of stuck machines.", labels=_CLUSTER_LABELS, value=_output_tag("acts")
    ),
    Gauge(
        name=DOWN,
        help="The most machines of one budget that were down at once in the last run.",
        labels=_CLUSTER_LABELS,
        value=_output_tag("down"),
        realtime=False,
    ),
]
