"""The `status`, `watch`, `explain`, `runs` and `stop` commands: their options, output and exit codes.

Each command imports its implementation when it runs, which keeps the start of the CLI fast. `parameter_flags` turns the
parameter `which` into the shared flags that select a cluster, such as `--cluster` and `--context`.
"""

from enum import StrEnum
from typing import Annotated

import typer

from guards.exits import Exit
from guards.kube.access import CLUSTER
from guards.shared.messages.remedies import command_remedy
from workflows.live.reader import RUN_ONLY_PARAMETERS, create_reader
from workflows.status.watching import watch_run
from workflows.terminal.console import (
    OutputFormat,
    StreamFormat,
    create_console,
    detach_on_interrupt,
    exit_with_run_result,
    handle_command_errors,
    print_message,
    print_output,
)
from workflows.terminal.layout import terminal_width, wrap_text
from workflows.terminal.options import ClusterOptions, parameter_flags
from workflows.terminal.problem import CommandError
from workflows.terminal.program import with_invoked_name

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


class StatusFormat(StrEnum):
    TABLE = "table"
    WIDE = "wide"
    JSON = "json"
    YAML = "yaml"
    NAME = "name"


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def status(
    which: ClusterOptions,
    every: Annotated[bool, typer.Option("--all", help="One row for each cluster of the config file.")] = False,
    output: Annotated[StatusFormat, typer.Option("-o", "--output", help="Output format.")] = StatusFormat.TABLE,
) -> None:
    """Show a rollout's progress: machines being replaced or blocked, the reason, the time left, and any problems."""
    from workflows.live.notices.storage import unaccounted_volume_notices
    from workflows.live.output.status_builder import build_status
    from workflows.status.show import print_status

    if every:
        # The table of all clusters has no wide form.
        fleet_format = OutputFormat.TABLE if output is StatusFormat.WIDE else OutputFormat(output)
        return _print_fleet_status(which, fleet_format)

    target = which.resolve_target()
    with which.connect() as client:
        situation = create_reader(client, target, finds_stray_nodes=True).poll()
        cluster_status = build_status(situation, unaccounted_volume_notices(client, situation))

    if output in (StatusFormat.TABLE, StatusFormat.WIDE):
        return print_status(cluster_status, create_console(), wide=output is StatusFormat.WIDE)
    content = cluster_status.model_dump(mode="json", by_alias=True)
    return print_output(content, OutputFormat(output), table="", name=cluster_status.cluster)


