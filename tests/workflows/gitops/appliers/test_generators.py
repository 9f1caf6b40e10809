"""The parameters that ApplicationSet generators produce, as in Argo CD 3.5, observed through templated Application
names.
"""

from collections.abc import Iterable
from pathlib import Path

import pytest

from guards.shared.yaml_reading import YamlLimitExceeded
from tests.support.verify.trees import REPOSITORY, loaded
from workflows.gitops.appliers.applicationset_generators import check_application_limit
from workflows.gitops.appliers.model import Applier
from workflows.gitops.tree import Tree

THING = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: x}\n"
POOL = "apiVersion: cluster.x-k8s.io/v1beta2\nkind: Cluster\nmetadata: {name: x}\n"
SITES = {
    "sites/a/x.yaml": THING,
    "sites/a/site.json": '{"name": "north", "live": true, "at": {"rack": 1}}',
    "sites/b/site.yaml": "- name: south\n- name: west\n---\nname: ignored\n",
    "sites/b/deep/site.yaml": "",
    "site.yaml": "name: root\n",
    ".hidden/x.yaml": THING,
}


def tree_of(
    folder: Path,
    generator: str,
    template: str,
    more: str = "",
    files: dict[str, str] = SITES,
    remotes: Iterable[str] = (),
) -> Tree:
    head = "apiVersion: argoproj.io/v1alpha1\nkind: ApplicationSet\nmetadata: {name: all, namespace: argocd}\nspec:\n"
    text = f"{head}  generators: [{generator}]\n  template: {template}\n{more}"
    return loaded(folder, files | {"argocd/set.yaml": text}, remotes)


def made(tree: Tree) -> list[Applier]:
    return [each for each in tree.appliers if each.manifest]


def named(folder: Path, generator: str, name: str) -> list[str]:
    """Return the names of the Applications that the generator produces from the template `name`."""
    template = f"{{metadata: {{name: '{name}'}}, spec: {{source: {{repoURL: '{REPOSITORY}', path: argocd}}}}}}"
    return [each.display_name.removeprefix("Application ") for each in made(tree_of(folder, generator, template))]


FOLDERS = "git: {directories: [{path: 'sites/*'}]}"
VALUES: dict[str, tuple[str, str, list[str]]] = {
    "elements": ("list: {elements: [{a: Xy}, {a: 1}, {a: true}]}", "{{.a}}", ["Xy", "1", "true"]),
    "none": ("list: {elements: []}", "{{.a}}", []),
    "text": ("list: {elements: [{a: x}], elementsYaml: '[{a: y}, {a: z}]'}", "{{ a }}-", ["x-", "y-", "z-"]),
    "open-text": ("list: {elementsYaml: '{{ .more | toJson }}'}", "{{.a}}", ["{{.a}}"]),
    "nested": (
        "list: {elements: [{a: {b: [x, {c: y}]}, d.e: z}]}",
        "{{.a.b[0]}}{{index .a.b 1}}{{- .d.e -}}",
        ["x{{index .a.b 1}}z"],
    ),
    "absent": (
        "list: {elements: [{a: [x], s: y, o: {b: c}}]}",
        "{{.a}} {{.a[1]}} {{.a.x}} {{.b}} {{lower .s}} {{.s.y}} {{.o}}",
        ["{{.a}} {{.a[1]}} {{.a.x}} {{.b}} {{lower .s}} {{.s.y}} {{.o}}"],
    ),
    "folders": (
        FOLDERS,
        "{{.path.path}} {{.path.basename}} {{index .path.segments 0}}",
        ["sites/a a sites", "sites/b b sites"],
    ),
    "folders-of-old-templates": (FOLDERS, "{{path}} {{path.basename}} {{path[1]}}", ["sites/a a a", "sites/b b b"]),
    "all-but": (
        "git: {directories: [{path: '*'}, {path: '*/*'}, {path: 'sites/b', exclude: true}, {path: argo*, exclude: true}]}",
        "{{path}}",
        ["sites", "sites/a"],
    ),
    "prefix": (
        "git: {pathParamPrefix: at, directories: [{path: sites/a}]}",
        "{{.at.path.path}} {{at.path}} {{path}}",
        ["sites/a sites/a {{path}}"],
    ),
    "own-values": (
        "git: {directories: [{path: sites/a}], values: {x: '{{.path.basename}}-1'}}",
        "{{.values.x}}",
        ["a-1"],
    ),
    "files": (
        "git: {files: [{path: 'sites/*/site.json'}]}",
        "{{.name}} {{.live}} {{.at.rack}} {{.path.path}} {{path.filename}}",
        ["north true 1 sites/a site.json"],
    ),
    "files-with-lists": (
        "git: {files: [{path: sites/b/site.yaml}, {path: '*/b/site.yaml'}]}",
        "{{.name}}",
        ["south", "west"],
    ),
    "files-below": (
        "git: {files: [{path: 'sites/*.yaml'}, {path: '*/b/s*', exclude: true}]}",
        "{{path}}",
        ["sites/a", "sites/b/deep"],
    ),
    "file-at-the-top": ("git: {files: [{path: site.yaml}]}", "{{.name}} {{path}}", ["root ."]),
    "folders-before-files": (
        "git: {directories: [{path: sites/a}], files: [{path: site.yaml}]}",
        "{{path}}",
        ["sites/a"],
    ),
    "clusters": ("clusters: {}", "{{.name}}", ["{{.name}}"]),
    "product": (
        "matrix: {generators: [{list: {elements: [{a: x, o: {a: 1}, p: {q: 5}}, {a: y, o: {}, p: {q: 6}}]}}, {list: {elements: [{a: z, b: '{{.a}}', o: {a: 2, b: 3}}]}}]}",
        "{{.a}} {{.b}} {{.o.a}} {{.o.b}} {{.p.q}}",
        ["x x 1 3 5", "y y 2 3 6"],
    ),
    "merged": (
        "merge: {mergeKeys: [a], generators: [{list: {elements: [{a: x, b: 1}, {a: y, b: 1}]}}, {list: {elements: [{a: y, b: 2}, {a: z, b: 3}]}}]}",
        "{{.a}}{{.b}}",
        ["x1", "y2"],
    ),
    "merged-from-nothing": ("merge: {mergeKeys: [a]}", "x", []),
}


