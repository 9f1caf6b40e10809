"""Submit a run and wait for it, for the CLI and the Python API alike.

The Workflow has only a reference to the WorkflowTemplate, arguments and metadata. Argo accepts nothing else under
`templateReferencing: Strict`.
"""

from collections.abc import Callable
from datetime import timedelta

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import WORKFLOW, WORKFLOW_TEMPLATE_KIND, Kind
from guards.kube.api.client import Client
from guards.kube.argo.triggered import build_run_workflow, find_undeclared_arguments
from guards.kube.errors import Forbidden, Invalid, KubeError, NotFound, NotServed, Unauthenticated, Unreachable
from guards.kube.fields import get_label
from guards.kube.ports import Object
from guards.runner.follower import WorkflowFollower
from guards.shared.messages.cli_hints import INSTALL_COMMAND, WORKFLOWS, cli_hint
from guards.shared.messages.remedies import Step, command_remedy, safe_remedy
from guards.shared.naming import INSTANCE_LABEL, SUBMITTED_BY, WORKFLOW_TEMPLATE, instance_labels, run_name_prefix
from workflows.live.run import parse_run, run_label_selector
from workflows.submission.backend import ArgoBackend
from workflows.terminal.person import whoami
from workflows.terminal.problem import CommandError, Unconfirmed
from workflows.terminal.target import Target

APPLY_COMMAND = "kubectl apply -k overlay/management/argo-workflows"
_CLUSTER_LABELS = ("capi-rollout/cluster", "capi-rollout/namespace")  # they select the Workflows of one cluster


class CreateUnconfirmed(Unconfirmed):
    """The create request may or may not have been carried out."""


def build_submission(target: Target) -> Object:
    """Return the Workflow manifest that starts a run for the target cluster, in the name of the current user."""
    body = build_run_manifest(target)
    body["metadata"]["annotations"][SUBMITTED_BY] = whoami()
    return body


def build_run_manifest(target: Target) -> Object:
    """Return the Workflow manifest of a run, without the annotation that names who has submitted it."""
    naming = {"generateName": run_name_prefix(target.parameters.cluster_name)}
    return build_run_workflow(naming, target.namespace, target.arguments, target.argo_instance_id)


def submit(client: ArgoBackend, target: Target, body: Object, *, dry_run: bool) -> Object:
    """Check that the template is installed and compatible, then create the Workflow with a single request."""
    template = _get_template(client, target.namespace, body["spec"]["workflowTemplateRef"]["name"])
    check_template(template, target)

    metadata = body["metadata"]
    labels = metadata.get("labels", {}) | instance_labels(_instance_id(template, target))
    body = body | {"metadata": metadata | {"labels": labels}}

    try:
        return client.create(WORKFLOW, target.namespace, body, dry_run=dry_run)
    except Unauthenticated:  # a subclass of Forbidden, but no permission is missing
        raise
    except Forbidden as error:
        raise _permission_error(client, "create", WORKFLOW, target.namespace, error) from error
    except Invalid as error:
        raise CommandError(Exit.USAGE, str(error)) from error
    except Unreachable as error:
        list_command = _list_command(client, target.namespace, metadata["labels"])
        raise CreateUnconfirmed(error.exit, f"{error}. Next, before submitting again: {list_command}") from error


def _list_command(client: ArgoBackend, namespace: str, labels: dict[str, str]) -> str:
    """Return the command that lists the Workflows with the first of these labels."""
    key, value = next(iter(labels.items()))
    if isinstance(client, Client):
        return f"kubectl -n {namespace} get {WORKFLOWS} -l {key}={value}"
    return f"argo list -n {namespace} -l {key}={value}"


def queued_run_notice(client: ArgoBackend, target: Target) -> str:
    """Return a notice if the new run would queue behind one that is waiting for approval.

    Return "" if not, or if the runs cannot be listed.
    """
    if not isinstance(client, Client) or not target.parameters.canary:
        return ""
    try:
        runs = client.list(WORKFLOW, target.namespace, run_label_selector(target.parameters), parse_run)
    except KubeError:
        return ""

    for run in runs:
        if run.suspension and run.suspension.needs_approval:
            explain = cli_hint("explain", target.parameters.cluster_name, target.parameters.cluster_namespace)
            return f"the run is queued until {run.name} is approved or stopped. Next: {explain}"
    return ""


