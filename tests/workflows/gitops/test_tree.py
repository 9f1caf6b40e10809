"""Loading a tree: which files are applied together and by what, and how references by name are resolved."""

from collections.abc import Callable
from itertools import islice
from pathlib import Path

import pytest

from guards.shared.located import SourceLocation
from guards.shared.located import to_node as node
from guards.shared.yaml_reading import parse_documents
from tests.support.verify.trees import application, flux, written
from workflows.gitops.appliers.argo_cds import find_setting_nodes
from workflows.gitops.appliers.model import Applier, Engine
from workflows.gitops.charts import Charts
from workflows.gitops.kustomize.build import Build
from workflows.gitops.loading import load_tree
from workflows.gitops.objects import Object
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import Worktree
from workflows.gitops.tree import Tree, folders_above


def pool(name: str) -> str:
    return f'apiVersion: cluster.x-k8s.io/v1beta2\nkind: MachineDeployment\nmetadata: {{name: "{name}"}}\n'


FILES = {
    "apps/kustomization.yaml": "resources: []\n",
    "base/kustomization.yaml": "resources: [b.yaml]\n",
    "base/b.yaml": pool("b"),
    "charts/c/Chart.yaml": "name: c\n",
    "charts/c/templates/a.yaml": "{{ x }}",
    "charts/lib/Chart.yaml": "name: lib\ntype: library\n",
    "component/kustomization.yaml": "kind: Component\nresources: []\n",
    "lab/kustomization.yaml": "resources: [w.yaml, ../base]\n",
    "lab/w.yaml": pool("w"),
    "lab/more/unlisted.yaml": pool("unlisted"),
    "other/kustomization.yaml": "resources: [o.yaml]\n",
    "other/o.yaml": pool("o"),
    "samples/package.json": "{}",
    "samples/s.yaml": pool("s"),
    "samples/t.yaml": pool("${NAME}"),
}
LAB = {"lab/kustomization.yaml", "lab/w.yaml", "base/kustomization.yaml", "base/b.yaml"}
Row = tuple[str, bool, list[str], set[str]]
"""A summary of one group of files that is deployed together: its label, whether anything deploys it, its object names
and its files.
"""


@pytest.fixture
def loaded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[dict[str, str]], Tree]:
    monkeypatch.chdir(tmp_path)
    return lambda files: load_tree(DocumentCache(Worktree()), str(written(Path("."), files)), None, set(), None)


def rows(tree: Tree) -> list[Row]:
    return [
        (each.display_name, each.is_deployed, [item.name for item in each.objects], each.file_paths)
        for each in tree.appliers
    ]


def unnamed(reached: bool) -> list[Row]:
    return [
        ("kustomization other", reached, ["o"], {"other/kustomization.yaml", "other/o.yaml"}),
        ("folder .", reached, ["s"], {"samples/s.yaml"}),
        ("template samples/t.yaml", False, ["${NAME}"], {"samples/t.yaml"}),
        ("charts", reached, [], {"charts/c/Chart.yaml"}),
    ]


def test_verify_assumes_that_every_folder_is_deployed_if_no_application_deploys_cluster_api_objects(
    loaded: Callable[[dict[str, str]], Tree],
) -> None:
    """Unrendered templates never count as deployed.

    Library charts and folders that others include are not listed separately.
    """
    tree = loaded(FILES)
    assert rows(tree) == [
        ("kustomization apps", True, [], {"apps/kustomization.yaml"}),
        ("kustomization lab", True, ["w", "b"], LAB),
        *unnamed(reached=True),
    ]
    assert tree.kustomize_folders == {"apps", "base", "component", "lab", "other"}
    assert set(tree.paths) == FILES.keys() - {"charts/c/templates/a.yaml", "samples/package.json"}
    assert [tree.is_under_kustomization(path) for path in ("lab/more/unlisted.yaml", "samples/s.yaml")] == [True, False]


def test_folder_that_no_argo_cd_application_refers_to_counts_as_not_deployed(
    loaded: Callable[[dict[str, str]], Tree],
) -> None:
    """The folder that holds the top-level Application still counts as deployed, because it is bootstrapped manually."""
    begins = {"apps/kustomization.yaml": "resources: [lab.yaml]\n", "apps/lab.yaml": application()}
    tree = loaded(FILES | begins)
    assert rows(tree) == [
        ("Application lab", True, ["w", "b"], LAB),
        ("kustomization apps", True, ["lab"], set(begins)),
        *unnamed(reached=False),
    ]
    parts = tree.with_checked_appliers(reached=True), tree.with_checked_appliers(reached=False)
    assert [(each.is_checking_deployed, len(each.checked_appliers), len(each.appliers)) for each in parts] == [
        (True, 2, 6),
        (False, 4, 6),
    ]


def test_file_in_a_subfolder_is_not_loaded_if_the_top_level_kustomization_does_not_list_it(
    loaded: Callable[[dict[str, str]], Tree],
) -> None:
    tree = loaded({"kustomization.yaml": "resources: [w.yaml]\n", "w.yaml": pool("w"), "x/unlisted.yaml": pool("x")})
    assert rows(tree) == [("kustomization .", True, ["w"], {"kustomization.yaml", "w.yaml"})]
    assert tree.is_under_kustomization("x/unlisted.yaml")


