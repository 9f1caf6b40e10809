"""Which files an Argo CD 3.5 Application applies, how it reads them, and to which destination."""

from pathlib import Path

import pytest

from tests.support.verify.trees import REPOSITORY, line_at, loaded, unfolded
from tests.workflows.gitops.appliers.test_generators import POOL, THING
from workflows.gitops.appliers.model import Applier
from workflows.gitops.findings import VerifyFinding
from workflows.gitops.tree import Tree

LAB = {
    "lab/a.yaml": THING,
    "lab/b.yml": THING.replace("x}", "b}"),
    "lab/deep/c.yaml": THING.replace("x}", "c}"),
    "lab/old.yaml": f"# +argocd:skip-file-rendering\n{THING}",
}
KUSTOMIZATION = {"lab/kustomization.yaml": "resources: [a.yaml]\n"}
CHART = {"lab/Chart.yaml": "name: lab\n"}


def tree_of(
    folder: Path, spec: str, files: dict[str, str], remotes: tuple[str, ...] = (), helm: Path | None = None
) -> Tree:
    head = "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {name: lab, namespace: argocd}\n"
    return loaded(folder, files | {"by/lab.yaml": unfolded(f"{head}spec: {{{spec}}}\n")}, remotes, helm)


def application(tree: Tree) -> Applier:
    (found,) = [each for each in tree.appliers if each.manifest]
    return found


def files_of(applier: Applier, folder: Path) -> str:
    return " ".join(sorted(each.removeprefix(f"{folder}/lab/") for each in applier.file_paths))


@pytest.mark.parametrize(
    ("destination", "namespace", "realm"),
    [
        ("", "", ""),
        ("server: 'https://kubernetes.default.svc', namespace: a", "a", ""),
        ("name: in-cluster", "", ""),
        ("name: north, namespace: b", "b", "north"),
        ("server: 'https://south:6443'", "", "https://south:6443"),
        ("name: '{{.name}}'", "", "{{.name}}"),
    ],
)
def test_destination_of_an_argo_cd_application_sets_the_namespace_and_cluster_of_its_objects(
    destination: str, namespace: str, realm: str, tmp_path: Path
) -> None:
    found = application(tree_of(tmp_path, f"source: {{path: lab}}, destination: {{{destination}}}", LAB))
    assert (found.display_name, found.default_namespace, found.destination_cluster_id.strip()) == (
        "Application lab",
        namespace,
        realm,
    )
    assert (str(found.manifest), found.gitops_engine, found.generated_app_id) == (
        "Application argocd/lab",
        "Argo CD",
        "",
    )


@pytest.mark.parametrize(
    ("directory", "expected"),
    [
        ("", "a.yaml b.yml"),
        ("recurse: false", "a.yaml b.yml"),
        ("recurse: true", "a.yaml b.yml deep/c.yaml"),
        ("recurse: true, include: '*.yaml'", "a.yaml deep/c.yaml"),
        ("recurse: true, include: 'c.yaml'", ""),
        ("recurse: true, include: 'd*'", "deep/c.yaml"),
        ("recurse: true, exclude: '{a,deep/c}.*'", "b.yml"),
        ("include: '[ab].y*', exclude: '{b.yml,c}'", "a.yaml"),
        pytest.param(f"include: 'a{'{,1,2,3,4,5,6,7,8,9}' * 3}.yaml'", "a.yaml", id="as many choices as may be"),
        ("include: '{a.yaml,b.yml}'", "a.yaml b.yml"),
    ],
)
def test_recurse_include_and_exclude_select_the_files_of_a_folder(
    directory: str, expected: str, tmp_path: Path
) -> None:
    """In an Application's `include` and `exclude` patterns, `*` also matches across folders, unlike in a shell."""
    tree = tree_of(tmp_path, f"source: {{path: lab, directory: {{{directory}}}}}", LAB)
    assert files_of(application(tree), tmp_path) == expected
    assert len(application(tree).objects) == len(expected.split())


def test_applications_sharing_a_folder_each_use_their_own_directory_options(tmp_path: Path) -> None:
    options = (
        "recurse: true",
        "include: a.yaml",
        "include: a.yaml, jsonnet: {libs: [x]}",
        "include: a.yaml, jsonnet: {libs: [x]}",
    )
    head = "---\napiVersion: argoproj.io/v1alpha1\nkind: Application\n"
    text = "".join(
        f"{head}metadata: {{name: a{number}}}\nspec: {{source: {{path: lab, directory: {{{each}}}}}}}\n"
        for number, each in enumerate(options)
    )
    appliers = loaded(tmp_path, LAB | {"lab/a.yaml": POOL, "by.yaml": text}).appliers
    found = [(files_of(each, tmp_path), len(each.findings)) for each in appliers if each.manifest]
    assert found == [("a.yaml b.yml deep/c.yaml", 0), ("a.yaml", 0), ("a.yaml", 1), ("a.yaml", 1)]


