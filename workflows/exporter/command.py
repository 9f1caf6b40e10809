"""The `export` command."""

import shlex
from pathlib import Path
from typing import Annotated

import typer

from guards.exits import Exit
from workflows.exporter.for_commands import export_files
from workflows.terminal.console import Output, OutputOption, Problem, emit, reported, say, warn
from workflows.terminal.no_effect import no_effect
from workflows.terminal.options import SITE, load_site

EXAMPLES = """\b
examples:
  capi-rollout export           write the files that changed
  capi-rollout export --check   exit with code 3 if a file is out of date
  capi-rollout export --diff    the same, and print a diff
  capi-rollout export --image   after changing image.tag
  capi-rollout export --only homelab-workers
  capi-rollout export --site ~/gitops/rollout.yaml"""


@reported
def export(  # noqa: PLR0913 - a parameter is a flag
    site: Annotated[Path, typer.Option(metavar="FILE", help="Config file; overlay/ is written next to it.")] = SITE,
    check: Annotated[bool, typer.Option("--check", help="List out-of-date files; write nothing.")] = False,
    diff: Annotated[bool, typer.Option("--diff", help="Like --check, but print a unified diff.")] = False,
    only: Annotated[
        str | None, typer.Option(metavar="POOL", help="Update only this control plane or MachineDeployment.")
    ] = None,
    image: Annotated[bool, typer.Option("--image", help="Also update the image tag in your kustomization.")] = False,
    output: OutputOption = Output.TABLE,
) -> None:
    """Generate the kustomize overlay (WorkflowTemplate, trigger, RBAC, pools) from the config file.

    Files that you wrote are never overwritten. If your kustomization needs changes, they are printed.
    Talos patches are validated offline with talosctl, if it is on PATH.
    The files of `python` hooks and of `customize` are imported, and so executed, also with --check and --diff.
    """
    if output is not Output.TABLE:
        warn(no_effect(f"beyond --check with -o {output}", diff=diff))
    found = export_files(load_site(site, for_export=True), site.parent, check=check or diff, image=image, only=only)
    rows = [{"path": str(change.path), "change": change.verb} for change in found.changes]
    todos = [
        {"path": str(todo.path), "add": todo.add, "remove": todo.remove, "moved": list(todo.moved)}
        for todo in found.todos
    ]
    changed = [f"{row['change']} {row['path']}" for row in rows]
    emit(
        {"files": [str(path) for path in found.files], "changes": rows, "kustomizations": todos},
        output,
        table="".join(each.diff() for each in found.changes) if diff else "\n".join(changed),
        name="\n".join(row["path"] for row in rows),
        verbatim=True,  # a diff must apply
    )
    notes = (*found.notes, found.validation, *found.not_checked, found.placeholder)
    for text in filter(None, (*(todo.text().rstrip() for todo in found.todos), *notes)):
        say(text)
    if (check or diff) and (rows or todos):
        raise Problem(Exit.REFUSED, _differs(len(rows), len(found.files), len(todos), _writing(site, only, image)))
    say(f"{len(found.files)} files, {len(rows)} written" if rows else f"{len(found.files)} files are up to date")


def _writing(site: Path, only: str | None, image: bool) -> str:
    """Return the command that writes exactly what a check with these flags has compared."""
    flags = [*(["--site", str(site)] if site != SITE else []), *(["--only", only] if only else [])]
    return shlex.join(["capi-rollout", "export", *flags, *(["--image"] if image else [])])


def _differs(changed: int, files: int, todos: int, command: str) -> str:
    parts = [f"{changed} of {files} files differ. Next: {command}"] if changed else []
    parts += [f"{todos} of your kustomizations need changes. Next: make the edits listed above"] if todos else []
    return ". ".join(parts)
