"""The `capi-rollout verify DIR` command: parse the flags, print the findings and set the exit code.

The imports inside functions keep the start of the CLI fast.
"""

import os
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from guards.exits import Exit
from guards.shared.messages.remedies import Remedy, command_remedy
from workflows.terminal import shell
from workflows.terminal.console import handle_command_errors, print_message
from workflows.terminal.options import HelmOption, find_helm
from workflows.terminal.problem import CommandError
from workflows.terminal.program import with_invoked_name
from workflows.verify.form import ReportFormat

if TYPE_CHECKING:
    from workflows.gitops.verification import VerifyOptions, VerifyReport

EXAMPLES = """\b
examples:
  capi-rollout verify .                        the files, and the branch as one change
  capi-rollout verify . --since HEAD           only uncommitted changes
  capi-rollout verify . --exclude samples      skip a folder
  capi-rollout verify a.yaml b.yaml            report only on these files
  capi-rollout verify . -o github              pull request annotations
  capi-rollout verify . -o sarif > verify.sarif
"""


@handle_command_errors
def verify(
    paths: Annotated[
        list[Path], typer.Argument(metavar="DIR|FILE...", help="One folder, or files under the current directory.")
    ],
    since: Annotated[
        str | None,
        typer.Option(metavar="COMMIT", help="Check the changes since this commit. [default: the merge base]"),
    ] = None,
    exclude: Annotated[
        list[str] | None, typer.Option(metavar="PATTERN", help="Skip matching files and folders. Repeatable.")
    ] = None,
    helm: HelmOption = False,
    output: Annotated[ReportFormat, typer.Option("-o", "--output", help="Output format.")] = ReportFormat.TABLE,
) -> None:
    """Validate a GitOps repository: sync order, rollout strategies, references, locking, triggers, Secrets and changes.

    Works offline. Runs git, talosctl and kustomize from PATH, and helm with --helm. Findings name the file and line.
    Fails wherever `plan --git` is not feasible, and if rollout.yaml is not exported.
    Changes count from the merge base with the default branch; if there are none, the last commit is checked.
    Exits with code 3 on errors, 0 if there are only warnings, and 2 if there is nothing to verify.
    """
    from guards.shared.yaml_reading import YamlLimitExceeded
    from workflows.gitops.verification import BadSettings, VerifyOptions, verify_folder
    from workflows.terminal.resource_limits import VERIFY_TIMEOUT_SECONDS, limit_resources

    folder, selected_files = _folder_and_files(paths)
    try:
        options = VerifyOptions(
            base_revision=since,
            exclude_patterns=tuple(exclude or ()),
            selected_paths=selected_files,
            helm_path=find_helm(helm),
        )
        with limit_resources(VERIFY_TIMEOUT_SECONDS):
            report = verify_folder(folder, options)
    except BadSettings as error:
        raise _usage_error(str(error), command_remedy(f"${{EDITOR:-vi}} {folder}/.capi-rollout-verify.yaml")) from error
    except YamlLimitExceeded as error:
        text = f"{shell.quote_path(folder)}: more than {error}, nothing was verified. Next: name a folder, or --exclude"
        raise _usage_error(text) from error
    _print_and_exit(report, output, folder, options, is_since_given=since is not None)


def _usage_error(text: str, *remedies: Remedy) -> CommandError:
    return CommandError(Exit.USAGE, shell.escape_unprintable(text), *remedies)


def _folder_and_files(paths: list[Path]) -> tuple[str, frozenset[str]]:
    """Return the folder to verify and the files to report on. An empty set of files means all of them.

    Raise CommandError, a usage error, if the paths on the command line are invalid.
    """
    for path in paths:
        if not path.exists():
            raise _usage_error(f"{path}: no such file or folder", command_remedy("capi-rollout verify ."))

    if any(path.is_dir() for path in paths):
        if len(paths) > 1:
            raise _usage_error("expected either one folder or a list of files", command_remedy("capi-rollout verify ."))
        return os.path.relpath(paths[0]), frozenset()

    files = frozenset(os.path.relpath(path) for path in paths)
    for file in sorted(files):
        if file.startswith(".."):
            text = f"{file} is outside the current directory. Next: cd to the repository's root"
            raise _usage_error(text)
    return ".", files