@pytest.mark.parametrize(
    ("options", "there", "expected"),
    [
        ("", {}, "a.yaml b.yml"),
        ("", KUSTOMIZATION, "a.yaml kustomization.yaml"),
        ("", CHART, "Chart.yaml"),
        ("", KUSTOMIZATION | CHART, "a.yaml kustomization.yaml"),
        ("directory: {recurse: true}", KUSTOMIZATION, "a.yaml b.yml deep/c.yaml kustomization.yaml"),
        ("directory: {recurse: false}", KUSTOMIZATION, "a.yaml kustomization.yaml"),
        ("kustomize: {namePrefix: x-}", KUSTOMIZATION | CHART, "a.yaml kustomization.yaml"),
        ("helm: {releaseName: x}", KUSTOMIZATION | CHART, "Chart.yaml"),
    ],
)
def test_source_is_detected_as_kustomization_chart_or_plain_directory(
    options: str, there: dict[str, str], expected: str, tmp_path: Path
) -> None:
    """The Application's source options determine the source type.

    Without any, a kustomization takes precedence over a chart, and a chart over plain files.
    """
    tree = tree_of(tmp_path, f"source: {{path: lab, {options}}}", LAB | there)
    assert files_of(application(tree), tmp_path) == expected
    assert (f"{tmp_path}/lab" in tree.charts.used_folders) == (expected == "Chart.yaml")


@pytest.mark.parametrize(
    ("spec", "expected", "elsewhere"),
    [
        ("source: {path: lab}", "a.yaml b.yml", []),
        ("sourceHydrator: {drySource: {path: lab}}", "a.yaml b.yml", []),
        ("source: {path: lab/deep}, sources: [{path: lab}]", "a.yaml b.yml", []),
        ("sources: [{path: lab}, {ref: values}, {path: lab/deep}]", "a.yaml b.yml deep/c.yaml", []),
        ("source: {chart: x, repoURL: y}", "", ["chart x"]),
        ("source: {path: gone}", "", ["gone of another repository"]),
        ("source: {path: gone, repoURL: 'https://x/y'}", "", ["gone of https://x/y"]),
        ("", "", []),
    ],
)
def test_verify_finds_an_argo_cd_applications_files_through_source_sources_or_source_hydrator(
    spec: str, expected: str, elsewhere: list[str], tmp_path: Path
) -> None:
    tree = tree_of(tmp_path, spec, LAB)
    assert files_of(application(tree), tmp_path) == expected
    assert [each.description for each in tree.external_sources] == elsewhere
    assert all("argocd app manifests lab" in each.next_command for each in tree.external_sources)


@pytest.mark.parametrize(
    ("source", "rules", "elsewhere"),
    [
        (f"path: gone, repoURL: '{REPOSITORY}'", ["build"], []),
        (f"path: gone, repoURL: '{REPOSITORY}', targetRevision: HEAD", ["build"], []),
        (f"path: gone, repoURL: '{REPOSITORY}', targetRevision: v1", [], [f"gone of {REPOSITORY}"]),
        (f"path: '{{{{x}}}}', repoURL: '{REPOSITORY}'", [], [f"{{{{x}}}} of {REPOSITORY}"]),
        (f"path: docs, repoURL: '{REPOSITORY}'", [], [f"docs of {REPOSITORY}"]),
        ("path: lab, repoURL: 'https://x/y'", [], ["lab of https://x/y"]),
        ("path: lab, repoURL: '{{x}}'", [], []),
        ("path: lab", [], []),
    ],
)
def test_verify_reports_a_missing_source_path_only_if_the_application_deploys_this_repositorys_head(
    source: str, rules: list[str], elsewhere: list[str], tmp_path: Path
) -> None:
    more = {
        "by/more.yaml": f"apiVersion: argoproj.io/v1alpha1\nkind: AppProject\nspec: {{source: {{repoURL: '{REPOSITORY}'}}}}\n"
    }
    tree = tree_of(tmp_path, f"source: {{{source}}}", LAB | more | {"docs/x.txt": ""}, (REPOSITORY,))
    assert [each.rule for each in application(tree).findings] == rules
    assert [each.description for each in tree.external_sources] == elsewhere


def test_object_from_the_last_source_is_used_if_two_sources_of_an_application_define_the_same_object(
    tmp_path: Path,
) -> None:
    files = {"a/x.yaml": f"{THING}data: {{a: '1'}}\n", "b/x.yaml": f"{THING}data: {{a: '2'}}\n"}
    found = application(tree_of(tmp_path, "sources: [{path: a}, {path: b}]", files))
    assert [each.root.text("data", "a") for each in found.objects] == ["2"]