def _print_fleet_status(which: ClusterOptions, output: OutputFormat) -> None:
    """Print a row for each cluster of the config file, and then fail if any of them was unreadable."""
    from workflows.status.fleet import format_fleet_table, read_fleet

    targets = which.resolve_all_targets()
    with which.connect() as client:
        client.served_version(CLUSTER)  # without Cluster API, fail once instead of in every row
        rows = list(read_fleet(client, clock=client, targets=targets))

    names = "\n".join(f"{row.namespace}/{row.cluster}" for row in rows)
    document = {"clusters": [row.model_dump(mode="json", by_alias=True) for row in rows]}
    table = "\n".join(format_fleet_table(rows, terminal_width()))
    print_output(document, output, table=table, name=names)

    unreadable = [row for row in rows if row.exit]
    if unreadable:
        status_command = f"capi-rollout status --cluster {unreadable[0].namespace}/{unreadable[0].cluster}"
        cause = f"{len(unreadable)} of {len(rows)} clusters are unreadable"
        raise CommandError(Exit(unreadable[0].exit), cause, command_remedy(status_command))


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def watch(
    which: ClusterOptions,
    arm_brake: Annotated[
        bool,
        typer.Option(
            "--arm-brake",
            help="On a budget violation, pause the affected pools with your credentials, unless the gate holds them.",
        ),
    ] = False,
    output: Annotated[
        StreamFormat,
        typer.Option(
            "-o",
            "--output",
            help="Output format. json prints one line per change, and so does wide without a terminal.",
        ),
    ] = StreamFormat.TABLE,
) -> None:
    """Follow the active run until it finishes, and exit with its code. If there is none, wait for the next."""
    from workflows.pause.armed import make_auto_pause_callback

    target = which.resolve_target()
    with which.connect() as client, detach_on_interrupt():
        pause_on_violation = make_auto_pause_callback(client, _report_pause) if arm_brake else None
        reader = create_reader(client, target)
        result, lines = watch_run(client, reader, create_console(), on_poll=pause_on_violation, form=output)
    exit_with_run_result(result, lines)


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def explain(
    which: ClusterOptions,
    output: Annotated[StreamFormat, typer.Option("-o", "--output", help="Output format.")] = StreamFormat.TABLE,
) -> None:
    """Explain why a rollout is held or stalled, and print the commands to run next."""
    from workflows.live.hook_log import read_hook_log
    from workflows.live.last_failure import find_run_with_failed_hook
    from workflows.live.notices.cordons import leftover_cordon_notices
    from workflows.live.notices.runs import read_mutex_notices
    from workflows.live.notices.storage import missing_copy_notices, unaccounted_volume_notices
    from workflows.status.advice_text import render_advice
    from workflows.status.explain import build_advice

    target = which.resolve_target()
    with which.connect() as client:
        situation = create_reader(client, target, finds_stray_nodes=True).poll()
        hook_log = read_hook_log(client, situation.run_namespace, find_run_with_failed_hook(situation))
        blocker_notices = tuple(read_mutex_notices(client, situation))
        blocker_notices += tuple(unaccounted_volume_notices(client, situation))
        blocker_notices += tuple(leftover_cordon_notices(client, situation))
        storage_notices = tuple(missing_copy_notices(client, situation))
        advice = build_advice(situation, storage_notices, blocker_notices, hook_log)

    if output is StreamFormat.JSON:
        print_output(advice.model_dump(mode="json", by_alias=True), OutputFormat.JSON, table="", name="")
        return

    explanation = render_advice(advice)
    for line in explanation.text.splitlines():
        if not line or line.strip() in explanation.commands:  # a wrapped command could not be copied
            typer.echo(with_invoked_name(line))
        else:
            wrapped_lines = wrap_text(with_invoked_name(line), terminal_width(), indent="    ")
            typer.echo("\n".join(wrapped_lines))


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def runs(
    which: ClusterOptions,
    output: Annotated[OutputFormat, typer.Option("-o", "--output", help="Output format.")] = OutputFormat.TABLE,
) -> None:
    """List a cluster's runs, newest first, with their initiator, duration and result."""
    from workflows.status.runs import describe_stored_outcome, format_runs_table, list_runs

    target = which.resolve_target()
    with which.connect() as client:
        statuses = list_runs(client, target.namespace, target.parameters)
        now = client.now() + client.server_ahead()
        last_outcome = ""
        if not statuses:  # the Lease keeps the last outcome after Argo has deleted the run
            reader = create_reader(client, target)
            lease_state, lease_holder = reader.read_lease()
            request_record = reader.request_record_with_outcome(lease_state, lease_holder)
            last_outcome = describe_stored_outcome(lease_state, record=request_record)

    if statuses:
        table = "\n".join(format_runs_table(statuses, now, terminal_width()))
    else:
        outcome_lines = wrap_text(last_outcome, terminal_width())
        table = "\n".join(["no runs found; Argo deletes them after a week", *outcome_lines])
    documents = [run.model_dump(mode="json", by_alias=True) for run in statuses]
    print_output(documents, output, table=table, name="\n".join(run.name for run in statuses))


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def stop(
    which: ClusterOptions,
    after_machine: Annotated[
        bool,
        typer.Option("--after-machine", help="Finish the current machine, and take no other. Also works after a stop."),
    ] = False,
) -> None:
    """Stop a cluster's rollout: end its active run at once, and the runs that are queued.

    The rollout stays held until you submit a run, and so does every later commit. In watch mode Cluster API keeps
    replacing machines.
    """
    from workflows.status import stop as stopping

    target = which.resolve_target()
    with which.connect() as client:
        situation = create_reader(client, target).poll()
        error = None
        if after_machine and stopping.may_have_machine_to_finish(situation):
            lines = stopping.stop_after_machine(client, client, situation)
        else:
            is_recorded, lines = stopping.stop_now(client, client, situation)
            if situation.active_run is None and not is_recorded:
                error = stopping.nothing_stopped_error(situation)
        stopping.wait_until_stop_is_past(client)

    for line in lines:
        typer.echo(with_invoked_name(line))
    if error:
        raise error


def _report_pause(message: str) -> None:
    print_message(f"brake: {message}")
