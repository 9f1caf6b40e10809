"""The `report` command: its options and output."""

from enum import StrEnum
from typing import Annotated

import typer

from guards.exits import Exit
from workflows.live.reader import OF_A_RUN, reader
from workflows.terminal.console import Output, Problem, emit, reported
from workflows.terminal.layout import columns
from workflows.terminal.options import (
    Which,
    parameter_flags,
)
from workflows.terminal.program import as_typed

EXAMPLES = """\b
examples:
  capi-rollout report                          the latest finished run
  capi-rollout report --all                    with every event of the run
  capi-rollout report -o html > report.html    a standalone page with a timeline
  capi-rollout report capi-lab-x7k2p -o markdown
"""


class Form(StrEnum):
    TEXT = "text"
    JSON = "json"
    MARKDOWN = "markdown"
    HTML = "html"


@reported
@parameter_flags(without=OF_A_RUN)
def report(
    which: Which,
    run: Annotated[
        str | None, typer.Argument(metavar="RUN", help="Workflow name. [default: the latest finished run]")
    ] = None,
    output: Annotated[Form, typer.Option("-o", "--output", help="Output format.")] = Form.TEXT,
    everything: Annotated[
        bool,
        typer.Option(
            "--all", help="Also list every event and remedy. In Markdown and HTML, also show a failed hook's log."
        ),
    ] = False,
) -> None:
    """Summarize a finished run: which machines were replaced, when, and what caused delays."""
    from workflows.live.hook_log import hook_log
    from workflows.live.run import read_run
    from workflows.report.compose import compose
    from workflows.report.markdown import markdown
    from workflows.report.page import page
    from workflows.report.remains import NothingLeft, remains
    from workflows.report.text import lines

    target = which.target()
    with which.connected() as client:
        try:
            run_data = remains(reader(client, target), run or "")
        except NothingLeft as error:
            raise Problem(Exit.REFUSED, str(error)) from error

        # A hook's log can hold secrets, and Markdown and HTML are made to be passed on.
        log = None
        if output is Form.TEXT or everything:
            log = hook_log(client, run_data.situation.namespace, read_run(run_data.workflow))
        document = compose(run_data, log)

    if output is Form.JSON:
        return emit(document.model_dump(mode="json", by_alias=True), Output.JSON, table="", name="")
    if output is Form.HTML:
        return typer.echo(page(document, everything=everything), nl=False)
    if output is Form.MARKDOWN:
        return typer.echo("\n".join(markdown(document, everything=everything)))
    return typer.echo(as_typed("\n".join(lines(document, columns(), everything=everything))))
