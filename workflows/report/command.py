"""The `report` command: its options and output."""

from enum import StrEnum
from typing import Annotated

import typer

from workflows.live.reader import RUN_ONLY_PARAMETERS, create_reader
from workflows.terminal.console import OutputFormat, handle_command_errors, print_output
from workflows.terminal.layout import terminal_width
from workflows.terminal.options import ClusterOptions, parameter_flags
from workflows.terminal.program import with_invoked_name

EXAMPLES = """\b
examples:
  capi-rollout report                          the latest finished run
  capi-rollout report --all                    with every event of the run
  capi-rollout report -o html > report.html    a standalone page with a timeline
  capi-rollout report capi-lab-x7k2p -o markdown
"""


class ReportFormat(StrEnum):
    TEXT = "text"
    JSON = "json"
    MARKDOWN = "markdown"
    HTML = "html"


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def report(
    which: ClusterOptions,
    run: Annotated[
        str | None, typer.Argument(metavar="RUN", help="Workflow name. [default: the latest finished run]")
    ] = None,
    output: Annotated[ReportFormat, typer.Option("-o", "--output", help="Output format.")] = ReportFormat.TEXT,
    everything: Annotated[
        bool,
        typer.Option(
            "--all", help="Also list every event and remedy. In Markdown and HTML, also show a failed hook's log."
        ),
    ] = False,
) -> None:
    """Summarize a finished run: which machines were replaced, when, and what caused delays.

    If automatic runs were refused after a failed run, it shows the failed one, and names the latest.
    """
    from workflows.live.hook_log import read_hook_log
    from workflows.live.run import parse_run
    from workflows.report.compose import build_report, fetch_finished_run
    from workflows.report.markdown import render_markdown
    from workflows.report.page import render_page
    from workflows.report.text import render_text

    target = which.resolve_target()
    with which.connect() as client:
        run_data = fetch_finished_run(create_reader(client, target), run or "")

        # A hook's log can hold secrets, and Markdown and HTML are made to be passed on.
        log = None
        if output is ReportFormat.TEXT or everything:
            log = read_hook_log(client, run_data.situation.run_namespace, parse_run(run_data.workflow))
        document = build_report(run_data, log)

    if output is ReportFormat.JSON:
        content = document.model_dump(mode="json", by_alias=True)
        print_output(content, OutputFormat.JSON, table="", name="")
    elif output is ReportFormat.HTML:
        typer.echo(render_page(document, everything=everything), nl=False)
    elif output is ReportFormat.MARKDOWN:
        typer.echo("\n".join(render_markdown(document, everything=everything)))
    else:
        lines = render_text(document, terminal_width(), everything=everything)
        typer.echo(with_invoked_name("\n".join(lines)))
