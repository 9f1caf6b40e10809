"""The `drill` command."""

from contextlib import closing
from dataclasses import asdict, replace
from typing import Annotated

import typer

from guards.exits import Exit
from guards.parameters import ASKED
from workflows.terminal import program
from workflows.terminal.console import Output, OutputOption, coloured, emit, reported, say
from workflows.terminal.layout import readable_width
from workflows.terminal.options import Which, parameter_flags, timeout_of

EXAMPLES = """\b
examples:
  capi-rollout drill --cluster homelab
  capi-rollout drill -o json | jq '.rows[] | select(.result != "good")'

Exits with code 3 if an item fails (✖). One that was not tried (⚠) is not a pass, but does not change the exit code."""
COLOURS = {"good": "green", "bad": "red", "unknown": "yellow", "": "cyan"}
_ROLLOUT_PARAMETERS = tuple(spec.name for spec in ASKED if not spec.name.startswith("cluster"))
"""The run parameters that get no flag, because a drill only needs to know its cluster."""


@reported
@parameter_flags(without=_ROLLOUT_PARAMETERS)
def drill(
    options: Which,
    timeout: Annotated[str | None, typer.Option(metavar="DURATION", help="Maximum wait, such as 5m.")] = None,
    output: OutputOption = Output.TABLE,
) -> None:
    """Try a cluster's preconditions, checks, notification, hooks and storage steps in real pods.

    A drill cannot write a permit, needs no pending change, and may run during a rollout. It calls only hooks that have
    `drill: true`; of the others it starts the pod with the command replaced. Like `submit`, it uses ARGO_SERVER.
    """
    from guards.drill.rows import lines, tally
    from guards.kube.api.client import Client
    from workflows.drills.gate import gate_rows
    from workflows.drills.workflow import perform
    from workflows.submission.backend import argo_server

    max_wait = timeout_of(timeout) if timeout is not None else None
    target = options.target()
    if target.warning:
        say(f"warning: {target.warning}")

    server = argo_server(options.kubeconfig, options.context)
    with closing(server) if server else options.connected() as backend:
        workflow_name, rows = perform(backend, target, max_wait, say)
        if isinstance(backend, Client):  # the gate cannot be checked through Argo Server
            rows = [*rows, *gate_rows(backend, target)]

    shown_rows = [replace(row, next=program.as_typed(row.next)) for row in rows]
    failed_items = [row.item for row in rows if row.result == "bad"]
    table = coloured((line, COLOURS[result]) for line, result in lines(shown_rows, readable_width()))
    document = {"workflow": workflow_name, "rows": [asdict(row) for row in rows]}
    emit(document, output, table=table, name="\n".join(failed_items))
    say(tally(rows))
    if failed_items:
        raise typer.Exit(Exit.REFUSED)