def wait(
    client: ArgoBackend, workflow: Object, timeout: timedelta | None, tell: Callable[[str], object] | None = None
) -> Result:
    """Wait for a Workflow to finish and return its result, or an `UnfinishedResult` if waiting stops first.

    `tell` receives a message whenever the run is suspended or queued.
    """
    metadata = workflow["metadata"]
    if isinstance(client, Client):  # Argo Server is only polled
        labels = metadata.get("labels", {})
        terms = [f"{key}={value}" for key, value in labels.items() if key in _CLUSTER_LABELS]
        client.watch([WORKFLOW], metadata["namespace"], ",".join(terms))

    # The client is also the Follower's clock.
    follower = WorkflowFollower(client, client, metadata["namespace"], metadata["name"], metadata["uid"], tell)
    return follower.wait_for_result(timeout)


def _instance_id(template: Object, target: Target) -> str | None:
    """Return the Argo controller's instance ID. The WorkflowTemplate and the config file must agree on it."""
    template_instance = get_label(template, INSTANCE_LABEL)
    if template_instance and target.argo_instance_id and template_instance != target.argo_instance_id:
        raise CommandError(
            Exit.CONTRACT,
            f"the WorkflowTemplate {target.namespace}/{WORKFLOW_TEMPLATE} belongs to controller instance "
            f"{template_instance}, but argo.instanceID is {target.argo_instance_id}",
            command_remedy(INSTALL_COMMAND),
        )
    return template_instance or target.argo_instance_id


def _get_template(client: ArgoBackend, namespace: str, name: str) -> Object:
    """Return an installed WorkflowTemplate, or raise `CommandError` with advice on why it cannot be read."""
    try:
        return client.get(WORKFLOW_TEMPLATE_KIND, namespace, name)
    except NotServed as error:
        text = f"{client.connection.server_url} does not run Argo Workflows: {error}. Next: check --context"
        raise CommandError(error.exit, text) from error
    except NotFound as error:
        apply = safe_remedy("pass -n with the right namespace, or install it", APPLY_COMMAND)
        if name != WORKFLOW_TEMPLATE:
            export = Step("pass -n with the right namespace, or export it", "capi-rollout export")
            apply = safe_remedy("add the file that it names, and install it", APPLY_COMMAND, export)
        cause = f"there is no WorkflowTemplate {name} in namespace {namespace}"
        raise CommandError(Exit.CONTRACT, cause, apply) from error
    except Invalid as error:  # Argo Server rejects a template of another controller instance
        raise CommandError(Exit.CONTRACT, f"{error}. Next: compare argo.instanceID with the server's") from error
    except Unauthenticated:  # a subclass of Forbidden, but no permission is missing
        raise
    except Forbidden as error:
        raise _permission_error(client, "get", WORKFLOW_TEMPLATE_KIND, namespace, error) from error


def check_template(template: Object, target: Target) -> None:
    """Reject arguments that the template does not declare, which Argo would silently ignore."""
    if unknown_parameters := find_undeclared_arguments(template, target.arguments):
        raise CommandError(
            Exit.CONTRACT,
            f"the WorkflowTemplate {target.namespace}/{WORKFLOW_TEMPLATE} has no parameter "
            f"{', '.join(unknown_parameters)}: "
            "it was exported by a different release",
            command_remedy(INSTALL_COMMAND),
        )


def _permission_error(client: ArgoBackend, verb: str, kind: Kind, namespace: str, error: Forbidden) -> CommandError:
    rule = f"{verb} {kind.resource}"
    if isinstance(client, Client):
        advice = command_remedy(f"kubectl auth can-i {rule} -n {namespace}")
    else:
        advice = safe_remedy("grant it to the token's ServiceAccount")
    return CommandError(Exit.FORBIDDEN, f"not permitted: {rule} in namespace {namespace} ({error})", advice)
