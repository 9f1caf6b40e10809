"""Account for a changed file that no applier reads. A program outside this tree still may."""

import os
from collections.abc import Callable, Iterator, Mapping
from fnmatch import fnmatchcase

from workflows.plan.accounting.differences import as_written
from workflows.plan.accounting.model import Account, Difference, Doubt, Range, Status
from workflows.plan.accounting.programs import is_program, without_pins
from workflows.plan.accounting.readers import has_only_objects
from workflows.verify import settings
from workflows.verify.appliers.model import Applier, Engine
from workflows.verify.files import JSON, YAML, Unreadable, within
from workflows.verify.tree import Tree
from workflows.yamls.located import Place

_DOCUMENTATION = (
    *(f"*.{suffix}" for suffix in ("md", "mdx", "rst", "adoc", "pdf", "png", "jpg", "jpeg", "gif", "svg", "webp")),
    *("*.drawio", "*.excalidraw", "readme", "license", "notice", "changelog", "mkdocs.y*ml"),
)
_HOUSEKEEPING = (
    *(settings.NAME, "rollout.schema.json", "codeowners", "owners", ".gitignore", ".gitkeep", ".editorconfig"),
    *("*renovate*.json*", ".renovaterc*", "dependabot.y*ml", ".pre-commit-config.y*ml", ".sops.yaml", "labeler.y*ml"),
    *(".yamllint*", ".markdownlint*", ".prettier*", ".shellcheckrc", ".gitleaks*"),
)
_HOUSEKEEPING_FOLDERS = (".vscode", ".idea", ".devcontainer", ".renovate", "issue_template")


def loose(
    commits: Range, path: str, deploying: Callable[[], Mapping[str, str]]
) -> Iterator[Account | Difference | Doubt]:
    """`deploying` returns the programs that take part in a deployment."""
    trees = commits.after, commits.before
    name, *folders = reversed(commits.changed[path].lower().split("/"))

    def unread(why: str) -> Doubt:
        return Doubt(path, Place(path, 1), why, frozenset([path]))

    if _matches(name, _DOCUMENTATION):
        yield Account(path, Status.UNRELATED, "documentation")
    elif _matches(name, _HOUSEKEEPING) or any(each in _HOUSEKEEPING_FOLDERS for each in folders):
        yield Account(path, Status.UNRELATED, "settings of a tool that applies nothing")
    elif None in (texts := [_text(tree, path) for tree in trees]):
        yield unread("has changed, and is a submodule, a symlink or not text")
    elif not any(texts):
        yield Account(path, Status.UNRELATED, "empty")
    elif not within(os.path.abspath(path), os.path.abspath(commits.after.folder)):
        yield unread("has changed outside this folder; run plan in the root of the repository")
    elif (
        name.endswith((*YAML, JSON))
        and not any(path in tree.templates for tree in trees)
        and all(has_only_objects(tree, path) for tree in trees)
    ):
        nobody = Applier(path, Engine.UNKNOWN, [], reached=False)
        now, was = ([(nobody, item) for item in tree.sources.objects(path)] for tree in trees)
        yield Account(path, Status.UNRELATED, "its objects are the same")
        yield from as_written(commits, now, was)
    elif not is_program(commits.changed[path]):
        yield unread("has changed, and nothing in this tree shows what reads it")
    elif texts[0] != texts[1] and without_pins(texts[0] or "") == without_pins(texts[1] or ""):
        yield Account(path, Status.UNRELATED, "only the versions of CI actions have changed")
    elif (tool := deploying().get(path)) == path:
        yield unread("has changed, and is a program that may apply manifests")
    elif tool:
        yield unread(f"has changed, and may pass values to {tool}, which may apply manifests")
    else:
        yield Account(path, Status.UNRELATED, "a program that names no tool that applies manifests")


def _matches(name: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(name, each) for each in patterns)


def _text(tree: Tree, path: str) -> str | None:
    """Return the text, which is empty if there is no such file. None if something else is at the path."""
    files = tree.sources.files
    try:
        text = files.text(path)
    except Unreadable:
        return None
    return None if text is None and files.has(path) else text or ""
