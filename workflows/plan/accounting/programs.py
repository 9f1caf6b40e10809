"""Find the scripts and CI workflows that take part in a deployment, even if only another one names the tool.

For example, a CI workflow sets `VERSION` and runs `deploy.sh`, which calls kubectl. An edit of the workflow can then
replace machines. This module builds a call graph from the file names that each program mentions, marks the programs
that name a deployment tool, and extends the mark to their callers and callees.
"""

import os
import re
from collections import deque
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import NamedTuple

from workflows.plan.accounting.appliers import applies_machines
from workflows.plan.accounting.kinds import MACHINE_KEYWORDS
from workflows.plan.accounting.model import GitRange
from workflows.plan.accounting.readers import variable_sources
from workflows.verify.files import path_prefixes
from workflows.verify.tree import Tree

_PROGRAM_FILES = ("*.sh", "*.bash", "makefile", "justfile", "taskfile.y*ml", ".gitlab-ci.yml", "dockerfile")
_PROGRAM_FOLDERS = (".github", ".forgejo", ".gitea", ".taskfiles")
_SCRIPT_SUFFIXES = ("", ".py", ".rb", ".pl", ".js", ".mjs", ".ts", ".ps1", ".zsh", ".mk")
"""The suffixes of the other files that a program may run."""
_RUNNERS = {"makefile": "make", "justfile": "just", "taskfile.yml": "task", "taskfile.yaml": "task"}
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
    text: str
    """Its content in all trees of the range."""
    callees: list[str]
    """The paths of the scripts that it may run."""


def is_script_or_ci_file(name: str) -> bool:
    """Return whether a file is a script or a CI definition, judging by its path in the repository."""
    *folders, file_name = name.lower().split("/")
    if any(folder in _PROGRAM_FOLDERS for folder in folders):
        return True
    return any(fnmatchcase(file_name, pattern) for pattern in _PROGRAM_FILES)


def strip_action_versions(text: str) -> str:
    """Remove the versions of CI actions, so that `uses: actions/checkout@v4` becomes `uses: actions/checkout`."""
    return _ACTION_VERSION.sub(r"\1", text)


def find_deploy_scripts(commits: GitRange) -> dict[str, str]:
    """Map each program that takes part in a deployment to the program that names the tool or a pool's file.

    In the example above, both the CI workflow and `deploy.sh` map to `deploy.sh`.
    """
    repo_names = _candidate_files(commits)
    machine_inputs = _machine_inputs(commits.before, repo_names)
    programs = _read_programs(commits, repo_names)
    callees = {path: program.callees for path, program in programs.items()}
    deployers = {path: path for path, program in programs.items() if _deploys(program.text, machine_inputs)}

    # A caller passes values to the deployer, and may take them from any other program that it includes.
    with_callers = _with_reachable(deployers, _find_callers(callees))
    return _with_reachable(with_callers, callees)


def _read_programs(commits: GitRange, repo_names: dict[str, str]) -> dict[str, _Program]:
    """Return the programs, and the scripts that they run directly or indirectly, by path."""
    scripts_by_word = _index_scripts(repo_names)
    programs: dict[str, _Program] = {}
    queue = deque(path for path, name in repo_names.items() if is_script_or_ci_file(name))
    while queue:
        path = queue.popleft()
        if path not in programs:
            text = "\n".join(tree.document_cache.read_text(path) or "" for tree in commits.trees)
            callees = list(_mentioned_scripts(text, scripts_by_word))
            programs[path] = _Program(text, callees)
            queue.extend(callees)
    return programs


def _index_scripts(repo_names: dict[str, str]) -> dict[str, list[str]]:
    scripts_by_word: dict[str, list[str]] = {}
    for path, name in repo_names.items():
        if word := _invocation_word(name):
            scripts_by_word.setdefault(word, []).append(path)
    return scripts_by_word


def _deploys(text: str, machine_inputs: set[str]) -> bool:
    names_tool = _DEPLOY_TOOLS.search(text) or MACHINE_KEYWORDS.search(text)
    return bool(names_tool) or _mentions_any_path(text, machine_inputs)


def _find_callers(callees: dict[str, list[str]]) -> dict[str, list[str]]:
    callers: dict[str, list[str]] = {}
    for path, scripts in callees.items():
        for script in scripts:
            callers.setdefault(script, []).append(path)
    return callers


def _candidate_files(commits: GitRange) -> dict[str, str]:
    """Map each file's path in the trees to its name in the repository, leaving out documents and bot settings."""
    candidates = {}
    for path, name in {**commits.list_base_files(), **commits.changed_files}.items():
        is_ci_workflow = "/workflows/" in name  # even if it is named `labeler.yml`
        if is_ci_workflow or not _NON_EXECUTABLE_FILES.search(name):
            candidates[path] = name
    return candidates


def _mentioned_scripts(text: str, scripts_by_word: dict[str, list[str]]) -> Iterator[str]:
    """Yield the scripts that a program may run. `bin/deploy.sh` mentions both `/deploy.sh` and `deploy.sh`."""
    words = set(_WORD.findall(text.lower()))
    words |= {word.removeprefix("/") for word in words}
    for word in sorted(words):
        yield from scripts_by_word.get(word, ())


def _machine_inputs(tree: Tree, repo_names: dict[str, str]) -> set[str]:
    """Return the names of the files from which pools and hosts are built, and of their folders."""
    paths = set()
    for applier in filter(applies_machines, tree.appliers):
        paths |= applier.file_paths
        paths |= {source.file_path for source in variable_sources(applier)}

    machine_inputs: set[str] = set()
    for path in paths & repo_names.keys():
        machine_inputs.update(path_prefixes(repo_names[path]))
    return machine_inputs - {"."}


def _mentions_any_path(text: str, machine_inputs: set[str]) -> bool:
    """Return whether a program mentions one of these paths. If so, it may rewrite or apply it with any tool."""
    without_roots = re.sub(r"\$\w+|\.+/", " ", text)  # as in $ROOT/lab and ../lab
    return not machine_inputs.isdisjoint(_PATH.findall(without_roots))


def _invocation_word(name: str) -> str | None:
    """Return the word by which a program runs or includes this file, or None if it is no script.

    That is `make` for a Makefile, and `deploy.sh` for `scripts/deploy.sh`. A name without a suffix could be an
    ordinary word, so it counts only after a slash: `/deploy` for `bin/deploy`.
    """
    folder, file_name = os.path.split(name.lower())
    if file_name in ("action.yml", "action.yaml"):  # a local CI action is used by its folder
        return f"/{os.path.basename(folder)}"
    _, suffix = os.path.splitext(file_name)
    if not is_script_or_ci_file(name) and suffix not in _SCRIPT_SUFFIXES:
        return None
    if file_name in _RUNNERS:
        return _RUNNERS[file_name]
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
