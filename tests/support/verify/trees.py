"""Helpers for `verify` tests: small file trees, a valid cluster, and access to the findings."""

import subprocess
from collections.abc import Iterable
from pathlib import Path

import yaml

from guards.shared.located import SourceLocation
from tests.support.verify.layout import FOLDER
from workflows.gitops.findings import RULES, VerifyFinding
from workflows.gitops.kustomize.build import Build
from workflows.gitops.kustomize.builder import KustomizeBuilder
from workflows.gitops.loading import load_tree
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import Worktree
from workflows.gitops.rules.rule_sets import CHANGE_RULES, Rule
from workflows.gitops.tree import Tree
from workflows.gitops.verification import VerifyOptions, VerifyReport, verify_folder

Said = set[tuple[str, str]]
"""A set of findings as (rule, level) pairs."""
REPOSITORY = "https://git.example.org/lab.git"


def part(*names: str) -> str:
    """Return the named `layouts/*.part` fixture files as one YAML text, without their test annotations."""
    lines = [line for name in names for line in ["---", *(FOLDER / f"{name}.part").read_text().splitlines()]]
    return "\n".join(line.split("  #~ ")[0].split("  #^ ")[0] for line in lines) + "\n"


CLUSTER = part("cluster", "config", "workers", "storage", "control-plane").replace('"33%"', "1")
SETTINGS = {"argocd/cm.yaml": part("argocd-cm")}
KUSTOMIZED = {"lab/all.yaml": CLUSTER, "lab/kustomization.yaml": "resources: [all.yaml]\n", **SETTINGS}


def application(name: str = "lab", source: str = "path: lab", more: str = "", destination: str = "") -> str:
    return (
        f"---\napiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {{name: {name}, namespace: argocd}}\n"
        f"spec:\n  destination: {{{destination}}}\n  source:\n    repoURL: {REPOSITORY}\n    {source}\n{more}"
    )


def flux(name: str, path: str, more: str = "", source: str = "kind: GitRepository, name: flux-system") -> str:
    at = f"path: {path}, " if path else ""
    return (
        "---\napiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\n"
        f"metadata: {{name: {name}, namespace: flux-system}}\nspec: {{{at}sourceRef: {{{source}}}{more}}}\n"
    )


def written(folder: Path, files: dict[str, str]) -> Path:
    for path, text in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text)
    return folder


def built(folder: Path, files: dict[str, str]) -> Build:
    """Write the files and build their kustomization."""
    return KustomizeBuilder(DocumentCache(Worktree())).build(str(written(folder, files)))


def git(folder: Path, *arguments: str) -> str:
    identity = ("-c", "user.name=t", "-c", "user.email=t@example.org")
    return subprocess.run(
        ("git", "-C", folder, *identity, *arguments), check=True, capture_output=True, text=True
    ).stdout


def committed(folder: Path) -> Path:
    if not (folder / ".git").exists():
        git(folder, "init", "-q", "-b", "main")
    git(folder, "add", "-A")
    git(folder, "commit", "-qm", "x")
    return folder


def loaded(folder: Path, files: dict[str, str], remotes: Iterable[str] = (), helm: Path | None = None) -> Tree:
    """Write the files into the folder and load them as a `Tree`, resolving its Applications and Kustomizations.

    With `remotes`, the folder is treated as a git repository with those remote URLs.
    """
    top = str(folder) if remotes else None
    return load_tree(
        DocumentCache(Worktree()), str(written(folder, files)), top, set(remotes), str(helm) if helm else None
    )


def ruled(folder: Path, files: dict[str, str], rule: Rule) -> list[VerifyFinding]:
    """Write the files and return the findings of one `verify` rule, asserting that each has a known rule ID."""
    found = list(rule(loaded(folder, files)))
    assert {each.rule for each in found} <= RULES.keys()
    return found


def compared(folder: Path, before: dict[str, str], after: dict[str, str], since: str = "HEAD") -> list[VerifyFinding]:
    """Return the findings for a change from `before` to `after`, without using git."""
    was, now = (loaded(folder, files) for files in (before, before | after))
    return [each for rule in CHANGE_RULES for each in rule(now, was, since)]


def changes(folder: Path, before: dict[str, str], after: dict[str, str]) -> Said:
    return {(each.rule, str(each.severity)) for each in compared(folder, before, after)}


def report(folder: Path, **options: object) -> VerifyReport:
    return verify_folder(str(folder), VerifyOptions(**options))  # type: ignore[arg-type]


def said(folder: Path, **options: object) -> Said:
    return {(each.rule, str(each.severity)) for each in report(folder, **options).findings}


def texts(folder: Path, rule: str) -> list[str]:
    return [each.message for each in report(folder).findings if each.rule == rule]


def told(folder: Path, rule: str) -> list[tuple[str, str]]:
    """Return the level and source line of each finding of a rule."""
    return [(str(each.severity), line_of(each)) for each in report(folder).findings if each.rule == rule]


def line_of(found: VerifyFinding) -> str:
    """Return the source line of a finding, with its indentation."""
    return Path(found.place.path).read_text().splitlines()[found.place.line - 1]


def unfolded(text: str) -> str:
    """Return the YAML in block style, so that each key has its own line."""
    return yaml.safe_dump_all(yaml.safe_load_all(text), sort_keys=False)


def line_at(place: SourceLocation) -> str:
    return Path(place.path).read_text().splitlines()[place.line - 1].strip()


def newer(pool: str, version: str = "v1.36.2", text: str = CLUSTER) -> dict[str, str]:
    """Return the manifests with another Kubernetes version in one pool."""
    before, name, after = text.partition(f"name: homelab-{pool}\n")
    return {"lab/all.yaml": before + name + after.replace("v1.36.1", version, 1)}
