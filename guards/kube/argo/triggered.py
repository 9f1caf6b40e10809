"""Build the Workflow object of a run.

Everything that starts a run uses this module: the Argo Events Sensor, the periodic `backstop` job, the `submit`
command, and a rollout step in a user's own Workflow.
"""

from collections.abc import Mapping

from guards.kube.access import ARGO_GROUP, WORKFLOW
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Object
from guards.parameters import Scope, smallest_scope
from guards.shared.naming import WORKFLOW_TEMPLATE, instance_labels, run_metadata

TRIGGER_ARGUMENTS = ("clusterName", "clusterNamespace", "tcpGeneration")
"""The WorkflowTemplate parameters of a triggered run. The order matters: the Sensor sets them by position."""


def build_triggered_run(name: str, namespace: str, values: Mapping[str, str], instance_id: str | None = None) -> Object:
    """Build the Workflow to submit when a control plane changes. `values` must have all `TRIGGER_ARGUMENTS`."""
    arguments = {parameter: values[parameter] for parameter in TRIGGER_ARGUMENTS}
    return build_run_workflow({"name": name}, namespace, arguments, instance_id)


def build_run_workflow(
    name_fields: Object, namespace: str, arguments: Mapping[str, str], instance_id: str | None
) -> Object:
    """Build the Workflow of a run. `name_fields` has its `name` or `generateName`.

    The Workflow uses only the fields that Argo allows under `templateReferencing: Strict`. Parameters that are not in
    `arguments` take their defaults from the WorkflowTemplate.
    """
    scope = arguments.get("scope", Scope.ALL.value)
    if scope == Scope.ALL and (pool_names := arguments.get("pools", "").replace(",", " ").split()):
        scope = smallest_scope(pool_names).value  # so that Argo skips the step of a scope without a named pool
        arguments = {**arguments, "scope": scope}
    metadata = run_metadata(arguments["clusterName"], arguments["clusterNamespace"], scope)
    metadata["labels"] |= instance_labels(instance_id)
    return {
        "apiVersion": f"{ARGO_GROUP}/{WORKFLOW.versions[0]}",
        "kind": WORKFLOW.name,
        "metadata": {**name_fields, "namespace": namespace, **metadata},
        "spec": {
            "workflowTemplateRef": {"name": WORKFLOW_TEMPLATE},
            "arguments": {"parameters": [{"name": name, "value": value} for name, value in arguments.items()]},
        },
    }


def find_undeclared_arguments(template: Object, arguments: Mapping[str, str]) -> list[str]:
    """Return the arguments that the WorkflowTemplate does not declare, which Argo would silently ignore."""
    declared = {get_str(parameter, "name") for parameter in get_list(template, "spec", "arguments", "parameters")}
    return [name for name in arguments if name not in declared]
