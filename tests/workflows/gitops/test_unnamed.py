"""Tests of how `verify` groups files that no Application or kustomization references.

Such files may be applied manually or from another repository.
"""

from pathlib import Path

import pytest

from guards.shared.located import SourceLocation
from guards.shared.located import to_node as node
from tests.support.verify.trees import loaded
from tests.workflows.gitops.appliers.test_generators import POOL, THING
from workflows.gitops.appliers.model import Applier, Engine
from workflows.gitops.objects import Object

OTHER = POOL.replace("name: x", "name: y")
TREES: dict[str, tuple[dict[str, str], dict[str, str]]] = {
    "all-of-them": ({"a.yaml": POOL, "in/b.yaml": OTHER, "in/deep/c.yaml": THING}, {".": "a.yaml in/b.yaml in/deep/c.yaml"}),
    "twice-in-one-folder": ({"a.yaml": POOL, "b.yaml": POOL}, {".": "a.yaml b.yaml"}),
    "two-sites": ({"a/x.yaml": POOL, "b/x.yaml": POOL}, {"a": "a/x.yaml", "b": "b/x.yaml"}),
    "two-sites-and-more": (
        {"a/x.yaml": POOL, "b/x.yaml": POOL + "---\n" + OTHER, "c/y.yaml": THING, "top.yaml": THING},
        {".": "c/y.yaml top.yaml", "a": "a/x.yaml", "b": "b/x.yaml"},
    ),
    "sites-of-a-folder": (
        {"in/a/x.yaml": POOL, "in/b/x.yaml": POOL, "in/y.yaml": OTHER, "z/y.yaml": THING},
        {".": "z/y.yaml", "in": "in/y.yaml", "in/a": "in/a/x.yaml", "in/b": "in/b/x.yaml"},
    ),
    "what-is-not-judged": ({"a/x.yaml": THING, "b/x.yaml": THING}, {".": "a/x.yaml b/x.yaml"}),
    "kustomizations": (
        {"a/kustomization.yaml": "resources: [x.yaml]", "a/x.yaml": POOL, "b.yaml": POOL},
        {"kustomization a": "a/kustomization.yaml a/x.yaml", ".": "b.yaml"},
    ),
}  # fmt: skip


@pytest.mark.parametrize("case", TREES)
def test_two_folders_outside_any_gitops_source_are_verified_separately_if_they_define_the_same_object(
    case: str, tmp_path: Path
) -> None:
    files, expected = TREES[case]
    appliers = loaded(tmp_path, files).appliers
    found = {each.display_name.removeprefix("folder "): " ".join(sorted(each.file_paths)) for each in appliers}
    short = {at.replace(f"{tmp_path}/", "").replace(str(tmp_path), "."): each for at, each in found.items()}
    assert {at: each.replace(f"{tmp_path}/", "") for at, each in short.items()} == expected
    assert {each.gitops_engine for each in appliers} == {Engine.UNKNOWN}
    assert sum(len(each.objects) for each in appliers) == sum(text.count("kind:") for text in files.values())


@pytest.mark.parametrize(
    ("mark", "there"), [("", 1), ("'true'", 0), ("true", 0), ("'false'", 1), ("'False'", 1), ("''", 0)]
)
def test_objects_annotated_as_local_config_are_left_out(mark: str, there: int, tmp_path: Path) -> None:
    notes = f", annotations: {{config.kubernetes.io/local-config: {mark}}}" if mark else ""
    (applier,) = loaded(tmp_path, {"a.yaml": THING.replace("name: x", f"name: x{notes}")}).appliers
    assert len(applier.objects) == there


def test_object_without_namespace_gets_the_destination_namespace_of_its_application() -> None:
    applier = Applier("x", Engine.ARGO_CD, [], default_namespace="there")
    head = {"apiVersion": "apps/v1", "kind": "X"}
    items = [
        Object(node(head | {"metadata": {"name": "a"} | more}, SourceLocation("f", 1)))
        for more in ({}, {"namespace": "own"})
    ]
    assert [applier.object_key(each) for each in items] == [("apps", "X", "there", "a"), ("apps", "X", "own", "a")]
