"""Account for a changed file that no applier reads. A program outside this tree still may.

A file is loose if no Argo CD Application, Flux object or kustomization reads it. Documentation and the settings of
linters are unrelated to machines. A manifest is compared as written, and a program (a script or a CI file) matters if
it takes part in a deployment. Any other file gets a `Doubt`, which means that its effect is unknown.
"""

import os
from collections.abc import Callable, Iterator, Mapping
from fnmatch import fnmatchcase

from guards.shared.located import SourceLocation
from workflows.gitops.accounting.differences import diff_raw_objects
from workflows.gitops.accounting.model import Doubt, FileClassification, FileStatus, GitRange, ObjectDiff
from workflows.gitops.accounting.programs import is_script_or_ci_file, strip_action_versions
from workflows.gitops.accounting.readers import has_only_kubernetes_objects
from workflows.gitops.appliers.model import Applier, Engine
from workflows.gitops.repository import settings
from workflows.gitops.repository.config_files import is_generated
from workflows.gitops.repository.files import JSON_SUFFIX, YAML_SUFFIXES, UnreadableFile, is_within
from workflows.gitops.tree import Tree
from workflows.manifests.kustomize import FILE_NAMES

_DOCUMENTATION_FILES = (
    *(f"*.{suffix}" for suffix in ("md", "mdx", "rst", "adoc", "pdf", "png", "jpg", "jpeg", "gif", "svg", "webp")),
    "*.drawio",
    "*.excalidraw",
    "readme",
    "license",
    "notice",
    "changelog",
    "mkdocs.y*ml",
)
_TOOL_CONFIG_FILES = (
    settings.SETTINGS_FILE,
    "rollout.schema.json",
    "codeowners",
    "owners",
    ".gitignore",
    ".gitkeep",
    ".editorconfig",
    "*renovate*.json*",
    ".renovaterc*",
    "dependabot.y*ml",
    ".pre-commit-config.y*ml",
    ".sops.yaml",
    "labeler.y*ml",
    ".yamllint*",
    ".markdownlint*",
    ".prettier*",
    ".shellcheckrc",
    ".gitleaks*",
)
_TOOL_CONFIG_FOLDERS = (".vscode", ".idea", ".devcontainer", ".renovate", "issue_template")
_MANIFEST_SUFFIXES = (*YAML_SUFFIXES, JSON_SUFFIX)


def classify_loose_file(
    git_range: GitRange, path: str, get_deploy_programs: Callable[[], Mapping[str, str]]
) -> Iterator[FileClassification | ObjectDiff | Doubt]:
    """Yield the status of one changed file, the differences in its objects, or a doubt about it.

    `get_deploy_programs` finds the programs that deploy. That is slow, so it is called only for a program.
    """
    repo_path = git_range.changed_files[path]  # relative to the repository root
    *folders, name = repo_path.lower().split("/")
    if _matches_any(name, _DOCUMENTATION_FILES):
        yield FileClassification(path, FileStatus.UNRELATED, "documentation")
        return
    is_in_tool_folder = any(folder in _TOOL_CONFIG_FOLDERS for folder in folders)
    if _matches_any(name, _TOOL_CONFIG_FILES) or is_in_tool_folder:
        yield FileClassification(path, FileStatus.UNRELATED, "settings of a tool that applies nothing")
        return

    new_text = _read_text(git_range.after, path)
    old_text = _read_text(git_range.before, path)
    if new_text is None or old_text is None:
        yield _file_doubt(path, "has changed, and is a submodule, a symlink or not text")
    elif not (new_text or old_text):
        yield FileClassification(path, FileStatus.UNRELATED, "empty")
    elif not is_within(os.path.abspath(path), os.path.abspath(git_range.after.folder)):
        yield _file_doubt(path, "has changed outside this folder; run plan in the root of the repository")
    elif _is_exported_kustomization(git_range, path):
        yield FileClassification(path, FileStatus.UNRELATED, "an exported kustomization that nothing applies")
    elif name.endswith(_MANIFEST_SUFFIXES) and _is_manifest(git_range, path):
        # Somebody may apply the manifest by hand. This status is the default, which a difference overrides.
        yield FileClassification(path, FileStatus.UNRELATED, "its objects are the same")
        yield from _manifest_differences(git_range, path)
    elif not is_script_or_ci_file(repo_path):
        yield _file_doubt(path, "has changed, and nothing in this tree shows what reads it")
    elif _differs_only_in_action_versions(new_text, old_text):
        yield FileClassification(path, FileStatus.UNRELATED, "only the versions of CI actions have changed")
    else:
        yield _classify_program(path, get_deploy_programs().get(path))


def _is_exported_kustomization(git_range: GitRange, path: str) -> bool:
    """Return whether `export` wrote the file, and it only lists others, each of which is accounted for by itself."""
    caches = [tree.document_cache for tree in git_range.trees if _read_text(tree, path)]
    return os.path.basename(path) in FILE_NAMES and all(is_generated(cache, path) for cache in caches)


def _differs_only_in_action_versions(new_text: str, old_text: str) -> bool:
    if new_text == old_text:
        return False
    return strip_action_versions(new_text) == strip_action_versions(old_text)


def _is_manifest(git_range: GitRange, path: str) -> bool:
    """Return whether the file has only Kubernetes objects in both commits, and is not a template."""
    if any(path in tree.chart_template_paths for tree in git_range.trees):
        return False
    return all(has_only_kubernetes_objects(tree, path) for tree in git_range.trees)


def _manifest_differences(git_range: GitRange, path: str) -> Iterator[ObjectDiff]:
    """Compare the file's objects at both commits. An `ObjectDiff` needs an applier, so they get a placeholder."""
    placeholder_applier = Applier(display_name=path, gitops_engine=Engine.UNKNOWN, builds=[], is_deployed=False)
    after = [(placeholder_applier, resource) for resource in git_range.after.document_cache.read_objects(path)]
    before = [(placeholder_applier, resource) for resource in git_range.before.document_cache.read_objects(path)]
    return diff_raw_objects(git_range, after, before)


def _classify_program(path: str, deployer: str | None) -> FileClassification | Doubt:
    """Classify a changed program. `deployer` names a deployment tool, and is this program, a caller or a callee."""
    if deployer is None:
        return FileClassification(path, FileStatus.UNRELATED, "a program that names no tool that applies manifests")
    if deployer == path:
        return _file_doubt(path, "has changed, and is a program that may apply manifests")
    return _file_doubt(path, f"has changed, and may pass values to {deployer}, which may apply manifests")


def _file_doubt(path: str, reason: str) -> Doubt:
    return Doubt(subject_name=path, location=SourceLocation(path, 1), message=reason, changed_files=frozenset([path]))


def _matches_any(name: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def _read_text(tree: Tree, path: str) -> str | None:
    """Return the file's text, "" if it does not exist, or None if it is a submodule, a symlink or binary."""
    files = tree.document_cache.file_reader
    try:
        text = files.read_text(path)
    except UnreadableFile:
        return None
    if text is None and files.exists(path):
        return None
    return text or ""
