"""The `status`, `watch`, `explain`, `runs` and `stop` commands: their options, output and exit codes."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from datetime import timedelta
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from guards.exits import Exit
from guards.kube.access import CLUSTER
from workflows.live.reader import OF_A_RUN, reader
from workflows.terminal.console import Output, Problem, emit, reported, say, say_result
from workflows.terminal.layout import columns, wrapped
from workflows.terminal.options import (
    Which,
    parameter_flags,
)
from workflows.terminal.program import as_typed

if TYPE_CHECKING:
    from rich.console import Console

    from guards.core.verdict import Result
    from workflows.live.situation import Reader, Situation


NO_ACTIVE_RUN = "no run is active; waiting for the next one. For the last one: capi-rollout report"

STATUS_EXAMPLES = """\b
examples:
  capi-rollout status
  capi-rollout status --cluster lab --context mgmt
  capi-rollout status --all              every cluster, one row each
  capi-rollout status -o wide            every machine, with version and pool
  capi-rollout status -o json | jq .insights
"""
WATCH_EXAMPLES = """\b
examples:
  capi-rollout watch                     the active run, or the next one
  capi-rollout watch | tee rollout.log   one line per change
  capi-rollout watch --arm-brake         pause on a budget violation
"""
RUNS_EXAMPLES = """\b
examples:
  capi-rollout runs
  capi-rollout runs -o json | jq '.[0].exit'
"""
STOP_EXAMPLES = """\b
examples:
  capi-rollout stop --cluster lab
"""
EXPLAIN_EXAMPLES = """\b
examples:
  capi-rollout explain
  capi-rollout explain -o json
"""


class Form(StrEnum):
    TABLE = "table"
    WIDE = "wide"
    JSON = "json"
    YAML = "yaml"
    NAME = "name"


class Stream(StrEnum):
    TABLE = "table"
    WIDE = "wide"
    JSON = "json"


@reported
@parameter_flags(without=OF_A_RUN)
def status(
    which: Which,
    every: Annotated[bool, typer.Option("--all", help="One row for each cluster of the config file.")] = False,
    output: Annotated[Form, typer.Option("-o", "--output", help="Output format.")] = Form.TABLE,
) -> None:
    """Show a rollout's progress: machines being replaced or blocked, the reason, the time left, and any problems."""
    from workflows.live.document import document
    from workflows.status.show import show

    if every:
        return _status_of_all(which, Output.TABLE if output is Form.WIDE else Output(output))
    where = which.target()
    with which.connected() as client:
        found = document(reader(client, where).poll())
    if output in (Form.TABLE, Form.WIDE):
        return show(found, console(), wide=output is Form.WIDE)
    return emit(found.model_dump(mode="json", by_alias=True), Output(output), table="", name=found.cluster)


def _status_of_all(which: Which, output: Output) -> None:
    from workflows.status.fleet import lines, survey

    targets = which.targets()
    with which.connected() as client:
        client.served_version(CLUSTER)
        rows = list(survey(client, client, targets))
    names = "\n".join(f"{row.namespace}/{row.cluster}" for row in rows)
    found = {"clusters": [row.model_dump(mode="json", by_alias=True) for row in rows]}
    emit(found, output, table="\n".join(lines(rows, columns())), name=names)
    if failed := [row for row in rows if row.exit]:
        first = f"capi-rollout status --cluster {failed[0].namespace}/{failed[0].cluster}"
        raise Problem(Exit(failed[0].exit), f"{len(failed)} of {len(rows)} clusters are unreadable. Next: {first}")


@reported
@parameter_flags(without=OF_A_RUN)
def watch(
    which: Which,
    arm_brake: Annotated[
        bool,
        typer.Option(
            "--arm-brake",
            help="On a budget violation, pause the affected pools with your credentials, unless the gate holds them.",
        ),
    ] = False,
    output: Annotated[
        Stream, typer.Option("-o", "--output", help="Output format; json prints one line per change.")
    ] = Stream.TABLE,
) -> None:
    """Follow the active run until it finishes, and exit with its code. If there is none, wait for the next."""
    from workflows.pause.armed import armed

    where = which.target()
    with which.connected() as client, left_alone():
        to_the_end(reader(client, where), console(), act=armed(client, _braked) if arm_brake else None, form=output)


