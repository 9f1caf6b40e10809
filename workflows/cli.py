"""The CLI: registers every command with its help. Commands import their implementation lazily, for a fast start."""

from enum import StrEnum
from typing import Annotated

import typer

from guards import __version__
from workflows.connect.command import EXAMPLES as CONNECT_EXAMPLES
from workflows.connect.command import connect
from workflows.doctor.command import EXAMPLES as DOCTOR_EXAMPLES
from workflows.doctor.command import doctor
from workflows.drills.command import EXAMPLES as DRILL_EXAMPLES
from workflows.drills.command import drill
from workflows.exporter.command import EXAMPLES as EXPORT_EXAMPLES
from workflows.exporter.command import export
from workflows.gate import command as gate
from workflows.init.command import EXAMPLES as INIT_EXAMPLES
from workflows.init.command import init
from workflows.install.command import INSTALL_EXAMPLES, UNINSTALL_EXAMPLES, install, uninstall
from workflows.pause.command import BRAKE_EXAMPLES, RELEASE_EXAMPLES, brake, release
from workflows.plan.command import EXAMPLES as PLAN_EXAMPLES
from workflows.plan.command import plan
from workflows.rehearse.command import EXAMPLES as REHEARSE_EXAMPLES
from workflows.rehearse.command import WithFaults, rehearse
from workflows.report.command import EXAMPLES as REPORT_EXAMPLES
from workflows.report.command import report
from workflows.status import command as status
from workflows.submission.command import EXAMPLES as SUBMIT_EXAMPLES
from workflows.submission.command import submit
from workflows.terminal.console import Debug, reported
from workflows.terminal.tasks import ByTask
from workflows.verify.command import EXAMPLES as VERIFY_EXAMPLES
from workflows.verify.command import verify

CODES = """\b
exit codes:
  0   success                        69   API server unreachable
  1   bug, or outcome unknown        75   interrupted; retry
  2   invalid arguments or config    77   missing RBAC permission
  3   refused, or a check failed     78   incompatible versions
  4   no progress within a timeout   124  --timeout expired
  130 Ctrl-C (the run continues)"""

app = typer.Typer(
    name="workflows",
    cls=ByTask,
    help="Gate or monitor Cluster API rollouts of Talos and kubeadm clusters with no spare machine, using Argo.",
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)


def _version(asked: bool) -> None:
    if asked:
        typer.echo(f"capi-rollout {__version__}")
        raise typer.Exit


@app.callback(
    epilog=f"""\b
examples:
  capi-rollout rehearse healthy   simulate a rollout; needs no cluster
  capi-rollout install            gate the clusters of the current context
  capi-rollout export             generate overlay/ from rollout.yaml
  capi-rollout verify .           validate your manifests offline
  capi-rollout doctor             check the installation
  capi-rollout drill              try the checks and hooks in real pods
  capi-rollout plan               preview the next rollout
  capi-rollout submit --watch     start a run and follow it

{CODES}"""
)
def main(
    debug: Annotated[bool, typer.Option("--debug", help="Print a traceback for every error.")] = False,
    version: Annotated[
        bool, typer.Option("--version", is_eager=True, callback=_version, help="Print the version.")
    ] = False,
) -> None:
    Debug.on = debug


app.command(short_help="Install, or apply a changed rollout.yaml.", epilog=f"{INSTALL_EXAMPLES}\n\n{CODES}")(install)
app.command(short_help="Remove the installation.", epilog=f"{UNINSTALL_EXAMPLES}\n\n{CODES}")(uninstall)
app.command(short_help="Create the config file, rollout.yaml.", epilog=f"{INIT_EXAMPLES}\n\n{CODES}")(init)
app.command(short_help="Give runs access to a workload cluster.", epilog=f"{CONNECT_EXAMPLES}\n\n{CODES}")(connect)


app.command(short_help="Generate manifests from rollout.yaml.", epilog=f"{EXPORT_EXAMPLES}\n\n{CODES}")(export)


class Schema(StrEnum):
    SITE = "site"
    STATUS = "status"


@app.command(
    short_help="Print a JSON schema.",
    epilog=f"""\b
examples:
  capi-rollout schema > rollout.schema.json    for completion in editors
  capi-rollout schema status                   the format of `status -o json`

{CODES}""",
)
@reported
def schema(
    of: Annotated[
        Schema, typer.Argument(metavar="site|status", help="site: rollout.yaml. status: `status -o json`.")
    ] = (Schema.SITE),
) -> None:
    """Print the JSON schema of rollout.yaml (the default) or of `status -o json`."""
    from workflows import site
    from workflows.live import document

    typer.echo((site if of is Schema.SITE else document).schema(), nl=False)


app.command(short_help="Validate a GitOps repository offline.", epilog=f"{VERIFY_EXAMPLES}\n{CODES}")(verify)
app.command(short_help="Check the installation.", epilog=f"{DOCTOR_EXAMPLES}\n\n{CODES}")(doctor)
app.command(short_help="Try the checks and hooks in real pods.", epilog=f"{DRILL_EXAMPLES}\n\n{CODES}")(drill)


app.command(short_help="Show a cluster's rollout status.", epilog=f"{status.STATUS_EXAMPLES}\n{CODES}")(status.status)
app.command(short_help="Follow a run until it finishes.", epilog=f"{status.WATCH_EXAMPLES}\n{CODES}")(status.watch)
app.command(short_help="Explain why a rollout is held or stalled.", epilog=f"{status.EXPLAIN_EXAMPLES}\n{CODES}")(
    status.explain
)
app.command(short_help="List the runs of a cluster.", epilog=f"{status.RUNS_EXAMPLES}\n{CODES}")(status.runs)
app.command(short_help="Summarize a finished run.", epilog=f"{REPORT_EXAMPLES}\n{CODES}")(report)
app.command(short_help="Continue a run that waits for approval.", epilog=f"{gate.APPROVE_EXAMPLES}\n{CODES}")(
    gate.approve
)
app.command(short_help="Stop a run.", epilog=f"{status.STOP_EXAMPLES}\n{CODES}")(status.stop)
app.command(short_help="Pause a rollout.", epilog=f"{BRAKE_EXAMPLES}\n{CODES}")(brake)
app.command(short_help="Resume a paused rollout.", epilog=f"{RELEASE_EXAMPLES}\n{CODES}")(release)

gate_app = typer.Typer(
    help="Override the admission gate (enforce mode).", epilog=f"{gate.OPEN_EXAMPLES}\n{CODES}", no_args_is_help=True
)
gate_app.command("open", epilog=f"{gate.OPEN_EXAMPLES}\n{CODES}")(gate.open_gate)
gate_app.command("close", epilog=f"{gate.CLOSE_EXAMPLES}\n{CODES}")(gate.close_gate)
gate_app.command("skip", epilog=f"{gate.SKIP_EXAMPLES}\n{CODES}")(gate.skip)
app.add_typer(gate_app, name="gate")


app.command(short_help="Start a run.", epilog=f"{SUBMIT_EXAMPLES}\n\n{CODES}")(submit)
app.command(short_help="Preview which machines would be replaced.", epilog=f"{PLAN_EXAMPLES}\n{CODES}")(plan)


app.command(short_help="Simulate a rollout.", cls=WithFaults, epilog=f"{REHEARSE_EXAMPLES}\n\n{CODES}")(rehearse)
