"""Find the scripts and CI workflows that take part in a deployment, even if only another one names the tool.

For example, a CI workflow sets `VERSION` and runs `deploy.sh`, which calls kubectl. An edit of the workflow can then
replace machines. This module builds a call graph from the file names that each program mentions, marks the programs
that name a deployment tool, and extends the mark to their callers and callees.

A *program* is a script or a CI file. It is a *deployer* if its own text suggests that it deploys.
"""

import os
import re
from collections import deque
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import NamedTuple

from workflows.gitops.accounting.appliers import applies_machines
from workflows.gitops.accounting.kinds import MACHINE_KEYWORDS
from workflows.gitops.accounting.model import GitRange
from workflows.gitops.accounting.readers import variable_sources
from workflows.gitops.repository.files import path_prefixes
from workflows.gitops.tree import Tree

_PROGRAM_FILES = ("*.sh", "*.bash", "makefile", "justfile", "taskfile.y*ml", ".gitlab-ci.yml", "dockerfile")
_PROGRAM_FOLDERS = (".github", ".forgejo", ".gitea", ".taskfiles")
_SCRIPT_SUFFIXES = ("", ".py", ".rb", ".pl", ".js", ".mjs", ".ts", ".ps1", ".zsh", ".mk")
"""The suffixes of the other files that a program may run."""
_COMMAND_BY_FILE_NAME = {"makefile": "make", "justfile": "just", "taskfile.yml": "task", "taskfile.yaml": "task"}
"""The command that runs a file without naming it."""
_DEPLOY_TOOLS = re.compile(
    r"\b(kubectl|kustomize|helm|helmfile|flux|argocd|envsubst|terraform|tofu|pulumi|ansible"
    r"|kapp|kpt|kluctl|kubecfg|skaffold|timoni|werf|ytt|(oc|tk) apply|k8s-deploy|(?i:kube_?config))\b"
)
_ACTION_VERSION = re.compile(
    r"^([ -]*uses: *[\"']?[\w./-]+)(?<!\.yml)(?<!\.yaml)@[\w./-]+[\"']? *(#.*)?$", re.MULTILINE
)
"""Matches the version of a CI action, but not of a reusable workflow, which may be the deployment itself."""
_NON_EXECUTABLE_FILES = re.compile(r"renovate.*\.json5?$|(dependabot|labeler|labels)\.ya?ml$|\.md$|CODEOWNERS$")
_PATH = re.compile(r"[\w.-]+(?:/[\w.-]+)*")
_WORD = re.compile(r"/?[\w.-]+")


class _Program(NamedTuple):
    text: str  # its content in all trees of the range
    callees: list[str]  # the paths of the scripts that it may run


def is_script_or_ci_file(name: str) -> bool:
    """Return whether a file is a script or a CI definition, judging by its path in the repository."""
    *folders, file_name = name.lower().split("/")
    if any(folder in _PROGRAM_FOLDERS for folder in folders):
        return True
    return any(fnmatchcase(file_name, pattern) for pattern in _PROGRAM_FILES)


def strip_action_versions(text: str) -> str:
    """Remove the versions of CI actions, so that `uses: actions/checkout@v4` becomes `uses: actions/checkout`."""
    return _ACTION_VERSION.sub(r"\1", text)


def find_deploy_scripts(git_range: GitRange) -> dict[str, str]:
    """Map each program that takes part in a deployment to its deployer.

    In the example above, both the CI workflow and `deploy.sh` map to `deploy.sh`.
    """
    repo_paths = _candidate_files(git_range)
    machine_inputs = _machine_inputs(git_range.before, repo_paths)
    programs = _read_programs(git_range, repo_paths)
    callees = {path: program.callees for path, program in programs.items()}
    deployers = {path: path for path, program in programs.items() if _deploys(program.text, machine_inputs)}

    # A caller can pass values to a deployer.
    with_callers = _with_reachable(deployers, _find_callers(callees))
    # Both can take values from any other program that they run or include.
    return _with_reachable(with_callers, callees)


