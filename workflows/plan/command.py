"""The `capi-rollout plan` command: it previews a rollout, prints the result and sets the exit code.

Without `--git` it previews the live cluster. With `--git` it compares commits offline, or, given a context or a
kubeconfig, previews the live cluster as if those commits were applied.

The CLI imports every command at startup, so the modules that are slow to load are imported inside the functions.
"""

from dataclasses import replace
from enum import StrEnum
from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from guards.exits import Exit
from guards.parameters import REPAIR_PARAMETERS, Scope
from guards.shared.messages.remedies import command_remedy
from guards.shared.messages.text import printable
from workflows.live.reader import create_reader
from workflows.terminal.console import (
    OutputFormat,
    create_console,
    handle_command_errors,
    print_message,
    print_output,
    print_warnings,
)
from workflows.terminal.options import ClusterOptions, HelmOption, find_helm, parameter_flags
from workflows.terminal.problem import CommandError
from workflows.terminal.target import passed_flags, unused_flag_warnings

if TYPE_CHECKING:
    from guards.core.verdict import Finding
    from workflows.gitops.range_analysis import RangeAnalysis
    from workflows.plan.model import Commits, Plan
    from workflows.plan.preview import RunPreview

_MAX_NOTE_CHARACTERS = 900

EXAMPLES = """\b
examples:
  capi-rollout plan
  capi-rollout plan --scope workers --context mgmt
  capi-rollout plan -o json | jq -r .decision
  capi-rollout plan --git origin/main..               preview a branch, offline
  capi-rollout plan --git origin/main.. -o markdown   as a pull request comment
  capi-rollout plan --git origin/main.. --files       with each changed file
  capi-rollout plan --git HEAD --context mgmt         uncommitted changes, per machine
"""


class PlanFormat(StrEnum):
    """The output formats of `plan`."""

    TABLE = "table"
    JSON = "json"
    YAML = "yaml"
    NAME = "name"
    MARKDOWN = "markdown"


@handle_command_errors
@parameter_flags(without=REPAIR_PARAMETERS)
def plan(  # noqa: PLR0913
    which: ClusterOptions,
    git: Annotated[
        str | None,
        typer.Option(metavar="COMMITS", help="Preview a git range: A..B, A.. (to HEAD) or A (to the working tree)."),
    ] = None,
    output: Annotated[PlanFormat, typer.Option("-o", "--output", help="Output format.")] = PlanFormat.TABLE,
    helm: HelmOption = False,
    list_files: Annotated[
        bool, typer.Option("--files", help="With --git: list each changed file as understood, unrelated or unread.")
    ] = False,
    unrelated: Annotated[
        list[str] | None,
        typer.Option(metavar="PATTERN", help="With --git: files and folders that never concern machines. Repeatable."),
    ] = None,
) -> None:
    """Preview which machines would be replaced, in which order and why, and whether the rollout can succeed.

    Read-only. With --git it reads only files, unless you also pass --context or --kubeconfig.
    """
    from workflows.plan.document import build_live_plan, of_files

    analysis = None
    if git:
        analysis = _read_range(git, find_helm(helm), unrelated=tuple(unrelated or ()))
    elif helm:
        raise _needs_git_error("--helm", example="--helm")
    elif list_files:
        raise _needs_git_error("--files", example="--files")
    elif unrelated:
        raise _needs_git_error("--unrelated", example="--unrelated apps")

    is_offline = not (which.kubeconfig or which.context)
    if analysis and is_offline:
        flags = {"site": which.site, "namespace": which.namespace, **passed_flags(which.arguments)}
        print_warnings(unused_flag_warnings("with --git, unless you pass --context or --kubeconfig", **flags))
        document: Plan | Commits = of_files(analysis)
    else:
        preview, notices = _preview_cluster(which, analysis)
        document = build_live_plan(preview, notices, analysis)

    _print_plan(document, output, files=list_files)
    if analysis:
        for note in analysis.not_checked_messages:
            print_message(printable(note, _MAX_NOTE_CHARACTERS))
    raise typer.Exit(document.exit)


