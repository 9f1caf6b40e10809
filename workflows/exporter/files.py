"""Write the exported files, or compare them with those on disk.

Files without the generated header are not overwritten, and nor are pools that were edited by hand. For a kustomization
that the user maintains, report which entries must be added and which entries name missing files.

The *overlay* is the folder `overlay/`, which receives the manifests. The optional *bundle* is a kustomization in it
that installs the orchestrator with one `kubectl apply -k`. `export_to` works in four steps, so that a conflict is found
before any file is written:

1. Validate the Talos patches, and render every file in memory.
2. Compare the result with the disk. Each file to create, update or delete becomes a `Change`.
3. Write the changes, unless `check` is set.
4. Collect the notes, and the edits that the user's own kustomizations need.

A Python program can change the site before it exports it, for example to add a hook. The config file lacks that hook,
so a later `capi-rollout export` would drop it. A program's export is therefore marked with `PROGRAM_EXPORT_NOTICE`, and
the CLI refuses to overwrite it with other content.
"""

import os
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path, PurePosixPath

from guards.checks.expression import CelMissing
from guards.shared.messages.text import short_repr
from workflows.exporter.changes import Change
from workflows.exporter.disk import (
    disk_reader,
    existing_files,
    has_generated_header,
    list_files,
    plan_deletions,
    plan_updates,
    read_exported_patches,
    read_verbatim,
    refuse_newer_overlay,
    require_generated_bundle,
    write_changes,
)
from workflows.exporter.edited_pools import protect_edited_pools
from workflows.exporter.errors import HandWritten, OtherImage, Unreadable, Unwritable
from workflows.exporter.gate_notes import collect_gate_notes
from workflows.exporter.hand_written import (
    Kustomizations,
    Todo,
    after_changes,
    image_pin_changes,
    kustomization_notes,
    read_kustomizations,
    required_edits,
    with_backstop_listed,
)
from workflows.exporter.hook_notes import collect_hook_warnings
from workflows.exporter.overlay import (
    OVERLAY_ROOT,
    TEMPLATE_FILE,
    exported_folders,
    render_initial_kustomizations,
    render_overlay,
)
from workflows.exporter.patch_checks import check_patches
from workflows.exporter.placeholder_notes import hook_image_warnings, step_image_warning
from workflows.exporter.pool_by_pool import exported_pool_names, restrict_to_pool, select_files_of_pool
from workflows.exporter.programs import protect_program_export, removed_hook_notes
from workflows.exporter.replacement_notes import replacement_warnings
from workflows.manifests.metadata import Manifest
from workflows.site import Site, SiteError
from workflows.site.check_levels import UNCHECKED_EXPRESSIONS, has_unchecked_expressions
from workflows.site.model import as_site, is_changed_by_program
from workflows.yamls import plain as yamls
from workflows.yamls.header import GENERATED_HEADER, PROGRAM_EXPORT_NOTICE, TEMPLATE_PATH

__all__ = ["Exported", "HandWritten", "OtherImage", "Todo", "Unreadable", "Unwritable", "export", "export_to"]


@dataclass(frozen=True, slots=True)
class Exported:
    """The result of `export`: all generated `files`, the `changes` to them, and the `todos` left for you to edit."""

    files: tuple[PurePosixPath, ...]
    changes: tuple[Change, ...]
    todos: tuple[Todo, ...]
    notes: tuple[str, ...]
    """Notes and warnings for the user that do not fail the export."""
    validation: str = ""
    """A message stating that talosctl validated the Talos patches, or why it could not.

    Empty if there is nothing to report.
    """
    placeholder: str = ""
    """A warning if the step image or a hook's image is still a placeholder; otherwise empty."""
    not_checked: tuple[str, ...] = ()
    """A line for each rule that needs more than the config file, such as the network."""
    has_image: bool = True
    """False if the step image is still a placeholder."""


def export(
    site: Site | str | os.PathLike[str],
    root: str | os.PathLike[str],
    check: bool = False,
    image: bool = False,
    only: str | None = None,
) -> Exported:
    """Write the manifests of `site` to the folder `overlay/` in `root`, as `capi-rollout export` does.

    The source files of `python` hooks and of `customize` are imported, and so executed, even if `check` is true.

    Args:
        site: The configuration, or the path of its file.
        root: The folder that contains `overlay/`.
        check: Write nothing; only report the differences.
        image: Also update the image in a kustomization that you maintain.
        only: The name of one pool. Write only the changes to that pool.

    Raises:
        SiteError: A pool, check or hook is invalid, an object is too large, or `only` is no pool. Nothing was written.
        HandWritten: A file to write was not generated, or has a pool that was edited by hand. Nothing was written.
        Unreadable: An existing file cannot be read or parsed. Nothing was written.
        OtherImage: Your kustomization pins a different image, and `image` is false. Nothing was written.
        Unwritable: A file cannot be written. The files before it were written.
    """
    if not isinstance(only, str | None):
        raise SiteError(f"only is {short_repr(only)}, expected the name of a pool")
    return export_to(as_site(site), Path(root), check=check, image=image, only=only, is_cli=False)