def _read_programs(git_range: GitRange, repo_paths: dict[str, str]) -> dict[str, _Program]:
    """Return the programs, and the scripts that they run directly or indirectly, by path."""
    paths_by_word = _index_by_invocation_word(repo_paths)
    programs: dict[str, _Program] = {}
    queue = deque(path for path, repo_path in repo_paths.items() if is_script_or_ci_file(repo_path))
    while queue:
        path = queue.popleft()
        if path not in programs:
            text = "\n".join(tree.document_cache.read_text(path) or "" for tree in git_range.trees)
            callees = list(_find_callees(text, paths_by_word))
            programs[path] = _Program(text, callees)
            queue.extend(callees)
    return programs


def _index_by_invocation_word(repo_paths: dict[str, str]) -> dict[str, list[str]]:
    paths_by_word: dict[str, list[str]] = {}
    for path, repo_path in repo_paths.items():
        if word := _invocation_word(repo_path):
            paths_by_word.setdefault(word, []).append(path)
    return paths_by_word


def _deploys(text: str, machine_inputs: set[str]) -> bool:
    """Return whether a program names a deployment tool, Cluster API, or a file from which machines are built."""
    if _DEPLOY_TOOLS.search(text) or MACHINE_KEYWORDS.search(text):
        return True
    # A program that mentions such a file may rewrite or apply it with any tool.
    without_roots = re.sub(r"\$\w+|\.+/", " ", text)  # as in $ROOT/lab and ../lab
    return not machine_inputs.isdisjoint(_PATH.findall(without_roots))


def _find_callers(callees: dict[str, list[str]]) -> dict[str, list[str]]:
    """Reverse the call graph: map each program to those that may run it."""
    callers: dict[str, list[str]] = {}
    for path, scripts in callees.items():
        for script in scripts:
            callers.setdefault(script, []).append(path)
    return callers


def _candidate_files(git_range: GitRange) -> dict[str, str]:
    """Map each file's path in the trees to its path in the repository, leaving out documents and bot settings."""
    candidates = {}
    for path, repo_path in {**git_range.list_base_files(), **git_range.changed_files}.items():
        is_ci_workflow = "/workflows/" in repo_path  # even if it is named `labeler.yml`
        if is_ci_workflow or not _NON_EXECUTABLE_FILES.search(repo_path):
            candidates[path] = repo_path
    return candidates


def _find_callees(text: str, paths_by_word: dict[str, list[str]]) -> Iterator[str]:
    """Yield the scripts that a program may run. `bin/deploy.sh` mentions both `/deploy.sh` and `deploy.sh`."""
    words = set(_WORD.findall(text.lower()))
    words |= {word.removeprefix("/") for word in words}
    for word in sorted(words):
        yield from paths_by_word.get(word, ())


def _machine_inputs(tree: Tree, repo_paths: dict[str, str]) -> set[str]:
    """Return the names of the files from which pools and hosts are built, and of their folders."""
    paths = set()
    for applier in filter(applies_machines, tree.appliers):
        paths |= applier.file_paths
        paths |= {source.file_path for source in variable_sources(applier)}

    machine_inputs: set[str] = set()
    for path in paths & repo_paths.keys():
        machine_inputs.update(path_prefixes(repo_paths[path]))
    return machine_inputs - {"."}


def _invocation_word(repo_path: str) -> str | None:
    """Return the word by which a program runs or includes this file, or None if it is no script.

    That is `make` for a Makefile, and `deploy.sh` for `scripts/deploy.sh`. A name without a suffix could be an
    ordinary word, so it counts only after a slash: `/deploy` for `bin/deploy`.
    """
    folder, file_name = os.path.split(repo_path.lower())
    if file_name in ("action.yml", "action.yaml"):  # a local CI action is used by its folder
        return f"/{os.path.basename(folder)}"
    _, suffix = os.path.splitext(file_name)
    if not is_script_or_ci_file(repo_path) and suffix not in _SCRIPT_SUFFIXES:
        return None
    if file_name in _COMMAND_BY_FILE_NAME:
        return _COMMAND_BY_FILE_NAME[file_name]
    return file_name if "." in file_name else f"/{file_name}"


def _with_reachable(deployers: dict[str, str], links: dict[str, list[str]]) -> dict[str, str]:
    """Return `deployers` plus every program that can be reached from one of them through `links`."""
    reached = dict(deployers)
    queue = deque(deployers)
    while queue:
        path = queue.popleft()
        for linked in links.get(path, ()):
            if linked not in reached:
                reached[linked] = reached[path]
                queue.append(linked)
    return reached