@pytest.mark.parametrize("case", VALUES)
def test_each_applicationset_generator_yields_the_same_template_parameters_as_in_argo_cd(
    case: str, tmp_path: Path
) -> None:
    generator, name, expected = VALUES[case]
    assert sorted(named(tmp_path, f"{{{generator}}}", name)) == sorted(expected)


@pytest.mark.parametrize(
    ("selector", "expected"),
    [
        ("matchLabels: {live: 'true'}", ["a"]),
        ("matchLabels: {live: 'true', at.rack: '2'}", []),
        ("matchExpressions: [{key: at.rack, operator: In, values: ['1', '3']}]", ["a"]),
        ("matchExpressions: [{key: live, operator: NotIn, values: ['true']}]", ["b", "c"]),
        ("matchExpressions: [{key: live, operator: Exists}]", ["a", "b"]),
        ("matchExpressions: [{key: live, operator: DoesNotExist}]", ["c"]),
        ("matchLabels: {live: 'false'}, matchExpressions: [{key: live, operator: Exists}]", ["b"]),
    ],
)
def test_application_set_generator_selector_treats_generated_parameters_as_labels(
    selector: str, expected: list[str], tmp_path: Path
) -> None:
    elements = "[{n: a, live: true, at: {rack: 1}}, {n: b, live: false}, {n: c}]"
    assert named(tmp_path, f"{{list: {{elements: {elements}}}, selector: {{{selector}}}}}", "{{.n}}") == expected
    assert named(tmp_path, f"{{clusters: {{}}, selector: {{{selector}}}}}", "x") == ["x"], "nothing is known of these"


def test_applicationset_is_limited_to_5000_applications() -> None:
    check_application_limit(range(5_000))
    with pytest.raises(YamlLimitExceeded, match="5,000 Applications"):
        check_application_limit(range(5_001))


@pytest.mark.parametrize(
    ("url", "expected"),
    [(REPOSITORY, ["sites/a"]), ("https://example.org/other", ["{{path}}"]), ("{{x}}", ["sites/a"])],
)
def test_git_generator_for_another_repository_leaves_parameters_unresolved(
    url: str, expected: list[str], tmp_path: Path
) -> None:
    generator = f"{{git: {{repoURL: '{url}', directories: [{{path: sites/a}}]}}}}"
    template = f"{{metadata: {{name: '{{{{path}}}}'}}, spec: {{source: {{repoURL: '{REPOSITORY}', path: argocd}}}}}}"
    tree = tree_of(tmp_path, generator, template, remotes=[REPOSITORY])
    assert [each.display_name.removeprefix("Application ") for each in made(tree)] == expected
