"""Connect a cluster, submit a run and wait for it from Python. Nothing here prints.

`submit`, `wait` and `connect_cluster` wrap the code of the commands, and turn its errors into `RunError`. Workflows are
created and read through a backend, which is either the Kubernetes API or an Argo Server.
"""

import os
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any

from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.errors import NotConfigured
from guards.library.arguments import RunParameters
from guards.library.results import Finding, to_public_findings
from guards.runner.follower import UnfinishedResult
from guards.shared.messages.text import short_repr
from guards.shared.naming import ARGO_NAMESPACE
from guards.shared.runs import RunKind
from workflows.connect.connection import ConnectRequest, resolve_workload_access
from workflows.library.arguments import HINTS, parse_timeout, refuse_empty, resolve_target
from workflows.library.errors import RunError, StillRunning, translate_errors
from workflows.site import Site
from workflows.site.model import as_site
from workflows.submission import replacement, workflow
from workflows.submission.backend import ArgoBackend, select_argo_server
from workflows.terminal.problem import CommandError
from workflows.terminal.target import Target, parse_run_parameters

if TYPE_CHECKING:
    from hera.workflows import WorkflowsService


@dataclass(frozen=True)
class Run:
    """A submitted run. Pass it to `wait`."""

    name: str
    """The name of the Workflow."""
    namespace: str
    """The namespace of the Workflow."""
    server: str
    """The URL of the Kubernetes API server or Argo Server that accepted the Workflow."""
    dry_run: bool
    """Whether the server only validated the Workflow."""
    manifest: dict[str, Any] = field(repr=False, compare=False)
    """The Workflow as the server returned it."""
    _connect: Callable[[], ArgoBackend] = field(repr=False, compare=False)


@dataclass(frozen=True)
class RunResult:
    """The result of a finished run. In a boolean context it is true only if the run succeeded."""

    exit_code: int
    """The run's exit code: 0 for success, 1 if the outcome is unknown, 3 if a rule failed it, 4 for a timeout."""
    message: str
    """The run's status message."""
    pause_commands: tuple[str, ...] = ()
    """Shell commands that pause the rollout, if the run recommends that."""
    findings: tuple[Finding, ...] = field(default=(), compare=False)
    """The causes of a failure, each a `guards.Finding`. Empty if the run succeeded."""

    @property
    def succeeded(self) -> bool:
        """Whether `exit_code` is 0."""
        return self.exit_code == Exit.DONE

    def __bool__(self) -> bool:
        return self.succeeded


def submit(  # noqa: PLR0913 - the flags of the command
    site: Site | str | os.PathLike[str],
    cluster: str | None = None,
    parameters: RunParameters | None = None,
    *,
    namespace: str | None = None,
    dry_run: bool = False,
    kubeconfig: str | os.PathLike[str] | None = None,
    context: str | None = None,
    service: "WorkflowsService | None" = None,  # noqa: UP037 - inspect.signature would evaluate it
) -> Run:
    """Start a run, as `capi-rollout submit` does, and return at once. The create request is never retried.

    With the parameter `replaceMachine`, it acts as `submit --replace --yes`, and `repairMachines` with the same name
    stands for `--data-exists-elsewhere`. Unless Cluster API removes that Machine itself, it waits for the run's
    go-ahead, and deletes the Machine before it returns. That needs the Kubernetes API.

    Args:
        site: The configuration, or the path of its file.
        cluster: The Cluster, as `NAME` or `NAMESPACE/NAME`. Optional if the config file has only one.
        parameters: Workflow parameters by name, such as `{"scope": "workers", "workersTimeout": "90m"}` or
            `{"pools": "control-plane,gpu"}`.
        namespace: The namespace of the WorkflowTemplate. Default: `argo.namespace` of the config file.
        dry_run: Let the server validate the Workflow without storing it.
        kubeconfig: Use the Kubernetes API with this kubeconfig.
        context: Use the Kubernetes API with this kubeconfig context.
        service: Use the Argo Server of this Hera service.

    Raises:
        MaybeSubmitted: It is unknown whether the Workflow was created, or the Machine deleted.
        RunError: Any other failure. No Workflow was created, or else its run ends without having replaced the machine.
    """
    target = resolve_target(site, cluster, parameters, namespace)
    refuse_empty(namespace=namespace, kubeconfig=kubeconfig, context=context)
    if target.parameters.kind is RunKind.ORDINARY:  # which would end a stop
        refuse_empty(repairMachines=target.arguments.get("repairMachines"))
    with translate_errors():
        open_backend = make_connector(kubeconfig, context, service)
        with closing(open_backend()) as backend:
            if target.parameters.kind is RunKind.REPLACE:
                created = _replace(backend, target, dry_run=dry_run)
            else:
                created = workflow.submit(backend, target, workflow.build_submission(target), dry_run=dry_run)
    name = created["metadata"]["name"]
    return Run(
        name=name,
        namespace=target.namespace,
        server=backend.connection.server_url,
        dry_run=dry_run,
        manifest=created,
        _connect=open_backend,
    )