def export_to(  # noqa: PLR0913 - the flags of the command
    site: Site, root: Path, *, check: bool, image: bool, only: str | None, is_cli: bool
) -> Exported:
    """Export as `export` does, for both the CLI and the Python API.

    With `is_cli`, raise `ProgramExportConflict` instead of overwriting what a Python program has exported.
    """
    if only is not None and only not in exported_pool_names(site):
        choices = ", ".join(exported_pool_names(site))
        raise SiteError(f"the config file exports no pool {only}. Next: choose one of {choices}")

    refuse_newer_overlay(root)
    patch_report = check_patches(site, partial(read_exported_patches, disk_reader(root)), only)
    if site.bundle:
        require_generated_bundle(root)

    user_kustomizations = read_kustomizations(site, disk_reader(root))
    is_from_program = is_changed_by_program(site)
    text_by_path = _render_files(site, user_kustomizations, is_from_program=is_from_program)

    changes = plan_updates(root, text_by_path)
    changes += plan_deletions(site, root, text_by_path)
    changes += image_pin_changes(site, root, user_kustomizations, may_update=image)
    changes = with_backstop_listed(root, changes)
    protect_edited_pools(site, root, select_files_of_pool(changes, only) if only else changes)
    if only:
        changes = list(restrict_to_pool(changes, only))
    if is_cli:
        protect_program_export(changes)

    paths_after_export = _paths_after_export(site, root, text_by_path, changes)

    # The changes were planned on normalized text, but a diff must apply to each file exactly as it is on disk.
    changes_on_disk = tuple(change.against(read_verbatim(root / change.path)) for change in changes)
    if not check:
        write_changes(root, changes_on_disk)

    user_kustomizations = after_changes(user_kustomizations, changes)
    todos = tuple(required_edits(site, user_kustomizations, paths_after_export, text_by_path))
    templates = _parse_templates_if_hooks(site, text_by_path)
    notes = (*patch_report.warnings, *_collect_notes(site, root, user_kustomizations, changes, templates))

    step_placeholder_warning = step_image_warning(site, user_kustomizations)
    placeholder_warnings = [step_placeholder_warning] if step_placeholder_warning else []
    placeholder_warnings += hook_image_warnings(site, templates, user_kustomizations)
    return Exported(
        files=tuple(text_by_path),
        changes=changes_on_disk,
        todos=todos,
        notes=notes,
        validation=patch_report.validation_message,
        placeholder="\n".join(placeholder_warnings),
        not_checked=tuple(patch_report.skipped_check_messages),
        has_image=not step_placeholder_warning,
    )


def _render_files(
    site: Site, user_kustomizations: Kustomizations, *, is_from_program: bool
) -> dict[PurePosixPath, str]:
    """Return the text of each exported file, except the kustomizations that the user already maintains."""
    text_by_path = render_overlay(site) | render_initial_kustomizations(site)
    if is_from_program:
        body = text_by_path[TEMPLATE_PATH].removeprefix(GENERATED_HEADER)
        text_by_path[TEMPLATE_PATH] = GENERATED_HEADER + PROGRAM_EXPORT_NOTICE + body
    return {path: text for path, text in text_by_path.items() if path not in user_kustomizations}


def _paths_after_export(
    site: Site, root: Path, text_by_path: dict[PurePosixPath, str], changes: list[Change]
) -> set[PurePosixPath]:
    """Return the files that the exported folders will contain once the changes are written."""
    deleted_paths = {change.path for change in changes if change.new is None}
    return {*existing_files(site, root), *text_by_path} - deleted_paths


def _parse_templates_if_hooks(site: Site, text_by_path: dict[PurePosixPath, str]) -> dict[str, Manifest]:
    """Return the exported templates by name, if there are hooks. Building them again would import the hooks twice."""
    if not site.has_hooks:
        return {}
    workflow_template = yamls.load(text_by_path[OVERLAY_ROOT / "argo-workflows" / TEMPLATE_FILE])
    return {template["name"]: template for template in workflow_template["spec"]["templates"]}


def _collect_notes(
    site: Site, root: Path, user_kustomizations: Kustomizations, changes: list[Change], templates: dict[str, Manifest]
) -> Iterator[str]:
    yield from kustomization_notes(site, user_kustomizations)
    yield from _abandoned_overlay_notes(site, root)
    yield from site.migration_notes
    yield from collect_gate_notes(site, root, changes)
    if has_unchecked_expressions(site):
        yield f"warning: {UNCHECKED_EXPRESSIONS}. Next: {CelMissing.COMMAND}"
    yield from collect_hook_warnings(site, templates)
    yield from removed_hook_notes(changes)
    yield from replacement_warnings(changes)


def _abandoned_overlay_notes(site: Site, root: Path) -> Iterator[str]:
    """Yield a note for each generated overlay folder that no cluster in rollout.yaml uses any more."""
    existing = {OVERLAY_ROOT / folder.name for folder in (root / OVERLAY_ROOT).glob("*/")}
    abandoned_folders = existing - set(exported_folders(site))
    for path in sorted(abandoned_folders):
        generated = [file for file in list_files(root, path) if has_generated_header(root / file)]
        if generated:
            files = " ".join(map(str, generated))
            yield (
                f"{path} is the overlay of no cluster of the site. Its objects stay as they are while it is in git; "
                "after that a tool that prunes deletes them, and their machines, unless another folder has them. "
                "A kustomization that still lists a removed file no longer builds, so edit that too. "
                f"Next: git rm {files}; or, to keep them as yours, delete their first line"
            )
