"""The part of the rule `export` that renders the whole overlay with the exporter, and compares the tree with it.

No code of the repository runs. With `python` hooks or `customize`, the steps of the WorkflowTemplates are therefore
unknown. Their parameters are still compared, and those hold the windows, approvals, checks and the list of hooks.
"""

import json
import os
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import PurePosixPath

from guards.core.wording.phrases import join_truncated
from guards.kube.argo.applied import find_site_values_input
from guards.kube.fields import get_list
from guards.shared.argo.hooks import Phase
from guards.shared.located import SourceLocation
from guards.shared.yaml_reading import parse_documents
from workflows.exporter import disk, hand_written
from workflows.exporter.errors import HandWritten, OtherImage, Unreadable
from workflows.exporter.overlay import DRILL_FILE, exported_folders, render_initial_kustomizations, render_overlay
from workflows.exporter.patch_checks import BadPatches, check_patches, require_well_written_patches
from workflows.gitops.findings import Severity, VerifyFinding, make_error, make_warning
from workflows.gitops.repository.config_files import edit_and_export_command, export_command
from workflows.gitops.rules.config_file import find_load_problems, load_config
from workflows.gitops.tree import Tree
from workflows.manifests.metadata import Manifest
from workflows.site import Site, SiteError
from workflows.yamls.header import GENERATED_HEADER, TEMPLATE_PATH

_RULE = "export"
_TEMPLATES_WITH_HOOKS = (TEMPLATE_PATH, TEMPLATE_PATH.with_name(DRILL_FILE))


@dataclass(frozen=True)
class Overlay:
    """The export beside one config file of a tree. Its paths are relative to the folder of that file."""

    tree: Tree
    config_path: str
    site: Site
    compared_paths: set[str]  # the files whose pools the caller compares, as the tree names them

    def locate(self, path: PurePosixPath) -> str:
        return os.path.normpath(os.path.join(os.path.dirname(self.config_path), path))

    def read(self, path: PurePosixPath) -> str | None:
        text = self.tree.document_cache.read_text(self.locate(path))
        return None if text is None else disk.normalize_file(text)

    @cached_property
    def expected(self) -> dict[PurePosixPath, str]:
        """Return the text of each file that every export overwrites. Raises SiteError."""
        return render_overlay(self.site.without_imports())

    @property
    def code_files(self) -> list[PurePosixPath]:
        """Return the files of the `python` hooks and of `customize`, which are written as FILE:NAME."""
        functions = [self.site.customize, *(hook.python for phase in Phase for hook in self.site.hooks_in(phase))]
        return [PurePosixPath(str(function).partition(":")[0]) for function in functions if function]

    @property
    def place(self) -> SourceLocation:
        documents = self.tree.document_cache.read_documents(self.config_path) or []
        return documents[0].place


def check_overlay(overlay: Overlay, before: Tree | None, findings: list[VerifyFinding]) -> Iterator[VerifyFinding]:
    """Yield why `export` would refuse, or else what it would change. `findings` are those about pools and the image."""
    if find_load_problems(overlay.tree, overlay.config_path):
        yield from findings  # `check_config_loads` has the refusal
        return

    read_patches = partial(disk.read_exported_patches, overlay.read)
    try:
        if findings:  # otherwise the rules about machines see these very pools in the tree
            check_patches(overlay.site, read_patches)
        else:
            require_well_written_patches(overlay.site, read_patches)
        stale_paths = list(_find_stale_files(overlay))
        # An error about the pools or the image already leads to an export, which writes these files too.
        if not any(finding.severity is Severity.ERROR for finding in findings):
            findings = [*findings, *_check_kustomizations(overlay), *_report_stale_files(overlay, stale_paths)]
    except BadPatches as error:
        for problem in error.problems:
            text = f"cannot be exported: {problem}"
            command = edit_and_export_command(overlay.config_path)
            yield make_error(_RULE, overlay.config_path, overlay.place, text, next=command)
        return
    except (SiteError, HandWritten, OtherImage, Unreadable) as error:
        reasons = " ".join(str(error).replace(" Nothing was written.", "").split())
        command = f"{export_command(overlay.config_path)} --check"
        yield make_error(_RULE, overlay.config_path, overlay.place, f"cannot be exported: {reasons}", next=command)
        return
    yield from findings or _check_code_files(overlay, before)


