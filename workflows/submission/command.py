"""The `submit` command.

Every form of the command goes through `_submit`, once per cluster. That builds the Workflow and sends it nowhere
(`--dry-run client`), to Argo Server, or to the Kubernetes API. It is a context manager because the connection must stay
open while the caller prints the Workflow and waits for the run. `--replace` has `_replace` instead, because it asks
before it submits, and has work to do afterwards.

A *target* is one cluster with the parameters of its run. The imports inside functions keep the CLI's start fast.
"""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from datetime import timedelta
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from guards.core.verdict import Result
from guards.exits import Exit
from guards.shared.naming import SEQUENCE_STARTED_AT
from guards.shared.runs import RunKind
from workflows.live.reader import create_reader
from workflows.status.watching import watch_run
from workflows.terminal.arguments import SCRIPT_FLAGS
from workflows.terminal.confirm import confirm
from workflows.terminal.console import (
    OutputFormat,
    create_console,
    detach_on_interrupt,
    exit_with_run_result,
    handle_command_errors,
    print_message,
    print_output,
    print_warnings,
)
from workflows.terminal.layout import terminal_width
from workflows.terminal.options import WORD_PARAMETER, ClusterOptions, parameter_flags, parse_timeout
from workflows.terminal.problem import CommandError
from workflows.terminal.target import Target

if TYPE_CHECKING:
    from guards.kube.api.client import Client
    from guards.kube.ports import Object
    from workflows.submission.backend import ArgoBackend

EXAMPLES = """\b
examples:
  capi-rollout submit --watch
  capi-rollout submit --scope workers --wait --timeout 3h
  capi-rollout submit --pool control-plane --pool gpu --watch
  capi-rollout submit --cluster lab --workers-timeout 90m -o name
  capi-rollout submit --repair --watch
  capi-rollout submit --replace homelab-workers-x7k2p --watch
  capi-rollout submit --replace homelab-workers-x7k2p --data-exists-elsewhere
  capi-rollout submit --all --scope workers -o json
  capi-rollout submit --dry-run client -o yaml | kubectl create -f -"""


@dataclass(frozen=True)
class _Submission:
    """A run's Workflow, and the open connection over which to follow it."""

    target: Target
    workflow: Object
    backend: ArgoBackend | None = None  # None for a client dry run
    progress_client: Client | None = None  # with which `--watch` reads the rollout's progress

    def wait(self, max_wait: timedelta | None) -> tuple[Result, list[str]]:
        """Wait for the run. Return its result and, with `--watch`, any lines that describe a failure."""
        from workflows.submission import workflow as runs

        if self.backend is None:
            return Result(Exit.DONE, "nothing was submitted"), []
        if self.progress_client is None:
            return runs.wait(self.backend, self.workflow, max_wait, tell=print_message), []
        cluster_reader = create_reader(self.progress_client, self.target, self.workflow["metadata"]["name"])
        return watch_run(self.progress_client, cluster_reader, create_console(stderr=True), max_wait)


@dataclass(frozen=True)
class _Attention:
    """The flags that say whether the command asks first, and how long it stays with its run."""

    yes: bool
    watch: bool
    wait: bool
    max_wait: timedelta | None


class DryRun(StrEnum):
    NONE = "none"
    CLIENT = "client"
    SERVER = "server"