def test_kustomization_cycle_is_reported_once(loaded: Callable[[dict[str, str]], Tree]) -> None:
    uses = {"a": "b", "b": "c", "c": "a", "d": "c", "e": "e"}
    tree = loaded({f"{one}/kustomization.yaml": f"resources: [../{other}]\n" for one, other in uses.items()})
    assert [each.display_name for each in tree.appliers] == ["kustomization a", "kustomization d", "kustomization e"]
    problems = {each.place.path for applier in tree.appliers for each in applier.findings}
    assert problems == {"c/kustomization.yaml", "e/kustomization.yaml"}


OPTIONS = "kind: ConfigMap\ndata: {kustomize.buildOptions: --load-restrictor LoadRestrictionsNone}\n"


@pytest.mark.parametrize(
    ("by", "more", "problems"),
    [
        (application(), {}, ["is not in or below"]),
        (application(), {"cm.yaml": OPTIONS}, []),
        (application(), {"cm.yaml": OPTIONS.replace("None", "RootOnly")}, ["is not in or below"]),
        (flux("lab", "lab"), {}, []),
    ],
)
def test_files_outside_kustomization_are_allowed_by_flux_or_with_load_restrictions_none(
    by: str, more: dict[str, str], problems: list[str], loaded: Callable[[dict[str, str]], Tree]
) -> None:
    shared = {"lab/kustomization.yaml": "resources: [../shared/w.yaml]\n", "shared/w.yaml": pool("w"), "by.yaml": by}
    found = [each.description for each in loaded(shared | more).appliers[0].findings]
    assert [text in said for text, said in zip(problems, found, strict=True)] == [True] * len(problems)


@pytest.mark.parametrize(
    ("path", "top", "folders"),
    [
        ("a/b/c.yaml", ".", ["a/b", "a", "."]),
        ("a/b/c.yaml", "a", ["a/b", "a"]),
        ("c.yaml", ".", ["."]),
        ("/t/a/c.yaml", "/t", ["/t/a", "/t"]),
        ("/a/c.yaml", "/t", ["/a", "/"]),
        ("../a/c.yaml", "..", ["../a", ".."]),
        ("base/c.yaml", "lab", ["base", "."]),
    ],
)
def test_folders_above_lists_parents_up_to_the_top_of_the_tree(path: str, top: str, folders: list[str]) -> None:
    assert list(islice(folders_above(path, top), 9)) == folders


def test_argo_cd_setting_is_found_at_any_depth_in_a_multi_document_yaml_file() -> None:
    text = "configs: {cm: {a: 1}}\n---\n- patch: [{a: 2}]\n- a: {a: 3}\n---\nb: a\n"
    found = [each.to_python() for each in find_setting_nodes(list(parse_documents(text, "values.yaml")), "a")]
    assert found == [1, 2, {"a": 3}, 3]


def test_reference_by_name_prefers_an_object_that_is_deployed_together_with_the_referrer() -> None:
    """An object that nothing deploys can satisfy only references from other objects that nothing deploys."""

    def applier(name: str, *kinds: str, reached: bool = True) -> Applier:
        items = [Object(node({"kind": kind, "metadata": {"name": "x"}}, SourceLocation(name, 1))) for kind in kinds]
        return Applier(name, Engine.UNKNOWN, [Build(name, items)], is_deployed=reached)

    one, two, sample = applier("one", "A", "B"), applier("two", "B", "C"), applier("sample", "D", reached=False)
    appliers = [one, two, sample]
    tree = Tree(".", [], [], DocumentCache(Worktree()), set(), Charts([], None, "."), set(), appliers)

    def meant(by: Applier, kind: str) -> list[str]:
        return [each.display_name for each, _ in tree.resolve_reference(by, "x", lambda item: item.kind == kind)]

    assert [[meant(by, kind) for kind in "ABCD"] for by in appliers] == [
        [["one"], ["one"], ["two"], []],
        [["one"], ["two"], ["two"], []],
        [["one"], ["one", "two"], ["two"], ["sample"]],
    ]
    assert tree.resolve_reference(one, "y", lambda _: True) == []


def test_reference_by_name_resolves_to_the_object_in_the_same_cluster_if_several_clusters_have_one() -> None:
    item = Object(node({"kind": "A", "metadata": {"name": "x"}}, SourceLocation("f", 1)))
    north, south = (
        Applier(realm, Engine.UNKNOWN, [Build(realm, [item])], destination_cluster_id=realm) for realm in ("n", "s")
    )
    beside, third = (Applier(realm, Engine.UNKNOWN, [], destination_cluster_id=realm) for realm in ("s", "t"))
    tree = Tree(
        ".", [], [], DocumentCache(Worktree()), set(), Charts([], None, "."), set(), [north, south, beside, third]
    )
    meant = {
        each: [by.destination_cluster_id for by, _ in tree.resolve_reference(each, "x", lambda _: True)]
        for each in tree.appliers
    }
    assert list(meant.values()) == [["n"], ["s"], ["s"], ["n", "s"]]
