"""The `submit` command."""

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import timedelta
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from guards.core.verdict import Result
from guards.exits import Exit
from workflows.live.reader import reader
from workflows.status.watching import followed
from workflows.terminal.console import (
    Output,
    OutputOption,
    Problem,
    console,
    emit,
    left_alone,
    reported,
    say,
    say_ending,
    warn,
)
from workflows.terminal.layout import columns
from workflows.terminal.options import Target, Which, parameter_flags, timeout_of

if TYPE_CHECKING:
    from guards.kube.ports import Object
    from workflows.submission.backend import Backend

EXAMPLES = """\b
examples:
  capi-rollout submit --watch
  capi-rollout submit --scope workers --wait --timeout 3h
  capi-rollout submit --cluster lab --workers-timeout 90m -o name
  capi-rollout submit --repair --machine homelab-workers-x7k2p --watch
  capi-rollout submit --all --scope workers -o json
  capi-rollout submit --dry-run client -o yaml | kubectl create -f -"""

_WaitForResult = Callable[[timedelta | None], tuple[Result, list[str]]]


class DryRun(StrEnum):
    NONE = "none"
    CLIENT = "client"
    SERVER = "server"


@reported
@parameter_flags()
def submit(  # noqa: PLR0913 - a parameter is a flag
    which: Which,
    every: Annotated[
        bool, typer.Option("--all", help="Roll out every cluster of the config file in turn; stop at a failure.")
    ] = False,
    watch: Annotated[bool, typer.Option("--watch", help="Like --wait, and print the rollout's progress.")] = False,
    wait: Annotated[bool, typer.Option("--wait", help="Wait for the run and exit with its exit code.")] = False,
    timeout: Annotated[str | None, typer.Option(metavar="DURATION", help="Maximum wait per run, such as 3h.")] = None,
    dry_run: Annotated[
        DryRun, typer.Option("--dry-run", help="client: only build the Workflow. server: also validate it.")
    ] = DryRun.NONE,
    output: OutputOption = Output.TABLE,
) -> None:
    """Start a run. It queues behind other runs for the same cluster.

    In enforce mode the run lets a blocked rollout proceed one machine at a time. A commit that changes only workers
    stays blocked until you run this command. In watch mode the run monitors a rollout that Cluster API has already
    started.

    If more machines are down than the budget allows, a run is refused. Use --repair then: that run removes only
    unavailable machines. While several that may hold data are down, it removes only those that you name with --machine.

    If ARGO_SERVER is set and neither --context nor --kubeconfig is given, the run is submitted through Argo Server,
    with ARGO_TOKEN, ARGO_SECURE, ARGO_INSECURE_SKIP_VERIFY and ARGO_BASE_HREF as in the argo CLI.
    """
    limit = timeout_of(timeout) if timeout is not None else None
    _check_flags(which, dry_run, every=every, waits=watch or wait, has_timeout=timeout is not None)
    if every and dry_run is DryRun.NONE:
        return _submit_all(which, output, watch, limit)
    if every:
        return _dry_run_of_all(which, output, dry_run)
    target = which.target()
    if target.warning:
        say(f"warning: {target.warning}")
    with _submit(which, target, dry_run, watch) as (created, wait_for_result):
        emit(created, output, table=_creation_message(created, dry_run), name=_full_name(created))
        if watch or wait:
            with left_alone():
                result, lines = wait_for_result(limit)
            say_ending(result, lines)
    return None


def _check_flags(which: Which, dry_run: DryRun, *, every: bool, waits: bool, has_timeout: bool) -> None:
    """Raise Problem if the flags contradict each other."""
    if waits and dry_run is not DryRun.NONE:
        raise Problem(Exit.USAGE, "--dry-run starts no run to wait for. Next: remove --watch and --wait")
    waits_for_each = every and dry_run is DryRun.NONE
    if has_timeout and not (waits or waits_for_each):
        raise Problem(Exit.USAGE, "--timeout needs --wait or --watch")
    if every and which.given.get("repair") == "true":
        raise Problem(Exit.USAGE, "--repair is a decision about one cluster. Next: pass --cluster instead of --all")


@contextmanager
def _submit(
    which: Which, target: Target, dry_run: DryRun = DryRun.NONE, watch: bool = False
) -> "Iterator[tuple[Object, _WaitForResult]]":
    """Submit a run, and yield a pair: its Workflow, and a function that waits for the run's result.

    With `watch`, that function also returns the lines that describe a failure.
    """
    from workflows.submission import workflow as runs
    from workflows.submission.backend import argo_server
    from workflows.submission.limits import limits_ahead

    warn(target.unused)
    body = runs.submission(target)

    def create(backend: "Backend") -> "Object":
        cluster = f"{target.parameters.cluster_namespace}/{target.parameters.cluster_name}"
        say(f"cluster {cluster}  scope {target.parameters.scope}  Workflow namespace {target.namespace}")
        notice = runs.blocked_by(backend, target)
        created = runs.submit(backend, target, body, dry_run=dry_run is DryRun.SERVER)
        if notice:
            say(notice)
        return created

    if dry_run is DryRun.CLIENT:
        yield body, lambda _: (Result(Exit.DONE, "nothing was submitted"), [])
    elif server := argo_server(which.kubeconfig, which.context):
        say(f"Argo Server {server.connection.server}  (from ARGO_SERVER)", bold=True)
        if watch:
            say("--watch needs the Kubernetes API (--context or --kubeconfig); waiting without progress instead")
        with closing(server):
            created = create(server)
            yield created, lambda limit: (runs.wait(server, created, limit, tell=say), [])
    else:
        with which.connected() as client:
            created = create(client)
            for finding in limits_ahead(client, target):
                say(f"warning: {finding}")

            def wait_for_result(limit: timedelta | None) -> tuple[Result, list[str]]:
                if not watch:
                    return runs.wait(client, created, limit, tell=say), []
                live = reader(client, target, created["metadata"]["name"])
                return followed(client, live, console(stderr=True), limit)

            yield created, wait_for_result


def _submit_all(which: Which, output: Output, watch: bool, limit: timedelta | None) -> None:
    from workflows.submission import fleet

    failure: list[str] = []

    def roll(turn: fleet.Turn) -> Result:
        nonlocal failure
        with _submit(which, turn.target, watch=watch) as (created, wait_for_result):
            turn.run = created["metadata"]["name"]
            say(_creation_message(created, DryRun.NONE))
            result, failure = wait_for_result(limit)
            return result

    turns = fleet.in_order(which.targets(), roll)
    names = "\n".join(f"workflow.argoproj.io/{turn.run}" for turn in turns if turn.run)
    table = "\n".join(fleet.lines(turns, columns()))
    emit({"clusters": [turn.document() for turn in turns]}, output, table=table, name=names)
    say_ending(fleet.outcome(turns), failure)


def _dry_run_of_all(which: Which, output: Output, dry_run: DryRun) -> None:
    workflows = []
    for target in which.targets():
        with _submit(which, target, dry_run) as (created, _):
            workflows.append(created)
    table = "\n".join(_creation_message(workflow, dry_run) for workflow in workflows)
    names = "\n".join(map(_full_name, workflows))
    emit({"apiVersion": "v1", "kind": "List", "items": workflows}, output, table=table, name=names)


def _full_name(workflow: "Object") -> str:
    return f"workflow.argoproj.io/{workflow['metadata'].get('name') or workflow['metadata']['generateName']}"


def _creation_message(workflow: "Object", dry_run: DryRun) -> str:
    return f"{_full_name(workflow)} created" + ("" if dry_run is DryRun.NONE else f" ({dry_run} dry run)")
