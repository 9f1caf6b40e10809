"""The `capi-rollout doctor` command: it runs the installation checks, prints the results and sets the exit code."""

from typing import Annotated

import typer

from guards.exits import Exit
from workflows.terminal.console import Output, coloured, emit, reported, say
from workflows.terminal.layout import readable_width
from workflows.terminal.options import SITE, Context, Kubeconfig, SiteFile, load_site, management_cluster

EXAMPLES = """\b
examples:
  capi-rollout doctor
  capi-rollout doctor --context mgmt --site ~/gitops/rollout.yaml
  capi-rollout doctor -o json | jq '.checks[] | select(.result != "good")'

Exits with code 3 if a check fails (✖). A warning (⚠) is not a pass, but does not change the exit code. Stores nothing:
the gate is probed with a dry run. Reads the Secrets that runs and hooks use, to validate them."""


@reported
def doctor(
    kubeconfig: Kubeconfig = None,
    context: Context = None,
    site: SiteFile = None,
    output: Annotated[Output, typer.Option("-o", "--output", help="Output format.")] = Output.TABLE,
) -> None:
    """Check that the management cluster has everything the installation needs, and print how to fix what is missing."""
    from workflows.doctor.catalogue import examine
    from workflows.doctor.collect import look
    from workflows.doctor.rows import Mark
    from workflows.doctor.table import document, lines, marked, summary

    config = load_site(site or SITE)
    with management_cluster(kubeconfig, context) as client:
        results = list(examine(look(client, config)))

    failed_checks = marked(results, Mark.BAD)
    emit(
        {"context": client.connection.context, "server": client.connection.server, "checks": document(results)},
        output,
        table=coloured(lines(results, readable_width())),
        name="\n".join(failed_checks),
    )
    say(summary(results))
    if failed_checks:
        raise typer.Exit(Exit.REFUSED)
