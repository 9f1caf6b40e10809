"""The `capi-rollout verify DIR` command: parse the flags, print the findings and set the exit code."""

import os
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from guards.exits import Exit
from workflows.terminal.console import Problem, reported, say
from workflows.terminal.helm import Helm, with_helm
from workflows.terminal.program import as_typed
from workflows.verify import shell
from workflows.verify.form import Form

if TYPE_CHECKING:
    from workflows.verify.judge import Options, Report

EXAMPLES = """\b
examples:
  capi-rollout verify overlay/                 a folder of manifests
  capi-rollout verify . --since origin/main    a branch, as one change
  capi-rollout verify . --exclude samples      skip a folder
  capi-rollout verify a.yaml b.yaml            report only on these files
  capi-rollout verify . -o github              pull request annotations
  capi-rollout verify . -o sarif > verify.sarif
"""
COMMIT = "HEAD"
"""The default commit to compare the tree with."""


@reported
def verify(
    paths: Annotated[
        list[Path], typer.Argument(metavar="DIR|FILE...", help="One folder, or files under the current directory.")
    ],
    since: Annotated[
        str | None, typer.Option(metavar="COMMIT", help="Check the changes since this commit. [default: HEAD]")
    ] = None,
    exclude: Annotated[
        list[str] | None, typer.Option(metavar="PATTERN", help="Skip matching files and folders. Repeatable.")
    ] = None,
    helm: Helm = False,
    output: Annotated[Form, typer.Option("-o", "--output", help="Output format.")] = Form.TABLE,
) -> None:
    """Validate a GitOps repository: sync order, rollout strategies, references, locking, triggers, Secrets and changes.

    Works offline. Runs git, talosctl and kustomize from PATH, and helm with --helm. Findings name the file and line.
    Exits with code 3 on errors, 0 if there are only warnings, and 2 if there is nothing to verify.
    """
    from workflows.verify.deadline import SECONDS, at_most
    from workflows.verify.judge import Options, judge
    from workflows.verify.settings import BadSettings
    from workflows.yamls.reading import TooMany

    folder, only = _folder_and_files(paths)
    try:
        options = Options(
            since=COMMIT if since is None else since,
            exclude=tuple(exclude or ()),
            only=only,
            helm=with_helm(helm),
        )
        with at_most(SECONDS):
            report = judge(folder, options)
    except BadSettings as error:
        raise _usage_error(f"{error}. Next: ${{EDITOR:-vi}} {folder}/.capi-rollout-verify.yaml") from error
    except TooMany as error:
        text = f"{shell.path(folder)}: more than {error}, nothing was verified. Next: name a folder, or --exclude"
        raise _usage_error(text) from error
    _print_and_exit(report, output, folder, options, has_since=since is not None)


def _usage_error(text: str) -> Problem:
    return Problem(Exit.USAGE, shell.printable(text))


def _folder_and_files(paths: list[Path]) -> tuple[str, frozenset[str]]:
    """Return the folder to verify and the files to report on. An empty set of files means all of them.

    Raise Problem, a usage error, if the paths on the command line are invalid.
    """
    for path in paths:
        if not path.exists():
            raise _usage_error(f"{path}: no such file or folder. Next: capi-rollout verify .")

    if any(path.is_dir() for path in paths):
        if len(paths) > 1:
            raise _usage_error("expected either one folder or a list of files. Next: capi-rollout verify .")
        return os.path.relpath(paths[0]), frozenset()

    files = frozenset(os.path.relpath(path) for path in paths)
    for file in sorted(files):
        if file.startswith(".."):
            text = f"{file} is outside the current directory. Next: cd to the repository's root"
            raise _usage_error(text)
    return ".", files


def _require_files(report: "Report", folder_arg: str, options: "Options") -> None:
    """Fail if no file was verified, because a report without findings would read as a pass."""
    from guards.core.wording import few
    from workflows.verify.settings import NAME

    if not report.files and report.left_out:
        text = f"{folder_arg}: all {report.left_out} YAML files are excluded (--exclude, {NAME}), nothing was verified"
        next_command = f"capi-rollout verify {folder_arg}" if options.exclude else f"cat {folder_arg}/{NAME}"
        raise _usage_error(f"{text}. Next: {next_command}")

    if not report.files:
        find_command = f"find {folder_arg} -name '*.y*ml' -not -path '*/.*'"
        raise _usage_error(
            f"{folder_arg}: no YAML files outside of hidden folders, nothing was verified. Next: {find_command}"
        )

    if report.missed:
        message = f"{few(list(map(shell.printable, report.missed)))}: not a YAML file that this tree uses"
        if len(report.missed) == len(options.only):
            raise _usage_error(f"{message}, nothing was verified. Next: capi-rollout verify .")
        say(message)


def _print_and_exit(report: "Report", output: Form, folder: str, options: "Options", *, has_since: bool) -> None:
    """Print the `verify` report and set the exit code.

    The command fails if the report has errors, or if the requested files or changes could not be verified. `has_since`
    is true if the user passed --since.
    """
    from workflows.verify.findings import Level
    from workflows.verify.render import rendered, summary

    folder_arg = shell.path(folder)
    _require_files(report, folder_arg, options)

    comparison_error = report.unseen if has_since else ""
    if text := rendered(report, output, comparison_error):
        typer.echo(as_typed(text) if output is Form.TABLE else text)

    if report.unseen:
        say(shell.printable(f"changes since {options.since} were not verified ({report.unseen})"))
    if report.same:
        hint = "" if has_since else "; --since names another commit"
        say(shell.printable(f"nothing differs from {options.since}: there was no change to verify{hint}"))
    for line in (*report.not_checked, *report.unset):
        say(shell.printable(line))
    say(summary(report))

    if report.count(Level.ERROR):
        raise typer.Exit(Exit.REFUSED)
    if comparison_error:
        message = f"--since {options.since}: {comparison_error}, nothing was compared with it"
        raise _usage_error(f"{message}. Next: {report.fetch or 'git log'}")
    if not report.objects and not report.unreached:
        raise _usage_error(
            f"{folder_arg}: {report.files} YAML files and no relevant objects (MachineDeployment, "
            "control plane, …), nothing was verified. Next: grep -rl 'kind: MachineDeployment' .",
        )
