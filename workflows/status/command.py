"""The `status`, `watch`, `explain`, `runs` and `stop` commands: their options, output and exit codes."""

from enum import StrEnum
from typing import Annotated

import typer

from guards.exits import Exit
from guards.kube.access import CLUSTER
from workflows.live.reader import OF_A_RUN, reader
from workflows.status.watching import followed
from workflows.terminal.console import Output, Problem, Stream, console, emit, left_alone, reported, say, say_ending
from workflows.terminal.layout import columns, wrapped
from workflows.terminal.options import (
    Which,
    parameter_flags,
)
from workflows.terminal.program import as_typed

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
  capi-rollout watch | tee rollout.log   two lines per machine
  capi-rollout watch -o wide | cat       one line per change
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
  capi-rollout stop --after-machine      with its reboot, hooks and checks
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


@reported
@parameter_flags(without=OF_A_RUN)
def status(
    which: Which,
    every: Annotated[bool, typer.Option("--all", help="One row for each cluster of the config file.")] = False,
    output: Annotated[Form, typer.Option("-o", "--output", help="Output format.")] = Form.TABLE,
) -> None:
    """Show a rollout's progress: machines being replaced or blocked, the reason, the time left, and any problems."""
    from workflows.live.document import document
    from workflows.live.safeguards import unaccounted_volumes
    from workflows.status.show import show

    if every:
        return _status_of_all(which, Output.TABLE if output is Form.WIDE else Output(output))
    target = which.target()
    with which.connected() as client:
        situation = reader(client, target).poll()
        cluster_status = document(situation, unaccounted_volumes(client, situation))

    if output in (Form.TABLE, Form.WIDE):
        return show(cluster_status, console(), wide=output is Form.WIDE)
    content = cluster_status.model_dump(mode="json", by_alias=True)
    return emit(content, Output(output), table="", name=cluster_status.cluster)


def _status_of_all(which: Which, output: Output) -> None:
    """Print a row for each cluster of the config file, and then fail if any of them was unreadable."""
    from workflows.status.fleet import lines, survey

    targets = which.targets()
    with which.connected() as client:
        client.served_version(CLUSTER)
        rows = list(survey(client, client, targets))

    names = "\n".join(f"{row.namespace}/{row.cluster}" for row in rows)
    document = {"clusters": [row.model_dump(mode="json", by_alias=True) for row in rows]}
    emit(document, output, table="\n".join(lines(rows, columns())), name=names)

    if failed := [row for row in rows if row.exit]:
        status_command = f"capi-rollout status --cluster {failed[0].namespace}/{failed[0].cluster}"
        cause = f"{len(failed)} of {len(rows)} clusters are unreadable"
        raise Problem(Exit(failed[0].exit), f"{cause}. Next: {status_command}")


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
        Stream,
        typer.Option(
            "-o",
            "--output",
            help="Output format. json prints one line per change, and so does wide without a terminal.",
        ),
    ] = Stream.TABLE,
) -> None:
    """Follow the active run until it finishes, and exit with its code. If there is none, wait for the next."""
    from workflows.pause.armed import armed

    target = which.target()
    with which.connected() as client, left_alone():
        auto_brake = armed(client, _report_pause) if arm_brake else None
        result, lines = followed(client, reader(client, target), console(), on_poll=auto_brake, form=output)
    say_ending(result, lines)


@reported
@parameter_flags(without=OF_A_RUN)
def explain(
    which: Which,
    output: Annotated[Stream, typer.Option("-o", "--output", help="Output format.")] = Stream.TABLE,
) -> None:
    """Explain why a rollout is held or stalled, and print the commands to run next."""
    from workflows.live.hook_log import hook_log
    from workflows.live.last_failure import last_failure
    from workflows.live.mutex import holder_without_a_run
    from workflows.live.safeguards import holding_volumes
    from workflows.live.storage import missing_copies
    from workflows.status.explain import advice, rendered

    target = which.target()
    with which.connected() as client:
        situation = reader(client, target).poll()
        log = hook_log(client, situation.namespace, situation.run) if last_failure(situation) else None
        blocker_notices = (*holder_without_a_run(client, situation), *holding_volumes(client, situation))
        diagnosis = advice(situation, tuple(missing_copies(client, situation)), blocker_notices, log)

    if output is Stream.JSON:
        emit(diagnosis.model_dump(mode="json", by_alias=True), Output.JSON, table="", name="")
        return

    explanation = rendered(diagnosis)
    for line in explanation.text.splitlines():
        if not line or line.strip() in explanation.commands:  # a wrapped command could not be copied
            typer.echo(as_typed(line))
        else:
            typer.echo("\n".join(wrapped(as_typed(line), columns(), " " * 4)))


@reported
@parameter_flags(without=OF_A_RUN)
def runs(
    which: Which,
    output: Annotated[Output, typer.Option("-o", "--output", help="Output format.")] = Output.TABLE,
) -> None:
    """List a cluster's runs, newest first, with their initiator, duration and result."""
    from workflows.status.runs import remembered, rows, runs_of

    target = which.target()
    with which.connected() as client:
        statuses = runs_of(client, target.namespace, target.parameters)
        now = client.now() + client.server_ahead()
        last_outcome = ""
        if not statuses:
            cluster_reader = reader(client, target)
            lease_state, holder = cluster_reader.lease()
            last_outcome = remembered(lease_state, record=cluster_reader.ended_record(lease_state, holder))

    no_runs_lines = ["no runs found; Argo deletes them after a week", *wrapped(last_outcome, columns())]
    table = "\n".join(rows(statuses, now, columns()) if statuses else no_runs_lines)
    documents = [run.model_dump(mode="json", by_alias=True) for run in statuses]
    emit(documents, output, table=table, name="\n".join(run.name for run in statuses))


@reported
@parameter_flags(without=OF_A_RUN)
def stop(
    which: Which,
    after_machine: Annotated[
        bool,
        typer.Option("--after-machine", help="Finish the current machine, and take no other. Also works after a stop."),
    ] = False,
) -> None:
    """Stop a cluster's rollout: end its active run at once, and the automatic runs that are queued.

    In enforce mode the rollout stays held until you submit a run or change the control plane. In watch mode Cluster API
    keeps replacing machines.
    """
    from workflows.status.after_machine import needs_a_run, stop_after_machine
    from workflows.status.stop import no_active_run, stop_now

    target = which.target()
    with which.connected() as client:
        situation = reader(client, target).poll()
        finishes_machine = after_machine and needs_a_run(situation)
        lines = stop_after_machine(client, situation) if finishes_machine else stop_now(client, situation)

    for line in lines:
        typer.echo(as_typed(line))
    if situation.live is None and not finishes_machine:
        raise no_active_run(situation)


def _report_pause(message: str) -> None:
    say(f"brake: {message}")
