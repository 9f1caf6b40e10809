"""Build the Workflow that a control-plane change triggers, for both the Sensor and the `backstop` resync job."""

from collections.abc import Mapping

from guards.kube.access import ARGO, WORKFLOW
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.shared.naming import WORKFLOW_TEMPLATE, instance_labels, run_metadata

ARGUMENTS = ("clusterName", "clusterNamespace", "tcpGeneration")
"""The WorkflowTemplate parameters of a triggered run. The order matters: the Sensor sets them by position."""


def triggered_run(name: str, namespace: str, values: Mapping[str, str], instance_id: str | None = None) -> Object:
    """Build the Workflow to submit when a control plane changes. `values` has a value for each name in ARGUMENTS.

    The Workflow uses only the fields that Argo allows under `templateReferencing: Strict`.
    """
    described = run_metadata(values["clusterName"], values["clusterNamespace"], Scope.ALL.value)
    described["labels"] |= instance_labels(instance_id)
    return {
        "apiVersion": f"{ARGO}/{WORKFLOW.versions[0]}",
        "kind": WORKFLOW.name,
        "metadata": {"name": name, "namespace": namespace, **described},
        "spec": {
            "workflowTemplateRef": {"name": WORKFLOW_TEMPLATE},
            "arguments": {"parameters": [{"name": argument, "value": values[argument]} for argument in ARGUMENTS]},
        },
    }
