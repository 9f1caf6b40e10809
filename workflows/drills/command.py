"""The `drill` command."""

from contextlib import closing
from dataclasses import asdict, replace
from typing import Annotated

import typer

from guards.exits import Exit
from guards.parameters import USER_PARAMETER_SPECS
from workflows.terminal import program
from workflows.terminal.console import (
    OutputFormat,
    OutputOption,
    colour_lines,
    handle_command_errors,
    print_message,
    print_output,
)
from workflows.terminal.layout import readable_width
from workflows.terminal.options import ClusterOptions, parameter_flags, parse_timeout

EXAMPLES = """\b
examples:
  capi-rollout drill --cluster homelab
  capi-rollout drill -o json | jq '.rows[] | select(.result != "good")'

Exits with code 3 if an item fails (✖). One that was not tried (⚠) is not a pass, but does not change the exit code."""
_COMMAND_LINE = ""
"""What `format_table_lines` gives as the result of a line that holds a command to run."""
_COLOUR_BY_RESULT = {"good": "green", "bad": "red", "unknown": "yellow", _COMMAND_LINE: "cyan"}
_ROLLOUT_PARAMETERS = tuple(spec.name for spec in USER_PARAMETER_SPECS if not spec.name.startswith("cluster"))
"""The run parameters that get no flag, because a drill only needs to know its cluster."""


@handle_command_errors
@parameter_flags(without=_ROLLOUT_PARAMETERS)
def drill(
    options: ClusterOptions,
    timeout: Annotated[str | None, typer.Option(metavar="DURATION", help="Maximum wait, such as 5m.")] = None,
    output: OutputOption = OutputFormat.TABLE,
) -> None:
    """Try a cluster's preconditions, checks, notification, hooks and storage steps in real pods.

    A drill cannot write a permit, needs no pending change, and may run during a rollout. It calls only hooks that have
    `drill: true`; of the others it starts the pod with the command replaced. Like `submit`, it uses ARGO_SERVER.
    """
    from guards.drill.rows import format_table_lines, summarize_rows
    from workflows.drills.workflow import run_drill
    from workflows.submission.backend import select_argo_server

    max_wait = parse_timeout(timeout) if timeout is not None else None
    target = options.resolve_target()
    if target.unlisted_cluster_warning:
        print_message(f"warning: {target.unlisted_cluster_warning}")

    server = select_argo_server(options.kubeconfig, options.context)
    with closing(server) if server else options.connect() as backend:
        workflow_name, rows = run_drill(backend, target, max_wait, print_message)

    # The suggested commands call this program by the name with which the user has started it.
    shown_rows = [replace(row, next=program.with_invoked_name(row.next)) for row in rows]
    failed_items = [row.item for row in rows if row.result == "bad"]
    lines = format_table_lines(shown_rows, readable_width())
    table = colour_lines((line, _COLOUR_BY_RESULT[result]) for line, result in lines)

    document = {"workflow": workflow_name, "rows": [asdict(row) for row in rows]}
    print_output(document, output, table=table, name="\n".join(failed_items))
    print_message(summarize_rows(rows))
    if failed_items:
        raise typer.Exit(Exit.REFUSED)