def _print_and_exit(
    report: VerifyReport, output: ReportFormat, folder: str, options: VerifyOptions, *, is_since_given: bool
) -> None:
    """Print the `verify` report and set the exit code.

    The command fails if the report has errors, or if the requested files or changes could not be verified.
    """
    from workflows.gitops.verification import Severity
    from workflows.verify.render import format_summary, render_report

    quoted_folder = shell.quote_path(folder)
    _require_files(report, quoted_folder, options)

    # Without git or a commit there is no change, which gets a note. A clone that only lacks the history is an error.
    fatal_comparison_error = report.comparison_error if is_since_given or report.fetch_command else ""
    if text := render_report(report, output, fatal_comparison_error):
        typer.echo(with_invoked_name(text) if output is ReportFormat.TABLE else text)

    notes = _comparison_notes(report, is_since_given=is_since_given)
    for note in (*notes, *report.skipped_check_messages):
        print_message(shell.escape_unprintable(note))
    print_message(format_summary(report))

    if report.count_findings(Severity.ERROR):
        raise typer.Exit(Exit.REFUSED)
    if fatal_comparison_error:
        message = f"{fatal_comparison_error}, so no change was verified"
        if is_since_given:
            message = f"--since {options.base_revision}: {fatal_comparison_error}, nothing was compared with it"
        raise _usage_error(message, command_remedy(report.fetch_command or "git log"))
    if not report.checked_object_count and not report.undeployed_object_count:
        raise _usage_error(
            f"{quoted_folder}: {report.file_count} YAML files and no relevant objects (MachineDeployment, "
            "control plane, …), nothing was verified",
            command_remedy("grep -rl 'kind: MachineDeployment' ."),
        )


def _require_files(report: VerifyReport, quoted_folder: str, options: VerifyOptions) -> None:
    """Fail if no file was verified, because a report without findings would read as a pass."""
    from guards.core.wording.phrases import join_truncated
    from workflows.gitops.verification import SETTINGS_FILE

    if not report.file_count and report.excluded_file_count:
        text = (
            f"{quoted_folder}: all {report.excluded_file_count} YAML files are excluded (--exclude, {SETTINGS_FILE}), "
            "nothing was verified"
        )
        if options.exclude_patterns:
            raise _usage_error(text, command_remedy(f"capi-rollout verify {quoted_folder}"))
        raise _usage_error(text, command_remedy(f"cat {quoted_folder}/{SETTINGS_FILE}"))

    if not report.file_count:
        find_command = f"find {quoted_folder} -name '*.y*ml' -not -path '*/.*'"
        raise _usage_error(
            f"{quoted_folder}: no YAML files outside of hidden folders, nothing was verified",
            command_remedy(find_command),
        )

    if report.unverified_paths:
        paths = [shell.escape_unprintable(path) for path in report.unverified_paths]
        message = f"{join_truncated(paths)}: not a YAML file that this tree uses"
        if len(report.unverified_paths) == len(options.selected_paths):
            raise _usage_error(f"{message}, nothing was verified", command_remedy("capi-rollout verify ."))
        print_message(message)


def _comparison_notes(report: VerifyReport, *, is_since_given: bool) -> list[str]:
    """Return why no change was verified, or else the commit that was chosen for the comparison."""
    base = report.base_revision
    hint = "" if is_since_given else "; --since names another commit"
    if report.comparison_error:
        changes = f"changes since {base}" if base else "changes"
        return [f"{changes} were not verified ({report.comparison_error})"]
    if report.is_unchanged:
        return [f"nothing differs from {base}: there was no change to verify{hint}"]
    return [] if is_since_given else [f"verified the changes since {base}{hint}"]
