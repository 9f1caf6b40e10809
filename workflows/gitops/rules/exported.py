"""The rule `export`: the exported files are what the config file says, and `export` would not refuse it.

Otherwise a merged upgrade or window does nothing, and the next `export` replaces machines in an unrelated pull request.
This module compares the pools and the step image, and `exported_files` everything else. Parsed objects are compared, so
formatting does not count.

A pool that differs was either *edited*, which its checksum shows, or is *behind* the config file. An edit is always an
error. Being behind is only a warning if the user may have meant it, which git must confirm: after `export --only`, or
if a Python program has changed the config.
"""

import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from guards.core.wording.phrases import join_truncated
from guards.shared.argo.hooks import Phase
from guards.shared.located import SourceLocation, YamlNode
from workflows.exporter.checksums import Pools, compute_checksums, group_by_pool, read_checksums
from workflows.exporter.pool_files import build_pool_files, describe_difference
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.repository.config_files import CONFIG_FILE, export_command, find_cluster_entries, is_generated
from workflows.gitops.rules.config_file import load_config
from workflows.gitops.tree import Tree
from workflows.site import Site
from workflows.yamls.header import PROGRAM_EXPORT_NOTICE, TEMPLATE_PATH

RULE = "export"


class _PoolFile(NamedTuple):
    """A generated file with pools, and what the config file says that it should have."""

    path: str
    actual: Pools
    expected: Pools
    checksums: dict[str, str]  # as `export` recorded them


def _is_left_unexported(path: str, site: Site, files: list[_PoolFile], before: Tree) -> bool:
    """Return whether the config's pools have changed since `before`, although none of its exported pools has."""
    old_site = load_config(before, path)
    is_changed = old_site is None or build_pool_files(old_site) != build_pool_files(site)
    return is_changed and all(_read_pools(before, file.path) == file.actual for file in files)


def are_pools_exported(tree: Tree, config_path: str) -> bool:
    """Return whether the tree is known to have each pool exactly as this config file would export it."""
    site = load_config(tree, config_path)
    if site is None:
        return False
    files = _read_pool_files(tree, config_path, site)
    return len(files) == len(build_pool_files(site)) and all(file.actual == file.expected for file in files)


def check_exports(tree: Tree, before: Tree | None) -> Iterator[VerifyFinding]:
    """Yield what differs, or why `export` would refuse. `before` is None without an earlier commit."""
    for path, site in _load_configs(tree):
        from workflows.gitops.rules import exported_files  # it needs Hera, which takes a second to load

        files = _read_pool_files(tree, path, site)
        is_from_program = _is_from_program(tree, path)
        findings = list(_check_image(tree, path, site, is_from_program=is_from_program))
        if any(file.actual != file.expected for file in files):
            is_left_unexported = before is None or _is_left_unexported(path, site, files, before)
            may_be_intended = not is_left_unexported and (is_from_program or _is_partly_exported(files))
            hint = "; export with your Python program" if is_from_program else ""
            findings += _check_pools(tree, path, files, hint, may_be_intended=may_be_intended)

        overlay = exported_files.Overlay(tree, path, site, compared_paths={file.path for file in files})
        if is_from_program:
            yield from findings or exported_files.check_program_export(overlay, before)
        else:
            yield from exported_files.check_overlay(overlay, before, findings)


def _is_from_program(tree: Tree, config_path: str) -> bool:
    return PROGRAM_EXPORT_NOTICE.rstrip() in (tree.document_cache.read_text(_beside(config_path, TEMPLATE_PATH)) or "")


def describe_uncompared(tree: Tree) -> Iterator[str]:
    """Yield a note on each part of an export that only code of the repository could generate, or that has no config."""
    for path, site in _load_configs(tree):
        if _is_from_program(tree, path):
            yield f"only the pools were compared with {path}, because a Python program has exported it"
        elif site.customize or any(hook.python for phase in Phase for hook in site.hooks_in(phase)):
            command = f"{export_command(path)} --check"
            yield f"the steps of the WorkflowTemplates were not compared, which executes your Python. Next: {command}"

    config_folders = {Path(path).absolute().parent for path in tree.paths if os.path.basename(path) == CONFIG_FILE}
    paths = {item.file_path for item in tree.raw_objects if item.is_pool}
    paths = {path for path in paths if config_folders.isdisjoint(Path(path).absolute().parents)}
    folders = sorted({os.path.dirname(path) or "." for path in paths if _is_comparable(tree, path)})
    if folders:
        subject = f"the exported pools in {join_truncated(folders)}"
        yield f"{subject} were not compared with {CONFIG_FILE}; verify the folder that has that file"