MACHINES = {"lab/a.yaml": POOL, "lab/deep/c.yaml": THING}
UNFOLLOWED = {"lab/kustomization.yaml": "resources: [a.yaml]\nvars: [{name: x}]\n"}
SAID: dict[str, tuple[str, dict[str, str], list[str]]] = {
    "plugin": ("plugin: {name: p}", MACHINES, ["unread by/lab.yaml the plugin p may change what is in lab (Cluster x)"]),
    "some-plugin": ("plugin: {env: []}", MACHINES, ["unread by/lab.yaml the plugin that Argo CD finds may change what is in lab (Cluster x)"]),
    "plugin-of-others": ("plugin: {name: p}", {"lab/a.yaml": THING}, []),
    "jsonnet": ("directory: {jsonnet: {libs: [x]}}", MACHINES, ["unread by/lab.yaml what the Jsonnet files of lab make is not known here (Cluster x)"]),
    "options-for-nothing": ("kustomize: {namePrefix: x}", MACHINES, ["build by/lab.yaml lab has no kustomization.yaml, and these options are for one"]),
    "options-of-others": ("kustomize: {namePrefix: x}", {"lab/a.yaml": THING}, []),
    "twice": ("directory: {recurse: true}", MACHINES | {"lab/b.yaml": POOL}, ["twice lab/b.yaml is in lab twice: Cluster x is there already, from lab/a.yaml:1"]),
}  # fmt: skip


def shown(found: list[VerifyFinding], folder: Path) -> list[str]:
    texts = [f"{each.rule} {each.place.path} {each.description}".replace(f"{folder}/", "") for each in found]
    return [each.removesuffix(", and verify does not follow it") for each in texts]


@pytest.mark.parametrize("case", SAID)
def test_verify_reports_problems_in_an_argo_cd_application_source_that_holds_cluster_api_objects(
    case: str, tmp_path: Path
) -> None:
    options, files, expected = SAID[case]
    found = application(tree_of(tmp_path, f"source: {{path: lab, {options}}}", files)).findings
    assert shown(found, tmp_path) == expected
    assert all("argocd app manifests lab >" in each.next_command for each in found if each.rule == "unread")


@pytest.mark.parametrize(
    ("options", "command"), [("", "kustomize build "), (", kustomize: {namePrefix: x-}", "argocd app manifests lab")]
)
def test_verify_suggests_the_argocd_cli_to_build_an_application_that_has_kustomize_options(
    options: str, command: str, tmp_path: Path
) -> None:
    tree = tree_of(tmp_path, f"source: {{path: lab{options}}}", MACHINES | UNFOLLOWED)
    assert [command in each.next_command for each in application(tree).findings if each.rule == "unread"] == [True]


@pytest.mark.parametrize(("missing", "problems"), [("true", 0), ("false", 1)])
def test_missing_component_is_reported_unless_ignore_missing_components_is_set(
    missing: str, problems: int, tmp_path: Path
) -> None:
    component = {"part/kustomization.yaml": "kind: Component\nnameSuffix: '-1'\n"}
    options = f"{{components: [../part, ../gone], ignoreMissingComponents: {missing}}}"
    found = application(
        tree_of(tmp_path, f"source: {{path: lab, kustomize: {options}}}", LAB | KUSTOMIZATION | component)
    )
    assert ([each.name for each in found.objects], len(found.findings)) == (["x-1"], problems)


@pytest.mark.parametrize(
    ("source", "line"),
    [
        ("chart: x", "chart: x"),
        ("path: elsewhere", "path: elsewhere"),
        (f"repoURL: '{REPOSITORY}', path: gone", "path: gone"),
        ("path: lab, plugin: {name: p}", "plugin:"),
        ("path: lab, directory: {jsonnet: {libs: [x]}}", "jsonnet:"),
        ("path: lab, kustomize: {namePrefix: x}", "kustomize:"),
    ],
)
def test_each_problem_in_an_applications_source_is_reported_at_its_yaml_line(
    source: str, line: str, tmp_path: Path
) -> None:
    tree = tree_of(tmp_path, f"source: {{{source}}}", MACHINES, (REPOSITORY,))
    places = [each.place for each in application(tree).findings] + [each.node.place for each in tree.external_sources]
    assert list(map(line_at, places)) == [line]


def test_application_name_that_looks_like_a_flag_is_kept_out_of_suggested_command(tmp_path: Path) -> None:
    text = "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {name: --x}\nspec: {source: {chart: x}}\n"
    (found,) = loaded(tmp_path, {"by.yaml": text}).external_sources
    assert "argocd app manifests APPLICATION >" in found.next_command
