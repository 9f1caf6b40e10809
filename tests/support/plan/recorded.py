"""The recorded verdicts of the real controllers, and `plan`'s answer to the same edits."""

import json
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from ci.cluster.edits.generate import Edit
from guards.core.verdict import Level
from workflows.gitops.accounting.model import GitRange
from workflows.gitops.loading import load_tree
from workflows.gitops.range_analysis import analyze_range
from workflows.gitops.repository.documents import DocumentCache

FOLDER = Path(__file__).parents[2] / "workflows" / "gitops" / "edits" / "recorded"
FILES = sorted(str(each.relative_to(FOLDER)) for each in FOLDER.glob("*/*.jsonl"))
REJECTIONS = ("malformed", "immutable", "unread")  # the last is a warning that the API server may reject it


@dataclass(frozen=True)
class Recorded:
    lab: str
    kind: str
    verdict: str
    edit: Edit

    @property
    def before(self):
        return next(each for each in objects(self.lab) if each["kind"] == self.kind)

    @property
    def after(self):
        return self.edit.applied(self.before)

    def __str__(self):
        field = ".".join(map(str, self.edit.field))
        return f"{self.lab} {self.kind}: {self.edit.operation} {field} {json.dumps(self.edit.value)[:80]}"


@cache
def lab(name):
    return json.loads((FOLDER / name / "lab.json").read_text())


def objects(name):
    return lab(name)["objects"]


def recorded(file):
    path = FOLDER / file
    rows = map(json.loads, path.read_text().splitlines())
    return [
        Recorded(path.parent.name, path.stem, verdict, Edit(operation, tuple(field), value, depth))
        for verdict, operation, field, depth, value in rows
    ]


class InMemory:
    def __init__(self, manifests):
        self.texts = {f"{number}.yaml": json.dumps(each) for number, each in enumerate(manifests)}

    def read_text(self, path):
        return self.texts.get(path)

    def list_files(self, folder):
        return iter(self.texts)

    def list_hidden_files(self, folder):
        return iter(())


@cache
def _sources(name):
    return DocumentCache(InMemory(objects(name)))


def planned(one):
    """Return what `plan --git` finds in a repository whose last commit is the edit."""
    earlier = _sources(one.lab)
    files = InMemory([one.after if each is one.before else each for each in objects(one.lab)])
    later = DocumentCache(files, earlier, lambda path: files.read_text(path) == earlier.file_reader.read_text(path))
    after, before = (load_tree(each, ".", None, set(), None) for each in (later, earlier))
    changed = {path: path for path, text in files.texts.items() if text != earlier.file_reader.read_text(path)}
    return analyze_range(GitRange(after, before, changed), "HEAD")


def answer(one):
    """Return `plan`'s answer in one word. Only an error about the edited object's form counts as a rejection."""
    found = planned(one)
    objections = {each.level for each in found.notices if each.rule in REJECTIONS}
    if Level.ERROR in objections:
        return "rejected"
    if objections or any(found.unevaluated_by_cluster.values()):
        return "cannot tell"
    if found.rollouts_by_cluster:
        return "replaces"
    return (
        "stuck" if found.unchecked_templates or "missing-template" in {each.rule for each in found.notices} else "none"
    )


def is_right(verdict, said):
    """A controller that is stuck has compared nothing, so all that `plan` must not claim is that nothing happens."""
    if verdict == "stuck":
        return said != "none"
    return said == (verdict if verdict in ("none", "rejected") else "replaces")
