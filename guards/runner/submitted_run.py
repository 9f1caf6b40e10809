"""Name and create the run that the `submit` step of a user's own Workflow starts.

Argo may retry the step in a new pod. Each pod derives the same name, so the run is created only once.
"""

import hashlib
import json
import re

from guards.core.verdict import Finding, Result
from guards.exits import Exit
from guards.kube.access import WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.kube.argo import mutex
from guards.kube.argo.triggered import build_run_workflow, find_undeclared_arguments
from guards.kube.errors import Conflict, NotFound
from guards.kube.fields import get_label
from guards.kube.ports import ManagementCluster, Object
from guards.shared.naming import (
    INSTANCE_LABEL,
    SUBMITTED_BY,
    WORKFLOW_SUBMITTER_PREFIX,
    WORKFLOW_TEMPLATE,
    run_name_prefix,
)
from guards.shared.remedies import safe_remedy
from guards.subcommand_parameters import SubmitParameters

_NAME_HASH_LENGTH = 10  # `run_name_prefix` leaves room for 17 characters
_RETRY_NUMBER = re.compile(r"\(\d+\)$")
"""What Argo appends to a node's name for each pod. The item of a loop is `(INDEX:VALUE)`, and does not match."""


class SubmitRefused(Exception):
    """No run may be started."""

    def __init__(self, code: Exit, cause: Finding) -> None:
        self.result = Result.failed(code, cause)


def submitted_run_name(parameters: SubmitParameters) -> str:
    """Return the name of the step's run. It is the same for each retry of the step, so only one run is created.

    If Argo repeats a whole block that contains the step, the node's name differs, and the step starts a new run.
    """
    step = _RETRY_NUMBER.sub("", parameters.node)
    identity = json.dumps([parameters.workflow_uid, step, dict(parameters.arguments)], sort_keys=True)
    digest = hashlib.sha256(identity.encode()).hexdigest()
    return run_name_prefix(parameters.cluster_name) + digest[:_NAME_HASH_LENGTH]


def create_run(cluster: ManagementCluster, parameters: SubmitParameters, name: str) -> Object:
    """Create the run's Workflow and return it. If an earlier pod has just created it, return that one."""
    namespace = parameters.workflow_namespace
    _require_mutex_free(cluster, parameters)
    template = _read_template(cluster, parameters)
    instance_id = get_label(template, INSTANCE_LABEL)
    body = build_run_workflow({"name": name}, namespace, parameters.arguments, instance_id)
    body["metadata"]["annotations"][SUBMITTED_BY] = WORKFLOW_SUBMITTER_PREFIX + parameters.workflow_name
    try:
        return cluster.create(WORKFLOW, namespace, body)
    except Conflict:  # an earlier pod of this step was still alive
        return cluster.get(WORKFLOW, namespace, name)


def _require_mutex_free(cluster: ManagementCluster, parameters: SubmitParameters) -> None:
    """Refuse if the user's Workflow holds the cluster's mutex around this step, which would deadlock the run."""
    workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
    if mutex.holds_mutex_during_node(workflow, parameters.node, parameters.cluster_namespace, parameters.cluster_name):
        cause = (
            f"Workflow {parameters.workflow_name} holds the mutex of {parameters.cluster_namespace}/"
            f"{parameters.cluster_name}, so the run would wait for it for ever"
        )
        fix = safe_remedy("move the mutex to the templates that need it, and keep the rollout outside them")
        raise SubmitRefused(Exit.USAGE, Finding(rule="", text=cause, remedies=(fix,)))


def _read_template(cluster: ManagementCluster, parameters: SubmitParameters) -> Object:
    """Return the rollout's WorkflowTemplate. Refuse if it is missing, or lacks a parameter that the step passes."""
    description = f"WorkflowTemplate {parameters.workflow_namespace}/{WORKFLOW_TEMPLATE}"
    apply_overlay = (safe_remedy("export and apply the overlay", "capi-rollout export"),)
    try:
        template = cluster.get(WORKFLOW_TEMPLATE_KIND, parameters.workflow_namespace, WORKFLOW_TEMPLATE)
    except NotFound as error:
        finding = Finding(rule="", text=f"there is no {description}", remedies=apply_overlay)
        raise SubmitRefused(Exit.CONTRACT, finding) from error
    if undeclared_names := find_undeclared_arguments(template, parameters.arguments):
        cause = (
            f"the {description} has no parameter {', '.join(undeclared_names)}: it was exported by a different release"
        )
        raise SubmitRefused(Exit.CONTRACT, Finding(rule="", text=cause, remedies=apply_overlay))
    return template
