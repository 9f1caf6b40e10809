"""The `capi-rollout plan` command: it previews a rollout, prints the result and sets the exit code."""

from dataclasses import replace
from enum import StrEnum
from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from guards.exits import Exit
from guards.parameters import OF_A_REPAIR, Scope
from guards.shared.text import printable
from workflows.live.reader import reader
from workflows.terminal.console import Output, Problem, console, emit, reported, say, warn
from workflows.terminal.helm import Helm, with_helm
from workflows.terminal.no_effect import as_flags, no_effect
from workflows.terminal.options import (
    Which,
    parameter_flags,
)

if TYPE_CHECKING:
    from workflows.live.insight import Insight
    from workflows.plan.model import Commits, Plan
    from workflows.plan.preview import Ahead
    from workflows.plan.range_analysis import Files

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


class Form(StrEnum):
    """The output formats of `plan`."""

    TABLE = "table"
    JSON = "json"
    YAML = "yaml"
    NAME = "name"
    MARKDOWN = "markdown"


@reported
@parameter_flags(without=OF_A_REPAIR)
def plan(  # noqa: PLR0913
    which: Which,
    git: Annotated[
        str | None,
        typer.Option(metavar="COMMITS", help="Preview a git range: A..B, A.. (to HEAD) or A (to the working tree)."),
    ] = None,
    output: Annotated[Form, typer.Option("-o", "--output", help="Output format.")] = Form.TABLE,
    helm: Helm = False,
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
    from workflows.plan.document import of_cluster, of_files

    for flag, is_given in (("--helm", helm), ("--files", list_files), ("--unrelated", unrelated)):
        if is_given and not git:
            example = f"{flag} apps" if flag == "--unrelated" else flag
            raise Problem(Exit.USAGE, f"{flag} needs --git. Next: capi-rollout plan --git HEAD {example}")

    analysis = _read_range(git, with_helm(helm), tuple(unrelated or ())) if git else None
    if analysis and not (which.kubeconfig or which.context):
        flags = {"site": which.site, "namespace": which.namespace, **as_flags(which.given)}
        warn(no_effect("with --git, unless you pass --context or --kubeconfig", **flags))
        document: Plan | Commits = of_files(analysis)
    else:
        preview, insights = _preview_cluster(which, analysis)
        document = of_cluster(preview, insights, analysis)

    _print_plan(document, output, files=list_files)
    if analysis:
        for note in analysis.notes:
            say(printable(note, 900))
    raise typer.Exit(document.exit)


def _read_range(commits: str, helm: str | None, unrelated: tuple[str, ...]) -> "Files":
    """Analyze the git range in the current folder, and turn each failure into an error with the next command."""
    from guards.kube.errors import Malformed
    from workflows.plan.files import NoPools, read
    from workflows.verify.deadline import SECONDS, at_most
    from workflows.verify.git import NoCommit
    from workflows.verify.settings import BadSettings
    from workflows.yamls.reading import TooMany

    try:
        with at_most(SECONDS):
            return read(".", commits, helm, unrelated)
    except TooMany as error:
        text = f"--git {commits}: more than {error}, nothing was compared. Next: capi-rollout verify ."
        raise Problem(Exit.USAGE, text) from error
    except NoCommit as error:
        raise Problem(Exit.USAGE, f"--git {commits}: {error}. Next: {error.fetch or 'git log --oneline'}") from error
    except NoPools as error:
        raise Problem(Exit.USAGE, f"{error}. Next: cd to the root of your GitOps repository") from error
    except (BadSettings, Malformed) as error:
        raise Problem(Exit.REFUSED, f"{error}. Next: capi-rollout verify .") from error


def _preview_cluster(selection: Which, analysis: "Files | None") -> "tuple[Ahead, tuple[Insight, ...]]":
    """Poll the cluster. Return the preview of a run, and the notices about its checks, drains, hooks and storage."""
    from guards.kube.lease.lock import Unreadable
    from workflows.plan.ahead import certificate_ends, look_ahead
    from workflows.plan.checks import check_insights
    from workflows.plan.hooks import hook_insights
    from workflows.plan.storage import in_place_insights, storage_insights
    from workflows.plan.undrained import undrained_insights

    target = selection.target()
    warn(target.unused)

    # Read every pool, even with --scope, because the workers depend on the state of the control plane.
    all_pools = replace(target, parameters=target.parameters.model_copy(update={"scope": Scope.ALL}))
    with selection.connected() as client:
        try:
            preview = look_ahead(reader(client, all_pools), target.parameters, analysis, target.deadline, target.given)
        except Unreadable as error:
            raise Problem(error.exit, str(error)) from error
        preview = replace(preview, credential_ends=certificate_ends(client.connection.endpoint.certificate))

        step_notices = (*hook_insights(target.parameters.hooks), *storage_insights(target.parameters.storage))
        in_place_notices = in_place_insights(client, target.parameters.storage or preview.poll.parameters.storage)
        drain_notices = undrained_insights(client, preview)
        check_notices = check_insights(client, preview.situation, target.parameters)
        return preview, (*check_notices, *drain_notices, *in_place_notices, *step_notices)


def _print_plan(document: "Plan | Commits", output: Form, *, files: bool) -> None:
    from workflows.plan.markdown import markdown
    from workflows.plan.screen import names, screen
    from workflows.status.show import show_lines

    if output is Form.TABLE:
        return show_lines(partial(screen, document, files=files), console())
    if output is Form.MARKDOWN:
        return typer.echo("\n".join(markdown(document, files=files)))
    return emit(document.model_dump(mode="json", by_alias=True), Output(output.value), table="", name=names(document))
