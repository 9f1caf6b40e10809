"""The `capi-rollout doctor` command: it runs the installation checks, prints the results and sets the exit code."""

from typing import Annotated

import typer

from guards.exits import Exit
from workflows.terminal.console import OutputFormat, colour_lines, handle_command_errors, print_message, print_output
from workflows.terminal.layout import readable_width
from workflows.terminal.options import (
    DEFAULT_SITE_FILE,
    ContextOption,
    KubeconfigOption,
    SiteOption,
    connect_management_cluster,
    load_site,
)

EXAMPLES = """\b
examples:
  capi-rollout doctor
  capi-rollout doctor --context mgmt --site ~/gitops/rollout.yaml
  capi-rollout doctor -o json | jq '.checks[] | select(.result != "good")'

Exits with code 3 if a check fails (✖). A warning (⚠) is not a pass, but does not change the exit code. Stores nothing:
the gate is probed with a dry run. Reads the Secrets that runs and hooks use, to validate them."""


@handle_command_errors
def doctor(
    kubeconfig: KubeconfigOption = None,
    context: ContextOption = None,
    site: SiteOption = None,
    output: Annotated[OutputFormat, typer.Option("-o", "--output", help="Output format.")] = OutputFormat.TABLE,
) -> None:
    """Check that the management cluster has everything the installation needs, and print how to fix what is missing."""
    from workflows.doctor.catalogue import run_checks
    from workflows.doctor.collect import collect_facts
    from workflows.doctor.rows import Severity
    from workflows.doctor.table import checks_with_severity, format_summary, render_table, to_document

    config = load_site(site or DEFAULT_SITE_FILE)
    with connect_management_cluster(kubeconfig, context) as client:
        results = list(run_checks(collect_facts(client, config)))

    failed_checks = checks_with_severity(results, Severity.BAD)
    print_output(
        {"context": client.connection.context, "server": client.connection.server_url, "checks": to_document(results)},
        output,
        table=colour_lines(render_table(results, readable_width())),
        name="\n".join(failed_checks),
    )
    print_message(format_summary(results))
    if failed_checks:
        raise typer.Exit(Exit.REFUSED)