def check_program_export(overlay: Overlay, before: Tree | None) -> Iterator[VerifyFinding]:
    """Report a change of the config file that the program has not exported. What else the program sets is unknown."""
    old_site = load_config(before, overlay.config_path) if before else None
    if before is None or old_site is None or dict(old_site) == dict(overlay.site):
        return
    old = Overlay(before, overlay.config_path, old_site, overlay.compared_paths)
    try:
        changed_paths = [path for path, text in overlay.expected.items() if old.expected.get(path) != text]
    except SiteError:
        return  # the program may repair what the config file alone cannot export
    if changed_paths and all(old.read(path) == overlay.read(path) for path in changed_paths):
        text = "has changed, but its exported files have not; export with your Python program"
        yield make_error(_RULE, overlay.config_path, overlay.place, text)


def _find_stale_files(overlay: Overlay) -> Iterator[PurePosixPath]:
    """Yield the files that `export` would create, update or delete. Raises what `export` raises."""
    skipped_paths = overlay.compared_paths | overlay.tree.excluded_paths
    kustomizations = hand_written.read_kustomizations(overlay.site, overlay.read)
    expected = overlay.expected | render_initial_kustomizations(overlay.site)
    for path, text in expected.items():
        if path in kustomizations or overlay.locate(path) in skipped_paths:
            continue
        actual = overlay.read(path)
        if actual is not None and not actual.startswith(GENERATED_HEADER):
            raise HandWritten(path)
        if actual is None or (actual != text and not _has_same_objects(overlay, path, text)):
            yield path

    folders = {overlay.locate(folder): folder for folder in exported_folders(overlay.site)}
    for folder, name in map(os.path.split, overlay.tree.paths):
        if folder not in folders or not name.endswith(".yaml"):
            continue
        path = folders[folder] / name
        if path not in expected and (overlay.read(path) or "").startswith(GENERATED_HEADER):
            yield path


def _has_same_objects(overlay: Overlay, path: PurePosixPath, expected: str) -> bool:
    if overlay.locate(path) in overlay.tree.document_cache.findings_by_path:
        return True  # the file does not parse, which has a finding of its own
    documents = overlay.tree.document_cache.read_documents(overlay.locate(path)) or []
    actual_objects = [document.to_python() for document in documents]
    expected_objects = [document.to_python() for document in parse_documents(expected, str(path))]
    if not (overlay.code_files and path in _TEMPLATES_WITH_HOOKS and actual_objects):
        return actual_objects == expected_objects

    has, needs = _list_parameters(actual_objects[0]), _list_parameters(expected_objects[0])
    if overlay.site.customize:  # it may add parameters, but change none
        return all(parameter in has for parameter in needs)
    return has == needs


def _list_parameters(template: Manifest) -> list[object]:
    """Return a template's run parameters, and the input that holds each cluster's own values."""
    return [*get_list(template, "spec", "arguments", "parameters"), find_site_values_input(template)]


def _report_stale_files(overlay: Overlay, paths: list[PurePosixPath]) -> Iterator[VerifyFinding]:
    if paths:
        names = join_truncated([path.name for path in paths])
        text = f"is not exported, or was exported by another version of capi-rollout: `export` would change {names}"
        yield make_error(_RULE, overlay.config_path, overlay.place, text, next=export_command(overlay.config_path))


def _check_kustomizations(overlay: Overlay) -> Iterator[VerifyFinding]:
    """Yield what the user's kustomizations lack. The rules `build` and `namespace` report their other faults."""
    kustomizations = hand_written.read_kustomizations(overlay.site, overlay.read)
    hand_written.require_same_image(overlay.site, kustomizations)
    for todo in hand_written.required_edits(overlay.site, kustomizations, files=set(), texts={}):
        if todo.add:
            path = overlay.locate(todo.path)
            text = f"is yours and lacks {json.dumps(todo.add)}"
            yield make_error(_RULE, path, SourceLocation(path, 1), text)


def _check_code_files(overlay: Overlay, before: Tree | None) -> Iterator[VerifyFinding]:
    """Warn if Python code has changed and the template has not. Only executing the code tells whether it should."""
    if before is None:
        return
    old = replace(overlay, tree=before)
    if old.read(TEMPLATE_PATH) != overlay.read(TEMPLATE_PATH):
        return
    for file in dict.fromkeys(overlay.code_files):
        if old.read(file) != overlay.read(file):
            path = overlay.locate(file)
            text = "has changed, but the exported WorkflowTemplate has not, so runs may still have the old code"
            yield make_warning(_RULE, path, SourceLocation(path, 1), text, next=export_command(overlay.config_path))
