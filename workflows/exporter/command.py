"""The `export` command."""

import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from guards.exits import Exit
from guards.shared.messages.remedies import safe_remedy
from workflows.exporter.for_commands import export_files
from workflows.terminal.console import (
    OutputFormat,
    OutputOption,
    handle_command_errors,
    print_message,
    print_output,
    print_warnings,
)
from workflows.terminal.options import DEFAULT_SITE_FILE, load_site
from workflows.terminal.problem import CommandError
from workflows.terminal.target import unused_flag_warnings

if TYPE_CHECKING:
    from workflows.exporter.files import Exported
    from workflows.site import Site

EXAMPLES = """\b
examples:
  capi-rollout export           write the files that changed
  capi-rollout export --check   exit with code 3 if a file is out of date
  capi-rollout export --diff    the same, and print a diff
  capi-rollout export --image   after changing the image
  capi-rollout export --only homelab-workers
  capi-rollout export --site ~/gitops/rollout.yaml"""


@handle_command_errors
def export(  # noqa: PLR0913 - a parameter is a flag
    site: Annotated[
        Path, typer.Option(metavar="FILE", help="Config file; overlay/ is written next to it.")
    ] = DEFAULT_SITE_FILE,
    check: Annotated[bool, typer.Option("--check", help="List out-of-date files; write nothing.")] = False,
    diff: Annotated[bool, typer.Option("--diff", help="Like --check, but print a unified diff.")] = False,
    only: Annotated[
        str | None, typer.Option(metavar="POOL", help="Update only this control plane or MachineDeployment.")
    ] = None,
    image: Annotated[bool, typer.Option("--image", help="Also update the image in your kustomization.")] = False,
    output: OutputOption = OutputFormat.TABLE,
) -> None:
    """Generate the kustomize overlay (WorkflowTemplate, trigger, RBAC, pools) from the config file.

    Files that you wrote and pools that you edited are never overwritten. Changes that your kustomization needs are
    printed.
    Talos patches are validated offline with talosctl, if it is on PATH.
    The files of `python` hooks and of `customize` are imported, and so executed, also with --check and --diff.
    """
    if output is not OutputFormat.TABLE:
        print_warnings(unused_flag_warnings(f"beyond --check with -o {output}", diff=diff))

    config = load_site(site, for_export=True)
    is_check_only = check or diff
    exported = export_files(config, site.parent, check=is_check_only, image=image, only=only)
    _print_changes(exported, output, diff=diff)
    _print_notes(exported, config)

    is_out_of_date = exported.changes or exported.todos
    if is_check_only and is_out_of_date:
        command = _format_export_command(site, only, image)
        raise _out_of_date_error(exported, command)
    if exported.changes:
        print_message(f"{len(exported.files)} files, {len(exported.changes)} written")
    else:
        print_message(f"{len(exported.files)} files are up to date")


def _print_changes(exported: Exported, output: OutputFormat, *, diff: bool) -> None:
    """Print the changed files to standard output, in the requested format."""
    edits = []
    for todo in exported.todos:
        edits.append({"path": str(todo.path), "add": todo.add, "remove": todo.remove, "moved": list(todo.moved)})
    document = {
        "files": [str(path) for path in exported.files],
        "changes": [{"path": str(change.path), "change": change.verb} for change in exported.changes],
        "kustomizations": edits,
    }

    if diff:
        text = "".join(change.diff() for change in exported.changes)
    else:
        text = "\n".join(f"{change.verb} {change.path}" for change in exported.changes)
    paths = "\n".join(str(change.path) for change in exported.changes)
    print_output(document, output, table=text, name=paths, verbatim=True)  # verbatim, because a diff must apply


def _print_notes(exported: Exported, config: Site) -> None:
    """Print the edits that the user must make to their kustomizations, and then all warnings."""
    from workflows.exporter.overlay import OVERLAY_ROOT
    from workflows.exporter.replacement_notes import new_pool_notes
    from workflows.safeguards import describe_disabled_safeguards, describe_safeguard_needs

    for todo in exported.todos:
        print_message(todo.text().rstrip())
    for note in (exported.validation, *exported.not_checked, exported.placeholder):
        if note:
            print_message(note)
    # The needs are news only if more than the pools has changed.
    pool_folders = {OVERLAY_ROOT / cluster.overlay for cluster in config.clusters if cluster.overlay}
    changes_installation = any(change.path.parent not in pool_folders for change in exported.changes)
    needs = describe_safeguard_needs(config) if changes_installation else ()
    for note in (*needs, *describe_disabled_safeguards(config)):
        print_message(note)
    for note in (*exported.notes, *new_pool_notes(exported.changes)):
        print_message(note)


def _format_export_command(site: Path, only: str | None, image: bool) -> str:
    """Return the command that writes exactly what a check with these flags has compared."""
    words = ["capi-rollout", "export"]
    if site != DEFAULT_SITE_FILE:
        words += ["--site", str(site)]
    if only:
        words += ["--only", only]
    if image:
        words.append("--image")
    return shlex.join(words)


def _out_of_date_error(exported: Exported, command: str) -> CommandError:
    causes = []
    if exported.changes:
        causes.append(f"{len(exported.changes)} of {len(exported.files)} files differ")
    if exported.todos:
        causes.append(f"{len(exported.todos)} of your kustomizations need changes")
    edits = "make the edits listed above" if exported.todos else ""
    return CommandError(Exit.REFUSED, ", and ".join(causes), safe_remedy(edits, command if exported.changes else ""))
