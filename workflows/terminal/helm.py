"""The flag `--helm` of the commands that read a GitOps tree."""

import shutil
from typing import Annotated

import typer

from guards.exits import Exit
from workflows.terminal.problem import CommandError

HelmOption = Annotated[bool, typer.Option("--helm", help="Render local charts with `helm template`.")]


def find_helm(is_enabled: bool) -> str | None:
    """Return the path of helm, or None if charts are not to be rendered. Raises `CommandError`."""
    if not is_enabled:
        return None
    path = shutil.which("helm")
    if path is None:
        advice = "install it, or run the command without --helm"
        raise CommandError(Exit.USAGE, f"--helm: helm is not on PATH. Next: {advice}")
    return path
