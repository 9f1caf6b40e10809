"""Keep the CLI, which reads only the config file, from dropping what a Python program has added to it.

A program can load the config, add hooks with `Site.with_hooks`, and export the result. A later `capi-rollout export`
knows nothing of those hooks, and would silently remove them. A program's export therefore has a marker in the second
line of the WorkflowTemplate's file, and the CLI refuses to change an export with that marker.
"""

import re
from collections.abc import Iterable, Iterator, Sequence

from guards.shared.argo.hooks import HOOK_TEMPLATE_PREFIX
from workflows.exporter.changes import Change
from workflows.yamls.header import PROGRAM_EXPORT_NOTICE, TEMPLATE_PATH


class ProgramExportConflict(Exception):
    """A program's export would be overwritten. Nothing was written."""

    def __init__(self, lost_hooks: Sequence[str]) -> None:
        examples = f", among them {', '.join(lost_hooks)}" if lost_hooks else ""
        super().__init__(
            f"{TEMPLATE_PATH} was exported by a Python program that changed the config, as with `with_hooks`, and this "
            f"export would drop those changes{examples}. Nothing was written. "
            "Next: export with that program; or move its changes into the config file, "
            f"and delete the second line of {TEMPLATE_PATH.name}"
        )


def protect_program_export(changes: Sequence[Change]) -> None:
    """Raise `ProgramExportConflict` if the changes overwrite a program's export with anything but the same content."""
    for change in changes:
        if change.path != TEMPLATE_PATH:
            continue
        if not change.old or PROGRAM_EXPORT_NOTICE not in change.old:
            continue
        only_removes_marker = len(changes) == 1 and change.old.replace(PROGRAM_EXPORT_NOTICE, "") == change.new
        if not only_removes_marker:
            raise ProgramExportConflict(_removed_hook_names(change))


def removed_hook_notes(changes: Iterable[Change]) -> Iterator[str]:
    """Yield a note for each hook that the export removes.

    Earlier releases wrote no marker, so a hook in an unmarked file may still have come from a program.
    """
    for change in changes:
        if change.path == TEMPLATE_PATH:
            for name in _removed_hook_names(change):
                yield f"This export removes the step {name}. If a program of yours added it, export with that program."


def _removed_hook_names(change: Change) -> list[str]:
    return sorted(_find_hook_names(change.old) - _find_hook_names(change.new))


def _find_hook_names(text: str | None) -> set[str]:
    """Return the names of the hook templates in the text of an exported WorkflowTemplate."""
    return set(re.findall(rf"(?m)^ *(?:- )?name: ({HOOK_TEMPLATE_PREFIX}(?:before|after)-[a-z0-9-]+)$", text or ""))
