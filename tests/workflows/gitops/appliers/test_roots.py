"""Tests that `verify` follows nested Applications and Flux Kustomizations from the top level down to each one's target
cluster.
"""

from pathlib import Path

import pytest

from guards.shared.located import SourceLocation
from guards.shared.located import to_node as node
from guards.shared.yaml_reading import YamlLimitExceeded
from tests.support.verify.trees import REPOSITORY, application, flux, loaded
from tests.workflows.gitops.appliers.test_generators import THING, made
from workflows.gitops.appliers import discovery
from workflows.gitops.objects import Object
from workflows.gitops.tree import Tree


@pytest.mark.parametrize(
    ("version", "kind", "expected"),
    [
        ("argoproj.io/v1alpha1", "Application", True),
        ("argoproj.io/v1alpha1", "ApplicationSet", True),
        ("argoproj.io/v1alpha1", "Workflow", False),
        ("app.k8s.io/v1beta1", "Application", False),
        ("kustomize.toolkit.fluxcd.io/v1", "Kustomization", True),
        ("kustomize.config.k8s.io/v1beta1", "Kustomization", False),
        ("kustomize.toolkit.fluxcd.io/v1", "X", False),
        ("helm.toolkit.fluxcd.io/v2", "HelmRelease", True),
        ("helm.toolkit.fluxcd.io/v2", "X", False),
        ("helm.fluxcd.io/v1", "HelmRelease", False),
    ],
)
def test_only_application_applicationset_flux_kustomization_and_helm_release_count_as_deploying_kinds(
    version: str, kind: str, expected: bool
) -> None:
    assert discovery.is_applier(Object(node({"apiVersion": version, "kind": kind}, SourceLocation("f", 1)))) is expected


def found(tree: Tree, folder: Path) -> list[str]:
    """Return one line per Application or Flux Kustomization: its name, target cluster and top-level
    ancestor's folder.
    """
    return sorted(
        " ".join([each.manifest.name, *each.destination_cluster_id.split(), "<", each.root_folder])
        .replace(f"{folder}/", "")
        .replace(str(folder), ".")
        for each in made(tree)
        if each.manifest
    )


TO = ", kubeConfig: {{secretRef: {{name: {0}}}}}"
BASE = {"base/x.yaml": flux("x", "./lab"), "base/kustomization.yaml": "resources: [x.yaml]\n"}
PATCH = "patches: [{target: {kind: Kustomization}, patch: '- {op: add, path: /spec/prune, value: true}'}]\n"
SET = """
apiVersion: argoproj.io/v1alpha1
kind: ApplicationSet
metadata: {name: set}
spec: {generators: [{clusters: {}}], template: {metadata: {name: x}, spec: {source: {path: lab}}}}
"""
TREES: dict[str, tuple[dict[str, str], list[str]]] = {
    "one-of-each": ({"a.yaml": flux("x", "./lab") + application("y")}, ["x < .", "y < ."]),
    "of-a-set": ({"a/x.yaml": SET, "lab/x.yaml": flux("y", "./lab")}, ["x < a", "y < a"]),
    "in-two-folders": ({"a/x.yaml": flux("x", "./lab"), "b/y.yaml": flux("y", "./lab")}, ["x < a", "y < b"]),
    "of-one-name": ({"a/x.yaml": flux("x", "./lab"), "b/x.yaml": flux("x", "./lab")}, ["x a < a", "x b < b"]),
    "roots-in-two-folders": (
        {"a/x.yaml": flux("x", "./c"), "b/y.yaml": flux("y", "./d"), "c/1.yaml": flux("1", "./lab"), "d/2.yaml": flux("2", "./lab")},
        ["1 a < a", "2 b < b", "x a < a", "y b < b"],
    ),
    "a-root-and-its-children": (
        {"a/x.yaml": flux("x", "./c"), "c/1.yaml": flux("1", "./d"), "d/2.yaml": flux("2", "./lab")},
        ["1 < a", "2 < a", "x < a"],
    ),
    "into-other-clusters": (
        {"a/x.yaml": flux("x", "./c", TO.format("n")), "c/1.yaml": flux("1", "./d"), "d/2.yaml": flux("2", "./lab", TO.format("s"))},
        ["1 flux-system/n < a", "2 flux-system/n flux-system/s < a", "x flux-system/n < a"],
    ),
    "of-itself": ({"a/x.yaml": flux("x", "./a")}, ["x < a"]),
    "in-a-circle": (
        {"a/x.yaml": flux("x", "./b"), "b/y.yaml": flux("y", "./c"), "c/z.yaml": flux("z", "./a")},
        ["x < a", "y < a", "z < a"],
    ),
    "by-two-ways": ({"a/x.yaml": flux("x", "./c") + flux("y", "./c"), "c/1.yaml": flux("1", "./lab")}, ["1 < a", "1 < a", "x < a", "y < a"]),
    "by-one-that-brings-both": (
        {"a/x.yaml": flux("x", "./c"), "c/1.yaml": flux("1", "./d") + flux("2", "./d"), "d/3.yaml": flux("3", "./lab")},
        ["1 < a", "2 < a", "3 < a", "x < a"],
    ),
    "changed-on-one-of-two-ways": (
        {
            "a/x.yaml": flux("x", "./c"),
            "c/1.yaml": flux("1", "./base") + flux("2", "./d"),
            "d/kustomization.yaml": f"resources: [../base]\n{PATCH}",
            **BASE,
        },
        ["1 < a", "2 < a", "x < a", "x < a", "x < a"],
    ),
    "of-a-kustomization": (
        {f"clusters/{each}/kustomization.yaml": "resources: [../../base]\n" for each in "ab"} | BASE,
        ["x clusters/a < clusters/a", "x clusters/b < clusters/b"],
    ),
}  # fmt: skip