@reported
@parameter_flags(without=OF_A_RUN)
def explain(
    which: Which,
    output: Annotated[Stream, typer.Option("-o", "--output", help="Output format.")] = Stream.TABLE,
) -> None:
    """Explain why a rollout is held or stalled, and print the commands to run next."""
    from workflows.live.mutex import holder_without_a_run
    from workflows.live.storage import missing_copies
    from workflows.status.explain import advice, rendered

    where = which.target()
    with which.connected() as client:
        now = reader(client, where).poll()
        advised = advice(now, tuple(missing_copies(client, now)), tuple(holder_without_a_run(client, now)))
    if output is Stream.JSON:
        emit(advised.model_dump(mode="json", by_alias=True), Output.JSON, table="", name="")
        return
    found = rendered(advised)
    for line in found.text.splitlines():
        whole = not line or line.strip() in found.commands  # a wrapped command could not be copied
        typer.echo(as_typed(line) if whole else "\n".join(wrapped(as_typed(line), columns(), " " * 4)))


@reported
@parameter_flags(without=OF_A_RUN)
def runs(
    which: Which,
    output: Annotated[Output, typer.Option("-o", "--output", help="Output format.")] = Output.TABLE,
) -> None:
    """List a cluster's runs, newest first, with their initiator, duration and result."""
    from workflows.status.runs import remembered, rows, runs_of

    where = which.target()
    with which.connected() as client:
        found = runs_of(client, where.namespace, where.parameters)
        now = client.now() + client.server_ahead()
        last = "" if found else remembered(reader(client, where).lease()[0])
    nothing = ["no runs found; Argo deletes them after a week", *wrapped(last, columns())]
    table = "\n".join(rows(found, now, columns()) if found else nothing)
    documents = [run.model_dump(mode="json", by_alias=True) for run in found]
    emit(documents, output, table=table, name="\n".join(run.name for run in found))


@reported
@parameter_flags(without=OF_A_RUN)
def stop(which: Which) -> None:
    """Stop a cluster's active run, or else the next queued one.

    In enforce mode the rollout stops after the current machine. In watch mode Cluster API keeps replacing machines.
    """
    from workflows.status.runs import after_stop, stop

    where = which.target()
    with which.connected() as client:
        now = reader(client, where).poll()
        if now.live is None:
            nothing = f"{where.parameters.cluster_name} has no active run. Next: capi-rollout runs"
            raise Problem(Exit.REFUSED, nothing)
        typer.echo(f"{now.live.name} {stop(client, where.namespace, now.live)}")
    for line in after_stop(now):
        typer.echo(as_typed(line))


def _braked(what: str) -> None:
    say(f"brake: {what}")


def to_the_end(
    reader: "Reader",
    console: "Console",
    timeout: timedelta | None = None,
    act: "Callable[[Situation], None] | None" = None,
    form: Stream = Stream.TABLE,
) -> None:
    """Show every change until the run has ended, then exit with its exit code."""
    end = followed(reader, console, timeout, act, form)
    say_result(end.exit, end.sentence, end.commands)


def followed(
    reader: "Reader",
    console: "Console",
    timeout: timedelta | None = None,
    act: "Callable[[Situation], None] | None" = None,
    form: Stream = Stream.TABLE,
) -> "Result":
    """Print the cluster's status whenever it changes until the run has ended, and return the run's result."""
    from workflows.status.follow import follow
    from workflows.status.show import as_json, shown

    with nullcontext(as_json(console)) if form is Stream.JSON else shown(console, wide=form is Stream.WIDE) as show:
        return follow(reader, show, timeout, act, lambda: say(NO_ACTIVE_RUN))


def console(*, stderr: bool = False) -> "Console":
    from rich.console import Console

    return Console(stderr=stderr, highlight=False)


@contextmanager
def left_alone() -> Iterator[None]:
    """On Ctrl-C, exit with a note that the run continues."""
    try:
        yield
    except KeyboardInterrupt:
        say("interrupted; the run continues. Next: capi-rollout watch")
        raise typer.Exit(Exit.CTRL_C) from None
