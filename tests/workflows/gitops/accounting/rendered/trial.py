"""Compare `plan --git` with the reference for one seed."""

import os
import subprocess
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from unittest.mock import patch

from guards.kube.errors import Malformed
from tests.workflows.gitops.accounting.rendered.parts import URL
from tests.workflows.gitops.accounting.rendered.reference import Applied, Failed, what_matters
from tests.workflows.gitops.accounting.rendered.repositories import Repository, Texts, edited
from workflows.gitops.range_analysis import analyze_git_range
from workflows.plan.document import of_files

CLEAR, UNKNOWN, FOUND = "all-clear", "cannot tell", "names machines or refuses"
MATTERS, HARMLESS, BROKEN = "matters", "harmless", "does not build"
ATTEMPTS = 3
"""How many edits are drawn until one builds. One that does not applies nothing, so that any answer is right."""


@dataclass(frozen=True)
class Outcome:
    seed: int
    truth: str
    answer: str
    with_programs: bool
    """Whether `plan` was given both kustomize and helm."""
    detail: str

    @property
    def is_wrong(self) -> bool:
        return (self.truth, self.answer) == (MATTERS, CLEAR)


def trial(seed: int, programs: dict[str, str], folder: Path) -> Outcome:
    """The edited repository is left in `folder`."""
    random = Random(seed)
    repository = Repository(random)
    before = repository.texts()
    was = _applied(before, repository.roots, programs)
    for _ in range(ATTEMPTS):
        path, text = edited(repository, random)
        after = {name: each for name, each in (before | {path: text}).items() if each is not None}
        try:
            reasons = list(what_matters(_applied(after, repository.roots, programs), was))
            truth = MATTERS if reasons else HARMLESS
            break
        except Failed:
            reasons, truth = [], BROKEN
    has_kustomize, has_helm, is_committed = (random.random() < share for share in (0.7, 0.7, 0.5))
    _git(_write(folder, before), "init", "-q")
    _git(folder, "remote", "add", "origin", URL)
    _commit(folder)
    (folder / path).unlink()
    _write(folder, after)
    if is_committed:
        _commit(folder)
    environment = {
        "CAPI_ROLLOUT_KUSTOMIZE": "" if has_kustomize else "off",
        "CAPI_ROLLOUT_TALOSCTL": "off",
        "PATH": os.pathsep.join((os.path.dirname(programs["kustomize"]), os.environ["PATH"])),
    }
    with patch.dict(os.environ, environment):
        answer, said = _answer(folder, "HEAD~.." if is_committed else "HEAD", programs["helm"] if has_helm else None)
    return Outcome(seed, truth, answer, has_kustomize and has_helm, f"{repository.engine} {path}: {reasons[:2]} {said}")


def _answer(folder: Path, commits: str, helm: str | None) -> tuple[str, str]:
    try:
        found = of_files(analyze_git_range(str(folder), commits, helm))
    except Malformed as error:  # the command exits with code 3
        return FOUND, str(error)
    if found.clusters or found.exit:
        return FOUND, ""
    return UNKNOWN if found.unread else CLEAR, " | ".join(
        each.cause.replace(f"{folder}/", "") for each in found.insights[:2]
    )


def _applied(texts: Texts, roots: list[str], programs: dict[str, str]) -> Applied:
    with TemporaryDirectory() as folder:
        found = Applied(_write(Path(folder), texts), programs)
        found.apply(roots)
    return found


def _write(folder: Path, texts: Texts) -> Path:
    for path, text in texts.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text)
    return folder


def _git(folder: Path, *arguments: str) -> None:
    subprocess.run(["git", "-C", folder, "-c", "user.name=t", "-c", "user.email=t@example.org", *arguments], check=True)


def _commit(folder: Path) -> None:
    _git(folder, "add", "-A")
    _git(folder, "commit", "-qm", "x", "--allow-empty")


def summary(outcomes: Iterable[Outcome]) -> Iterable[str]:
    outcomes = list(outcomes)
    counts = Counter((each.truth, each.answer) for each in outcomes)
    for truth in (MATTERS, HARMLESS, BROKEN):
        yield f"{truth}: " + ", ".join(f"{counts[truth, answer]} {answer}" for answer in (CLEAR, UNKNOWN, FOUND))
    for name, chosen in (
        ("all", outcomes),
        ("with kustomize and helm", [each for each in outcomes if each.with_programs]),
    ):
        harmless = [each.answer for each in chosen if each.truth == HARMLESS]
        yield f'needless "cannot tell", {name}: {harmless.count(UNKNOWN)} of {len(harmless)} harmless edits'