@handle_command_errors
@parameter_flags()
def submit(  # noqa: PLR0913 - Typer needs one parameter for each flag
    options: ClusterOptions,
    watch: Annotated[
        bool, typer.Option("--watch", help="Print the rollout's progress, and exit with the run's exit code.")
    ] = False,
    every: Annotated[
        bool,
        typer.Option(
            "--all",
            help="Roll out every cluster of the config file in turn; stop at a failure.",
            rich_help_panel=SCRIPT_FLAGS,
        ),
    ] = False,
    data_exists_elsewhere: Annotated[
        bool,
        typer.Option(
            "--data-exists-elsewhere",
            help="With --replace: declare that the machine's data has other copies. If it has none, it is lost.",
        ),
    ] = False,
    yes: Annotated[
        bool, typer.Option("--yes", "-y", help="With --replace: do not ask. Required without a terminal.")
    ] = False,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait for the run and exit with its exit code.", rich_help_panel=SCRIPT_FLAGS)
    ] = False,
    timeout: Annotated[
        str | None,
        typer.Option(metavar="DURATION", help="Maximum wait per run, such as 3h.", rich_help_panel=SCRIPT_FLAGS),
    ] = None,
    dry_run: Annotated[
        DryRun,
        typer.Option(
            "--dry-run", help="client: only build the Workflow. server: also validate it.", rich_help_panel=SCRIPT_FLAGS
        ),
    ] = DryRun.NONE,
    output: Annotated[
        OutputFormat, typer.Option("-o", "--output", help="Output format.", rich_help_panel=SCRIPT_FLAGS)
    ] = OutputFormat.TABLE,
) -> None:
    """Start a run. It queues behind other runs for the same cluster.

    The run lets a held rollout proceed one machine at a time. A commit that changes only workers stays held until you
    run this command.

    --replace replaces one machine: a dead one, one with a broken disk or etcd member, a successor that does not work,
    or a healthy one. It says what will happen, and asks first. Nothing goes if the Machine or its successor's spec
    changes after that, or if another machine fails or leaves. Unless Cluster API removes the machine itself, the
    command waits for the run's go-ahead and deletes the Machine, so keep it running until then.

    --repair removes the machines that are down and need no word from you, such as a pool that never booted, even if
    more are down than the budget allows.

    If ARGO_SERVER is set and neither --context nor --kubeconfig is given, the run is submitted through Argo Server,
    with ARGO_TOKEN, ARGO_SECURE, ARGO_INSECURE_SKIP_VERIFY and ARGO_BASE_HREF as in the argo CLI.
    """
    max_wait = parse_timeout(timeout) if timeout is not None else None
    _check_flags(options, dry_run, all_clusters=every, waits=watch or wait, has_timeout=timeout is not None)
    if data_exists_elsewhere:
        options = _with_word(options)
    if every and dry_run is DryRun.NONE:
        return _submit_all(options, output, watch, max_wait)
    if every:
        return _dry_run_all(options, output, dry_run)

    target = options.resolve_target()
    if target.unlisted_cluster_warning:
        print_message(f"warning: {target.unlisted_cluster_warning}")
    if target.parameters.kind is RunKind.REPLACE and dry_run is not DryRun.CLIENT:
        return _replace(options, target, dry_run, output, _Attention(yes, watch, wait, max_wait))
    with _submit(options, target, dry_run, watch) as submission:
        workflow = submission.workflow
        print_output(workflow, output, table=_creation_message(workflow, dry_run), name=_kubectl_name(workflow))
        if watch or wait:
            with detach_on_interrupt():
                result, failure_lines = submission.wait(max_wait)
            exit_with_run_result(result, failure_lines)
    return None


def _check_flags(
    options: ClusterOptions, dry_run: DryRun, *, all_clusters: bool, waits: bool, has_timeout: bool
) -> None:
    """Raise `CommandError` if the flags contradict each other."""
    if waits and dry_run is not DryRun.NONE:
        raise CommandError(Exit.USAGE, "--dry-run starts no run to wait for. Next: remove --watch and --wait")
    waits_for_each = all_clusters and dry_run is DryRun.NONE
    replaces = "replaceMachine" in options.arguments
    if has_timeout and not (waits or waits_for_each or replaces):
        raise CommandError(Exit.USAGE, "--timeout needs --wait or --watch")
    if all_clusters and (replaces or options.arguments.get("repair") == "true"):
        flag = "--replace" if replaces else "--repair"
        advice = "pass --cluster instead of --all"
        raise CommandError(Exit.USAGE, f"{flag} is a decision about one cluster. Next: {advice}")


def _with_word(options: ClusterOptions) -> ClusterOptions:
    """Return the options with the run parameter that `--data-exists-elsewhere` stands for."""
    if "replaceMachine" not in options.arguments:
        cause = "--data-exists-elsewhere is a statement about one machine"
        raise CommandError(Exit.USAGE, f"{cause}. Next: name it with --replace MACHINE")
    return replace(options, arguments=options.arguments | {WORD_PARAMETER: options.arguments["replaceMachine"]})


@contextmanager
def _submit(
    options: ClusterOptions,
    target: Target,
    dry_run: DryRun = DryRun.NONE,
    watch: bool = False,
    sequence_started_at: str = "",
) -> Iterator[_Submission]:
    """Submit a run, and keep its connection open until the block ends."""
    from guards.kube.argo.shutdowns import read_sequence_start
    from workflows.submission import workflow as runs
    from workflows.submission.preview import describe_new_run, resolve_pool_names

    print_warnings(target.flag_warnings)

    def build_body(target: Target) -> Object:
        body = runs.build_submission(target)
        if sequence_started_at:
            body["metadata"]["annotations"][SEQUENCE_STARTED_AT] = sequence_started_at
        return body

    if dry_run is DryRun.CLIENT:
        print_warnings(_client_dry_run_warnings(target))
        yield _Submission(target, build_body(target))
        return
    with _connect(options, watch) as (backend, client):
        target = resolve_pool_names(client, target) if client else target
        body = build_body(target)
        # The notes come first, because preflight ends a stop.
        notes = describe_new_run(client, target, read_sequence_start(body)) if client else []
        workflow = _create_workflow(backend, target, body, dry_run)
        for note in notes:
            print_message(note)
        yield _Submission(target, workflow, backend, progress_client=client if watch else None)


@contextmanager
def _connect(options: ClusterOptions, watch: bool) -> Iterator[tuple[ArgoBackend, Client | None]]:
    """Yield the backend that takes the run, and the same again unless it is Argo Server, which serves no cluster."""
    from workflows.submission.backend import select_argo_server

    if server := select_argo_server(options.kubeconfig, options.context):
        print_message(f"Argo Server {server.connection.server_url}  (from ARGO_SERVER)", bold=True)
        if watch:
            print_message(
                "--watch needs the Kubernetes API (--context or --kubeconfig); waiting without progress instead"
            )
        with closing(server):
            yield server, None
    else:
        with options.connect() as client:
            yield client, client


