"""Report a config file that does not load. Loading reads its patch files, but does not import its hooks."""

import errno
import os
import re
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from workflows.site.config_file import SiteError, error_places, read_document
from workflows.site.model import load
from workflows.site.shorthand import PATCHES_KEY
from workflows.verify.files import UnreadableFile
from workflows.verify.findings import Severity, VerifyFinding, make_error, make_warning
from workflows.verify.generated import CONFIG_FILE, is_generated
from workflows.verify.tree import Tree
from workflows.yamls.header import TEMPLATE_PATH
from workflows.yamls.located import SourceLocation, YamlNode

_CONFIG_KEY = re.compile(r"^(clusters|enforce):", re.MULTILINE)
_MANIFEST_KEY = re.compile(r"^kind:", re.MULTILINE)


def check_config_loads(tree: Tree) -> Iterator[VerifyFinding]:
    for path in tree.paths:
        if _is_config(tree, path):
            yield from find_load_problems(tree, path)


def find_load_problems(tree: Tree, path: str) -> list[VerifyFinding]:
    """Load a config file as `export` does, but from the tree, which may be a commit."""
    if not tree.document_cache.file_reader.exists(path):
        return []
    read_file = partial(_read_file, tree)
    try:
        config = read_document(Path(path), read_file)
        if problems := list(_check_patch_files(tree, config)):
            return problems
        load(path, for_export=True, read_file=read_file)
    except UnreadableFile:
        return []  # the document cache reports it, and `export` may still be able to read it
    except SiteError as error:
        return [_report_load_error(tree, path, error)]
    return []


def _report_load_error(tree: Tree, path: str, error: SiteError) -> VerifyFinding:
    places = error_places(error) or (SourceLocation(path, 1),)
    # A mistake in the config file goes before one in a patch file, so that `verify rollout.yaml` shows it.
    place = min(places, key=lambda place: place.path != path)
    for syntax_error in tree.document_cache.findings_by_path.get(place.path, ()):
        if places == (syntax_error.place,):  # reuse that finding, because equal findings are shown once
            return replace(syntax_error, severity=Severity.ERROR)

    reasons = "; ".join(line.strip() for line in str(error).splitlines())
    return make_error("malformed", "config file", place, f"does not load: {reasons}")


def _read_file(tree: Tree, path: Path) -> str:
    text = tree.document_cache.file_reader.read_text(str(path))
    if text is None:
        raise FileNotFoundError(errno.ENOENT, "not a file of this tree")
    return text


def _is_config(tree: Tree, path: str) -> bool:
    """Return whether the file is this tool's config file, since other tools use the name `rollout.yaml` too.

    The raw text is searched, because the file may not be valid YAML. An emptied file is known only by its export.
    """
    if os.path.basename(path) != CONFIG_FILE:
        return False
    text = tree.document_cache.read_text(path) or ""
    if _MANIFEST_KEY.search(text) or tree.document_cache.read_objects(path):
        return False
    return bool(_CONFIG_KEY.search(text)) or _has_export_beside(tree, path)


def _has_export_beside(tree: Tree, config_path: str) -> bool:
    template_path = Path(config_path).parent / TEMPLATE_PATH
    return is_generated(tree.document_cache, str(template_path))


def _check_patch_files(tree: Tree, config: YamlNode) -> Iterator[VerifyFinding]:
    """Yield a finding for each patch file that is missing, unreadable or outside the repository."""
    folder = Path(config.place.path).parent
    for entry in _find_patch_entries(config):
        if not entry.at("file"):
            continue
        path = str(folder / entry.text("file"))
        try:
            is_invalid_path = "\0" in path  # no file name can contain a NUL character
            if is_invalid_path or tree.document_cache.file_reader.read_text(path) is None:
                text = f"the patch {path} is not a file of this tree"
                yield make_error("malformed", "config file", entry.place, text)
        except UnreadableFile as error:
            text = f"is not verified: {path} cannot be read ({error})"
            yield make_warning("unread", "config file", entry.place, text)


def _find_patch_entries(node: YamlNode) -> Iterator[YamlNode]:
    yield from node.items(PATCHES_KEY)
    for child in (*node.entries().values(), *node.items()):
        yield from _find_patch_entries(child)