@pytest.mark.parametrize("case", TREES)
def test_verify_follows_nested_applications_and_kustomizations_from_the_top_level_down(
    case: str, tmp_path: Path
) -> None:
    files, expected = TREES[case]
    assert found(loaded(tmp_path, files | {"lab/a.yaml": THING}), tmp_path) == expected


def test_external_helm_chart_that_two_clusters_share_is_listed_only_once_as_unverified(tmp_path: Path) -> None:
    files = {"base/x.yaml": application("x", "chart: c") + application("y", "chart: c")}
    files["base/kustomization.yaml"] = "resources: [x.yaml]\n"
    files |= {f"clusters/{each}/kustomization.yaml": "resources: [../../base]\n" for each in "ab"}
    tree = loaded(tmp_path, files)
    assert [(each.referrer.name, each.description) for each in tree.external_sources] == [
        ("x", "chart c"),
        ("y", "chart c"),
    ]
    assert len(made(tree)) == 4


def test_repository_loaded_from_the_current_directory_has_relative_file_paths(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """When the tree is loaded from `.`, all its file paths are relative to the current directory."""
    files = {"a.yaml": THING, "lab/b.yaml": THING.replace("x}", "b}")}
    by = application("x", "path: .", "    directory: {recurse: true}\n") + application("y") + flux("z", "./")
    loaded(tmp_path, files | {"by/x.yaml": by})
    monkeypatch.chdir(tmp_path)
    appliers = made(loaded(Path("."), {}))
    assert [sorted(each.file_paths) for each in appliers] == [
        ["a.yaml", "by/x.yaml", "lab/b.yaml"],
        ["lab/b.yaml"],
        ["a.yaml", "by/x.yaml", "lab/b.yaml"],
    ]


HERE = f"source: {{repoURL: '{REPOSITORY}'}}"
NAMING = {
    "nobody": ("x/v1", "X", "a: 1", True),
    "an-application": ("argoproj.io/v1alpha1", "Application", HERE, False),
    "one-with-sources": ("argoproj.io/v1alpha1", "Application", f"sources: [{{ref: x}}, {HERE[8:]}]", False),
    "a-set": ("argoproj.io/v1alpha1", "ApplicationSet", f"template: {{spec: {{{HERE}}}}}", False),
    "a-set-with-sources": (
        "argoproj.io/v1alpha1",
        "ApplicationSet",
        f"template: {{spec: {{sources: [{HERE[8:]}]}}}}",
        False,
    ),
    "a-source-of-flux": ("source.toolkit.fluxcd.io/v1", "GitRepository", f"url: '{REPOSITORY}'", False),
}


@pytest.mark.parametrize("case", NAMING)
def test_unknown_repo_url_is_assumed_to_be_a_mirror_of_this_repo_if_no_manifest_uses_the_real_url(
    case: str, tmp_path: Path
) -> None:
    """If no manifest uses the git remote's URL, an unknown URL may be a mirror or proxy of this repository."""
    version, kind, spec, ours = NAMING[case]
    more = f"---\napiVersion: {version}\nkind: {kind}\nmetadata: {{name: other}}\nspec: {{{spec}}}\n"
    by = application("x").replace(REPOSITORY, "https://mirror.example.org/lab") + more
    tree = loaded(tmp_path, {"lab/a.yaml": THING, "by.yaml": by}, [REPOSITORY])
    assert bool(made(tree)[0].builds) is ours


CONFIG = "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: v{0}}}\ndata: {{A: {1}}}\n"
FROM = ", postBuild: {substituteFrom: [{kind: ConfigMap, name: v}]}"


@pytest.mark.parametrize(
    ("places", "expected"),
    [
        ({"a": "", "c/n": "", "c/s": ""}, "c/n"),
        ({"a": "", "c/s": "", "c": ""}, "c"),
        ({"c/n": "", "c/n/by": ""}, "c/n/by"),
        ({"c/n/apps/x": "", "c/n": "", "c/n/apps": ""}, "c/n"),
        ({"c/n": ", namespace: other", "c": ", namespace: flux-system"}, "c"),
        ({"c/n": ", namespace: other"}, None),
    ],
)
def test_flux_variables_are_read_from_the_nearest_config_map_if_several_have_the_same_name(
    places: dict[str, str], expected: str | None, tmp_path: Path
) -> None:
    files = {f"{at}/v.yaml": CONFIG.format(more, at) for at, more in places.items()}
    files |= {"c/n/by/x.yaml": flux("x", "./lab", FROM), "lab/a.yaml": f"{THING}data: {{a: '${{A}}'}}\n"}
    (applier,) = made(loaded(tmp_path, files))
    assert applier.objects[0].root.text("data", "a") == (expected or "${A}")


def test_flux_variables_come_from_the_config_map_in_the_same_overlay_as_the_flux_kustomization(
    tmp_path: Path,
) -> None:
    """Two cluster overlays patch a shared base's ConfigMap of variables, and each must get its own value."""
    files = {"base/v.yaml": CONFIG.format("", 0), "base/x.yaml": flux("x", "./lab", FROM)}
    files |= {
        "base/kustomization.yaml": "resources: [v.yaml, x.yaml]\n",
        "lab/a.yaml": f"{THING}data: {{a: '${{A}}'}}\n",
    }
    for cluster in "ab":
        patch = f"{{target: {{kind: ConfigMap}}, patch: '- {{op: replace, path: /data/A, value: {cluster}}}'}}"
        files[f"clusters/{cluster}/kustomization.yaml"] = f"resources: [../../base]\npatches: [{patch}]\n"
    values = {each.root_folder[-1]: each.objects[0].root.text("data", "a") for each in made(loaded(tmp_path, files))}
    assert values == {"a": "a", "b": "b"}


def test_loading_a_repository_with_too_many_applications_or_kustomizations_raises_an_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(discovery, "MAX_APPLIERS", 2)
    assert len(made(loaded(tmp_path, {"a.yaml": flux("a", "./lab") + flux("b", "./lab"), "lab/a.yaml": THING}))) == 2
    with pytest.raises(YamlLimitExceeded, match=r"^2 Applications, Kustomizations and HelmReleases$"):
        loaded(tmp_path, {"c.yaml": flux("c", "./lab")})
