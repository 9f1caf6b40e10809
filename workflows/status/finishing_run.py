"""Make a Workflow finish the machine that is being replaced and then stop, for `stop --after-machine`."""

from guards.core.request_record import fingerprint
from guards.kube.access import WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.kube.argo.triggered import build_run_workflow
from guards.kube.fields import get_dict, get_label
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Scope
from guards.shared.naming import INSTANCE_LABEL, STOP_AFTER_MACHINE, SUBMITTED_BY, WORKFLOW_TEMPLATE
from workflows.live.situation import Situation
from workflows.live.stopped import finishing_run_prefix
from workflows.terminal.person import whoami


def start_finishing_run(cluster: ManagementCluster, situation: Situation) -> str:
    """Start a run that only finishes the current machine, and return its name."""
    snapshot = situation.poll.snapshot
    request = situation.request_record.request
    # The name is not left to the API server, because the annotation must hold it from the start.
    name = finishing_run_prefix(situation) + fingerprint(snapshot.cluster.uid, str(snapshot.server_time))

    # Repeat the arguments of the last request, but cover every pool that a run can supervise.
    scope = Scope.WORKERS if snapshot.control_plane_kind_error else Scope.ALL
    arguments = dict(request.submission.arguments) if request else {}
    arguments["clusterName"] = snapshot.cluster.name
    arguments["clusterNamespace"] = snapshot.cluster.namespace
    arguments["scope"] = scope.value

    template = cluster.get(WORKFLOW_TEMPLATE_KIND, situation.run_namespace, WORKFLOW_TEMPLATE)
    instance_id = get_label(template, INSTANCE_LABEL)
    workflow = build_run_workflow({"name": name}, situation.run_namespace, arguments, instance_id)
    workflow["metadata"]["annotations"][SUBMITTED_BY] = whoami()
    cluster.create(WORKFLOW, situation.run_namespace, with_stop_annotation(workflow))
    return name


def with_stop_annotation(workflow: Object) -> Object:
    """Return the Workflow with the stop annotation, and without `spec.suspend`.

    A suspended Workflow starts no hook, so it could not finish the machine. Removing the field grants no approval.
    """
    metadata = dict(workflow["metadata"])
    annotations = get_dict(workflow, "metadata", "annotations")
    metadata["annotations"] = annotations | {STOP_AFTER_MACHINE: metadata["name"]}
    spec = {key: value for key, value in workflow["spec"].items() if key != "suspend"}
    return workflow | {"metadata": metadata, "spec": spec}
