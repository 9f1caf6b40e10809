"""The step of `install` that exports the manifests into the overlay folder."""

from collections.abc import Collection
from pathlib import Path

from guards.exits import Exit
from workflows.exporter.changes import Change
from workflows.exporter.for_commands import export_files
from workflows.exporter.gate_notes import crd_install_note
from workflows.install.steps import InstallStep
from workflows.site import Site
from workflows.terminal.options import load_site
from workflows.terminal.problem import CommandError


def export_steps(site: Site, path: Path, *, applies: bool) -> tuple[list[InstallStep], list[str]]:
    """Return the step that writes the files, unless they are up to date, and the notes of `export`.

    `applies` is whether `install` will also apply the files.
    """
    export = export_files(site, path.parent, check=True)
    if not export.has_image:
        raise CommandError(Exit.REFUSED, f"{site.image.placeholder_warning} Nothing was changed")

    todos = [todo.text().rstrip() for todo in export.todos]
    # A todo is an edit that `export` leaves to the user. Until it is made, kubectl would miss some objects.
    would_apply_partly = applies and bool(todos)
    # This is refused even with --no-apply: a binding whose RolloutPermit is in another namespace rejects every update.
    would_move_objects = any(todo.moved for todo in export.todos)
    if would_apply_partly or would_move_objects:
        raise CommandError(Exit.REFUSED, "\n".join([*todos, "Nothing was changed. Next: make these edits"]))

    notes = [*todos, *export.notes, export.validation, *export.not_checked, export.placeholder]
    notes = [note for note in notes if note and note != crd_install_note(path.parent)]  # `install` creates the CRD
    if not export.changes:
        return [], notes

    def write() -> None:
        export_files(load_site(path, for_export=True), path.parent, check=False)

    details = _describe_changes(export.changes)
    return [InstallStep(f"Export the manifests into {path.parent / 'overlay'}", write, details)], notes


def _describe_changes(changes: Collection[Change]) -> tuple[str, ...]:
    if all(change.old is None for change in changes):
        return (f"create {len(changes)} files",)
    return tuple(f"{change.verb} {change.path}" for change in changes)