def _client_dry_run_warnings(target: Target) -> Iterator[str]:
    name = target.parameters.replace_machine
    if name or target.parameters.pools:
        yield f"only --dry-run server checks the name after {'--replace' if name else '--pool'}"
    if name:
        yield f"a run that you create from this Workflow leaves {name} in place, unless Cluster API takes it itself"


def _replace(
    options: ClusterOptions, target: Target, dry_run: DryRun, output: OutputFormat, attention: _Attention
) -> None:
    """Ask, submit the run, delete the Machine on a go-ahead, and follow the run further if the flags say so."""
    from workflows.submission import replacement
    from workflows.submission.preview import describe_new_run

    print_warnings(target.flag_warnings)
    with _connect(options, attention.watch) as (backend, client):
        proposal = replacement.propose(client, target) if client else replacement.propose_unseen(backend, target)
        target = proposal.target
        for line in (*proposal.lines, *(describe_new_run(client, target) if client else ())):
            print_message(line)
        confirm(yes=attention.yes or dry_run is DryRun.SERVER)

        workflow = _create_workflow(backend, target, proposal.build_workflow(), dry_run)
        print_output(workflow, output, table=_creation_message(workflow, dry_run), name=_kubectl_name(workflow))
        started_at, max_wait = backend.now(), attention.max_wait
        if proposal.deletion and dry_run is DryRun.NONE:
            proposal.deletion.carry_out(workflow, max_wait, print_message)
        if attention.watch or attention.wait:
            submission = _Submission(target, workflow, backend, progress_client=client if attention.watch else None)
            time_left = max_wait and max(max_wait - (backend.now() - started_at), timedelta(0))
            with detach_on_interrupt():
                result, failure_lines = submission.wait(time_left)
            exit_with_run_result(result, failure_lines)


def _create_workflow(backend: ArgoBackend, target: Target, body: Object, dry_run: DryRun) -> Object:
    """Create the run's Workflow and return it. Tell the user if it queues behind a run that awaits approval."""
    from workflows.submission import workflow as runs

    cluster = f"{target.parameters.cluster_namespace}/{target.parameters.cluster_name}"
    pools = target.parameters.pools
    selection = f"pools {','.join(pools)}" if pools else f"scope {target.parameters.scope}"
    print_message(f"cluster {cluster}  {selection}  Workflow namespace {target.namespace}")
    notice = runs.queued_run_notice(backend, target)
    workflow = runs.submit(backend, target, body, dry_run=dry_run is DryRun.SERVER)
    if notice:
        print_message(notice)
    return workflow


def _submit_all(options: ClusterOptions, output: OutputFormat, watch: bool, max_wait: timedelta | None) -> None:
    """Roll out every cluster in turn, print a table of the results, and exit with the overall result."""
    from workflows.submission import fleet

    failure_lines: list[str] = []  # those of the latest run, because the first failure ends the sequence
    started_at = ""  # by the API server's clock, which also dates a stop

    def roll_out_cluster(cluster_run: fleet.ClusterRun) -> Result:
        nonlocal failure_lines, started_at
        with _submit(options, cluster_run.target, watch=watch, sequence_started_at=started_at) as submission:
            started_at = started_at or submission.workflow["metadata"].get("creationTimestamp", "")
            cluster_run.run_name = submission.workflow["metadata"]["name"]
            print_message(_creation_message(submission.workflow, DryRun.NONE))
            result, failure_lines = submission.wait(max_wait)
            return result

    cluster_runs = fleet.roll_out_sequentially(options.resolve_all_targets(), roll_out_cluster)

    document = {"clusters": [run.to_document() for run in cluster_runs]}
    names = "\n".join(f"workflow.argoproj.io/{run.run_name}" for run in cluster_runs if run.run_name)
    table = "\n".join(fleet.format_results(cluster_runs, terminal_width()))
    print_output(document, output, table=table, name=names)
    exit_with_run_result(fleet.overall_result(cluster_runs), failure_lines)


def _dry_run_all(options: ClusterOptions, output: OutputFormat, dry_run: DryRun) -> None:
    workflows = []
    for target in options.resolve_all_targets():
        with _submit(options, target, dry_run) as submission:
            workflows.append(submission.workflow)
    table = "\n".join(_creation_message(workflow, dry_run) for workflow in workflows)
    names = "\n".join(map(_kubectl_name, workflows))
    print_output({"apiVersion": "v1", "kind": "List", "items": workflows}, output, table=table, name=names)


def _kubectl_name(workflow: Object) -> str:
    metadata = workflow["metadata"]
    name = metadata.get("name") or metadata["generateName"]  # a client dry run has no name
    return f"workflow.argoproj.io/{name}"


def _creation_message(workflow: Object, dry_run: DryRun) -> str:
    message = f"{_kubectl_name(workflow)} created"
    if dry_run is not DryRun.NONE:
        message += f" ({dry_run} dry run)"
    return message