def _needs_git_error(flag: str, example: str) -> CommandError:
    return CommandError(Exit.USAGE, f"{flag} needs --git", command_remedy(f"capi-rollout plan --git HEAD {example}"))


def _read_range(commits: str, helm: str | None, unrelated: tuple[str, ...]) -> RangeAnalysis:
    """Analyze the git range in the current folder, and turn each failure into an error with the next command."""
    from guards.kube.errors import Malformed
    from guards.shared.yaml_reading import YamlLimitExceeded
    from workflows.gitops.range_analysis import BadSettings, CommitUnavailable, NoPoolsError, analyze_git_range
    from workflows.terminal.resource_limits import VERIFY_TIMEOUT_SECONDS, limit_resources

    try:
        with limit_resources(VERIFY_TIMEOUT_SECONDS):
            return analyze_git_range(".", commits, helm, unrelated)
    except YamlLimitExceeded as error:
        text = f"--git {commits}: more than {error}, nothing was compared"
        raise CommandError(Exit.USAGE, text, command_remedy("capi-rollout verify .")) from error
    except CommitUnavailable as error:
        next_command = error.fetch_command or "git log --oneline"
        raise CommandError(Exit.USAGE, f"--git {commits}: {error}", command_remedy(next_command)) from error
    except NoPoolsError as error:
        raise CommandError(Exit.USAGE, f"{error}. Next: cd to the root of your GitOps repository") from error
    except (BadSettings, Malformed) as error:
        raise CommandError(Exit.REFUSED, str(error), command_remedy("capi-rollout verify .")) from error


def _preview_cluster(which: ClusterOptions, analysis: RangeAnalysis | None) -> tuple[RunPreview, tuple[Finding, ...]]:
    """Poll the cluster. Return the preview of a run, and the notices about its checks, drains and storage."""
    from guards.kube.lease.lock import UnreadableLease
    from workflows.plan.ahead import preview_run, read_certificate_expiry
    from workflows.plan.checks import health_check_notices
    from workflows.plan.storage import in_place_update_notices
    from workflows.plan.undrained import undrained_node_notices

    target = which.resolve_target()
    print_warnings(target.flag_warnings)

    # Read every pool, even with --scope, because the workers depend on the state of the control plane.
    unscoped_parameters = target.parameters.with_scope(Scope.ALL)
    unscoped_target = replace(target, parameters=unscoped_parameters)
    with which.connect() as client:
        try:
            reader = create_reader(client, unscoped_target)
            preview = preview_run(
                reader, target.parameters, analysis, deadline=target.run_deadline, passed_names=target.arguments
            )
        except UnreadableLease as error:
            raise CommandError(error.exit, str(error)) from error
        expiry = read_certificate_expiry(client.connection.endpoint.cert_file)
        preview = replace(preview, credential_expires_at=expiry)

        storage = target.parameters.storage or preview.poll.parameters.storage
        in_place_notices = in_place_update_notices(client, storage)
        drain_notices = undrained_node_notices(client, preview)
        check_notices = health_check_notices(client, preview.situation, target.parameters)
        return preview, (*check_notices, *drain_notices, *in_place_notices)


def _print_plan(document: Plan | Commits, output: PlanFormat, *, files: bool) -> None:
    from workflows.plan.markdown import render_markdown
    from workflows.plan.screen import format_replacement_order, render_plan
    from workflows.status.show import show_lines

    if output is PlanFormat.TABLE:
        show_lines(partial(render_plan, document, files=files), create_console())
    elif output is PlanFormat.MARKDOWN:
        typer.echo("\n".join(render_markdown(document, files=files)))
    else:
        fields = document.model_dump(mode="json", by_alias=True)
        print_output(fields, OutputFormat(output.value), table="", name=format_replacement_order(document))