def _replace(backend: ArgoBackend, target: Target, *, dry_run: bool) -> dict[str, Any]:
    """Submit a run that replaces one machine, delete the Machine on a go-ahead, and return the Workflow."""
    if isinstance(backend, Client):
        proposal = replacement.propose(backend, target)
    else:
        proposal = replacement.propose_unseen(backend, target)
    created = workflow.submit(backend, proposal.target, proposal.build_workflow(), dry_run=dry_run)
    if proposal.deletion and not dry_run:
        proposal.deletion.carry_out(created, timeout=None, tell=lambda _: None)
    return created


def wait(  # noqa: PLR0913 - the connection arguments of `submit`
    run: Run | str,
    timeout: float | timedelta | None = None,
    *,
    namespace: str | None = None,
    kubeconfig: str | os.PathLike[str] | None = None,
    context: str | None = None,
    service: "WorkflowsService | None" = None,  # noqa: UP037 - inspect.signature would evaluate it
) -> RunResult:
    """Block until a run finishes and return its result. A failed run is a result, not an exception.

    Use this instead of Hera's `Workflow.wait`, which returns while a run is still queued. The Workflow's phase is not
    the result either: Argo marks a run that was terminated in the queue as Succeeded.

    Args:
        run: The result of `submit`, which is awaited on the server that accepted it, or the name of a Workflow.
        timeout: The longest time to wait, in seconds or as a `timedelta`. Default: no limit.
        namespace: With a name, the namespace of the Workflow. Default: `argo`.
        kubeconfig: With a name, as for `submit`.
        context: With a name, as for `submit`.
        service: With a name, as for `submit`.

    Raises:
        StillRunning: The timeout expired (exit code 124), or the server was unreachable for 15 minutes (69).
        RunError: The arguments are invalid, or the Workflow cannot be read.
    """
    time_limit = parse_timeout(timeout)
    with translate_errors():
        if isinstance(run, Run):
            if namespace or kubeconfig or context or service:
                raise RunError(f"{run.name} was submitted to {run.server}. Next: pass only the run and the timeout")
            if run.dry_run:
                cause = f"{run.name} was a dry run, so there is nothing to wait for"
                raise RunError(f"{cause}. Next: submit without dry_run")
            with closing(run._connect()) as backend:
                outcome = workflow.wait(backend, run.manifest, time_limit)
        elif isinstance(run, str):
            namespace = namespace or ARGO_NAMESPACE
            # Only validate the name. The parser also requires a cluster, so pass a placeholder.
            parse_run_parameters({"clusterName": "any", "workflowNamespace": namespace, "workflowName": run}, HINTS)
            open_backend = make_connector(kubeconfig, context, service)
            with closing(open_backend()) as backend:
                outcome = workflow.wait(backend, backend.get(WORKFLOW, namespace, run), time_limit)
        else:
            raise RunError(f"run is {short_repr(run)}, expected the result of submit or the name of a Workflow")

    if isinstance(outcome, UnfinishedResult):
        raise StillRunning(outcome.sentence, outcome.exit)
    return RunResult(int(outcome.exit), outcome.reason, outcome.commands, to_public_findings(outcome))


def connect_cluster(  # noqa: PLR0913 - the flags of the command
    site: Site | str | os.PathLike[str],
    cluster: str | None = None,
    *,
    kubeconfig: str | None = None,
    context: str | None = None,
    workload_kubeconfig: str | None = None,
    workload_context: str | None = None,
    server: str | None = None,
    yes: bool = False,
) -> list[str]:
    """Do what `capi-rollout connect` does with the same flags, and return its changes and warnings.

    Use it if your program adds hooks with `workload_rules`: the command does not know their accounts.

    Raises:
        RunError: It failed, or needs `yes` to deploy the node test, to grant a right that amounts to admin, or to
            replace a hand-made kubeconfig.
    """
    messages: list[str] = []

    def confirm_warnings(warnings: list[str]) -> None:
        if not yes:
            raise RunError(f"{'; '.join(warnings)}. Next: pass yes=True")
        messages.extend(f"warning: {warning}" for warning in warnings)

    with translate_errors():
        site = as_site(site)
        target = resolve_target(site, cluster, parameters=None, namespace=None)
        request = ConnectRequest.for_target(site, target, undo=False)
        access = resolve_workload_access(kubeconfig, workload_kubeconfig, workload_context)
        with closing(Client(connect(kubeconfig, context))) as client:
            request.run(client, access, server, store_only=False, confirm=confirm_warnings, report=messages.append)
    return messages


def make_connector(
    kubeconfig: str | os.PathLike[str] | None, context: str | None, service: WorkflowsService | None
) -> Callable[[], ArgoBackend]:
    """Return a function that connects to the chosen server.

    The choice is made once, so that a later change of the environment or kubeconfig cannot redirect `wait`.
    """
    file = None if kubeconfig is None else os.fspath(kubeconfig)
    if server := select_argo_server(file, context, service):
        return lambda: server
    try:
        return partial(Client, connect(file, context))
    except NotConfigured as error:
        raise CommandError(Exit.USAGE, str(error)) from error