def _check_pools(
    tree: Tree, config_path: str, files: list[_PoolFile], hint: str, *, may_be_intended: bool
) -> Iterator[VerifyFinding]:
    """Yield an error for each edited pool, and one finding for all the pools that are behind."""
    effects = {}  # by folder and pool, because a worker pool is in two files
    for file in files:
        checksums = compute_checksums(file.actual)
        for pool in _differing_pools(file):
            effect = f"{pool} {describe_difference(pool, file.actual, file.expected)}"
            if pool not in file.actual and pool not in file.checksums:
                effect = f"{pool} would be added"

            if file.checksums and file.checksums.get(pool) != checksums.get(pool):
                text = f"was edited without {config_path}; change both, or undo the edit. On export, {effect}"
                yield make_error(RULE, file.path, SourceLocation(file.path, 1), text)
            else:
                effects[os.path.dirname(file.path), pool] = effect

    if effects:
        make_finding = make_warning if may_be_intended else make_error
        text = f"does not match the exported pools{hint}. On export, {join_truncated(list(effects.values()))}"
        yield make_finding(RULE, config_path, _find_key(tree, config_path), text, next=export_command(config_path))


def _check_image(tree: Tree, config_path: str, site: Site, *, is_from_program: bool) -> Iterator[VerifyFinding]:
    """Compare the image of the steps. A template needs the image of the version that has exported it."""
    path = _beside(config_path, TEMPLATE_PATH)
    if not _is_comparable(tree, path):
        return
    exported = next(_find_step_images(tree.document_cache.read_documents(path) or []), None)
    if exported not in (None, site.image.reference):
        tool = "your Python program" if is_from_program else "the CLI"
        text = (
            f"was exported for the image {exported}, but {config_path} has {site.image.reference}; "
            f"export with {tool}, after you have installed that image's version of capi-rollout"
        )
        make_finding = make_warning if is_from_program else make_error
        place = _find_key(tree, config_path, "image")
        yield make_finding(RULE, path, place, text, next=f"{export_command(config_path)} --image")


def _find_step_images(documents: list[YamlNode]) -> Iterator[str]:
    for document in documents:
        for template in document.items("spec", "templates"):
            if template.text("name") == "preflight" and (image := template.text("script", "image")):
                yield image


def _differing_pools(file: _PoolFile) -> list[str]:
    return [pool for pool in file.expected | file.actual if file.actual.get(pool) != file.expected.get(pool)]


def _is_partly_exported(files: list[_PoolFile]) -> bool:
    """Return whether no pool is edited, and some pool matches. A worker pool is in two files of one folder."""
    if any(file.checksums != compute_checksums(file.actual) for file in files):
        return False
    pools = {(os.path.dirname(file.path), pool) for file in files for pool in file.expected}
    differing = {(os.path.dirname(file.path), pool) for file in files for pool in _differing_pools(file)}
    return bool(pools - differing)


def _load_configs(tree: Tree) -> Iterator[tuple[str, Site]]:
    for path in dict.fromkeys(entry.node.place.path for entry in find_cluster_entries(tree.documents)):
        if site := load_config(tree, path):
            yield path, site


def _read_pool_files(tree: Tree, config_path: str, site: Site) -> list[_PoolFile]:
    files = []
    for relative_path, expected in build_pool_files(site).items():
        path = _beside(config_path, relative_path)
        if _is_comparable(tree, path):
            checksums = read_checksums((tree.document_cache.read_text(path) or "").replace("\r", ""))
            files.append(_PoolFile(path, _read_pools(tree, path), expected, checksums))
    return files


def _read_pools(tree: Tree, path: str) -> Pools:
    manifests = tree.document_cache.read_objects(path)
    return group_by_pool(item.root.to_python() for item in manifests if item.root.text("metadata", "name"))


def _is_comparable(tree: Tree, path: str) -> bool:
    """Return whether the file is generated and not excluded. One that does not parse has a finding already."""
    cache = tree.document_cache
    return path in tree.paths and is_generated(cache, path) and path not in cache.findings_by_path


def _beside(config_path: str, relative_path: PurePosixPath) -> str:
    return os.path.normpath(os.path.join(os.path.dirname(config_path), relative_path))


def _find_key(tree: Tree, config_path: str, *key: str) -> SourceLocation:
    documents = tree.document_cache.read_documents(config_path) or []
    return documents[0].find_nearest(*key)[0].place
