"""The CLI: registers every command with its help. Commands import their implementation lazily, for a fast start."""

from collections.abc import Callable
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
from workflows.rehearse.command import CommandWithFaultList, rehearse
from workflows.report.command import EXAMPLES as REPORT_EXAMPLES
from workflows.report.command import report
from workflows.status import command as status
from workflows.submission.command import EXAMPLES as SUBMIT_EXAMPLES
from workflows.submission.command import submit
from workflows.terminal.arguments import StrictCommand
from workflows.terminal.console import Debug, handle_command_errors
from workflows.terminal.tasks import TaskHelpGroup
from workflows.verify.command import EXAMPLES as VERIFY_EXAMPLES
from workflows.verify.command import verify

# A line with only \b keeps Click from rewrapping the paragraph after it.
EXIT_CODES_HELP = """\b
exit codes:
  0   success                               69   API server unreachable
  1   stopped run, unknown outcome or bug   75   interrupted; retry
  2   invalid arguments or config           77   missing RBAC permission
  3   refused, or a check failed            78   incompatible versions
  4   no progress within a timeout          124  --timeout expired
  130 Ctrl-C (the run continues)"""
SCHEMA_EXAMPLES = """\b
examples:
  capi-rollout schema > rollout.schema.json    for completion in editors
  capi-rollout schema status                   the format of `status -o json`"""

app = typer.Typer(
    name="workflows",
    cls=TaskHelpGroup,
    help="Gate or monitor Cluster API rollouts of Talos and kubeadm clusters with no spare machine, using Argo.",
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)


def _print_version(is_requested: bool) -> None:
    if is_requested:
        typer.echo(f"capi-rollout {__version__}")
        raise typer.Exit


@app.callback(
    epilog=f"""\b
examples:
  capi-rollout rehearse healthy            simulate a rollout, offline
  capi-rollout install                     gate the current context's clusters
  capi-rollout export                      write overlay/ from rollout.yaml
  capi-rollout verify .                    validate your manifests offline
  capi-rollout doctor                      check the installation
  capi-rollout drill                       try checks and hooks in real pods
  capi-rollout plan                        preview the next rollout
  capi-rollout submit --watch              start a run and follow it

A path such as docs/install.md names a page in the project's repository.

{EXIT_CODES_HELP}"""
)
def main(
    debug: Annotated[bool, typer.Option("--debug", help="Print a traceback for every error.")] = False,
    version: Annotated[
        bool, typer.Option("--version", is_eager=True, callback=_print_version, help="Print the version.")
    ] = False,
) -> None:
    Debug.enabled = debug


class Schema(StrEnum):
    SITE = "site"
    STATUS = "status"


@handle_command_errors
def schema(
    of: Annotated[
        Schema, typer.Argument(metavar="site|status", help="site: rollout.yaml. status: `status -o json`.")
    ] = Schema.SITE,
) -> None:
    """Print the JSON schema of rollout.yaml (the default) or of `status -o json`."""
    from workflows import site
    from workflows.live.output import document

    schema_json = site.schema() if of is Schema.SITE else document.status_json_schema()
    typer.echo(schema_json, nl=False)


def _with_exit_codes(examples: str) -> str:
    return f"{examples.rstrip()}\n\n{EXIT_CODES_HELP}"


def _register(
    command: Callable[..., None], summary: str, examples: str, cls: type[StrictCommand] = StrictCommand
) -> None:
    app.command(short_help=summary, epilog=_with_exit_codes(examples), cls=cls)(command)


_register(install, "Install, or apply a changed rollout.yaml.", INSTALL_EXAMPLES)
_register(uninstall, "Remove the installation.", UNINSTALL_EXAMPLES)
_register(init, "Create the config file, rollout.yaml.", INIT_EXAMPLES)
_register(connect, "Give runs access to a workload cluster.", CONNECT_EXAMPLES)
_register(export, "Generate manifests from rollout.yaml.", EXPORT_EXAMPLES)
_register(schema, "Print a JSON schema.", SCHEMA_EXAMPLES)
_register(verify, "Validate a GitOps repository offline.", VERIFY_EXAMPLES)
_register(doctor, "Check the installation.", DOCTOR_EXAMPLES)
_register(drill, "Try the checks and hooks in real pods.", DRILL_EXAMPLES)
_register(status.status, "Show a cluster's rollout status.", status.STATUS_EXAMPLES)
_register(status.watch, "Follow a run until it finishes.", status.WATCH_EXAMPLES)
_register(status.explain, "Explain why a rollout is held or stalled.", status.EXPLAIN_EXAMPLES)
_register(status.runs, "List the runs of a cluster.", status.RUNS_EXAMPLES)
_register(report, "Summarize a finished run.", REPORT_EXAMPLES)
_register(gate.approve, "Continue a run that waits for approval.", gate.APPROVE_EXAMPLES)
_register(status.stop, "Stop a run.", status.STOP_EXAMPLES)
_register(brake, "Pause a rollout.", BRAKE_EXAMPLES)
_register(release, "Resume a paused rollout.", RELEASE_EXAMPLES)
_register(submit, "Start a run.", SUBMIT_EXAMPLES)
_register(plan, "Preview which machines would be replaced.", PLAN_EXAMPLES)
_register(rehearse, "Simulate a rollout.", REHEARSE_EXAMPLES, cls=CommandWithFaultList)

gate_app = typer.Typer(
    help="Override the admission gate.",
    epilog=_with_exit_codes(gate.OPEN_EXAMPLES),
    no_args_is_help=True,
)
gate_app.command("open", epilog=_with_exit_codes(gate.OPEN_EXAMPLES), cls=StrictCommand)(gate.open_gate)
gate_app.command("close", epilog=_with_exit_codes(gate.CLOSE_EXAMPLES), cls=StrictCommand)(gate.close_gate)
gate_app.command("skip", epilog=_with_exit_codes(gate.SKIP_EXAMPLES), cls=StrictCommand)(gate.skip)
app.add_typer(gate_app, name="gate")
